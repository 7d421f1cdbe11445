/*-------------------------------------------------------------------------
 *
 * audit/worker.c
 *	  Workers that stand beside the relay of a database: how they are started.
 *
 * The launcher starts them with the first relay of their database, and again
 * when they die; they leave when no relay is wanted any more.  Where worker
 * processes are scarce they give way to relays and lock keepers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/worker.h"
#include "base/process.h"

#define LACK_PATIENCE 3000		/* ms without a process until that is told */

static pid_t my_launcher = 0;

static bool
is_enabled(const MlcWorkerKind *kind)
{
	return *kind->enabled && (kind->rate == NULL || *kind->rate > 0);
}

bool
mlc_worker_runs(MlcWorkerKind *kind, MlcRelayShared *relay)
{
	return mlc_process_runs(&kind->children[relay - mlc_shared->relays].handle);
}

bool
mlc_worker_stop(MlcWorkerKind *kind, MlcRelayShared *relay)
{
	int			number = relay - mlc_shared->relays;

	kind->children[number].started_at = 0;	/* it has not failed */
	if (!mlc_worker_runs(kind, relay))
		return false;
	TerminateBackgroundWorker(kind->children[number].handle);
	return true;
}

bool
mlc_worker_tend(MlcWorkerKind *kind, MlcRelayShared *relay, bool crowded)
{
	int			number = relay - mlc_shared->relays;
	TimestampTz *started_at = &kind->children[number].started_at;
	TimestampTz *lacking_since = &kind->children[number].lacking_since;
	TimestampTz now = GetCurrentTimestamp();
	bool		needed;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	needed = relay->wanted && relay->settled;
	LWLockRelease(mlc_shared->lock);
	if (!mlc_worker_runs(kind, relay) && needed && is_enabled(kind) &&
		TimestampDifferenceExceeds(*started_at, now, MLC_WORKER_RESTART))
	{
		if (crowded ||
			!mlc_process_start(kind->name, kind->function, relay->dbid,
							   Int32GetDatum(number), &kind->children[number].handle))
		{
			if (*lacking_since == 0)
				*lacking_since = now;
			return !TimestampDifferenceExceeds(*lacking_since, now, LACK_PATIENCE);
		}
		*started_at = now;
	}
	*lacking_since = 0;
	return true;
}

bool
mlc_worker_is_wanted(const MlcWorkerKind *kind, MlcRelayShared *relay)
{
	bool		wanted;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	/* A new launcher knows nothing of us, and starts another. */
	wanted = relay->wanted && my_launcher == mlc_shared->launcher_pid;
	LWLockRelease(mlc_shared->lock);
	return wanted && is_enabled(kind);
}

MlcRelayShared *
mlc_worker_begin(Datum arg)
{
	MlcRelayShared *relay = &mlc_shared->relays[DatumGetInt32(arg)];

	my_launcher = MyBgworkerEntry->bgw_notify_pid;
	mlc_process_connect(relay->dbid);
	return relay;
}
