/*-------------------------------------------------------------------------
 *
 * shm/delivery.c
 *	  How a session waits until guarded reads show a commit.
 *
 * Unlike wait_applied(), this does not wait for the removal of entries that a void
 * has hidden already, so another transaction's purge does not hold it up.
 *
 * An outage would cost every caller its whole timeout.  So the time for which the relay
 * or a server has been away counts as waited, and only the other servers are awaited.
 * Nor does anybody wait for a relay that is far behind.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/atomic.h"
#include "base/clock.h"
#include "base/guc.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "shm/delivery.h"

#define LAG_MARGIN 1000			/* ms, well above the sleep of an idle relay */
#define LOOK_AGAIN 20			/* ms, since an interrupt does not end the
								 * sleep */

MlcServerProgress
mlc_delivery_progress(MlcRelayShared *relay, Oid serverid)
{
	MlcServerProgress progress = {0};

	/* Read without the lock, since an empty answer is always safe. */
	if (serverid == MLC_ALL_SERVERS || relay->nservers == 0)
		return progress;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < relay->nservers; i++)
	{
		if (relay->servers[i].serverid == serverid)
			progress = relay->servers[i];
	}
	LWLockRelease(mlc_shared->lock);
	return progress;
}

bool
mlc_delivery_has_passed(MlcRelayShared *relay, Oid serverid, XLogRecPtr lsn)
{
	if (relay == NULL)
		return false;
	if (pg_atomic_read_u64(&relay->passed_lsn) < lsn)
		return mlc_delivery_progress(relay, serverid).passed_lsn >= lsn;
	pg_read_barrier();
	return true;
}

bool
mlc_delivery_is_unreachable(Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	int			targets = 0;
	int			unreachable = 0;

	if (relay == NULL || !relay->ready || pg_atomic_read_u64(&relay->away_since) == 0)
		return false;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		const MlcTargetStat *stat = &relay->targets[i];
		bool		down = stat->state == MLC_TARGET_DOWN || stat->state == MLC_TARGET_GIVEN_UP;

		if (stat->state == MLC_TARGET_UNUSED || stat->serverid != serverid)
			continue;
		targets++;
		if (down && stat->error_kind == MLC_REDIS_NO_CONNECTION)
			unreachable++;
	}
	LWLockRelease(mlc_shared->lock);
	return targets > 0 && unreachable == targets;
}

static bool
is_delivered(MlcRelayShared *relay, Oid serverid, XLogRecPtr lsn)
{
	/* A relay retires when it has emptied its servers. */
	return mlc_delivery_has_passed(relay, serverid, lsn) || (relay->retired && !relay->wanted);
}

static bool
is_hopeless(MlcRelayShared *relay, XLogRecPtr lsn, TimestampTz now, int timeout)
{
	TimestampTz since = (TimestampTz) pg_atomic_read_u64(&relay->away_since);

	if (relay->lacks_worker)
		return true;
	return since != 0 && TimestampDifferenceExceeds(since, now, timeout) &&
		pg_atomic_read_u64(&relay->live_lsn) >= lsn;
}

void
mlc_delivery_request(MlcRelayShared *relay, XLogRecPtr lsn)
{
	XLogRecPtr	last_commit;

	if (relay == NULL)
		return;

	/* Unlike lsn, which may come from a user, this is the end of a record. */
	last_commit = pg_atomic_read_u64(&relay->want_lsn);
	if (Min(lsn, last_commit) <= pg_atomic_read_u64(&relay->due_lsn))
		return;
	mlc_atomic_raise(&relay->due_lsn, last_commit);
	mlc_atomic_raise(&relay->hurry_lsn, last_commit);
	mlc_segment_wake(relay);
}

/* The relay measures its lag by one sample at a time, so this age is up to twice the lag. */
static bool
is_far_behind(MlcRelayShared *relay, int timeout)
{
	int64		since = (int64) pg_atomic_read_u64(&relay->caught_up_at);

	return since != 0 && mlc_clock_ms() - since > 2 * (int64) timeout + LAG_MARGIN;
}

bool
mlc_delivery_is_vouched(Oid serverid)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	int64		oldest;

	if (mlc_read_set_timeout == 0)
		return true;
	if (relay == NULL)
		return false;
	oldest = mlc_clock_coarse_ms() - mlc_read_set_timeout;
	return (int64) pg_atomic_read_u64(&relay->vouched_at) > oldest ||
		mlc_delivery_progress(relay, serverid).vouched_at > oldest;
}

static MlcDelivery
sleep_until_delivered(MlcRelayShared *relay, Oid serverid, XLogRecPtr lsn, int timeout)
{
	TimestampTz end = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout);

	while (!is_delivered(relay, serverid, lsn))
	{
		TimestampTz now = GetCurrentTimestamp();

		if (QueryCancelPending || ProcDiePending)
			return MLC_DELIVERY_INTERRUPTED;
		if (is_hopeless(relay, lsn, now, timeout))
			return is_delivered(relay, serverid, lsn) ? MLC_DELIVERED : MLC_DELIVERY_AWAY;
		if (is_far_behind(relay, timeout))
			return MLC_DELIVERY_BEHIND;
		if (now >= end)
			return MLC_DELIVERY_LATE;
		(void) ConditionVariableTimedSleep(&relay->progress,
										   Min(LOOK_AGAIN, TimestampDifferenceMilliseconds(now, end)),
										   PG_WAIT_EXTENSION);
	}
	return MLC_DELIVERED;
}

MlcDelivery
mlc_delivery_await(MlcRelayShared *relay, Oid serverid, XLogRecPtr lsn, int timeout)
{
	MlcDelivery result = MLC_DELIVERED;

	if (!is_delivered(relay, serverid, lsn))
	{
		HOLD_INTERRUPTS();
		pg_atomic_fetch_add_u32(&relay->hurry, 1);
		mlc_delivery_request(relay, lsn);
		mlc_segment_wake(relay);
		ConditionVariablePrepareToSleep(&relay->progress);
		result = sleep_until_delivered(relay, serverid, lsn, timeout);
		ConditionVariableCancelSleep();
		pg_atomic_fetch_sub_u32(&relay->hurry, 1);
		RESUME_INTERRUPTS();
	}
	pg_read_barrier();
	return result;
}

int
mlc_delivery_states(MlcRelayShared *relay, Oid serverid)
{
	int			states = 0;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; relay && i < MLC_MAX_TARGETS; i++)
	{
		const MlcTargetStat *stat = &relay->targets[i];

		if (stat->state != MLC_TARGET_UNUSED && (serverid == MLC_ALL_SERVERS || stat->serverid == serverid))
			states |= MLC_IN_STATE(stat->state);
	}
	LWLockRelease(mlc_shared->lock);
	return states;
}

bool
mlc_delivery_is_armed(Oid serverid)
{
	return mlc_delivery_states(mlc_segment_my_relay(), serverid) == MLC_IN_STATE(MLC_TARGET_ARMED);
}

void
mlc_delivery_end_hurry(int code, Datum arg)
{
	pg_atomic_fetch_sub_u32(&((MlcRelayShared *) DatumGetPointer(arg))->hurry, 1);
}
