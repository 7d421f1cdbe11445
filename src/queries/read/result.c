/*-------------------------------------------------------------------------
 *
 * queries/read/result.c
 *	  The result of a query under a key: the steps that fetch() and query() share.
 *
 * The order is that of read/get.c: a ticket of L1, a lease, a new snapshot, hi =
 * the end of WAL, the query, WAL flushed, the fill of Redis, and that of L1.
 *
 * A transaction that has an xid, keeps a snapshot, or has invalidated something
 * runs the query and caches nothing.  So does a session that finds Redis out of
 * reach or not armed, or another session running the query for longer than
 * it may wait (read/lease.c).  A standby takes no lease: it only looks.
 *
 * Locks: none are held across a wait.  Must not: throw for trouble with Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/caught.h"
#include "base/compat.h"
#include "base/fault.h"
#include "lock/barrier.h"
#include "queries/read/digest.h"
#include "queries/read/result.h"
#include "read/ask.h"
#include "read/fill.h"
#include "read/free.h"
#include "read/lease.h"
#include "read/rewrite.h"
#include "redis/calls.h"
#include "redis/size.h"
#include "rule/disabled.h"
#include "rule/trust.h"
#include "shm/delivery.h"
#include "shm/durable.h"
#include "shm/stats.h"
#include "utils/snapmgr.h"

const MlcReason *
mlc_result_bypass_reason(void)
{
	bool		disabled = mlc_disabled_refresh();

	if (TransactionIdIsValid(GetTopTransactionIdIfAny()) || mlc_free_is_writing())
		return mlc_reason(MLC_WHY_CALL_AFTER_WRITE);
	if (mlc_read_is_recorded())
		return mlc_reason(MLC_WHY_NESTED);
	if (mlc_read_is_locked())
		return mlc_reason(MLC_WHY_HOLDS_LOCK);
	if (mlc_barrier_pending(mlc_link_default_server()) != InvalidXLogRecPtr)
		return mlc_reason(MLC_WHY_BARRIER);
	if (IsolationUsesXactSnapshot())
		return mlc_reason(MLC_WHY_CALL_KEEPS_SNAPSHOT);
	return disabled ? mlc_reason(MLC_WHY_DISABLED) : NULL;
}

/* ---- looking ---- */

/* Finds the server, and returns why there is none that may be used, or NULL. */
static const MlcReason *
find_link(MlcResult *result)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	const MlcUses *uses = mlc_query_uses(result->query);
	XLogRecPtr	own_commit = mlc_read_own_commit(mlc_link_default_server());
	MlcLink    *link;

	result->digest = uses->digest;
	if (!RecoveryInProgress() && (relay == NULL || !relay->wanted))
		return mlc_reason(relay && relay->impossible ? MLC_WHY_WAL_LEVEL : MLC_WHY_NOTHING_WATCHED);
	link = mlc_free_link(result->read.key, result->read.keylen);
	if (link == NULL && mlc_link_default() != NULL)
		return mlc_reason(MLC_WHY_NO_MASTER);
	if (link != NULL && !mlc_trust_may_hold(link->serverid, uses))
		return mlc_reason(MLC_WHY_UNTRUSTED_SERVER);
	if (!mlc_read_young_enough(result->bound, mlc_link_default_server()))
		return mlc_reason(MLC_WHY_BEHIND_MAX_AGE);
	if (own_commit != InvalidXLogRecPtr)
		result->bound = mlc_read_raise_bound(result->bound, own_commit);
	result->read.link = link;
	result->looked = true;
	return NULL;
}

static bool
look_in_l1(MlcResult *result)
{
	MlcRead    *read = &result->read;
	MlcL1Hit	hit;

	if (mlc_read_l1_has_lapsed(mlc_link_default_server()))
		return false;
	MLC_FAULT("fetch-before-ask");
	if (!mlc_l1_get(read->key, read->keylen, &hit) || hit.rule != MLC_RULE_FETCHED ||
		!mlc_read_new_enough(result->bound, hit.lo))
		return false;
	read->value = hit.value;
	read->lo = hit.lo;
	read->source = MLC_FROM_L1;
	return true;
}

/* Copies what Redis holds now, for the rest of its life. */
static bool
fill_l1(MlcResult *result)
{
	MlcRead    *read = &result->read;

	MLC_FAULT("fetch-before-l1");
	if (read->ticket.token == 0 || read->pttl == -2 || read->pttl == 0 || result->ntags > MLC_L1_MAX_TAGS)
		return false;
	return mlc_l1_fill(&read->ticket, read->key, read->keylen, MLC_RULE_FETCHED,
					   VARDATA_ANY(read->value), VARSIZE_ANY_EXHDR(read->value),
					   read->lo, Max(read->pttl, 0), result->tags, result->ntags);
}

static MlcCall *
peek(MlcRead *read, const char *token)
{
	return mlc_call_peek(read->key, read->keylen, read->link->ns, false);
}

/* Without Redis: takes a ticket, or waits for the session that loads under it.  True on a hit. */
static bool
look_alone(MlcResult *result)
{
	MlcRead    *read = &result->read;
	MlcLeaseWait wait = {0};

	while (mlc_fill_alone(read))
	{
		read->impatient |= mlc_read_l1_has_lapsed(MLC_ALL_SERVERS) ||
			!mlc_read_new_enough(result->bound, read->applied);
		if (mlc_lease_try(read))
			return false;
		read->state = MLC_READ_ROW;
		mlc_lease_await(&wait, read, 1);
		if (look_in_l1(result))
			return true;
	}
	result->why = mlc_reason(MLC_WHY_NO_TICKET);
	return false;
}

bool
mlc_result_look(MlcResult *result)
{
	MlcRead    *read = &result->read;

	read->state = MLC_READ_ROW;
	if (result->why == NULL)
		result->why = find_link(result);
	if (result->why == NULL && look_in_l1(result))
		return true;
	if (result->start == 0)
		result->start = mlc_clock_ns();
	read->query = mlc_query_name(result->query)->hash;
	if (result->why)
		return false;
	if (read->link == NULL)
		return look_alone(result);

	mlc_l1_begin(read->key, read->keylen, &read->ticket);
	if (RecoveryInProgress())
		read->question = peek;
	read->state = MLC_READ_ASK;
	read->pttl = -1;
	result->token = mlc_ask_token(false);
	mlc_ask(read, 1, result->token, result->bound);
	if (read->value)
	{
		(void) fill_l1(result);
		return true;
	}
	if (read->state != MLC_READ_LEASE)
		result->why = read->question == peek ? mlc_reason(MLC_WHY_CALL_ON_STANDBY) :
			mlc_reason(MLC_WHY_NO_LEASE);
	return false;
}

/* ---- running and filling ---- */

static void
run_once(MlcResult *result)
{
	result->hi = mlc_fill_push_snapshot(result->read.state == MLC_READ_LEASE);
	result->read.value = mlc_query_run(result->query, result->params);
	PopActiveSnapshot();
}

void
mlc_result_run(MlcResult *result)
{
	MlcRewriteWatch watch;
	MlcCaught	caught;
	uint8		formats[MLC_DIGEST_BYTES];

	MLC_FAULT("fetch-before-run");
	memcpy(formats, mlc_digest_formats(), MLC_DIGEST_BYTES);

	/*
	 * Tables may be locked after the snapshot is taken.  A query that may
	 * have written is never run twice.
	 */
	mlc_rewrite_watch(&watch);
	mlc_caught_begin(&caught);
	mlc_lease_load_begins(&result->read);
	do
		run_once(result);
	while (!TransactionIdIsValid(GetTopTransactionIdIfAny()) && mlc_rewrite_missed(&watch));
	mlc_lease_load_ends(&result->read);
	if (mlc_caught_end(&caught))
		mlc_result_forgo(result, mlc_reason(MLC_WHY_CATCHES_ERROR));
	else if (memcmp(formats, mlc_digest_formats(), MLC_DIGEST_BYTES) != 0)
		mlc_result_forgo(result, mlc_reason(MLC_WHY_CHANGES_FORMATS));
	result->read.source = MLC_FROM_ROW;
	memset(&result->read.lo, 0, sizeof(result->read.lo));
}

void
mlc_result_forgo(MlcResult *result, const MlcReason *why)
{
	if (result->read.state == MLC_READ_LEASE || result->by_stamps)
		result->why = why;
	if (result->read.state == MLC_READ_LEASE)
		mlc_lease_give_back(&result->read);
}

static bool
fill_redis(MlcResult *result)
{
	MlcRead    *read = &result->read;
	MlcLink    *link = read->link;
	uint32		len = VARSIZE_ANY_EXHDR(read->value);
	MlcReply   *reply;

	result->why = mlc_reason(MLC_WHY_REDIS_LOST);
	if (!mlc_conn_is_open(link->conn) || !mlc_link_drain(link))
		return false;
	mlc_size_sent(link->conn, result->name, result->namelen, len);
	reply = mlc_call_ask(link->conn, mlc_call_fill(read->key, read->keylen, result->token, VARDATA_ANY(read->value),
												   len, read->ttl, read->applied, result->hi, link->ns));
	if (mlc_size_was_refused(link->conn, reply))
		mlc_result_forgo(result, mlc_reason(MLC_WHY_TOO_LARGE_FOR_REDIS));
	else if (reply == NULL)
		mlc_link_fail(link);
	else if (mlc_fill_was_taken(reply))
		result->why = NULL;
	else
	{
		result->why = mlc_reason(MLC_WHY_REDIS_REFUSED);
		mlc_stats_rule(result->rule, MLC_RULE_REFUSED, 1);
		if (reply->type == MLC_REPLY_ERROR)
			mlc_lease_give_back(read);
	}
	return result->why == NULL;
}

bool
mlc_result_fill(MlcResult *result)
{
	MlcRead    *read = &result->read;
	bool		filled;

	if (read->state != MLC_READ_LEASE)
		return false;

	/* A query that wrote has seen what may yet be rolled back. */
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()))
		mlc_result_forgo(result, mlc_reason(MLC_WHY_WRITES));
	else if (mlc_query_uses(result->query)->digest != result->digest)
		mlc_result_forgo(result, mlc_reason(MLC_WHY_REPLACED));
	else if (read->link && !mlc_size_fits(read->link->conn, result->name, result->namelen,
										  VARDATA_ANY(read->value), VARSIZE_ANY_EXHDR(read->value)))
		mlc_result_forgo(result, mlc_reason(MLC_WHY_TOO_LARGE_FOR_REDIS));
	if (read->state != MLC_READ_LEASE)
		return false;

	/*
	 * a commit that nobody has flushed may yet be lost in a crash, but so is
	 * L1
	 */
	if (read->link)
		result->hi.lsn = mlc_durable_flush(result->hi.lsn);
	MLC_FAULT("fetch-before-fill");
	filled = read->link == NULL || fill_redis(result);
	read->state = MLC_READ_DONE;
	if (!filled)
		return false;
	read->lo = read->applied;
	read->pttl = read->ttl > 0 ? read->ttl : -1;
	if (!fill_l1(result) && read->link == NULL)
	{
		result->why = mlc_reason(MLC_WHY_L1_REFUSED);
		memset(&read->lo, 0, sizeof(read->lo));
		return false;
	}
	mlc_stats_rule(result->rule, MLC_RULE_FILLS, 1);
	read->source = MLC_FROM_LOAD;
	return true;
}

void
mlc_result_close(MlcResult *result)
{
	mlc_lease_end(&result->read, 1);
	mlc_query_close(result->query);
}

void
mlc_result_count(const MlcResult *result)
{
	MlcSource	source = result->read.source;

	mlc_read_set_last(source, result->read.lo);
	mlc_stats_rule(result->rule, source == MLC_FROM_L1 ? MLC_RULE_HITS_L1 :
				   source == MLC_FROM_L2 ? MLC_RULE_HITS_L2 :
				   result->looked ? MLC_RULE_MISSES : MLC_RULE_BYPASSED, 1);
	mlc_stats_since(source == MLC_FROM_L1 ? MLC_TIME_FETCH_L1 :
					source == MLC_FROM_L2 ? MLC_TIME_FETCH_L2 :
					source == MLC_FROM_LOAD ? MLC_TIME_FETCH_LOAD : MLC_TIME_FETCH_ROW, result->start);
}
