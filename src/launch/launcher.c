/*-------------------------------------------------------------------------
 *
 * launch/launcher.c
 *	  Starts a relay in every database that needs one, and again when it dies.
 *
 * A relay is asked for by raising "wanted": attach() does, and so does the scout
 * that visits each database (launch/scout.c).  A relay that dies is started again
 * after a pause that grows.
 *
 * Relays, lock keepers and scouts come first.  When one of them finds no worker
 * process, an auditor, a monitor or at last a refiller or disarmer is ended to make room.  Nobody announces that
 * a process or a slot has become free, or that a command waits for the workers to
 * leave a database, so the launcher looks twice a second.
 *
 * On a standby there is neither launcher nor relay.  A primary that has become
 * one still has its relays' slots, which would hold WAL and rows for ever, and
 * keep the standby from synchronizing those of the new primary: a worker drops
 * them when the standby starts.  Nothing is lost: what is promoted purges.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xlog.h"
#include "audit/auditor.h"
#include "audit/monitor.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/process.h"
#include "ddl/capacity.h"
#include "decode/slot.h"
#include "flusher/flusher.h"
#include "l1/heat.h"
#include "launch/disarmer.h"
#include "launch/farewell.h"
#include "launch/launcher.h"
#include "launch/scout.h"
#include "launch/uninstall.h"
#include "lock/keeper.h"
#include "miscadmin.h"
#include "near/granter.h"
#include "postmaster/interrupt.h"
#include "read/warm.h"
#include "refill/worker.h"
#include "shm/segment.h"
#include "shm/trouble.h"
#include "storage/ipc.h"
#include "storage/procarray.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define TICK 500				/* ms between two looks, at most */
#define PATIENCE 2500			/* ms without a worker process until it is
								 * told */
#define DRAIN 1500				/* ms that a relay has to deliver before it
								 * leaves */
#define RESTART_MIN 100			/* ms */
#define RESTART_MAX 10000
#define FAILING 3200			/* ms of pause, which take six deaths in a row */
#define SAVE_HEAT (5 * 60 * 1000)	/* ms */

/* What the launcher knows of a relay it started; same index as in shm. */
typedef struct Child
{
	Oid			dbid;
	BackgroundWorkerHandle *handle;
	TimestampTz started_at;
	TimestampTz retry_at;
	int			pause;			/* ms */
	TimestampTz lacking_since;	/* a worker process; 0: it is not */
	TimestampTz unwelcome_since;	/* 0: it is welcome */
	bool		told_slot;		/* the shortages that have been logged */
	bool		told_worker;
	bool		told_beside[2];
} Child;

static Child children[MLC_MAX_RELAYS];

static const MlcTroubleKind no_slot = {.name = "no slot for the relay",.critical = true};
static const MlcTroubleKind no_worker = {.name = "no worker for the relay",.critical = true};
static const MlcTroubleKind few_workers = {.name = "too few workers"};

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
	worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
	worker.bgw_restart_time = 1;
	strcpy(worker.bgw_library_name, "mlcache");
	strcpy(worker.bgw_function_name, "mlc_launcher_main");
	strcpy(worker.bgw_name, "mlcache launcher");
	strcpy(worker.bgw_type, "mlcache launcher");
	RegisterBackgroundWorker(&worker);

	worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
	worker.bgw_start_time = BgWorkerStart_ConsistentState;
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
		if (mlc_scout_database_exists(dbids[i]))
			mlc_warm_start(dbids[i]);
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

/* ---- relays ---- */

/* Keeps health() up to date about a shortage, and logs its beginning. */
static void
tell(Oid dbid, const MlcTroubleKind *kind, const char *who, const char *effect,
	 bool lacks, bool *told)
{
	const char *what = kind == &no_slot ? "replication" : "worker";
	char	   *advice;

	if (!lacks)
	{
		mlc_trouble_clear(dbid, kind, who);
		*told = false;
		return;
	}
	advice = kind == &no_slot ? mlc_capacity_more_slots() : mlc_capacity_more_workers();
	(void) mlc_trouble_report(dbid, kind, who,
							  psprintf("All %s slots are in use. %s", what, effect), advice);
	if (!*told)
		ereport(WARNING,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("no free %s slot for the %s of database %u", what, who, dbid),
				 errdetail("%s", effect),
				 errhint("%s", advice)));
	*told = true;
}

/* Does the relay run?  If it has just ended, decides when the next may start. */
static bool
runs(Child *child, MlcRelayShared *relay, TimestampTz now)
{
	/* An earlier launcher may have started it. */
	if (child->handle == NULL)
		return relay->pid != 0;
	if (mlc_process_runs(&child->handle))
		return true;

	/* one that ran for a while failed for a new reason */
	if (TimestampDifferenceExceeds(child->started_at, now, RESTART_MAX))
		child->pause = 0;
	/* and one that left of its own accord, or was sent away, has not failed */
	if (relay->retired || child->unwelcome_since != 0)
		child->pause = 0;
	else
		child->pause = child->pause == 0 ? RESTART_MIN :
			Min(child->pause * 2, RESTART_MAX);
	child->retry_at = TimestampTzPlusMilliseconds(now, child->pause);
	return false;
}

/* A command needs the database to itself: ends its workers when it is time. */
static void
make_way(Child *child, MlcRelayShared *relay, TimestampTz now)
{
	bool		drained = pg_atomic_read_u64(&relay->applied_lsn) >=
	pg_atomic_read_u64(&relay->want_lsn);
	pid_t		pid = relay->pid;

	if (child->unwelcome_since == 0)
		child->unwelcome_since = now;

	/*
	 * A command without the rights fails within moments, and one that finds
	 * sessions other than its own fails whatever we do.
	 */
	if (!relay->dropping &&
		(!TimestampDifferenceExceeds(child->unwelcome_since, now, drained ? TICK / 2 : DRAIN) ||
		 CountDBConnections(relay->dbid) > 1))
		return;
	(void) mlc_worker_stop(mlc_monitor_kind(), relay);
	(void) mlc_worker_stop(mlc_auditor_kind(), relay);
	mlc_flusher_stop(relay);
	mlc_refiller_stop(relay);
	mlc_disarmer_stop(relay);
	if (child->handle)
		TerminateBackgroundWorker(child->handle);
	else if (pid != 0)
		(void) kill(pid, SIGTERM);
}

/* Is it time to start the relay, which does not run? */
static bool
is_due(Child *child, MlcRelayShared *relay, TimestampTz now)
{
	bool		wanted;

	mlc_uninstall_finish(relay);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	wanted = relay->wanted;
	relay->retired = false;
	LWLockRelease(mlc_shared->lock);
	if (wanted)
		mlc_slot_give_up(relay->dbid);
	if (wanted && mlc_relay_enabled)
		return now >= child->retry_at && mlc_scout_database_exists(relay->dbid);
	child->pause = 0;
	child->retry_at = 0;
	return false;
}

/* Looks after one relay.  False: it finds no worker process. */
static bool
tend(Child *child, MlcRelayShared *relay)
{
	const char *effect = "Nobody delivers changes.";
	TimestampTz now = GetCurrentTimestamp();
	bool		running = runs(child, relay, now);
	bool		lacks_slot = false;
	bool		served = true;

	if (mlc_process_is_unwelcome(relay->dbid))
	{
		make_way(child, relay, now);
		return true;
	}
	child->unwelcome_since = 0;
	relay->dropping = false;
	if (!running && is_due(child, relay, now))
	{
		child->started_at = now;
		lacks_slot = !mlc_capacity_has_slot(relay->dbid);
		served = lacks_slot ||
			mlc_process_start("mlcache relay", "mlc_relay_main", relay->dbid,
							  Int32GetDatum((int32) (relay - mlc_shared->relays)),
							  &child->handle);
	}
	if (served || child->lacking_since == 0)
		child->lacking_since = served ? 0 : now;
	relay->lacks_worker = !served &&
		TimestampDifferenceExceeds(child->lacking_since, now, PATIENCE);
	tell(relay->dbid, &no_slot, "mlcache relay", effect, lacks_slot, &child->told_slot);
	tell(relay->dbid, &no_worker, "mlcache relay", effect, relay->lacks_worker,
		 &child->told_worker);
	return served;
}

/* Looks after the monitor and the auditor of a relay. */
static void
tend_beside(Child *child, MlcRelayShared *relay, bool crowded)
{
	MlcWorkerKind *kinds[] = {mlc_monitor_kind(), mlc_auditor_kind()};
	bool		attended = child->handle != NULL || relay->pid != 0;
	bool		lacking = false;

	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		bool		lacks = child->unwelcome_since == 0 &&
		!mlc_worker_tend(kinds[i], relay, crowded);

		tell(relay->dbid, &few_workers, kinds[i]->name, kinds[i]->lack, lacks,
			 &child->told_beside[i]);
		lacking |= lacks;
		attended |= mlc_worker_runs(kinds[i], relay);
	}
	relay->lacks_monitor = lacking;
	relay->attended = attended || mlc_flusher_runs(relay) || mlc_refiller_runs(relay) ||
		mlc_disarmer_runs(relay);
}

/* Ends one of the kind; the same one until it is gone.  False: none runs. */
static bool
make_room(MlcWorkerKind *kind)
{
	for (int i = MLC_MAX_RELAYS - 1; i >= 0; i--)
		if (mlc_worker_stop(kind, &mlc_shared->relays[i]))
			return true;
	return false;
}

/* Looks after disarmers and refillers.  False: one finds no worker process. */
static bool
tend_occasional(bool crowded)
{
	bool		served = true;

	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		MlcRelayShared *relay = &mlc_shared->relays[i];

		if (!OidIsValid(children[i].dbid) || children[i].unwelcome_since != 0)
			continue;
		served &= mlc_disarmer_tend(relay, children[i].pause >= FAILING);
		served &= crowded || mlc_refiller_tend(relay);
	}
	return served;
}

static void
stop_occasional(void)
{
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		mlc_refiller_stop(&mlc_shared->relays[i]);
		mlc_disarmer_stop(&mlc_shared->relays[i]);
	}
}

/* Looks after all workers, in the order of their rank; returns ms to sleep. */
static long
tend_all(void)
{
	static bool crowded = false;
	bool		served = true;
	bool		pressing;
	long		timeout = TICK;

	mlc_scout_survey();
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		Child	   *child = &children[i];
		Oid			dbid = mlc_shared->relays[i].dbid;
		long		pause;

		if (child->dbid != dbid)
			memset(child, 0, sizeof(*child));
		child->dbid = dbid;
		if (!OidIsValid(dbid))
			continue;
		served &= tend(child, &mlc_shared->relays[i]);
		pause = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), child->retry_at);
		if (pause > 0)
			timeout = Min(timeout, pause + 1);
	}
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		if (OidIsValid(children[i].dbid) && children[i].unwelcome_since == 0)
			served &= mlc_flusher_tend(&mlc_shared->relays[i], mlc_scout_database_exists);
	served &= mlc_keeper_revive(mlc_scout_database_exists, crowded);
	served &= mlc_farewell_tend(mlc_scout_database_exists);
	served &= mlc_scout_tend();
	served &= mlc_granter_tend();
	pressing = !served;
	served &= tend_occasional(pressing);

	crowded = !served;
	if (crowded && !make_room(mlc_auditor_kind()) && !make_room(mlc_monitor_kind()) && pressing)
		stop_occasional();
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		if (OidIsValid(children[i].dbid))
			tend_beside(&children[i], &mlc_shared->relays[i], crowded);
	return timeout;
}

void
mlc_standby_main(Datum arg)
{
	BackgroundWorkerUnblockSignals();
	if (!MLC_FAULT_SKIP("standby-slots"))
		mlc_slot_drop_left_behind();
}

void
mlc_launcher_main(Datum arg)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache launcher",
												  ALLOCSET_SMALL_SIZES);

	mlc_process_connect(InvalidOid);

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_shared->launcher = MyLatch;
	mlc_shared->launcher_pid = MyProcPid;
	LWLockRelease(mlc_shared->lock);
	on_shmem_exit(forget_me, (Datum) 0);

	remember_heat();
	if (!XLogLogicalInfoActive())
		ereport(LOG,
				(errmsg("mlcache needs wal_level = logical"),
				 errhint("Set wal_level = logical in postgresql.conf and restart the server.")));

	for (;;)
	{
		MemoryContextSwitchTo(context);
		MemoryContextReset(context);
		if (ConfigReloadPending)
		{
			ConfigReloadPending = false;
			ProcessConfigFile(PGC_SIGHUP);
		}
		tend_heat();
		mlc_process_nap(tend_all());
	}
}
