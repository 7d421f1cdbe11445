/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/twophase.c
 *	  The tags of prepared transactions, which stay counted in until these are over.
 *
 * Any process may finish a prepared transaction, and an apply worker does so
 * without calling a hook.  So whoever comes by looks which are over.  That is
 * told by the lock on the xid, which goes after the invalidation messages;
 * pg_prepared_xacts loses a transaction before them.
 *
 * Locks: the area's lock guards all cells.  Buckets of stamps and of the lock
 * manager are taken under it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/twophase.h"
#include "base/area.h"
#include "base/clock.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/twophase.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "storage/procarray.h"

typedef struct PreparedCell
{
	TransactionId xid;
	Oid			dbid;
	int64		since;			/* when the tags were counted in, in ms */
	int			ntags;
	MlcWrittenTag tags[MLC_PREPARED_TAGS];
} PreparedCell;

typedef struct PreparedTable
{
	int			count;			/* may be read without the lock */
	PreparedCell cells[FLEXIBLE_ARRAY_MEMBER];
} PreparedTable;

static PreparedTable *table;
static LWLock *lock;

/* A process takes its cell before PostgreSQL looks whether it may prepare one more. */
static int
capacity(void)
{
	if (max_prepared_xacts == 0)
		return 0;
	return max_prepared_xacts + MaxConnections + max_worker_processes;
}

void
mlc_twophase_init(void)
{
	static MlcArea area = {
		.name = "mlcache prepared tags",
		.tranche = "mlcache prepared tags",
		.memory = (void **) &table,
		.lock = &lock
	};

	area.on_demand = offsetof(PreparedTable, cells) + capacity() * sizeof(PreparedCell);
	mlc_area_want(&area);
}

static bool
is_over(TransactionId xid)
{
	LOCKTAG		tag;

	SET_LOCKTAG_TRANSACTION(tag, xid);
	return LockWaiterCount(&tag) == 0;	/* counts the holder, too */
}

/* Counts out finished transactions.  A rollback counts as a commit, which costs some entries. */
static void
sweep(void)
{
	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));
	for (int i = table->count - 1; i >= 0; i--)
	{
		PreparedCell *cell = &table->cells[i];

		if (!is_over(cell->xid))
			continue;
		(void) mlc_stamps_count_out(cell->tags, cell->ntags, true);
		table->count--;
		if (i < table->count)
			*cell = table->cells[table->count];
	}
}

static void
add_transaction(TransactionId xid, const MlcWrittenTag *tags, int ntags)
{
	PreparedCell *cell;

	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));
	if (table->count == capacity())
		sweep();
	if (table->count == capacity())
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("too many transactions are being prepared"),
				 errhint("Increase max_prepared_transactions.")));
	cell = &table->cells[table->count++];
	cell->xid = xid;
	cell->dbid = MyDatabaseId;
	cell->since = mlc_clock_coarse_ms();
	cell->ntags = ntags;
	for (int i = 0; i < ntags; i++)
		cell->tags[i] = tags[i];
	mlc_stamps_count_in(cell->tags, ntags);
}

void
mlc_twophase_count_in(TransactionId xid, const MlcWrittenTag *tags, int ntags)
{
	Assert(ntags <= MLC_PREPARED_TAGS);
	if (max_prepared_xacts == 0)
		return;					/* PostgreSQL is about to refuse */
	LWLockAcquire(lock, LW_EXCLUSIVE);
	add_transaction(xid, tags, ntags);
	LWLockRelease(lock);
}

void
mlc_twophase_sweep(void)
{
	if (max_prepared_xacts == 0 || table->count == 0)
		return;
	if (!LWLockConditionalAcquire(lock, LW_EXCLUSIVE))
		return;
	sweep();
	LWLockRelease(lock);
}

static bool
is_counted(TransactionId xid)
{
	Assert(LWLockHeldByMe(lock));
	for (int i = 0; i < table->count; i++)
		if (table->cells[i].xid == xid)
			return true;
	return false;
}

/* The PGPROC of a prepared transaction keeps its xid until another one takes it. */
void
mlc_twophase_adopt(void)
{
	const MlcWrittenTag everything = {.tag = {MLC_TAG_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL}};

	LWLockAcquire(lock, LW_EXCLUSIVE);
	for (int i = 0; i < max_prepared_xacts; i++)
	{
		const volatile PGPROC *proc = &PreparedXactProcs[i];
		TransactionId xid = proc->xid;

		if (proc->databaseId == MyDatabaseId && !is_over(xid) && !is_counted(xid))
			add_transaction(xid, &everything, 1);
	}
	LWLockRelease(lock);
}

static bool
stops_all_hits(const PreparedCell *cell, Oid dbid)
{
	for (int i = 0; i < cell->ntags; i++)
	{
		uint64		tag = cell->tags[i].tag.name;

		if (tag == MLC_TAG_DATABASE(dbid) || tag == MLC_TAG_SERVER)
			return true;
	}
	return false;
}

TransactionId
mlc_twophase_obstacle(Oid dbid, int ms, bool *all)
{
	TransactionId found = InvalidTransactionId;

	*all = false;
	LWLockAcquire(lock, LW_SHARED);
	for (const PreparedCell *cell = table->cells; cell < table->cells + table->count; cell++)
	{
		if (cell->ntags == 0 || is_over(cell->xid))
			continue;
		if (stops_all_hits(cell, dbid))
		{
			*all = true;
			found = cell->xid;
			break;
		}
		if (cell->dbid == dbid && mlc_clock_coarse_ms() - cell->since > ms)
			found = cell->xid;
	}
	LWLockRelease(lock);
	return found;
}
