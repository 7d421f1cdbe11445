/*-------------------------------------------------------------------------
 *
 * writeback/merge/horizon.c
 *	  Which open transactions may have changes in the queue, and from which position on.
 *
 * Locks: a position is only drawn under RowExclusiveLock on the queue.  So a transaction
 * that did not hold that lock at one look has no change from before that look.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/twophase.h"
#include "access/xact.h"
#include "base/clock.h"
#include "base/list.h"
#include "ddl/locks.h"
#include "writeback/merge/horizon.h"
#include "writeback/merge/table.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define SHORT_SNAPSHOT 5		/* seconds */

typedef struct QueueWriter
{
	VirtualTransactionId vxid;
	TransactionId xid;			/* invalid: not known yet */
	int64		from;
} QueueWriter;

static List *writers = NIL;		/* oldest first, in TopMemoryContext */
static int64 looked_at = 0;

/*
 * The xid is read first, so at worst it is of an earlier transaction.  That one has
 * ended, which only makes scans begin earlier.
 */
static TransactionId
xid_of(VirtualTransactionId wanted)
{
	for (uint32 i = 0; i < ProcGlobal->allProcCount + max_prepared_xacts; i++)
	{
		volatile PGPROC *proc = &ProcGlobal->allProcs[i];
		TransactionId xid = proc->xid;
		VirtualTransactionId vxid;

		pg_read_barrier();
		GET_VXID_FROM_PGPROC(vxid, *proc);
		if (VirtualTransactionIdEquals(vxid, wanted) && TransactionIdIsValid(xid))
			return xid;
	}
	return InvalidTransactionId;
}

static void
add_writer(VirtualTransactionId vxid)
{
	MemoryContext old;
	QueueWriter *writer;

	foreach_ptr(QueueWriter, known, writers)
		if (VirtualTransactionIdEquals(known->vxid, vxid))
		return;
	old = MemoryContextSwitchTo(TopMemoryContext);
	writer = palloc0(sizeof(QueueWriter));
	writer->vxid = vxid;
	writer->from = looked_at;
	writers = lappend(writers, writer);
	MemoryContextSwitchTo(old);
}

static void
update_writers(void)
{
	int64		now = mlc_flush_stamp();
	VirtualTransactionId *holders;
	ListCell   *lc;
	int			n;

	foreach(lc, writers)
	{
		QueueWriter *writer = lfirst(lc);

		if (!VirtualXactLock(writer->vxid, false))
			continue;
		writers = foreach_delete_current(writers, lc);
		pfree(writer);
	}
	holders = mlc_locks_holders(mlc_merge_relid("merge_queue"), ShareLock, &n);
	for (int i = 0; i < n; i++)
		add_writer(holders[i]);
	looked_at = now;
}

int64
mlc_horizon_look(MlcFlushSweep *sweep)
{
	int64		swept;

	update_writers();
	swept = looked_at;
	sweep->nopen = 0;
	foreach_ptr(QueueWriter, writer, writers)
	{
		bool		fits = sweep->nopen < MLC_FLUSH_OPEN;

		if (fits && !TransactionIdIsValid(writer->xid))
			writer->xid = xid_of(writer->vxid);
		if (fits && TransactionIdIsValid(writer->xid))
		{
			sweep->open[sweep->nopen].xid = writer->xid;
			sweep->open[sweep->nopen++].from = writer->from;
		}
		else
			swept = Min(swept, writer->from);
	}
	for (int lane = 0; lane < MLC_FLUSH_LANES; lane++)
		sweep->lanes[lane] = swept;
	return writers != NIL ? ((QueueWriter *) linitial(writers))->from : looked_at;
}

int64
mlc_horizon_start(const MlcFlushSweep *sweep, int32 rule)
{
	int64		start = sweep->lanes[rule % MLC_FLUSH_LANES];

	for (int i = 0; i < sweep->nopen; i++)
		if (TransactionIdIsCurrentTransactionId(sweep->open[i].xid) ||
			!XidInMVCCSnapshot(sweep->open[i].xid, GetActiveSnapshot()))
			start = Min(start, sweep->open[i].from);
	return start;
}

int64
mlc_horizon_held_back(void)
{
	static TransactionId awaited = InvalidTransactionId;
	static int64 since;
	Relation	queue = table_open(mlc_merge_relid("merge_queue"), AccessShareLock);
	TransactionId oldest = GetOldestNonRemovableTransactionId(queue);
	int64		now = mlc_clock_ms() / 1000;

	table_close(queue, AccessShareLock);
	if (TransactionIdFollowsOrEquals(oldest, awaited))
	{
		awaited = GetLatestSnapshot()->xmax;
		since = now;
	}
	return Max(0, now - since - SHORT_SNAPSHOT);
}
