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

static bool
is_delivered(MlcRelayShared *relay, XLogRecPtr lsn)
{
	/* A relay retires when it has emptied its servers. */
	return pg_atomic_read_u64(&relay->passed_lsn) >= lsn || (relay->retired && !relay->wanted);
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
mlc_delivery_is_vouched(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	return mlc_read_set_timeout == 0 ||
		(relay && mlc_clock_coarse_ms() - (int64) pg_atomic_read_u64(&relay->vouched_at) < mlc_read_set_timeout);
}

static MlcDelivery
sleep_until_delivered(MlcRelayShared *relay, XLogRecPtr lsn, int timeout)
{
	TimestampTz end = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout);

	while (!is_delivered(relay, lsn))
	{
		TimestampTz now = GetCurrentTimestamp();

		if (QueryCancelPending || ProcDiePending)
			return MLC_DELIVERY_INTERRUPTED;
		if (is_hopeless(relay, lsn, now, timeout))
			return MLC_DELIVERY_AWAY;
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
mlc_delivery_await(MlcRelayShared *relay, XLogRecPtr lsn, int timeout)
{
	MlcDelivery result = MLC_DELIVERED;

	if (!is_delivered(relay, lsn))
	{
		HOLD_INTERRUPTS();
		pg_atomic_fetch_add_u32(&relay->hurry, 1);
		mlc_delivery_request(relay, lsn);
		mlc_segment_wake(relay);
		ConditionVariablePrepareToSleep(&relay->progress);
		result = sleep_until_delivered(relay, lsn, timeout);
		ConditionVariableCancelSleep();
		pg_atomic_fetch_sub_u32(&relay->hurry, 1);
		RESUME_INTERRUPTS();
	}
	pg_read_barrier();
	return result;
}
