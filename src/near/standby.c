/*-------------------------------------------------------------------------
 *
 * near/standby.c
 *	  What the sessions of a standby share with the follower of their database.
 *
 * No launcher runs on a standby, so the sessions that read there start the
 * follower, and start it again when it has ended.
 *
 * Locks: a spinlock for each database.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/clock.h"
#include "base/process.h"
#include "miscadmin.h"
#include "near/standby.h"
#include "pgstat.h"

#define FOLLOWER "mlcache follower"

static MlcStandby *standbys = NULL;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	standbys = memory;
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		SpinLockInit(&standbys[i].mutex);
		ConditionVariableInit(&standbys[i].answer);
	}
}

static const MlcArea area = {
	.name = "mlcache standbys",
	.on_demand = MLC_MAX_RELAYS * sizeof(MlcStandby),
	.attach = attach
};

void
mlc_standby_init(void)
{
	mlc_area_want(&area);
}

MlcStandby *
mlc_standby_of(MlcRelayShared *relay)
{
	return &standbys[relay - mlc_shared->relays];
}

bool
mlc_standby_follow(Oid serverid, MlcFollowing *copy)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	int64		now = mlc_clock_ms();
	MlcStandby *standby;
	bool		start;

	if (relay == NULL && (relay = mlc_segment_claim(MyDatabaseId)) == NULL)
		return false;
	standby = mlc_standby_of(relay);
	SpinLockAcquire(&standby->mutex);
	start = standby->state.latch == NULL && now >= standby->state.retry_at;
	if (start)
	{
		standby->state.serverid = serverid;
		standby->state.retry_at = standby->state.hope_until = now + MLC_STANDBY_HOPE;
	}
	*copy = standby->state;
	SpinLockRelease(&standby->mutex);
	if (start && !mlc_process_start(FOLLOWER, "mlc_follower_main", MyDatabaseId,
									ObjectIdGetDatum(MyDatabaseId), NULL))
	{
		SpinLockAcquire(&standby->mutex);
		copy->hope_until = standby->state.hope_until = 0;
		SpinLockRelease(&standby->mutex);
		mlc_process_report_lack(LOG, FOLLOWER, MyDatabaseId, "This standby does not use L1, as if mlcache.standby_l1 were off.",
								mlc_process_advice(0));
	}
	return copy->serverid == serverid && now < copy->hope_until;
}

bool
mlc_standby_position(int64 deadline, MlcVersion *position)
{
	MlcStandby *standby = mlc_standby_of(mlc_segment_my_relay());
	MlcFollowing state;
	int64		mine;
	int64		left;

	SpinLockAcquire(&standby->mutex);
	mine = ++standby->state.asked;
	state = standby->state;
	SpinLockRelease(&standby->mutex);
	if (state.latch)
		SetLatch(state.latch);
	while (state.answered < mine && (left = deadline - mlc_clock_ms()) > 0)
	{
		(void) ConditionVariableTimedSleep(&standby->answer, left, PG_WAIT_EXTENSION);
		SpinLockAcquire(&standby->mutex);
		state = standby->state;
		SpinLockRelease(&standby->mutex);
	}
	ConditionVariableCancelSleep();
	*position = state.position;
	return state.answered >= mine;
}
