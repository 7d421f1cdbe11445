/*-------------------------------------------------------------------------
 *
 * queries/watch/watch_schema.c
 *	  Watching a whole schema, one table at a time.
 *
 * Making or dropping a trigger locks its table until the commit, and a function cannot
 * commit.  So a worker changes the tables as the caller's role, each in a transaction of its
 * own, while the caller waits.  It takes the idle tables first.
 *
 * The caller changes what is left in its own transaction: everything if it has one to keep
 * whole or no worker is free, and otherwise the table on which the worker has failed and
 * those after it.  So errors need no way from the worker to the client.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/process.h"
#include "ddl/locks.h"
#include "miscadmin.h"
#include "queries/watch/tags.h"
#include "queries/watch/watch.h"
#include "queries/watch/watch_schema.h"
#include "rule/spi.h"
#include "shm/progress.h"
#include "shm/segment.h"
#include "storage/dsm.h"
#include "tcop/pquery.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"

#define POLL 50					/* ms */

/* In dynamic shared memory.  Once the worker is started, only it writes. */
typedef struct WatchJob
{
	Oid			dbid;
	Oid			role;
	bool		on;
	int			count;
	volatile int done;
	volatile int changed;
	volatile Oid current;
	Oid			relids[FLEXIBLE_ARRAY_MEMBER];	/* InvalidOid: that one is
												 * done */
} WatchJob;

static void
change_one(WatchJob *job, Oid *relid, bool wait)
{
	int			changed;

	job->current = *relid;
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	changed = mlc_watch_change(list_make1_oid(*relid), job->on, wait);
	PopActiveSnapshot();
	CommitTransactionCommand();
	if (changed < 0)
		return;
	*relid = InvalidOid;
	job->changed += changed;
	job->done++;
}

void
mlc_watch_schema_main(Datum arg)
{
	dsm_segment *segment = dsm_attach(DatumGetUInt32(arg));
	WatchJob   *job;

	if (segment == NULL)
		return;					/* the call was canceled */
	job = dsm_segment_address(segment);
	mlc_process_connect(job->dbid);

	/* The caller's commit comes after ours, and waits for disks and standbys. */
	SetConfigOption("synchronous_commit", "off", PGC_SUSET, PGC_S_OVERRIDE);
	SetUserIdAndSecContext(job->role, 0);
	for (int pass = 0; pass < 2; pass++)
	{
		for (int i = 0; i < job->count; i++)
		{
			CHECK_FOR_INTERRUPTS();
			if (OidIsValid(job->relids[i]))
				change_one(job, &job->relids[i], pass > 0);
		}
	}
}

/* Is this a transaction of one SELECT, which has not written? */
static bool
stands_alone(void)
{
	return mlc_shared && !IsTransactionBlock() && !IsSubTransaction() && ActivePortal && ActivePortal->commandTag == CMDTAG_SELECT &&
		!TransactionIdIsValid(GetTopTransactionIdIfAny());
}

/* Those of the tables that our statement has locked, or a partition of.  The worker would wait for us. */
static List *
locked_by_us(List *relids)
{
	List	   *locked = NIL;
	ListCell   *lc;

	foreach(lc, mlc_spi_run("SELECT DISTINCT coalesce(relid::oid, relation) FROM pg_locks LEFT JOIN pg_partition_ancestors(relation) ON true"
							" WHERE pid = pg_backend_pid() AND locktype = 'relation'"))
	{
		Oid			relid = atooid(((char **) lfirst(lc))[0]);

		if (list_member_oid(relids, relid))
			locked = lappend_oid(locked, relid);
	}
	return locked;
}

static void
stop_worker(dsm_segment *segment, Datum arg)
{
	BackgroundWorkerHandle **worker = (BackgroundWorkerHandle **) DatumGetPointer(arg);

	if (*worker == NULL)
		return;
	TerminateBackgroundWorker(*worker);
	pfree(*worker);
	*worker = NULL;
}

static void
await_worker(BackgroundWorkerHandle **worker, const WatchJob *job)
{
	MlcTableLock lock = {.mode = job->on ? ShareRowExclusiveLock : AccessExclusiveLock};
	int64		since = 0;

	while (mlc_process_runs(worker))
	{
		if (lock.relid != job->current)
		{
			lock.relid = job->current;
			since = mlc_clock_ms();
		}
		mlc_progress_move(lock.relid, job->done);
		if (OidIsValid(lock.relid))
			mlc_locks_check_wait(&lock, since);
		mlc_process_nap(POLL);
	}
}

/* Returns how many tables the worker has changed, and leaves the others in *relids. */
static int
delegate(List **relids, bool on)
{
	static BackgroundWorkerHandle *worker = NULL;	/* outlives an error */
	int			count = list_length(*relids);
	dsm_segment *segment = dsm_create(sizeof(WatchJob) + count * sizeof(Oid), 0);
	WatchJob   *job = dsm_segment_address(segment);
	int			changed;

	memset(job, 0, sizeof(WatchJob));
	job->dbid = MyDatabaseId;
	job->role = GetUserId();
	job->on = on;
	job->count = count;
	for (int i = 0; i < count; i++)
		job->relids[i] = list_nth_oid(*relids, i);
	on_dsm_detach(segment, stop_worker, PointerGetDatum(&worker));
	if (mlc_process_start("mlcache watcher", "mlc_watch_schema_main", MyDatabaseId,
						  UInt32GetDatum(dsm_segment_handle(segment)), &worker))
		await_worker(&worker, job);

	*relids = NIL;
	for (int i = 0; i < count; i++)
	{
		if (OidIsValid(job->relids[i]))
			*relids = lappend_oid(*relids, job->relids[i]);
	}
	changed = job->changed;
	dsm_detach(segment);
	AcceptInvalidationMessages();

	/*
	 * This makes us commit too, so that last_commit_version() covers the
	 * worker's commits.
	 */
	mlc_tags_flag(0);
	return changed;
}

int
mlc_watch_schema(Oid schema, bool on)
{
	List	   *relids = mlc_watch_choose(schema, on);
	int			changed = 0;

	if (relids == NIL)
		return 0;
	mlc_progress_begin(on ? "watch" : "unwatch", linitial_oid(relids), list_length(relids));
	if (stands_alone())
	{
		List	   *locked = locked_by_us(relids);

		relids = list_difference_oid(relids, locked);
		changed = delegate(&relids, on);
		relids = list_concat(relids, locked);
	}
	changed += mlc_watch_change(relids, on, true);
	mlc_progress_end();
	return changed;
}
