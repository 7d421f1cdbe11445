/*-------------------------------------------------------------------------
 *
 * read/ask.c
 *	  Asking Redis for keys: a look, then leases.
 *
 * Most keys are hits, and a hit needs no decision of Redis' but a condition
 * that holds at one instant: this process of Redis is armed with the nonce that
 * stands in the state key, and entry and guard are there.  So all that is
 * looked at in one MULTI with plain commands, which cost a third of what the
 * same costs in Lua, and decided here (as look() in lua/mlcache.lua does; the
 * two must agree).  What only the memory of the process knows is asked with
 * FCALL mlc_armed, which a replica refuses.
 *
 * In a cluster, MULTI and MGET are for one hash slot.  There a look is one MGET for each key,
 * between two calls of mlc_look, which say whether the condition has held all the time.
 *
 * Whatever is not a hit then goes through mlc_get or mlc_mget, which also decide
 * who loads.  A single key goes there at once, which saves a miss a round trip.
 *
 * Locks: none.  Must not: throw for trouble with Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "lock/barrier.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "read/ask.h"
#include "read/lease.h"
#include "redis/calls_across.h"
#include "session/standing.h"

#define KEYS_A_CALL 100			/* of mlc_mget, or a look */
#define FEWEST_TO_LOOK 3		/* keys of a master; for fewer, Lua costs less */

/* A guard of an entry: lo, '|', hi, and this; or of a row that is not there. */
#define HI_AT (MLC_VERSION_LEN + 1)
#define REST_AT (HI_AT + MLC_VERSION_LEN)
#define ENTRY_REST "||||||"
#define ABSENT_REST "||A||||"

/*
 * Tells our leases from everybody else's: random, and a counter.  By its first
 * word lua/keys.lua knows a rule's key whose spelling has been checked.  Any other
 * entry is stamped with its namespace, so that other databases leave it alone.
 * Its last word is for lua/lease.lua.
 */
const char *
mlc_ask_token(bool of_rule)
{
	static char prefix[16 + 1];
	static uint64 counter = 0;
	static int	pid = 0;

	if (pid != MyProcPid)
	{
		uint64		random;

		if (!pg_strong_random(&random, sizeof(random)))
			ereport(ERROR,
					(errcode(ERRCODE_INTERNAL_ERROR),
					 errmsg("could not generate a random token")));
		snprintf(prefix, sizeof(prefix), "%016llx", (unsigned long long) random);
		pid = MyProcPid;
	}
	return psprintf("%s-%s-%llx%s", of_rule ? "mlcache" : "result", prefix, (unsigned long long) ++counter,
					mlc_lease_is_lasting() ? "-live-lasting" : "");
}

/* ---- calls ---- */

/*
 * Does the answer come with how long the copy in L1 may live?  The default expiry promises no
 * freshness, so it is not worth a command: the copy then gets a day of its own.
 */
static bool
with_pttl(MlcRead *read)
{
	return read->ticket.token != 0 && (read->rule ? read->rule->ttl : read->ttl) > 0;
}

/*
 * The next reads that ask this server, from *at on: as many as one call takes.
 * Calls are made up by their states, which must not change in between.
 */
static int
next_call(MlcLink *link, MlcRead *reads, int n, int *at, MlcRead **call)
{
	int			count = 0;

	for (; *at < n && count < KEYS_A_CALL; (*at)++)
		if (reads[*at].state == MLC_READ_ASK && reads[*at].link == link)
			call[count++] = &reads[*at];
	return count;
}

static void
append_pttl(MlcCommand *cmd, MlcLink *link, const char *guard, size_t len)
{
	mlc_command_reset(cmd);
	mlc_command_add(cmd, "PTTL", 4);
	mlc_command_add(cmd, guard, len);
	mlc_command_append(cmd, link->conn);
}

static int64
pttl_of(MlcReply *reply)
{
	return reply->type == MLC_REPLY_INTEGER ? reply->integer : -2;
}

/* May the read have a copy that was removed, while somebody else loads? */
static bool
takes_stale(MlcRead *read, const MlcBound *bound)
{
	return read->rule && read->rule->stale > 0 && bound == NULL && !mlc_barrier_lock_within(read->rule->stale);
}

static bool
has_own_question(const MlcRead *read)
{
	return read->rule == NULL && read->question != NULL;
}

/* One key or many: they differ in the shape of the answer. */
static void
append_call(MlcLink *link, MlcRead **call, int count, const char *token,
			const MlcBound *bound)
{
	MlcCommand	cmd;
	bool		stale = false;
	int			lease = 0;

	mlc_command_init(&cmd);
	for (int i = 0; i < count; i++)
	{
		int			length = mlc_lease_length(call[i]);

		lease = Max(lease, length);
		mlc_command_add(&cmd, call[i]->key, call[i]->keylen);
		call[i]->token = token;
		stale |= takes_stale(call[i], bound);
	}
	if (has_own_question(call[0]))
		mlc_call_append(link->conn, call[0]->question(call[0], token));
	else if (count > 1 && mlc_link_is_cluster(link))
		mlc_call_append(link->conn, mlc_call_mget_across(&cmd, token, lease, link->ns, stale));
	else
		mlc_call_append(link->conn, mlc_call_get(&cmd, token, lease, link->ns, stale));
	for (int i = 0; i < count; i++)
		if (with_pttl(call[i]))
		{
			StringInfoData guard;

			initStringInfo(&guard);
			mlc_key_guard(call[i]->key, call[i]->keylen, &guard);
			append_pttl(&cmd, link, guard.data, guard.len);
		}
}

/* Anybody may have written it: false, it is of no use. */
static bool
take_value(MlcRead *read, MlcReply *payload)
{
	if (payload->len > MLC_FILL_MAX ||
		!pg_verifymbstr(payload->str, payload->len, true))
		return false;
	read->value = mlc_reply_text(payload);
	return true;
}

/* The value is there, or that there is none; is it as new as was asked for? */
static void
finish_hit(MlcRead *read, MlcVersion lo, const MlcBound *bound)
{
	read->lo = lo;
	read->source = MLC_FROM_L2;
	read->state = MLC_READ_DONE;
	if (!mlc_read_new_enough(bound, lo))
	{
		read->value = NULL;
		read->source = MLC_FROM_NOWHERE;
		read->state = MLC_READ_ROW;
	}
}

/* What mlc_get answered; anything unexpected means: read the row. */
static void
take_answer(MlcRead *read, MlcReply *reply, const MlcBound *bound)
{
	MlcKeyAnswer answer = mlc_call_read_key(reply);

	read->state = MLC_READ_ROW;
	read->moved = mlc_link_is_cluster(read->link) && mlc_call_across_is_misdirected(reply);
	if (answer.kind == MLC_ANSWER_ABSENT ||
		(answer.kind == MLC_ANSWER_HIT && take_value(read, answer.payload)))
		finish_hit(read, answer.lo, bound);
	else if (answer.kind == MLC_ANSWER_LEASE)
	{
		read->state = MLC_READ_LEASE;
		read->applied = answer.applied;
		read->applying = answer.applying;
		mlc_lease_begin(read, mlc_call_fits(reply, "[ssss") && strcmp(reply->elements[3]->str, "joined") == 0);
	}
	else if (answer.kind == MLC_ANSWER_BUSY)
	{
		read->state = read->impatient ? MLC_READ_ROW : MLC_READ_ASK;
		read->busy = answer.busy;
		if (answer.payload && takes_stale(read, bound) && take_value(read, answer.payload))
		{
			read->source = MLC_FROM_STALE;
			read->state = MLC_READ_DONE;
		}
	}
}

/* Reads the answers to append_call(); false: the connection is lost. */
static bool
take_call(MlcLink *link, MlcRead **call, int count, const MlcBound *bound)
{
	MlcReply   *reply = mlc_conn_reply(link->conn);

	if (reply == NULL)
		return false;
	for (int i = 0; i < count; i++)
	{
		MlcReply   *pttl;

		call[i]->pttl = -1;
		if (!with_pttl(call[i]))
			continue;
		pttl = mlc_conn_reply(link->conn);
		if (pttl == NULL)
			return false;
		call[i]->pttl = pttl_of(pttl);
	}
	for (int i = 0; i < count; i++)
	{
		MlcReply   *answer = reply;

		if (count > 1 && reply->type == MLC_REPLY_ARRAY &&
			reply->nelements == (size_t) count)
			answer = reply->elements[i];
		take_answer(call[i], answer, bound);
	}
	return true;
}

/* ---- a look ---- */

static void
append_plain(MlcCommand *cmd, MlcLink *link, const char *word)
{
	mlc_command_reset(cmd);
	mlc_command_add_cstr(cmd, word);
	mlc_command_append(cmd, link->conn);
}

static void
append_look(MlcLink *link, MlcRead **call, int count, const char *token, const MlcBound *bound)
{
	uint32		ends[KEYS_A_CALL];
	StringInfoData guards;
	MlcCommand	cmd;

	initStringInfo(&guards);
	for (int i = 0; i < count; i++)
	{
		mlc_key_guard(call[i]->key, call[i]->keylen, &guards);
		ends[i] = guards.len;
	}

	mlc_command_init(&cmd);
	append_plain(&cmd, link, "MULTI");
	mlc_call_append(link->conn, mlc_call_armed(link->ns));
	mlc_command_reset(&cmd);
	mlc_command_add(&cmd, "HMGET", 5);
	mlc_command_add_cstr(&cmd, link->state);
	mlc_command_add(&cmd, "nonce", 5);
	mlc_command_add(&cmd, "applied", 7);
	mlc_command_append(&cmd, link->conn);
	mlc_command_reset(&cmd);
	mlc_command_add(&cmd, "MGET", 4);
	for (int i = 0; i < count; i++)
	{
		uint32		start = i == 0 ? 0 : ends[i - 1];

		mlc_command_add(&cmd, call[i]->key, call[i]->keylen);
		mlc_command_add(&cmd, guards.data + start, ends[i] - start);
	}
	mlc_command_append(&cmd, link->conn);
	for (int i = 0; i < count; i++)
		if (with_pttl(call[i]))
		{
			uint32		start = i == 0 ? 0 : ends[i - 1];

			append_pttl(&cmd, link, guards.data + start, ends[i] - start);
		}
	append_plain(&cmd, link, "EXEC");
}

static bool
is_string(MlcReply *reply, size_t len)
{
	return reply->type == MLC_REPLY_STRING && reply->len == len;
}

/* May this process of Redis serve, and what has been applied there? */
static bool
serves(MlcReply *armed, MlcReply *state, MlcVersion *applied)
{
	if (!mlc_call_fits(state, "[ss") ||
		!mlc_version_parse(state->elements[1]->str, state->elements[1]->len, applied))
		return false;
	return MLC_FAULT_SKIP("get-armed") ||
		(armed->type == MLC_REPLY_STRING && armed->len > 0 &&
		 is_string(state->elements[0], armed->len) &&
		 memcmp(state->elements[0]->str, armed->str, armed->len) == 0);
}

/* Is this the rest of an entry's guard, with no stamp or with ours? */
static bool
is_own_entry(const char *rest, const char *ns)
{
	const size_t bars = strlen(ENTRY_REST) - 1;

	if (strncmp(rest, ENTRY_REST, bars) != 0)
		return false;
	rest += bars;
	if (rest[0] == '@' && strncmp(rest + 1, ns, strlen(ns)) == 0)
		rest += 1 + strlen(ns);
	return strcmp(rest, "|") == 0;
}

/* Entry and guard of one key: a hit, or nothing is said. */
static void
take_pair(MlcRead *read, MlcReply *payload, MlcReply *guard,
		  MlcVersion applied, const char *applied_text, const MlcBound *bound)
{
	MlcVersion	lo = applied;

	if (guard->type != MLC_REPLY_STRING || guard->len <= REST_AT ||
		guard->str[MLC_VERSION_LEN] != '|' ||
		(memcmp(guard->str, applied_text, MLC_VERSION_LEN) > 0 &&
		 !mlc_version_parse(guard->str, MLC_VERSION_LEN, &lo)))
		return;
	if (payload->type == MLC_REPLY_STRING)
	{
		if (!is_own_entry(guard->str + REST_AT, read->link->ns) ||
			!take_value(read, payload))
			return;
	}
	else if (payload->type != MLC_REPLY_NIL ||
			 strcmp(guard->str + REST_AT, ABSENT_REST) != 0)
		return;
	finish_hit(read, lo, bound);
}

/* Reads the answers to append_look(); false: the connection is lost. */
static bool
take_look(MlcLink *link, MlcRead **call, int count, const MlcBound *bound)
{
	int			npttl = 0;
	int			at = 3;
	MlcReply   *reply;
	MlcReply   *values;
	MlcVersion	applied;

	for (int i = 0; i < count; i++)
		npttl += with_pttl(call[i]);

	/* MULTI, the commands; an error comes back from EXEC as well */
	if (!mlc_conn_skip_many(link->conn, 1 + 3 + npttl))
		return false;
	reply = mlc_conn_reply(link->conn);
	if (reply == NULL)
		return false;
	if (reply->type != MLC_REPLY_ARRAY ||
		reply->nelements != (size_t) (3 + npttl) ||
		reply->elements[0]->type == MLC_REPLY_ERROR)
	{
		/* not allowed, or another library: it will not change so soon */
		link->no_look = true;
		return true;
	}
	values = reply->elements[2];
	if (!serves(reply->elements[0], reply->elements[1], &applied) ||
		values->type != MLC_REPLY_ARRAY ||
		values->nelements != (size_t) (2 * count))
		return true;
	for (int i = 0; i < count; i++)
	{
		if (with_pttl(call[i]))
			call[i]->pttl = pttl_of(reply->elements[at++]);
		take_pair(call[i], values->elements[2 * i], values->elements[2 * i + 1],
				  applied, reply->elements[1]->elements[1]->str, bound);
	}
	return true;
}

/* ---- a look at a master of a cluster ---- */

static void
append_master_look(MlcLink *link, MlcRead **call, int count, const char *token, const MlcBound *bound)
{
	StringInfoData guard;
	MlcCommand	cmd;

	initStringInfo(&guard);
	mlc_command_init(&cmd);
	mlc_call_append(link->conn, mlc_call_look(link->ns));
	if (MLC_FAULT_SKIP("get-one-packet"))
		(void) mlc_conn_push(link->conn);
	MLC_FAULT("get-in-look");
	for (int i = 0; i < count; i++)
	{
		resetStringInfo(&guard);
		mlc_key_guard(call[i]->key, call[i]->keylen, &guard);
		mlc_command_reset(&cmd);
		mlc_command_add(&cmd, "MGET", 4);
		mlc_command_add(&cmd, call[i]->key, call[i]->keylen);
		mlc_command_add(&cmd, guard.data, guard.len);
		mlc_command_append(&cmd, link->conn);
		if (with_pttl(call[i]))
			append_pttl(&cmd, link, guard.data, guard.len);
	}
	mlc_call_append(link->conn, mlc_call_look(link->ns));
}

/*
 * Has the master served from one answer of mlc_look to the other, and what had it applied?
 * The prefixes that follow are for programs: mlc_get would give us those keys too.
 */
static bool
has_served(MlcReply *first, MlcReply *last, MlcVersion *applied)
{
	if (!mlc_call_fits(first, "[ss") ||
		!mlc_version_parse(first->elements[1]->str, first->elements[1]->len, applied))
		return false;
	return MLC_FAULT_SKIP("get-epoch") ||
		(mlc_call_fits(last, "[s") && strcmp(first->elements[0]->str, last->elements[0]->str) == 0);
}

/* Reads the answers to append_master_look(); false: the connection is lost. */
static bool
take_master_look(MlcLink *link, MlcRead **call, int count, const MlcBound *bound)
{
	MlcReply   *first = mlc_conn_reply(link->conn);
	MlcReply   *pairs[KEYS_A_CALL];
	MlcReply   *last;
	MlcVersion	applied;
	bool		served;

	if (first == NULL)
		return false;
	for (int i = 0; i < count; i++)
	{
		MlcReply   *pttl;

		if ((pairs[i] = mlc_conn_reply(link->conn)) == NULL)
			return false;
		if (!with_pttl(call[i]))
			continue;
		if ((pttl = mlc_conn_reply(link->conn)) == NULL)
			return false;
		call[i]->pttl = pttl_of(pttl);
	}
	if ((last = mlc_conn_reply(link->conn)) == NULL)
		return false;
	link->no_look = first->error == MLC_REDIS_NOPERM;
	served = has_served(first, last, &applied);
	for (int i = 0; i < count && served; i++)
		if (pairs[i]->type == MLC_REPLY_ARRAY && pairs[i]->nelements == 2)
			take_pair(call[i], pairs[i]->elements[0], pairs[i]->elements[1],
					  applied, first->elements[1]->str, bound);
	return true;
}

/* ---- servers ---- */

/* One way to ask a server: how a call of several reads is sent, and how its answers are read. */
typedef struct Exchange
{
	void		(*append) (MlcLink *link, MlcRead **call, int count, const char *token, const MlcBound *bound);
	bool		(*take) (MlcLink *link, MlcRead **call, int count, const MlcBound *bound);
} Exchange;

static const Exchange by_call = {append_call, take_call};
static const Exchange by_look = {append_look, take_look};
static const Exchange by_master_look = {append_master_look, take_master_look};

/* All calls of one server; false: the connection is lost. */
static bool
exchange(const Exchange *way, MlcLink *link, MlcRead *reads, int n, const char *token, const MlcBound *bound)
{
	MlcRead    *call[KEYS_A_CALL];
	int			count;
	int			at = 0;
	int			unread = mlc_conn_pending(link->conn);

	while ((count = next_call(link, reads, n, &at, call)) > 0)
		way->append(link, call, count, token, bound);
	if (!mlc_conn_skip_many(link->conn, unread))
		return false;
	at = 0;
	while ((count = next_call(link, reads, n, &at, call)) > 0)
		if (!way->take(link, call, count, bound))
			return false;
	return true;
}

/*
 * Asks one server for all reads that are to ask it.  What it does not answer is
 * read from the row.
 */
static void
talk(MlcLink *link, MlcRead *reads, int n, const char *token,
	 const MlcBound *bound, const Exchange *way)
{
	for (int attempt = 0; attempt < 2; attempt++)
	{
		bool		was_open = mlc_conn_is_open(link->conn);

		if (!mlc_standing_open(link))
			break;
		if (mlc_conn_is_open(link->conn) && exchange(way, link, reads, n, token, bound))
		{
			mlc_link_good(link);
			return;
		}

		/* the server may have closed it while it was idle */
		if (!was_open || attempt > 0)
		{
			mlc_link_fail(link);
			break;
		}
		mlc_conn_close(link->conn);
	}
	for (int i = 0; i < n; i++)
		if (reads[i].state == MLC_READ_ASK && reads[i].link == link)
			reads[i].state = MLC_READ_ROW;
}

/* Asks all servers once; true if a key was busy. */
static bool
ask_once(MlcRead *reads, int n, const char *token, const MlcBound *bound)
{
	bool		busy = false;

	/* the first read of a server asks for all that are to ask it */
	for (int i = 0; i < n; i++)
		if (reads[i].state == MLC_READ_ASK && reads[i].busy == 0)
			talk(reads[i].link, reads, n, token, bound, &by_call);
	for (int i = 0; i < n; i++)
		busy |= reads[i].state == MLC_READ_ASK;
	return busy;
}

/* The first read of a server looks for all that are to ask it. */
static void
look_once(MlcRead *reads, int n, const char *token, const MlcBound *bound)
{
	static uint64 round = 0;

	round++;
	for (int i = 0; i < n; i++)
	{
		MlcLink    *link = reads[i].link;
		MlcRead    *call[KEYS_A_CALL];
		int			at = i;

		if (reads[i].state != MLC_READ_ASK || link->look_round == round ||
			link->no_look || has_own_question(&reads[i]))
			continue;
		link->look_round = round;
		if (!mlc_link_is_cluster(link))
			talk(link, reads, n, token, bound, &by_look);
		else if (next_call(link, reads, n, &at, call) >= FEWEST_TO_LOOK)
			talk(link, reads, n, token, bound, &by_master_look);
	}
}

/*
 * Keys of a cluster that a node has not any more are asked for at the node
 * that has them now.  True if there are any.
 */
static bool
follow(MlcRead *reads, int n)
{
	bool		any = false;

	for (int i = 0; i < n; i++)
		if (reads[i].state == MLC_READ_ROW && reads[i].moved)
			mlc_link_moved(reads[i].link);
	for (int i = 0; i < n; i++)
	{
		if (reads[i].state != MLC_READ_ROW || !reads[i].moved)
			continue;
		reads[i].moved = false;
		reads[i].link = reads[i].rule ? mlc_link_find(reads[i].rule, reads[i].key, reads[i].keylen) :
			mlc_link_node(mlc_link_whole(reads[i].link), reads[i].key, reads[i].keylen);
		if (reads[i].link && mlc_link_open(reads[i].link))
		{
			reads[i].state = MLC_READ_ASK;
			any = true;
		}
	}
	return any;
}

void
mlc_ask(MlcRead *reads, int n, const char *token, const MlcBound *bound)
{
	MlcLeaseWait wait = {0};
	bool		busy;

	if (n > 1 && !MLC_FAULT_SKIP("get-look"))
		look_once(reads, n, token, bound);
	busy = ask_once(reads, n, token, bound);
	if (follow(reads, n))
		busy = ask_once(reads, n, token, bound);
	while (busy && mlc_lease_pause(&wait, reads, n))
	{
		for (int i = 0; i < n; i++)
			reads[i].busy = 0;
		busy = ask_once(reads, n, token, bound);
	}
}
