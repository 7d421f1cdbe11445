/*-------------------------------------------------------------------------
 *
 * read/free.c
 *	  Keys that no rule gives: their names, who may read them, and what Redis
 *	  holds under them.
 *
 * There is no row behind such a key: what Redis does not hold, or does not
 * vouch for, is not there, except to the holder of a lock, who may write back what it
 * has read and so needs an answer.  Nobody takes a lease for it.  L1 has copies of what
 * Redis held, never that it held nothing: anybody outside may fill it.  A key's
 * tags are known with what is found there, since the guard tells them
 * (lua/tag.lua); where it does not, the copy in L1 is void when any tag is
 * invalidated.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/process.h"
#include "l1/l1.h"
#include "lock/barrier.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/key.h"
#include "read/free.h"
#include "read/read.h"
#include "redis/calls.h"
#include "redis/cluster.h"
#include "rule/match.h"
#include "session/link.h"
#include "session/standing.h"
#include "shm/stats.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define READER_ROLE "mlcache_reader"
#define ASK_AGAIN 20			/* ms between a holder's questions */

bool		(*mlc_free_pending) (const char *key, uint32 keylen, text * *value) = NULL;
bool		(*mlc_free_is_writing) (void) = NULL;

void
mlc_free_check_key(const char *key, uint32 keylen)
{
	MlcKeyError error;

	if (!mlc_key_check(key, keylen, &error))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid key \"%s\"",
						pnstrdup(key, pg_mbcliplen(key, keylen, 100))),
				 errdetail("%s", error.detail),
				 error.hint ? errhint("%s", error.hint) : 0));
	if (key[0] == MLC_FETCH_PREFIX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid key \"%s\"",
						pnstrdup(key, pg_mbcliplen(key, keylen, 100))),
				 errdetail("Keys that begin with \"%c\" are reserved for mlcache.fetch().",
						   MLC_FETCH_PREFIX)));
}

bool
mlc_free_is_readable(void)
{
	Oid			role = get_role_oid(READER_ROLE, true);

	return superuser() ||
		(OidIsValid(role) && has_privs_of_role(GetUserId(), role));
}

bool
mlc_free_shows_key(const char *key)
{
	return !mlc_match_hides_key(key) && (mlc_match_key(key, strlen(key)) != NULL || mlc_free_is_readable());
}

MlcLink *
mlc_free_link(const char *key, uint32 keylen)
{
	return mlc_link_node(mlc_link_default(), key, keylen);
}

/*
 * A node has answered that another one has the key now: that one; NULL: nobody
 * knows.
 */
static MlcLink *
follow_move(MlcLink *link, const char *key, uint32 keylen)
{
	mlc_link_moved(link);
	return mlc_link_node(mlc_link_whole(link), key, keylen);
}

int
mlc_free_hash_slot(MlcLink *link, const char *key, uint32 keylen)
{
	return mlc_link_is_cluster(link) ? mlc_cluster_slot(key, keylen) : MLC_NO_HASH_SLOT;
}

/* A command; asking: for a key that the node is just receiving. */
static void
append(MlcLink *link, MlcCommand *cmd, bool asking)
{
	MlcCommand	first;

	if (asking)
	{
		mlc_command_init(&first);
		mlc_command_add_cstr(&first, "ASKING");
		mlc_command_append(&first, link->conn);
	}
	mlc_command_append(cmd, link->conn);
}

static MlcReply *
reply_to(MlcLink *link, bool asking)
{
	return asking && mlc_conn_reply(link->conn) == NULL ? NULL :
		mlc_conn_reply(link->conn);
}

static MlcReply *
ask(MlcLink *link, MlcCommand *question, const char *key, uint32 keylen,
	int64 *pttl, bool asking)
{
	StringInfoData guard;
	MlcCommand	cmd;
	MlcReply   *reply;
	MlcReply   *left;
	int			unread = mlc_conn_pending(link->conn);

	append(link, question, asking);
	if (pttl)
	{
		initStringInfo(&guard);
		mlc_key_guard(key, keylen, &guard);
		mlc_command_init(&cmd);
		mlc_command_add_cstr(&cmd, "PTTL");
		mlc_command_add(&cmd, guard.data, guard.len);
		append(link, &cmd, asking);
	}
	if (!mlc_conn_skip_many(link->conn, unread))
		return NULL;
	reply = reply_to(link, asking);
	if (reply == NULL)
		return NULL;
	mlc_link_good(link);
	if (pttl)
	{
		left = reply_to(link, asking);
		*pttl = left && left->type == MLC_REPLY_INTEGER ? left->integer : -2;
	}
	return reply;
}

static bool
says(const MlcReply *reply, const char *word)
{
	return reply && mlc_call_fits(reply, "[s") && strcmp(reply->elements[0]->str, word) == 0;
}

/* One question; NULL: Redis is out of reach.  *pttl is the PTTL of the key's guard. */
static MlcReply *
peek(MlcLink *link, const char *key, uint32 keylen, int64 *pttl, bool asking)
{
	for (int attempt = 0; attempt < 2; attempt++)
	{
		bool		was_open = mlc_conn_is_open(link->conn);

		if (!mlc_standing_open(link))
			return NULL;
		if (mlc_conn_is_open(link->conn))
		{
			MlcCall    *call = mlc_call_peek(key, keylen, link->ns, true);
			MlcReply   *reply = ask(link, &call->cmd, key, keylen, pttl, asking);

			/* The caller has seen to what a barrier demands of this key. */
			if (says(reply, "unarmed"))
				reply = ask(link, &mlc_call_peek_past(key, keylen, link->ns)->cmd, key, keylen, pttl, asking);
			if (reply)
				return reply;
		}

		/* the server may have closed it while it was idle */
		if (!was_open || attempt > 0)
		{
			mlc_link_fail(link);
			return NULL;
		}
		mlc_conn_close(link->conn);
	}
	return NULL;
}

/*
 * The same of a cluster, whichever node has the key.  There is no row to fall
 * back on, so one that is on its way is followed, too.
 */
static MlcReply *
peek_anywhere(MlcLink *link, const char *key, uint32 keylen, int64 *pttl)
{
	MlcReply   *reply = peek(link, key, keylen, pttl, false);

	if (reply && mlc_cluster_has_moved(reply))
	{
		link = follow_move(link, key, keylen);
		reply = link ? peek(link, key, keylen, pttl, false) : NULL;
	}
	if (reply && reply->error == MLC_REDIS_ASK &&
		!MLC_FAULT_SKIP("free-follow"))
	{
		link = mlc_link_ask(link, reply);
		reply = link ? peek(link, key, keylen, pttl, true) : NULL;
	}
	return reply;
}

/* Does the reply of peek() say whether the key is there? */
static bool
is_answer(const MlcReply *reply)
{
	return says(reply, "hit") || says(reply, "miss");
}

#define NO_TABLE "The key has no rule, so there is no table to fall back on."

static void
report_no_answer(const char *key, uint32 keylen, const MlcReply *reply)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot read key \"%s\" under a lock while Redis is unavailable",
					pnstrdup(key, pg_mbcliplen(key, keylen, 100))),
			 reply == NULL ? errdetail(NO_TABLE " Redis is out of reach, or another database uses its namespace.") :
			 reply->type == MLC_REPLY_ERROR ? errdetail(NO_TABLE " Redis answered: %s", reply->str) :
			 errdetail(NO_TABLE " Redis did not become ready for reads within mlcache.synchronous_apply_timeout."),
			 errhint("Try again, or SELECT * FROM mlcache.health();")));
}

/* Repeats peek_anywhere(), whose last reply is given, until Redis answers. */
static MlcReply *
await_answer(MlcReply *reply, const char *key, uint32 keylen, int64 *pttl)
{
	int64		start = mlc_clock_us();

	while (!is_answer(reply))
	{
		MlcLink    *link;

		if (mlc_clock_ms_since(start) >= mlc_synchronous_apply_timeout)
			report_no_answer(key, keylen, reply);
		mlc_process_nap(ASK_AGAIN);
		link = mlc_free_link(key, keylen);
		reply = link ? peek_anywhere(link, key, keylen, pttl) : NULL;
	}
	return reply;
}

/* What peek() was answered; NULL: nothing is there, or it is of no use. */
static text *
take(const MlcKeyAnswer *answer, MlcVersion *version)
{
	MlcReply   *payload = answer->payload;

/* anybody may have written it */
	if (answer->kind != MLC_ANSWER_HIT || payload->len > MaxAllocSize / 2 ||
		!pg_verifymbstr(payload->str, payload->len, true))
		return NULL;
	*version = answer->lo;
	return cstring_to_text_with_len(payload->str, payload->len);
}

/* One number, of four hex digits; false: it is none. */
static bool
take_number(const char *text, MlcL1Tag *tag)
{
	int			number = 0;

	for (int i = 0; i < 4; i++)
	{
		int			digit = text[i] >= '0' && text[i] <= '9' ? text[i] - '0' :
		text[i] >= 'a' && text[i] <= 'f' ? text[i] - 'a' + 10 : -1;

		if (digit < 0)
			return false;
		number = number * 16 + digit;
	}
	*tag = number;
	return true;
}

/* The tags of what peek() found: 'G' and their numbers. */
static int
take_tags(MlcReply *text, MlcL1Tag tags[MLC_L1_MAX_TAGS])
{
	int			n;

	tags[0] = MLC_L1_ANY_TAG;
	if (text == NULL || text->str[0] != 'G' ||
		text->len % 4 != 1 || text->len / 4 > MLC_L1_MAX_TAGS)
		return MLC_FAULT_SKIP("free-any-tag") ? 0 : 1;
	for (n = 0; n < (int) text->len / 4; n++)
		if (!take_number(text->str + 1 + 4 * n, &tags[n]))
		{
			tags[0] = MLC_L1_ANY_TAG;
			return 1;
		}
	return n;
}

bool
mlc_free_from_l1(void)
{
	return !mlc_free_is_writing() && mlc_free_is_readable();
}

text *
mlc_free_get(const char *key, uint32 keylen, bool l1, MlcVersion *version, bool *settled)
{
	MlcLink    *link = mlc_free_link(key, keylen);
	MlcL1Ticket ticket = {0};
	int64		pttl = -2;
	MlcReply   *reply = NULL;
	MlcKeyAnswer answer = {.kind = MLC_ANSWER_NONE};
	MlcL1Tag	tags[MLC_L1_MAX_TAGS];
	int			ntags;
	text	   *value;

	if (link && l1)
		mlc_l1_begin(key, keylen, &ticket);
	if (link)
		reply = peek_anywhere(link, key, keylen, &pttl);
	if (settled == NULL && !is_answer(reply) && OidIsValid(mlc_link_default_server()) &&
		mlc_read_is_for_holder(key, keylen))
		reply = await_answer(reply, key, keylen, &pttl);
	if (reply)
		answer = mlc_call_read_key(reply);
	value = take(&answer, version);
	ntags = take_tags(answer.tags, tags);
	if (settled)
		*settled = value ? mlc_barrier_tags_are_applied(tags, ntags, answer.applied.lsn) : says(reply, "miss");
	MLC_FAULT("free-before-l1");
	if (value && ticket.token != 0 && pttl != -2 && pttl != 0)
		(void) mlc_l1_fill(&ticket, key, keylen, MLC_RULE_FREE,
						   VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value),
						   *version, Max(pttl, 0), tags, ntags);
	mlc_stats_rule(MLC_RULE_FREE,
				   value ? MLC_RULE_HITS_L2 : MLC_RULE_MISSES, 1);
	return value;
}
