/*-------------------------------------------------------------------------
 *
 * shm/commits.c
 *	  Which backends are in a strong commit just now.
 *
 * One cell a process, written by its owner only: a sequence number that is odd
 * while a commit is under way.  A crash restart empties it, and with it go the
 * backends.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/area.h"
#include "base/compat.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "shm/commits.h"
#include "storage/proc.h"
#include "storage/procarray.h"

typedef struct Cell
{
	pg_atomic_uint64 sequence;	/* odd: a commit is under way */
	Oid			dbid;			/* set before the sequence becomes odd */
} Cell;

static Cell *cells = NULL;

static Size
cells_size(void)
{
	return mul_size(MaxBackends, sizeof(Cell));
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	cells = memory;
	for (int i = 0; i < MaxBackends && !found; i++)
	{
		pg_atomic_init_u64(&cells[i].sequence, 0);
		cells[i].dbid = InvalidOid;
	}
}

static const MlcArea area = {
	.name = "mlcache commits",
	.size = cells_size,
	.attach = attach
};

void
mlc_commits_init(void)
{
	mlc_area_want(&area);
}

static Cell *
my_cell(void)
{
	Assert(cells != NULL && mlc_my_proc_number() < MaxBackends);
	return &cells[mlc_my_proc_number()];
}

void
mlc_commits_begin(void)
{
	Cell	   *cell = my_cell();

	Assert((pg_atomic_read_u64(&cell->sequence) & 1) == 0);
	cell->dbid = MyDatabaseId;
	pg_atomic_fetch_add_u64(&cell->sequence, 1);

	/* What follows comes after it for everybody. */
	pg_memory_barrier();
}

void
mlc_commits_end(void)
{
	Cell	   *cell = my_cell();

	Assert((pg_atomic_read_u64(&cell->sequence) & 1) == 1);
	pg_atomic_fetch_add_u64(&cell->sequence, 1);
}

MlcCommits *
mlc_commits_snapshot(MemoryContext context, Oid dbid)
{
	MlcCommits *commits;

	commits = MemoryContextAlloc(context, offsetof(MlcCommits, under_way) +
								 MaxBackends * sizeof(commits->under_way[0]));
	commits->n = 0;
	pg_memory_barrier();
	for (int i = 0; i < MaxBackends; i++)
	{
		uint64		sequence = pg_atomic_read_u64(&cells[i].sequence);

		pg_read_barrier();
		if ((sequence & 1) == 0 || cells[i].dbid != dbid)
			continue;
		commits->under_way[commits->n].cell = i;
		commits->under_way[commits->n++].sequence = sequence;
	}
	return commits;
}

bool
mlc_commits_are_over(MlcCommits *commits)
{
	while (commits->n > 0)
	{
		int			last = commits->n - 1;

		if (pg_atomic_read_u64(&cells[commits->under_way[last].cell].sequence) ==
			commits->under_way[last].sequence)
			return false;
		commits->n = last;
	}
	return true;
}

bool
mlc_commits_owner_is_gone(const char *owner)
{
	FullTransactionId next = ReadNextFullTransactionId();
	unsigned long long full;
	char	   *end;

	full = strtoull(owner, &end, 16);
	if (end == owner || *end != '-')
		return false;			/* not of our making */

	/* of another timeline, or so old that its number is somebody else's */
	if (full >= U64FromFullTransactionId(next) ||
		U64FromFullTransactionId(next) - full > PG_INT32_MAX)
		return true;
	return !TransactionIdIsInProgress((TransactionId) full);
}
