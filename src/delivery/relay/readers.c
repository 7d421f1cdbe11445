/*-------------------------------------------------------------------------
 *
 * delivery/relay/readers.c
 *	  What this server's sessions see of the relay: L1, and its progress.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/atomic.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/wal.h"
#include "delivery/decode/intake.h"
#include "delivery/deliver/destination.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/guest.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/tenure.h"
#include "l1/l1.h"
#include "redis/calls_deliver.h"
#include "redis/index.h"
#include "delivery/relay/readers.h"

static bool l1_serves = false;
static bool has_evicted = false;	/* keys are closed that belong to no batch */
static XLogRecPtr closed_up_to = InvalidXLogRecPtr; /* L1 has had all before */
static MlcFreshness freshness;	/* of all servers together */

void
mlc_readers_close(MlcBatch *batch)
{
	bool		all = false;

	/* Parts are those of an application's keys, which L1 never has. */
	foreach_ptr(MlcBatchEvent, purge, batch->purges)
		all |= purge->parts == NULL;
	for (int i = 0; batch->nlast > 0 && i < batch->nevents; i++)
		all |= batch->events[i].op == MLC_OP_PATTERN;
	if (all)
		mlc_readers_shut();
	for (int i = 0; i < batch->nevents; i++)
	{
		MlcBatchEvent *event = &batch->events[i];

		if (event->op == MLC_OP_TAG)
		{
			mlc_l1_close_tag(mlc_relay, mlc_l1_tag(MLC_INDEX_TAG, event->key, event->keylen));
			if (!MLC_FAULT_SKIP("l1-close-any-tag"))
				mlc_l1_close_tag(mlc_relay, MLC_L1_ANY_TAG);
		}
		else if (event->op == MLC_OP_FETCHED)
			mlc_l1_close_tag(mlc_relay, mlc_l1_tag(MLC_INDEX_FETCHED, event->key, event->keylen));
		else if (event->op != MLC_OP_PATTERN && !event->dead)
			mlc_l1_close_key(mlc_relay, event->key, event->keylen);
	}
}

static bool
read_evicted(MlcTarget *target, MlcReply *keys, void *arg)
{
	if (keys->type == MLC_REPLY_ERROR)
		return false;
	for (size_t i = 0; i < keys->nelements; i++)
		mlc_l1_close_key(mlc_relay, keys->elements[i]->str, keys->elements[i]->len);
	has_evicted |= keys->nelements > 0;
	return true;
}

void
mlc_readers_ask_evicted(MlcTarget *target)
{
	if (MLC_FAULT_SKIP("relay-evicted"))
		return;
	mlc_pipeline_ask(target, mlc_call_missed(target->server->ns), read_evicted, NULL);
	(void) mlc_pipeline_push(target);
}

void
mlc_readers_open(void)
{
	if (l1_serves)
		mlc_l1_open(mlc_relay);
	mlc_readers_serve(false);
}

void
mlc_readers_shut(void)
{
	mlc_l1_shut(mlc_relay);
	l1_serves = false;
}

/* For shm/delivery.c.  lowest is what the servers that are reached have applied. */
static void
show_live(XLogRecPtr lowest, bool away)
{
	pg_atomic_write_u64(&mlc_relay->live_lsn, lowest);
	if (!away)
		pg_atomic_write_u64(&mlc_relay->away_since, 0);
	else if (pg_atomic_read_u64(&mlc_relay->away_since) == 0)
		pg_atomic_write_u64(&mlc_relay->away_since, GetCurrentTimestamp());
}

/* May L1 serve?  It does while a target is live, and in a database without servers. */
static bool
may_serve(void)
{
	return mlc_targets == NIL || mlc_target_any_live();
}

void
mlc_readers_serve(bool in_flight)
{
	bool		live = may_serve();

	if (!live)
		show_live(PG_UINT64_MAX, true);
	if (l1_serves && !live)
		mlc_readers_shut();
	else if ((!l1_serves || has_evicted) && live && !in_flight)
	{
		mlc_l1_open(mlc_relay);
		has_evicted = false;
		l1_serves = true;
	}
}

void
mlc_readers_forget(void)
{
	mlc_readers_shut();
	pg_atomic_write_u64(&mlc_relay->safe_lsn, 0);
	pg_atomic_write_u64(&mlc_relay->fresh_at, 0);
	pg_atomic_write_u64(&mlc_relay->caught_up_at, mlc_clock_ms());
	show_live(PG_UINT64_MAX, true);
	memset(&freshness, 0, sizeof(freshness));
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_relay->nservers = 0;
	LWLockRelease(mlc_shared->lock);
}

/* L1 may have copied from any server, so it is no more current than the last of them. */
void
mlc_readers_vouch(int64 time)
{
	mlc_atomic_raise(&mlc_relay->caught_up_at, time);
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (!mlc_tenure_is_foreign(target))
			time = Min(time, target->frontier->current_at);
	}
	pg_atomic_write_u64(&mlc_relay->vouched_at, time);
}

static void
take_sample(MlcFreshness *age)
{
	if (age->sample_lsn != InvalidXLogRecPtr)
		return;
	age->sampled_at = GetCurrentTimestamp();

	/* what is visible by now has its commit record before this */
	age->sample_lsn = mlc_wal_insert_end();
}

/* Ends the sample if it is applied, and returns the time up to which all commits are. */
static TimestampTz
check_sample(MlcFreshness *age, XLogRecPtr applied)
{
	if (age->sample_lsn != InvalidXLogRecPtr && applied >= age->sample_lsn)
	{
		age->fresh_at = age->sampled_at;
		age->sample_lsn = InvalidXLogRecPtr;
	}
	return age->fresh_at;
}

/* A server that is alone needs no progress of its own. */
static List *
several_destinations(void)
{
	return list_length(mlc_destinations) > 1 ? mlc_destinations : NIL;
}

void
mlc_readers_sample_age(void)
{
	take_sample(&freshness);
	foreach_ptr(MlcDestination, destination, several_destinations())
		take_sample(&destination->freshness);
	if (pg_atomic_read_u64(&mlc_relay->start_lsn) == InvalidXLogRecPtr)
	{
		XLogFlush(freshness.sample_lsn);
		pg_atomic_write_u64(&mlc_relay->start_lsn, freshness.sample_lsn);
	}
}

/* False if the server, or one of its masters, is away. */
static bool
measure_progress(MlcDestination *destination, MlcServerProgress *progress)
{
	Assert(destination->targets != NIL);
	progress->serverid = destination->server->serverid;
	progress->passed_lsn = mlc_intake_position().lsn;
	progress->vouched_at = PG_INT64_MAX;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (!mlc_target_is_live(target) || target->guest)
			return false;
		progress->passed_lsn = Min(progress->passed_lsn, target->frontier->applied.lsn);
		progress->vouched_at = Min(progress->vouched_at, target->frontier->current_at);
	}
	progress->fresh_at = check_sample(&destination->freshness, progress->passed_lsn);
	return true;
}

/* Lets the readers of one server go on while another is away. */
static void
show_each_server(void)
{
	int			count = 0;

	if (several_destinations() == NIL)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (measure_progress(destination, &mlc_relay->servers[count]))
			count++;
	}
	mlc_relay->nservers = count;
	LWLockRelease(mlc_shared->lock);
}

/* Does its position count?  The entries of an old primary stay until its successor takes over. */
static bool
has_progress(MlcTarget *target)
{
	return mlc_target_is_live(target) && !(target->guest && target->guest->may_succeed);
}

/*
 * Tells readers what every server has applied: unlike applied_lsn, of servers
 * that were given up, too, since readers may still reach them.
 */
static void
show_safe(void)
{
	XLogRecPtr	lowest = mlc_targets == NIL ? closed_up_to : mlc_intake_position().lsn;
	bool		away = false;
	bool		refused = false;

	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		refused |= mlc_tenure_is_foreign(target);
		if (has_progress(target))
			lowest = Min(lowest, target->frontier->applied.lsn);
		else if (target->tenure->is_copy)
			lowest = Min(lowest, closed_up_to);
		else
			away = true;
	}
	show_live(lowest, away);

	/* Without a safe position, strong commits ask whose the keys are. */
	if (refused || !away)
		pg_atomic_write_u64(&mlc_relay->safe_lsn, refused ? 0 : lowest);
	if (away)
		return;
	mlc_atomic_raise(&mlc_relay->passed_lsn, lowest);
	pg_atomic_write_u64(&mlc_relay->fresh_at, check_sample(&freshness, lowest));
}

void
mlc_readers_pass(MlcVersion end)
{
	closed_up_to = end.lsn;
}

static void
show_applied(void)
{
	uint64		lowest = mlc_targets == NIL ? closed_up_to : PG_UINT64_MAX;

	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->state == MLC_TARGET_GIVEN_UP)
			continue;

		/* The Redis of a copy's original holds nothing that could be old. */
		if (target->tenure->is_copy)
			lowest = Min(lowest, closed_up_to);
		else if (has_progress(target))
			lowest = Min(lowest, mlc_frontier_shown(target));
		else
			return;
	}
	if (lowest != PG_UINT64_MAX)
		mlc_atomic_raise(&mlc_relay->applied_lsn, lowest);
}

void
mlc_readers_show_progress(void)
{
	uint64		applied = pg_atomic_read_u64(&mlc_relay->applied_lsn);
	uint64		live = pg_atomic_read_u64(&mlc_relay->live_lsn);

	show_each_server();
	show_safe();
	show_applied();
	if (applied != pg_atomic_read_u64(&mlc_relay->applied_lsn) || live != pg_atomic_read_u64(&mlc_relay->live_lsn))
		ConditionVariableBroadcast(&mlc_relay->progress);
}
