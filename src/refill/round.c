/*-------------------------------------------------------------------------
 *
 * refill/round.c
 *	  Puts some rows of a rule into one server, under leases.
 *
 * The order is that of any reader: lease, snapshot, load, flush of WAL, fill.  A change
 * of the key ends its lease, so no old row is put back.
 *
 * Before the fill the relay is given time to apply all that the snapshot may have seen.
 * A change that arrived after the fill would remove the entry, and the relay would
 * have to load the row again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "audit/compare/recheck.h"
#include "base/fault.h"
#include "base/subxact.h"
#include "common/pg_prng.h"
#include "model/key.h"
#include "read/fill.h"
#include "read/load.h"
#include "read/rewrite.h"
#include "redis/calls.h"
#include "redis/maxmemory.h"
#include "redis/size.h"
#include "shm/uncached.h"
#include "refill/evictable.h"
#include "refill/round.h"
#include "session/standing.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#define ROUND_TIME 250			/* ms after which no more rows are loaded */
#define ROUND_BYTES (4 * 1024 * 1024)	/* and bytes */
#define ROW_TIMEOUT 1000		/* ms for a row among others */
#define SINGLE_ROW_TIMEOUT 30000	/* and for one alone */
#define RELAY_WAIT 1000			/* ms */
#define LEASE_MARGIN 4000		/* ms that a lease outlasts a row's timeout */
#define ROW_OVERHEAD 256		/* bytes in Redis, with the guard */
#define MEMORY_SHARE 0.95		/* of maxmemory; the rest is left to the relay */
#define ALL_THE_ROOM (ROUND_BYTES + (double) MaxAllocSize)

/* By its first word lua/keys.lua knows that the spelling of the key is right. */
char *
mlc_refill_new_token(void)
{
	return psprintf("mlcache-refill-%016llx", (unsigned long long) pg_prng_uint64(&pg_global_prng_state));
}

static int
row_timeout(MlcRefillRound *round)
{
	return round->nrows == 1 ? SINGLE_ROW_TIMEOUT : ROW_TIMEOUT;
}

static void
fail_row(MlcRefillRound *round, MlcRefillRow *row, const char *reason)
{
	row->outcome = MLC_ROW_FAILED;
	round->failure = psprintf("Key \"%.100s\": %s", row->key, reason);
}

/* ---- Redis ---- */

static void
ask_for_lease(MlcRefillRound *round, MlcRefillRow *row, int ms)
{
	mlc_call_append(row->node->conn,
					mlc_call_get(mlc_call_args(row->key, strlen(row->key)), round->token, ms,
								 row->node->ns, false));
}

/* Is the reply an error?  If so, notes what that means for the row. */
static bool
is_refusal(MlcRefillRound *round, MlcRefillRow *row, MlcReply *reply)
{
	if (reply->type != MLC_REPLY_ERROR)
		return false;
	if (reply->error == MLC_REDIS_OOM)
		round->refused = true;
	else if (reply->error == MLC_REDIS_NOPERM || reply->error == MLC_REDIS_MLCARG)
		fail_row(round, row, psprintf("Redis answered: %s", reply->str));
	else
		mlc_link_moved(row->node);
	return true;
}

/* Finds the master of each row.  Each is opened and drained once, before any is asked. */
static void
find_nodes(MlcRefillRound *round)
{
	List	   *open = NIL;
	List	   *down = NIL;

	for (int i = 0; i < round->nrows; i++)
	{
		MlcRefillRow *row = &round->rows[i];
		MlcLink    *node = mlc_link_node(round->link, row->key, strlen(row->key));

		if (node == NULL || list_member_ptr(down, node))
			continue;
		if (list_member_ptr(open, node) || (mlc_standing_open(node) && mlc_link_drain(node)))
			open = list_append_unique_ptr(open, row->node = node);
		else
			down = lappend(down, node);
	}
}

static void
take_leases(MlcRefillRound *round)
{
	round->token = mlc_refill_new_token();
	find_nodes(round);
	for (int i = 0; i < round->nrows; i++)
		if (round->rows[i].node)
			ask_for_lease(round, &round->rows[i], row_timeout(round) + LEASE_MARGIN);
	for (int i = 0; i < round->nrows; i++)
	{
		MlcRefillRow *row = &round->rows[i];
		MlcReply   *reply = row->node ? mlc_conn_reply(row->node->conn) : NULL;
		MlcKeyAnswer answer;

		if (reply == NULL || is_refusal(round, row, reply))
			continue;
		answer = mlc_call_read_key(reply);
		row->leased = answer.kind == MLC_ANSWER_LEASE;
		row->lo = answer.applied;
		if (answer.kind == MLC_ANSWER_HIT || answer.kind == MLC_ANSWER_ABSENT)
			row->outcome = MLC_ROW_DONE;

		/* The values of hits are of no use, and may be large. */
		if (answer.payload && answer.payload->len > ROUND_BYTES / (size_t) round->nrows)
			round->too_long = true;
	}
}

/* A removal could hit an entry that the relay has set since, so the lease is shortened. */
void
mlc_refill_give_back(MlcRefillRound *round)
{
	for (int i = 0; i < round->nrows; i++)
		if (round->rows[i].leased)
			ask_for_lease(round, &round->rows[i], 1);
	for (int i = 0; i < round->nrows; i++)
	{
		if (round->rows[i].leased)
			(void) mlc_link_drain(round->rows[i].node);
		round->rows[i].leased = false;
	}
}

static double
info_number(const char *info, const char *field)
{
	const char *at = strstr(info, field);

	return at ? strtod(at + strlen(field), NULL) : 0;
}

/* Counts the keys with a ttl in the node's database, and in all others. */
static void
count_expiring_keys(MlcLink *node, double *here, double *elsewhere)
{
	MlcReply   *info = mlc_command_simple(node->conn, "INFO", "keyspace", NULL);

	*here = *elsewhere = 0;
	if (info == NULL || info->type != MLC_REPLY_STRING)
		return;
	for (const char *line = strstr(info->str, "\ndb"); line; line = strstr(line + 1, "\ndb"))
	{
		if ((int) info_number(line, "\ndb") == mlc_conn_database(node->conn))
			*here += info_number(line, ",expires=");
		else
			*elsewhere += info_number(line, ",expires=");
	}
}

/* Counts the round's leases that Redis has not evicted, or returns -1. */
static int
count_leases(MlcRefillRound *round, MlcLink *node)
{
	List	   *guards = NIL;

	for (int i = 0; i < round->nrows; i++)
	{
		MlcRefillRow *row = &round->rows[i];

		if (row->node != node || !row->leased)
			continue;
		guards = lappend(guards, makeStringInfo());
		mlc_key_guard(row->key, strlen(row->key), llast(guards));
	}
	return mlc_evictable_count(node->conn, guards);
}

static double
bytes_of(const MlcRefillRow *row)
{
	return 2.0 * strlen(row->key) + row->payloadlen + ROW_OVERHEAD;
}

/*
 * The bytes that may still be stored.  A full Redis holds up delivery, unless it has
 * something to evict.  One that does not tell is taken to have room.
 */
static double
room_of(MlcRefillRound *round, MlcLink *node)
{
	MlcReply   *info = mlc_command_simple(node->conn, "INFO", "memory", NULL);
	MlcMaxmemory maxmemory = {0};
	double		room;
	double		wanted = 0;
	double		evictable;
	double		expiring;
	double		expiring_elsewhere;

	if (info != NULL && info->type == MLC_REPLY_STRING)
		mlc_maxmemory_read(info, &maxmemory);
	if (maxmemory.bytes == 0)
		return ALL_THE_ROOM;
	room = (double) maxmemory.bytes * MEMORY_SHARE - info_number(info->str, "\nused_memory:");
	if (strncmp(maxmemory.policy, "volatile-", strlen("volatile-")) != 0)
		return room;

	/* Redis can evict these very entries. */
	if (round->rule->expiry > 0)
		return ALL_THE_ROOM;

	/* Redis leaves the buffers of replicas and of the AOF out of account. */
	room += info_number(info->str, "\nmem_not_counted_for_evict:");
	for (int i = 0; i < round->nrows; i++)
		if (round->rows[i].node == node && round->rows[i].payload)
			wanted += bytes_of(&round->rows[i]);
	if (wanted <= room)
		return room;

	/* The keys of other databases cannot be measured. */
	count_expiring_keys(node, &expiring, &expiring_elsewhere);
	if (expiring_elsewhere > 0)
		return ALL_THE_ROOM;

	/* Nothing but the leases can be evicted. */
	if (expiring <= round->nrows && expiring == count_leases(round, node))
		return room;
	if (mlc_evictable_is_short(node->conn, wanted - room, round->budget, &evictable))
		return room + evictable;
	return ALL_THE_ROOM;
}

/* Queues the fills of one master, and takes the payload from the rows that get none. */
static void
queue_fills(MlcRefillRound *round, MlcLink *node)
{
	double		room = room_of(round, node);

	for (int i = 0; i < round->nrows; i++)
	{
		MlcRefillRow *row = &round->rows[i];
		uint32		keylen = strlen(row->key);

		if (row->node != node || row->payload == NULL)
			continue;
		room -= bytes_of(row);
		if (room < 0)
		{
			round->full = true;
			row->payload = NULL;
			continue;
		}
		mlc_size_sent(node->conn, row->key, keylen, row->payloadlen);
		mlc_call_append(node->conn,
						mlc_call_fill(row->key, keylen, round->token, row->payload, row->payloadlen,
									  round->rule->expiry, row->lo, round->hi, node->ns));
	}
}

/* A value that turns out to be too large is left out in the next round. */
static void
read_fills(MlcRefillRound *round, MlcLink *node)
{
	for (int i = 0; i < round->nrows; i++)
	{
		MlcRefillRow *row = &round->rows[i];
		MlcReply   *reply;

		if (row->node != node || row->payload == NULL)
			continue;
		reply = mlc_conn_reply(node->conn);
		if (mlc_size_was_refused(node->conn, reply) || reply == NULL)
			return;
		if (is_refusal(round, row, reply) || !mlc_fill_was_taken(reply))
			continue;
		row->outcome = MLC_ROW_DONE;
		row->leased = false;
	}
}

void
mlc_refill_store(MlcRefillRound *round)
{
	List	   *nodes = NIL;
	ListCell   *lc;

	for (int i = 0; i < round->nrows; i++)
		if (round->rows[i].payload)
			nodes = list_append_unique_ptr(nodes, round->rows[i].node);
	if (nodes == NIL)
		return;
	MLC_FAULT("refill-loaded");

	/* A commit that nobody has flushed may yet be lost in a crash. */
	XLogFlush(round->hi.lsn);
	(void) mlc_recheck_wait_to_refill(round->link->serverid, round->hi.lsn, RELAY_WAIT);
	foreach(lc, nodes)
	{
		queue_fills(round, lfirst(lc));
		read_fills(round, lfirst(lc));
	}
}

/* ---- rows ---- */

typedef struct RowLoad
{
	MlcRefillRound *round;
	MlcRefillRow *row;
} RowLoad;

static void
run_loader(void *arg)
{
	RowLoad    *load = arg;
	MlcRefillRow *row = load->row;

	enable_timeout_after(STATEMENT_TIMEOUT, row_timeout(load->round));
	PG_TRY();
	{
		if (mlc_load_key(load->round->rule, row->key, strlen(row->key), NULL, &row->payload,
						 &row->payloadlen) != MLC_LOAD_FOUND)
			row->payload = NULL;
	}
	PG_FINALLY();
	{
		disable_timeout(STATEMENT_TIMEOUT, false);
	}
	PG_END_TRY();
}

static void
load_row(MlcRefillRound *round, MlcRefillRow *row)
{
	RowLoad		load = {round, row};
	ErrorData  *error = mlc_subxact_catch(run_loader, &load);

	if (error)
		row->payload = NULL;
	if (error == NULL)
	{
		if (row->payload && !mlc_size_fits(row->node->conn, row->key, strlen(row->key),
										   row->payload, row->payloadlen))
			row->payload = NULL;
		if (row->payload == NULL)
			row->outcome = MLC_ROW_DONE;
	}
	else if (error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE || error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED)
		ReThrowError(error);
	else if (error->sqlerrcode == ERRCODE_QUERY_CANCELED && round->nrows > 1)
		round->too_long = true;
	else if (ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_DATA_EXCEPTION ||
			 error->sqlerrcode == ERRCODE_PROGRAM_LIMIT_EXCEEDED)
	{
		/* This lasts until the row changes. */
		mlc_uncached_report(row->key, strlen(row->key), mlc_uncached_explain(error), NULL);
		row->outcome = MLC_ROW_DONE;
	}
	else
		fail_row(round, row, mlc_uncached_explain(error));
}

/* What was loaded, or found missing, does not count. */
static void
forget_loads(MlcRefillRound *round)
{
	for (int i = 0; i < round->nrows; i++)
	{
		round->rows[i].payload = NULL;
		if (round->rows[i].leased)
			round->rows[i].outcome = MLC_ROW_AGAIN;
	}
}

void
mlc_refill_load(MlcRefillRound *round)
{
	MlcRewriteWatch watch;
	TimestampTz began;
	Size		bytes = 0;

	take_leases(round);

	/* The purge of a rule that was detached may have come before the leases. */
	AcceptInvalidationMessages();
	if (!mlc_rule_exists(round->rule->id))
		return;
	mlc_rewrite_watch(&watch);
	round->hi = mlc_fill_push_snapshot(true);
	began = GetCurrentTimestamp();
	for (int i = 0; i < round->nrows; i++)
	{
		if (!round->rows[i].leased)
			continue;
		load_row(round, &round->rows[i]);
		bytes += round->rows[i].payloadlen;
		if (bytes < ROUND_BYTES && !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), ROUND_TIME))
			continue;
		round->too_long = true;
		break;
	}
	PopActiveSnapshot();
	if (mlc_rewrite_missed(&watch))
		forget_loads(round);
}
