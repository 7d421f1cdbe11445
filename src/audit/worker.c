/*-------------------------------------------------------------------------
 *
 * audit/worker.c
 *	  When the monitor and the auditor of a database run.
 *
 * They start with the first relay of their database, and leave when no relay is
 * wanted any more.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/worker.h"
#include "base/clock.h"
#include "base/guc.h"
#include "utils/guc.h"

bool
mlc_monitor_is_enabled(void)
{
	return mlc_monitor_enabled;
}

bool
mlc_auditor_is_enabled(void)
{
	return mlc_relay_enabled && mlc_audit_rate > 0;
}

static MlcWant
beside_relay(MlcDemand *demand, bool enabled)
{
	MlcRelayShared *relay = &mlc_shared->relays[demand->number];
	bool		needed;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	needed = relay->wanted && relay->settled;
	LWLockRelease(mlc_shared->lock);
	return needed && enabled ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

MlcWant
mlc_monitor_wanted(MlcDemand *demand)
{
	return beside_relay(demand, mlc_monitor_is_enabled());
}

MlcWant
mlc_auditor_wanted(MlcDemand *demand)
{
	return beside_relay(demand, mlc_auditor_is_enabled());
}

void
mlc_worker_loop(MlcRelayShared *relay, bool (*is_enabled) (void), int (*tick) (void))
{
	int64		next = 0;

	/* They give way long before the other side looks for a deadlock. */
	SetConfigOption("lock_timeout", "100", PGC_SUSET, PGC_S_OVERRIDE);
	for (;;)
	{
		int64		now = mlc_clock_ms();
		bool		wanted;

		(void) mlc_process_reload();
		LWLockAcquire(mlc_shared->lock, LW_SHARED);
		/* A new launcher knows nothing of us, and starts another. */
		wanted = relay->wanted && mlc_shared->launcher_pid == MyBgworkerEntry->bgw_notify_pid;
		LWLockRelease(mlc_shared->lock);
		if (!wanted || !is_enabled())
			return;
		if (now >= next)
			next = now + tick();
		now = mlc_clock_ms();
		mlc_process_nap(Max(next - now, 0) + 1);
	}
}
