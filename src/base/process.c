/*-------------------------------------------------------------------------
 *
 * base/process.c
 *	  How the background workers of a database are started and connected.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/patroni.h"
#include "base/process.h"
#include "base/redact.h"
#include "catalog/pg_database.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/timeout.h"
#include "utils/syscache.h"

/*
 * What postgresql.conf, ALTER DATABASE and ALTER ROLE set for sessions must not
 * end a worker, make it wait or take its rights.  Autovacuum does the same.
 */
static const char *const pinned[][2] = {
	{"statement_timeout", "0"},
	{"lock_timeout", "0"},
	{"transaction_timeout", "0"},
	{"idle_in_transaction_session_timeout", "0"},
	{"default_transaction_isolation", "read committed"},
	{"default_transaction_read_only", "off"},
	{"default_transaction_deferrable", "off"},
	{"exit_on_error", "off"},
	{"zero_damaged_pages", "off"},
	{"role", "none"},
};

bool
mlc_process_start(const char *type, const char *function, Oid dbid, Datum arg,
				  BackgroundWorkerHandle **handle)
{
	BackgroundWorker worker;
	MemoryContext old;
	bool		started;

	memset(&worker, 0, sizeof(worker));
	worker.bgw_flags = BGWORKER_SHMEM_ACCESS |
		BGWORKER_BACKEND_DATABASE_CONNECTION;
	worker.bgw_start_time = RecoveryInProgress() ? BgWorkerStart_ConsistentState :
		BgWorkerStart_RecoveryFinished;
	worker.bgw_restart_time = BGW_NEVER_RESTART;
	strcpy(worker.bgw_library_name, "mlcache");
	strlcpy(worker.bgw_function_name, function, BGW_MAXLEN);
	snprintf(worker.bgw_name, BGW_MAXLEN, OidIsValid(dbid) ? "%s for database %u" : "%s", type, dbid);
	strlcpy(worker.bgw_type, type, BGW_MAXLEN);
	worker.bgw_main_arg = arg;
	if (handle)
	{
		worker.bgw_notify_pid = MyProcPid;
		*handle = NULL;
	}
	old = MemoryContextSwitchTo(TopMemoryContext);
	started = RegisterDynamicBackgroundWorker(&worker, handle);
	MemoryContextSwitchTo(old);
	return started;
}

void
mlc_process_report_lack(int elevel, const char *type, Oid dbid, const char *effect, const char *advice)
{
	ereport(elevel,
			(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
			 OidIsValid(dbid) ? errmsg("no free worker slot for the %s of database %u", type, dbid) :
			 errmsg("no free worker slot for the %s", type),
			 errdetail("%s", effect),
			 errhint("%s", advice)));
}

char *
mlc_process_advice(int needed)
{
	/* Lock keepers and parallel queries need some, too. */
	return mlc_patroni_setting_fix("max_worker_processes", psprintf("%d", Max(needed, max_worker_processes) + 8));
}

bool
mlc_process_runs(BackgroundWorkerHandle **handle)
{
	pid_t		pid;

	if (*handle && GetBackgroundWorkerPid(*handle, &pid) == BGWH_STOPPED)
	{
		pfree(*handle);
		*handle = NULL;
	}
	return *handle != NULL;
}

void
mlc_process_handle_signals(void)
{
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
}

void
mlc_process_connect(Oid dbid)
{
	mlc_process_handle_signals();
	mlc_redact_log();

	/*
	 * Connecting is a transaction already, so this comes first.  The source
	 * outranks files, databases and roles, but not a function's SET clause. A
	 * higher one would need a current user, and there is none yet.
	 */
	for (size_t i = 0; i < lengthof(pinned); i++)
		if (GetConfigOption(pinned[i][0], true, false) != NULL)
			SetConfigOption(pinned[i][0], pinned[i][1], PGC_SUSET, PGC_S_OVERRIDE);

	/* Sessions that were there before ALLOW_CONNECTIONS false still write. */
	BackgroundWorkerInitializeConnectionByOid(dbid, InvalidOid,
											  BGWORKER_BYPASS_ALLOWCONN);
}

bool
mlc_process_reload(void)
{
	if (!ConfigReloadPending)
		return false;
	ConfigReloadPending = false;
	ProcessConfigFile(PGC_SIGHUP);
	return true;
}

bool
mlc_process_next_turn(void)
{
	static MemoryContext context = NULL;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "mlcache turn", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(context);
	MemoryContextReset(context);
	return mlc_process_reload();
}

bool
mlc_process_database_exists(Oid dbid)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	bool		outside = !IsTransactionState();
	bool		exists;

	if (outside)
		StartTransactionCommand();
	exists = SearchSysCacheExists1(DATABASEOID, ObjectIdGetDatum(dbid));
	if (outside)
		CommitTransactionCommand();
	CurrentResourceOwner = owner;
	MemoryContextSwitchTo(context);
	return exists;
}

bool
mlc_process_is_unwelcome(Oid dbid)
{
	LOCKTAG		tag;

	/* This is the lock that a new connection takes. */
	SET_LOCKTAG_OBJECT(tag, InvalidOid, DatabaseRelationId, dbid, 0);
	if (LockAcquire(&tag, RowExclusiveLock, true, true) == LOCKACQUIRE_NOT_AVAIL)
		return true;
	(void) LockRelease(&tag, RowExclusiveLock, true);
	return false;
}

void
mlc_process_stop_timer(void)
{
	disable_timeout(STATEMENT_TIMEOUT, true);
	if (get_timeout_indicator(STATEMENT_TIMEOUT, true))
		QueryCancelPending = false;
}

void
mlc_process_nap(long ms)
{
	(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
					 ms, PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
}
