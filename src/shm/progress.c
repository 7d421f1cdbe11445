/*-------------------------------------------------------------------------
 *
 * shm/progress.c
 *	  What long-running calls have done so far, for the view stat_progress.
 *
 * One cell a process, written by its owner only.  A call that fails is marked
 * by the callbacks of transactions and savepoints, so nobody has to catch; how
 * far it came can still be seen a while.  Work that spans transactions, of which
 * a process may have several, takes its cells from a pool behind those.
 *
 * Locks: none; a reader may see a cell between two of its fields, which costs
 * a wrong number for a moment.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/area.h"
#include "base/commit.h"
#include "base/compat.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "shm/progress.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/timestamp.h"

#define ACTIVITY_LEN 16
#define KEPT (USECS_PER_HOUR)	/* what has failed */

#define POOL 256
#define NCELLS (MaxBackends + POOL)

typedef struct MlcProgress
{
	pg_atomic_uint32 pid;		/* 0: free; set last, cleared first */
	pg_atomic_uint32 owner;		/* of a cell in the pool; 0: none */
	Oid			dbid;
	Oid			relid;
	char		activity[ACTIVITY_LEN];
	TimestampTz began;
	pg_atomic_uint64 failed;	/* when; 0: it goes on */
	pg_atomic_uint64 done;
	pg_atomic_uint64 total;
} Cell;

static Cell *cells = NULL;
static Cell *mine = NULL;		/* while it is in use */
static int	nest_level;			/* where it was begun */

static Size
cells_size(void)
{
	return mul_size(NCELLS, sizeof(Cell));
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	cells = memory;
	if (found)
		return;
	memset(cells, 0, cells_size());
	for (int i = 0; i < NCELLS; i++)
	{
		pg_atomic_init_u32(&cells[i].owner, 0);
		pg_atomic_init_u32(&cells[i].pid, 0);
		pg_atomic_init_u64(&cells[i].failed, 0);
		pg_atomic_init_u64(&cells[i].done, 0);
		pg_atomic_init_u64(&cells[i].total, 0);
	}
}

static const MlcArea area = {
	.name = "mlcache progress",
	.size = cells_size,
	.attach = attach
};

void
mlc_progress_init(void)
{
	mlc_area_want(&area);
}

void
mlc_progress_end(void)
{
	MLC_ASSERT_ANNOUNCED(mine != NULL);
	if (mine)
		pg_atomic_write_u32(&mine->pid, 0);
	mine = NULL;
}

/* The subtransactions of an audit itself are deeper. */
void
mlc_progress_abort(void)
{
	if (mine == NULL || GetCurrentTransactionNestLevel() > nest_level)
		return;
	pg_atomic_write_u64(&mine->failed, GetCurrentTimestamp());
	mine = NULL;
}

static void
show(Cell *cell, const char *activity, Oid relid, int64 total)
{
	pg_atomic_write_u32(&cell->pid, 0);
	cell->dbid = MyDatabaseId;
	cell->relid = relid;
	strlcpy(cell->activity, activity, ACTIVITY_LEN);
	cell->began = GetCurrentTimestamp();
	pg_atomic_write_u64(&cell->failed, 0);
	pg_atomic_write_u64(&cell->done, 0);
	pg_atomic_write_u64(&cell->total, total);
	pg_write_barrier();
	pg_atomic_write_u32(&cell->pid, MyProcPid);
}

void
mlc_progress_begin(const char *activity, Oid relid, int64 total)
{
	if (cells == NULL)
		return;
	mlc_progress_end();
	nest_level = GetCurrentTransactionNestLevel();
	Assert(mlc_my_proc_number() < MaxBackends);
	mine = &cells[mlc_my_proc_number()];
	mlc_commit_has_work = true;
	show(mine, activity, relid, total);
}

void
mlc_progress_add(int64 done)
{
	if (mine)
		pg_atomic_write_u64(&mine->done, pg_atomic_read_u64(&mine->done) + done);
}

void
mlc_progress_move(Oid relid, int64 done)
{
	if (mine == NULL)
		return;
	mine->relid = relid;
	pg_atomic_write_u64(&mine->done, done);
}

void
mlc_progress_total(int64 total)
{
	if (mine)
		pg_atomic_write_u64(&mine->total, total);
}

static void
close_all(int code, Datum arg)
{
	for (int i = MaxBackends; i < NCELLS; i++)
		if (pg_atomic_read_u32(&cells[i].owner) == (uint32) MyProcPid)
			mlc_progress_close(&cells[i]);
}

MlcProgress *
mlc_progress_open(const char *activity, Oid relid, int64 total)
{
	static bool registered = false;

	if (!registered)
		on_shmem_exit(close_all, (Datum) 0);
	registered = true;
	for (int i = MaxBackends; i < NCELLS; i++)
	{
		uint32		nobody = 0;

		if (!pg_atomic_compare_exchange_u32(&cells[i].owner, &nobody, MyProcPid))
			continue;
		show(&cells[i], activity, relid, total);
		return &cells[i];
	}
	return NULL;
}

void
mlc_progress_set(MlcProgress *progress, int64 done)
{
	if (progress == NULL)
		return;
	pg_atomic_write_u64(&progress->done, done);

	/* The total is an estimate. */
	if (pg_atomic_read_u64(&progress->total) > 0 && pg_atomic_read_u64(&progress->total) < (uint64) done)
		pg_atomic_write_u64(&progress->total, done);
}

void
mlc_progress_close(MlcProgress *progress)
{
	if (progress == NULL)
		return;
	pg_atomic_write_u32(&progress->pid, 0);
	(void) pg_atomic_exchange_u32(&progress->owner, 0);
}

int
mlc_progress_list(MlcProgressRow **rows)
{
	TimestampTz now = GetCurrentTimestamp();
	int			n = 0;

	*rows = palloc(sizeof(MlcProgressRow) * NCELLS);
	for (int i = 0; cells && i < NCELLS; i++)
	{
		Cell	   *cell = &cells[i];
		MlcProgressRow *row = &(*rows)[n];
		char		activity[ACTIVITY_LEN];

		row->pid = pg_atomic_read_u32(&cell->pid);
		if (row->pid == 0 || cell->dbid != MyDatabaseId)
			continue;
		pg_read_barrier();
		strlcpy(activity, cell->activity, ACTIVITY_LEN);
		row->activity = pstrdup(activity);
		row->relid = cell->relid;
		row->done = pg_atomic_read_u64(&cell->done);
		row->total = pg_atomic_read_u64(&cell->total);
		row->failed = pg_atomic_read_u64(&cell->failed);
		row->rate = row->done * 1e6 /
			Max(1, (row->failed ? row->failed : now) - cell->began);
		if (row->failed == 0 || now - row->failed < KEPT)
			n++;
	}
	return n;
}
