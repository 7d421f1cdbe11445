/*-------------------------------------------------------------------------
 *
 * launch/launcher.c
 *	  The launcher: the process that runs the supervisor and saves the hot keys.
 *
 * On a standby it only takes samples, and no relay runs.  A primary that has become
 * one still has its relays' slots, which would hold WAL and rows for ever, and
 * keep the standby from synchronizing those of the new primary: a worker drops
 * them when the standby starts.  Nothing is lost: what is promoted purges.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/process.h"
#include "delivery/decode/slot.h"
#include "l1/heat.h"
#include "launch/launcher.h"
#include "launch/scout.h"
#include "launch/supervisor.h"
#include "miscadmin.h"
#include "near/grace.h"
#include "queries/audit/sampler.h"
#include "shm/grants.h"
#include "shm/segment.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#define WARMER "mlcache warmer"
#define PROMOTION_POLL 100		/* ms */
#define SAVE_HEAT (5 * 60 * 1000)	/* ms */

void
mlc_launcher_register(void)
{
	BackgroundWorker worker;

	/* pg_upgrade wants no WAL but its own, and no slot */
	if (IsBinaryUpgrade)
		return;
	memset(&worker, 0, sizeof(worker));
	worker.bgw_flags = BGWORKER_SHMEM_ACCESS |
		BGWORKER_BACKEND_DATABASE_CONNECTION;
	worker.bgw_start_time = BgWorkerStart_ConsistentState;
	worker.bgw_restart_time = 1;
	strcpy(worker.bgw_library_name, "mlcache");
	strcpy(worker.bgw_function_name, "mlc_launcher_main");
	strcpy(worker.bgw_name, "mlcache launcher");
	strcpy(worker.bgw_type, "mlcache launcher");
	RegisterBackgroundWorker(&worker);

	worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
	worker.bgw_restart_time = BGW_NEVER_RESTART;
	strcpy(worker.bgw_function_name, "mlc_standby_main");
	strcpy(worker.bgw_name, "mlcache standby");
	strcpy(worker.bgw_type, "mlcache standby");
	RegisterBackgroundWorker(&worker);
}

static void
forget_me(int code, Datum arg)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_shared->launcher = NULL;
	mlc_shared->launcher_pid = 0;
	LWLockRelease(mlc_shared->lock);
}

/* ---- hot keys ---- */

static void
save_heat(int code, Datum arg)
{
	mlc_heat_save();
}

/* What was hot before the server stopped. */
static void
remember_heat(void)
{
	Oid		   *dbids;
	int			n;

	mlc_heat_load();
	before_shmem_exit(save_heat, (Datum) 0);
	if (!mlc_warm_on_start)
		return;
	n = mlc_heat_databases(&dbids);
	for (int i = 0; i < n; i++)
		if (mlc_process_database_exists(dbids[i]) &&
			!mlc_process_start(WARMER, "mlc_warm_main", dbids[i], ObjectIdGetDatum(dbids[i]), NULL))
			mlc_process_report_lack(WARNING, WARMER, dbids[i], "The keys that were hot are not filled.", mlc_process_advice(0));
}

/* Saves it once in a while. */
static void
tend_heat(void)
{
	static TimestampTz saved_at = 0;
	TimestampTz now = GetCurrentTimestamp();

	if (saved_at == 0)
		saved_at = now;
	if (TimestampDifferenceExceeds(saved_at, now, SAVE_HEAT))
	{
		mlc_heat_save();
		saved_at = now;
	}
}

/* ---- the processes ---- */

void
mlc_standby_main(Datum arg)
{
	/* PostgreSQL's default handler exits within the signal, which can hang. */
	mlc_process_handle_signals();
	if (!MLC_FAULT_SKIP("standby-slots"))
		mlc_slot_drop_left_behind();
}

void
mlc_launcher_main(Datum arg)
{
	/* Without a connection it cannot conflict with recovery. */
	mlc_process_handle_signals();
	while (RecoveryInProgress())
	{
		(void) mlc_process_next_turn();
		mlc_sampler_tend();
		mlc_process_nap(PROMOTION_POLL);
	}
	MemoryContextSwitchTo(TopMemoryContext);
	mlc_process_connect(InvalidOid);

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_shared->launcher = MyLatch;
	mlc_shared->launcher_pid = MyProcPid;
	LWLockRelease(mlc_shared->lock);
	on_shmem_exit(forget_me, (Datum) 0);

	(void) mlc_grants_begin();
	remember_heat();
	if (!XLogLogicalInfoActive())
		ereport(LOG,
				(errmsg("mlcache needs wal_level = logical for rules and watched tables"),
				 errdetail("The result cache works without it."),
				 errhint("Set wal_level = logical in postgresql.conf and restart the server.")));

	for (;;)
	{
		(void) mlc_process_next_turn();
		tend_heat();
		mlc_grace_tend();
		mlc_sampler_tend();
		mlc_scout_survey();
		mlc_process_nap(mlc_supervisor_round());
	}
}
