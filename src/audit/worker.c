/*-------------------------------------------------------------------------
 *
 * audit/worker.c
 *	  When the monitor and the auditor of a database run.
 *
 * They start with the first relay of their database, and leave when no relay is
 * wanted any more.  But keys go stale just where a relay cannot start, or where a
 * migration has taken the last rule.  So the monitor runs there too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/worker.h"
#include "base/clock.h"
#include "base/guc.h"
#include "utils/guc.h"

#define GRACE 3000				/* ms that a relay has to start */

bool
mlc_monitor_is_needed(const MlcRelayShared *relay)
{
	return mlc_monitor_enabled && (relay->wanted || relay->impossible || relay->needs_monitor);
}

bool
mlc_auditor_is_needed(const MlcRelayShared *relay)
{
	return mlc_relay_enabled && mlc_audit_rate > 0 && relay->wanted;
}

/* It must not take the process that a relay is about to get, or lacks. */
MlcWant
mlc_monitor_wanted(MlcDemand *demand)
{
	static int64 needed_since[MLC_MAX_RELAYS];	/* 0: it is not */
	MlcRelayShared *relay = &mlc_shared->relays[demand->number];
	int64	   *since = &needed_since[demand->number];
	int64		now = mlc_clock_ms();
	bool		is_starting;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	if (!mlc_monitor_is_needed(relay) || relay->lacks_worker)
		*since = 0;
	else if (*since == 0)
		*since = now;
	is_starting = relay->wanted && !relay->settled && now - *since < GRACE;
	LWLockRelease(mlc_shared->lock);
	return *since != 0 && !is_starting ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

MlcWant
mlc_auditor_wanted(MlcDemand *demand)
{
	MlcRelayShared *relay = &mlc_shared->relays[demand->number];
	bool		needed;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	needed = mlc_auditor_is_needed(relay) && relay->settled;
	LWLockRelease(mlc_shared->lock);
	return needed ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

void
mlc_worker_loop(MlcRelayShared *relay, bool (*is_needed) (const MlcRelayShared *), int (*tick) (void))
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
		wanted = is_needed(relay) && mlc_shared->launcher_pid == MyBgworkerEntry->bgw_notify_pid;
		LWLockRelease(mlc_shared->lock);
		if (!wanted)
			return;
		if (now >= next)
			next = now + tick();
		now = mlc_clock_ms();
		mlc_process_nap(Max(next - now, 0) + 1);
	}
}
