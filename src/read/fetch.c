/*-------------------------------------------------------------------------
 *
 * read/fetch.c
 *	  The result of any query, cached under a key and tags.
 *
 * The order of things is that of read/get: a lease, then a new snapshot, then
 * hi = the end of WAL, then the query, WAL flushed, the fill.  With the lease
 * the key enters the indexes of its tags (lua/tag.lua), so an invalidation of a
 * tag takes the lease of who is still running the query, too.
 *
 * A copy is shown to the role alone that it was made for: the key in Redis has
 * a hash of the database, the role, the query, its parameters, the definitions of
 * all that it uses and all settings that its result may depend on in front of the
 * caller's key.  That one is an
 * index of its own, through which mlcache.invalidate(key) finds them all.  And
 * rights are checked each time, hit or not (read/query.c).
 *
 * L1 comes first, as in read/get: a ticket before Redis is asked, its fill when
 * that of Redis was accepted.  The line's tags are the caller's tags and key.
 *
 * A transaction that has an xid, keeps a snapshot, or has invalidated
 * something runs the query and caches nothing.  So does whoever finds Redis
 * out of reach, not armed (there is no relay), or somebody else running the
 * query for longer than mlcache.lease_wait.
 *
 * Locks: none are held across a wait.  Must not: throw for trouble with Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/wal.h"
#include "catalog/namespace.h"
#include "common/cryptohash.h"
#include "common/sha2.h"
#include "l1/l1.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/key.h"
#include "pgstat.h"
#include "read/ask.h"
#include "read/fetch.h"
#include "read/free.h"
#include "read/query.h"
#include "read/rewrite.h"
#include "redis/calls.h"
#include "redis/cluster.h"
#include "redis/size.h"
#include "rule/disabled.h"
#include "rule/trust.h"
#include "session/standing.h"
#include "shm/segment.h"
#include "shm/stats.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define HASH_BYTES 16			/* of SHA-256, in the key */
#define LONGEST_PAUSE 20		/* ms between two questions for a busy key */
#define TOKEN_LEN 32

/* What Redis has to say, and what came of it. */
typedef enum FetchState
{
	FETCH_HIT_L1,
	FETCH_HIT,
	FETCH_LEASE,				/* we run the query and fill */
	FETCH_BUSY,
	FETCH_RUN					/* we run the query */
} FetchState;

/* A call under way. */
typedef struct Call
{
	const MlcFetch *fetch;
	MemoryContext caller;		/* of the answer */
	MlcQuery   *query;
	uint64		digest;			/* of what it used when the key was made */
	MlcLink    *link;
	StringInfoData key;			/* in Redis */
	char		token[TOKEN_LEN + 1];
	FetchState	state;
	MlcSource	source;			/* of the value */
	text	   *value;
	bool		moved;			/* another master has the key */
	MlcVersion	lo;
	MlcVersion	applied;		/* as the lease said */
	MlcL1Ticket ticket;
	int64		pttl;			/* ms that the entry lives; -1: for ever */
} Call;

/* ---- the key ---- */

/* Settings that the text of a result, or what a query means, depends on. */
static const char *const settings[] = {
	"search_path", "DateStyle", "IntervalStyle", "TimeZone",
	"timezone_abbreviations", "extra_float_digits", "bytea_output",
	"lc_monetary", "lc_numeric", "lc_time", "xmlbinary", "xmloption",
	"default_text_search_config", "array_nulls", "transform_null_equals",
	"standard_conforming_strings", "row_security"
};

static void
put_bytes(StringInfo out, const char *data, int len)
{
	appendBinaryStringInfo(out, (const char *) &len, sizeof(len));
	appendBinaryStringInfo(out, data, len);
}

static void
put_text(StringInfo out, const char *text)
{
	if (text)
		put_bytes(out, text, strlen(text));
	else
	{
		int			none = -1;

		appendBinaryStringInfo(out, (const char *) &none, sizeof(none));
	}
}

/*
 * Code that cannot be read may tell users apart by any custom setting, or by a
 * temporary table.
 */
static void
describe_session(StringInfo out)
{
	int			count;
	struct config_generic **all = MLC_ALL_SETTINGS(&count);
	Oid			temp;
	Oid			toast;

	for (int i = 0; i < count; i++)
	{
		const char *name = all[i]->name;
		const char *value;

		if (strchr(name, '.') == NULL || strncmp(name, "mlcache.", 8) == 0 || all[i]->source == PGC_S_DEFAULT)
			continue;
		value = GetConfigOption(name, true, false);
		if (value && value[0])
		{
			put_text(out, name);
			put_text(out, value);
		}
	}
	GetTempNamespaceState(&temp, &toast);
	if (OidIsValid(temp))
	{
		put_bytes(out, (const char *) &MyProcPid, sizeof(MyProcPid));
		put_bytes(out, (const char *) &MyStartTimestamp, sizeof(MyStartTimestamp));
	}
}

/* All that two calls must have in common to see one copy. */
static void
describe(const MlcFetch *fetch, const MlcUses *uses, StringInfo out)
{
	Oid			roles[2] = {GetUserId(), GetSessionUserId()};
	uint64		database[2] = {GetSystemIdentifier(), MyDatabaseId};
	MlcLink    *link = mlc_link_default();

	/* A base backup has the same numbers, and differs by its namespace only. */
	put_bytes(out, (const char *) database, sizeof(database));
	put_text(out, link ? link->ns : NULL);
	if (MLC_FAULT_SKIP("fetch-role"))
		roles[0] = roles[1] = InvalidOid;
	put_bytes(out, (const char *) roles, sizeof(roles));
	put_text(out, fetch->query);
	put_bytes(out, (const char *) &fetch->nparams, sizeof(fetch->nparams));
	for (int i = 0; i < fetch->nparams; i++)
		put_text(out, fetch->params[i]);
	put_bytes(out, (const char *) &fetch->ttl, sizeof(fetch->ttl));
	put_bytes(out, (const char *) &fetch->ntags, sizeof(fetch->ntags));
	for (int i = 0; i < fetch->ntags; i++)
		put_bytes(out, fetch->tags[i], fetch->lens[i]);
	for (int i = 0; i < (int) lengthof(settings); i++)
		put_text(out, GetConfigOption(settings[i], true, false));
	put_bytes(out, (const char *) &uses->digest, sizeof(uses->digest));
	if (uses->sees & MLC_SEES_UNKNOWN)
		describe_session(out);
}

static void
make_key(const MlcFetch *fetch, const MlcUses *uses, StringInfo key)
{
	StringInfoData text;
	uint8		digest[PG_SHA256_DIGEST_LENGTH];
	pg_cryptohash_ctx *context = pg_cryptohash_create(PG_SHA256);
	MlcKeyError error;

	initStringInfo(&text);
	describe(fetch, uses, &text);
	if (pg_cryptohash_init(context) < 0 ||
		pg_cryptohash_update(context, (uint8 *) text.data, text.len) < 0 ||
		pg_cryptohash_final(context, digest, sizeof(digest)) < 0)
	{
		pg_cryptohash_free(context);
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not compute a SHA-256 hash")));
	}
	pg_cryptohash_free(context);
	pfree(text.data);

	initStringInfo(key);
	appendStringInfoChar(key, MLC_FETCH_PREFIX);
	for (int i = 0; i < HASH_BYTES; i++)
		appendStringInfo(key, "%02x", digest[i]);
	appendStringInfoChar(key, ':');
	appendBinaryStringInfo(key, fetch->key, fetch->keylen);
	if (!mlc_key_check(key->data, key->len, &error))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid key \"%s\"",
						pnstrdup(fetch->key, pg_mbcliplen(fetch->key, fetch->keylen, 100))),
				 errdetail("%s", error.detail)));
}

static void
make_token(char *token)
{
	uint8		random[TOKEN_LEN / 2];

	if (!pg_strong_random(random, sizeof(random)))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random token")));
	for (int i = 0; i < (int) sizeof(random); i++)
		sprintf(token + 2 * i, "%02x", random[i]);
}

static void
came_from(Call *call, MlcSource source, MlcVersion lo)
{
	call->source = source;
	mlc_read_set_last(source, lo);
}

/* ---- L1 ---- */

/* A line there, or a ticket for it. */
static void
look_up(Call *call)
{
	MlcL1Hit	hit;
	MemoryContext old = MemoryContextSwitchTo(call->caller);
	bool		found = mlc_l1_get(call->key.data, call->key.len, &hit);

	MemoryContextSwitchTo(old);
	if (found && hit.rule == MLC_RULE_FETCHED)
	{
		call->value = hit.value;
		call->lo = hit.lo;
		call->state = FETCH_HIT_L1;
		return;
	}
	mlc_l1_begin(call->key.data, call->key.len, &call->ticket);
}

/* Of what Redis holds now, for the rest of its life. */
static void
fill_l1(Call *call, MlcVersion lo, int64 ttl)
{
	const MlcFetch *fetch = call->fetch;
	MlcL1Tag	tags[MLC_L1_MAX_TAGS];

	MLC_FAULT("fetch-before-l1");
	if (call->ticket.token == 0 || ttl == -2 || ttl == 0 ||
		fetch->ntags >= MLC_L1_MAX_TAGS)
		return;
	tags[0] = mlc_l1_tag(MLC_INDEX_FETCHED, fetch->key, fetch->keylen);
	for (int i = 0; i < fetch->ntags; i++)
		tags[i + 1] = mlc_l1_tag(MLC_INDEX_TAG, fetch->tags[i], fetch->lens[i]);
	(void) mlc_l1_fill(&call->ticket, call->key.data, call->key.len,
					   MLC_RULE_FETCHED, VARDATA_ANY(call->value),
					   VARSIZE_ANY_EXHDR(call->value), lo, Max(ttl, 0), tags,
					   1 + fetch->ntags);
}

/* ---- asking Redis ---- */

static void
add_index(MlcCommand *cmd, Call *call, char kind, const char *text, uint32 len)
{
	StringInfoData name;

	initStringInfo(&name);
	mlc_index_name(&name, call->link->ns,
				   mlc_free_hash_slot(call->link, call->key.data, call->key.len),
				   kind, text, len);
	mlc_command_add(cmd, name.data, name.len);
}

/* A standby takes no lease: it only looks. */
static MlcCall *
make_question(Call *call)
{
	const MlcFetch *fetch = call->fetch;
	MlcArgs    *keys = mlc_call_args(call->key.data, call->key.len);

	if (RecoveryInProgress())
		return mlc_call_peek(call->key.data, call->key.len, call->link->ns, false);
	add_index(keys, call, MLC_INDEX_FETCHED, fetch->key, fetch->keylen);
	for (int i = 0; i < fetch->ntags; i++)
		add_index(keys, call, MLC_INDEX_TAG, fetch->tags[i], fetch->lens[i]);
	return mlc_call_get_tagged(keys, call->token, mlc_lease_timeout, call->link->ns, fetch->ttl);
}

/* Anything unexpected means: run the query. */
static void
take_answer(Call *call, MlcReply *reply)
{
	MlcKeyAnswer answer = mlc_call_read_key(reply);
	MemoryContext old;

	call->state = answer.kind == MLC_ANSWER_LEASE ? FETCH_LEASE :
		answer.kind == MLC_ANSWER_BUSY ? FETCH_BUSY : FETCH_RUN;
	call->moved = mlc_cluster_has_moved(reply);
	call->applied = answer.applied;

/* anybody may have written it */
	if (answer.kind != MLC_ANSWER_HIT || answer.payload->len > MLC_FILL_MAX ||
		!pg_verifymbstr(answer.payload->str, answer.payload->len, true))
		return;
	old = MemoryContextSwitchTo(call->caller);
	call->value = cstring_to_text_with_len(answer.payload->str, answer.payload->len);
	MemoryContextSwitchTo(old);
	call->lo = answer.lo;
	call->state = FETCH_HIT;
}

static void
ask_link(Call *call)
{
	call->state = FETCH_RUN;
	call->moved = false;
	for (int attempt = 0; attempt < 2; attempt++)
	{
		bool		was_open = mlc_conn_is_open(call->link->conn);

		if (!mlc_standing_open(call->link))
			return;
		if (mlc_link_drain(call->link))
		{
			bool		asks = call->ticket.token != 0 && call->fetch->ttl > 0;
			MlcReply   *reply;

			call->pttl = -1;
			reply = mlc_free_ask(call->link, &make_question(call)->cmd, call->key.data,
								 call->key.len, asks ? &call->pttl : NULL);
			if (reply)
			{
				take_answer(call, reply);
				return;
			}
		}

		/* the server may have closed it while it was idle */
		if (!was_open || attempt > 0)
		{
			mlc_link_fail(call->link);
			return;
		}
		mlc_conn_close(call->link->conn);
	}
}

static void
ask_once(Call *call)
{
	MlcLink    *link;

	ask_link(call);
	if (!call->moved)
		return;
	link = mlc_free_follow(call->link, call->key.data, call->key.len);
	if (link == NULL)
		return;
	call->link = link;
	ask_link(call);
}

/* Asks until there is an answer, or others have been waited for long enough. */
static void
ask(Call *call)
{
	TimestampTz start = GetCurrentTimestamp();
	long		pause = 1;

	for (;;)
	{
		long		left;
		int			rc;

		ask_once(call);
		if (call->state != FETCH_BUSY)
			return;
		left = mlc_lease_wait - (GetCurrentTimestamp() - start) / 1000;
		if (left <= 0)
			break;
		MLC_FAULT("fetch-busy");
		rc = WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
					   Min(pause, left), PG_WAIT_EXTENSION);
		if (rc & WL_LATCH_SET)
			ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		pause = Min(pause * 2, LONGEST_PAUSE);
	}
	call->state = FETCH_RUN;
}

/* Gives the lease back; does not wait for the answer. */
static void
give_back(Call *call)
{
	mlc_call_append(call->link->conn,
					mlc_call_invalidate(mlc_call_args(call->key.data, call->key.len),
										call->link->ns, "", NULL));
	(void) mlc_conn_push(call->link->conn);
	call->state = FETCH_RUN;
}

static void
fill(Call *call, MlcVersion hi)
{
	MlcReply   *reply;

	if (!mlc_conn_is_open(call->link->conn) || !mlc_link_drain(call->link))
		return;
	mlc_size_sent(call->link->conn, call->fetch->key, call->fetch->keylen,
				  VARSIZE_ANY_EXHDR(call->value));
	reply = mlc_call_ask(call->link->conn,
						 mlc_call_fill(call->key.data, call->key.len, call->token,
									   VARDATA_ANY(call->value), VARSIZE_ANY_EXHDR(call->value),
									   call->fetch->ttl, call->applied, hi, call->link->ns));
	if (mlc_size_was_refused(call->link->conn, reply))
	{
		give_back(call);
		return;
	}
	if (reply == NULL)
	{
		mlc_link_fail(call->link);
		return;
	}
	if (reply->type != MLC_REPLY_STRING || strcmp(reply->str, "ok") != 0)
	{
		mlc_stats_rule(MLC_RULE_FETCHED, MLC_RULE_REFUSED, 1);
		return;
	}
	mlc_stats_rule(MLC_RULE_FETCHED, MLC_RULE_FILLS, 1);
	came_from(call, MLC_FROM_LOAD, call->applied);
	fill_l1(call, call->applied,
			call->fetch->ttl > 0 ? call->fetch->ttl : -1);
}

/* ---- the call ---- */

/* Must this transaction see more, or less, than a cache shows? */
static bool
must_run(void)
{
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
		IsolationUsesXactSnapshot() || mlc_free_is_writing() || mlc_disabled_refresh();
}

/* Is there a relay that invalidates, as far as this server can tell? */
static bool
is_followed(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	return RecoveryInProgress() || (relay != NULL && relay->wanted);
}

/* Runs the query and, under a lease, sets *hi. */
static void
run_once(Call *call, bool own_snapshot, MlcVersion *hi)
{
	if (own_snapshot && MLC_FAULT_SKIP("fetch-fresh-snapshot"))
		PushActiveSnapshot(GetActiveSnapshot());
	else if (own_snapshot)
		PushActiveSnapshot(GetLatestSnapshot());
	else
	{
		/* our own writes, those of the statement that calls us too */
		CommandCounterIncrement();
		PushActiveSnapshot(GetTransactionSnapshot());
	}
	if (call->state == FETCH_LEASE)
	{
		hi->lsn = mlc_wal_insert_end();
		hi->tli = GetWALInsertionTimeLine();
	}
	call->value = mlc_query_run(call->query, call->fetch->params);
	PopActiveSnapshot();
}

/* Runs the query, and fills where there is a lease. */
static void
run(Call *call, bool own_snapshot)
{
	MlcVersion	none = {0, 0};
	MlcVersion	hi = none;
	MlcRewriteWatch watch;

	MLC_FAULT("fetch-before-run");

	/*
	 * Tables that its functions read are locked after the snapshot is taken.
	 * A query that may have written is never run twice.
	 */
	mlc_rewrite_watch(&watch);
	do
		run_once(call, own_snapshot, &hi);
	while (!TransactionIdIsValid(GetTopTransactionIdIfAny()) &&
		   mlc_rewrite_missed(&watch));
	came_from(call, MLC_FROM_ROW, none);
	if (call->state != FETCH_LEASE)
		return;

	/*
	 * A query that wrote has seen what may yet be rolled back, and the key is
	 * not that of a function that was replaced meanwhile.
	 */
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
		mlc_query_uses(call->query)->digest != call->digest ||
		!mlc_size_fits(call->link->conn, call->fetch->key, call->fetch->keylen,
					   VARDATA_ANY(call->value), VARSIZE_ANY_EXHDR(call->value)))
	{
		give_back(call);
		return;
	}

	/* a commit that nobody has flushed may yet be lost in a crash */
	XLogFlush(hi.lsn);
	MLC_FAULT("fetch-before-fill");
	fill(call, hi);
}

/* The answer, from wherever it is to be had. */
static void
answer(Call *call, bool may_cache)
{
	const MlcUses *uses = mlc_query_uses(call->query);

	call->digest = uses->digest;
	make_key(call->fetch, uses, &call->key);
	if (may_cache && is_followed() && mlc_query_uncacheable(call->query) == NULL)
		call->link = mlc_free_link(call->key.data, call->key.len);
	if (call->link && !mlc_trust_may_hold(call->link->serverid, uses))
		call->link = NULL;
	if (call->link)
	{
		MLC_FAULT("fetch-before-ask");
		look_up(call);
	}
	if (call->link && call->state != FETCH_HIT_L1)
	{
		make_token(call->token);
		ask(call);
	}
	switch (call->state)
	{
		case FETCH_HIT_L1:
			came_from(call, MLC_FROM_L1, call->lo);
			mlc_stats_rule(MLC_RULE_FETCHED, MLC_RULE_HITS_L1, 1);
			break;
		case FETCH_HIT:
			came_from(call, MLC_FROM_L2, call->lo);
			mlc_stats_rule(MLC_RULE_FETCHED, MLC_RULE_HITS_L2, 1);
			fill_l1(call, call->lo, call->pttl);
			break;
		default:
			mlc_stats_rule(MLC_RULE_FETCHED,
						   call->link ? MLC_RULE_MISSES : MLC_RULE_BYPASSED, 1);
			run(call, may_cache);
	}
}

static void
time_call(const Call *call, uint64 start)
{
	switch (call->source)
	{
		case MLC_FROM_L1:
			mlc_stats_since(MLC_TIME_FETCH_L1, start);
			break;
		case MLC_FROM_L2:
			mlc_stats_since(MLC_TIME_FETCH_L2, start);
			break;
		case MLC_FROM_LOAD:
			mlc_stats_since(MLC_TIME_FETCH_LOAD, start);
			break;
		default:
			mlc_stats_since(MLC_TIME_FETCH_ROW, start);
			break;
	}
}

text *
mlc_fetch(const MlcFetch *fetch)
{
	Call		call;
	bool		may_cache = !must_run();
	uint64		start = mlc_clock_ns();

	mlc_free_check_key(fetch->key, fetch->keylen);
	memset(&call, 0, sizeof(call));
	call.fetch = fetch;
	call.caller = CurrentMemoryContext;
	call.state = FETCH_RUN;
	call.query = mlc_query_open(fetch->query, fetch->nparams, fetch->params);
	PG_TRY();
	{
		answer(&call, may_cache);
	}
	PG_CATCH();
	{
		if (call.state == FETCH_LEASE)
			give_back(&call);
		mlc_query_abandon(call.query);
		PG_RE_THROW();
	}
	PG_END_TRY();
	mlc_query_close(call.query);
	time_call(&call, start);
	return call.value;
}
