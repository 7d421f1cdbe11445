/*-------------------------------------------------------------------------
 *
 * writeback/merge/queue.c
 *	  The table mlcache.merge_queue.
 *
 * It is written and read without the executor.  Both indexes end in the position,
 * and scans begin where the queue is known to be empty, so they stay fast while an
 * old snapshot keeps vacuum from removing what has been applied.
 *
 * Locks: a position is only drawn under RowExclusiveLock on the queue.  That is how
 * writeback/merge/horizon.c finds the open transactions, prepared ones included.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "catalog/indexing.h"
#include "common/hashfn.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/horizon.h"
#include "writeback/merge/queue.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#define BATCH_CHANGES 20000
#define BATCH_BYTES (16 * 1024 * 1024)

/* SQL's advisory locks have 1 or 2 in the last field of their tag. */
#define RESTORE_LOCK 0x6d71

enum
{
	QUEUE_RULE, QUEUE_HASH, QUEUE_POSITION, QUEUE_SINCE, QUEUE_MAY_INSERT, QUEUE_KEY,
	QUEUE_COLUMNS, QUEUE_OPERANDS, QUEUE_STAMPS, QUEUE_NATTS
};

uint32
mlc_queue_hash(const char *key, size_t len)
{
	return hash_bytes((const unsigned char *) key, len);
}

/* Gives a new row its position, and tells readers and the flusher of it. */
static void
place(Datum *row, const char *key, bool parked)
{
	uint32		hash = mlc_queue_hash(key, strlen(key));
	int64		position = mlc_flush_stamp();
	MlcFlushShared *shared;

	row[QUEUE_HASH] = Int32GetDatum((int32) hash);
	row[QUEUE_POSITION] = Int64GetDatum(parked ? MLC_QUEUE_PARKED + position : position);
	row[QUEUE_SINCE] = Int64GetDatum(Min(position, DatumGetInt64(row[QUEUE_SINCE])));
	shared = mlc_flush_here();
	mlc_flush_touch(hash, position);
	pg_atomic_fetch_add_u64(&shared->backlog, 1);
	if (pg_atomic_read_u32(&shared->pid) == 0)
		mlc_flush_want();
}

int64
mlc_queue_add(int32 rule, const MlcChange *change, bool parked)
{
	Relation	queue = table_open(mlc_merge_relid("merge_queue"), RowExclusiveLock);
	Datum		row[QUEUE_NATTS];
	bool		nulls[QUEUE_NATTS] = {false};
	MlcStamp	since = change->since != 0 ? change->since : PG_INT64_MAX;
	ListCell   *lc;

	foreach(lc, change->operands)
		if (((MlcOperand *) lfirst(lc))->stamp != 0)
		since = Min(since, ((MlcOperand *) lfirst(lc))->stamp);
	row[QUEUE_RULE] = Int32GetDatum(rule);
	row[QUEUE_SINCE] = Int64GetDatum(since);
	row[QUEUE_MAY_INSERT] = BoolGetDatum(change->may_insert);
	row[QUEUE_KEY] = CStringGetTextDatum(change->key);
	mlc_change_pack(change, &row[QUEUE_COLUMNS]);
	place(row, change->key, parked);
	CatalogTupleInsert(queue, heap_form_tuple(RelationGetDescr(queue), row, nulls));
	table_close(queue, NoLock);
	return DatumGetInt64(row[QUEUE_POSITION]);
}

static SysScanDesc
begin_scan(Relation queue, int column, int32 value, int64 position, int64 end)
{
	ScanKeyData keys[3];

	ScanKeyInit(&keys[0], column + 1, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(value));
	ScanKeyInit(&keys[1], QUEUE_POSITION + 1, BTGreaterEqualStrategyNumber, F_INT8GE, Int64GetDatum(position));
	ScanKeyInit(&keys[2], QUEUE_POSITION + 1, BTLessStrategyNumber, F_INT8LT, Int64GetDatum(end));
	return systable_beginscan(queue, mlc_merge_relid(column == QUEUE_RULE ? "merge_queue_pkey" : "merge_queue_key_idx"),
							  true, GetActiveSnapshot(), lengthof(keys), keys);
}

static MlcChange *
read_change(Relation queue, HeapTuple tuple, int64 *position)
{
	Datum		row[QUEUE_NATTS];
	bool		nulls[QUEUE_NATTS];
	MlcChange  *change;

	CHECK_FOR_INTERRUPTS();
	heap_deform_tuple(tuple, RelationGetDescr(queue), row, nulls);
	change = mlc_change_unpack(row[QUEUE_KEY], &row[QUEUE_COLUMNS]);
	change->since = DatumGetInt64(row[QUEUE_SINCE]);
	change->may_insert = DatumGetBool(row[QUEUE_MAY_INSERT]);
	*position = DatumGetInt64(row[QUEUE_POSITION]);
	return change;
}

static List *
take_range(Relation queue, MlcQueueTake *take, int64 end, List *changes, Size limit)
{
	SysScanDesc scan = begin_scan(queue, QUEUE_RULE, take->rule, take->position, end);
	HeapTuple	tuple;

	while (!take->more && HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		MlcChange  *change = read_change(queue, tuple, &take->position);
		TM_FailureData failure;

		if (change->since <= take->until && (take->filter == NULL || take->filter(change, take->arg)))
		{
			if (mlc_table_tuple_delete(queue, &tuple->t_self, GetCurrentCommandId(true), GetActiveSnapshot(),
									   InvalidSnapshot, take->wait, &failure) == TM_Ok)
				changes = lappend(changes, change);
			else if (take->missed == 0)
				take->missed = take->position;
		}
		take->position++;
		take->more = list_length(changes) == BATCH_CHANGES ||
			MemoryContextMemAllocated(CurrentMemoryContext, false) > limit;
	}
	systable_endscan(scan);
	return changes;
}

/* One snapshot serves both ranges, since changes move between them. */
List *
mlc_queue_take(MlcQueueTake *take)
{
	Relation	queue = table_open(mlc_merge_relid("merge_queue"), RowExclusiveLock);
	Size		limit = MemoryContextMemAllocated(CurrentMemoryContext, false) + BATCH_BYTES;
	List	   *changes = NIL;

	CommandCounterIncrement();
	PushActiveSnapshot(GetLatestSnapshot());
	take->missed = 0;
	take->more = false;
	if (take->position < 0)
		changes = take_range(queue, take, Min(take->end, 0), NIL, limit);
	if (take->end > 0 && !take->more)
	{
		int64		start = take->sweep ? mlc_horizon_start(take->sweep, take->rule) : PG_INT64_MAX;

		take->position = Min(start, take->position < 0 ? take->resume : take->position);
		changes = take_range(queue, take, take->end, changes, limit);
	}
	PopActiveSnapshot();
	table_close(queue, NoLock);
	return changes;
}

static int64
count_range(Relation queue, int32 rule, int64 position, int64 end, MlcStamp *oldest)
{
	SysScanDesc scan = begin_scan(queue, QUEUE_RULE, rule, position, end);
	int64		count = 0;
	HeapTuple	tuple;

	for (; HeapTupleIsValid(tuple = systable_getnext(scan)); count++)
	{
		bool		isnull;
		MlcStamp	since = DatumGetInt64(heap_getattr(tuple, QUEUE_SINCE + 1, RelationGetDescr(queue), &isnull));

		CHECK_FOR_INTERRUPTS();
		*oldest = Min(*oldest, since);
	}
	systable_endscan(scan);
	return count;
}

int64
mlc_queue_count(int32 rule, MlcStamp *oldest)
{
	Relation	queue = table_open(mlc_merge_relid("merge_queue"), AccessShareLock);
	int64		emptied = pg_atomic_read_u64(&mlc_flush_lane(rule)->emptied);
	MlcFlushSweep sweep;
	int64		count;

	mlc_flush_get_sweep(&sweep);
	CommandCounterIncrement();
	PushActiveSnapshot(GetLatestSnapshot());
	*oldest = PG_INT64_MAX;
	count = count_range(queue, rule, MLC_QUEUE_PARKED + emptied, 0, oldest);
	count += count_range(queue, rule, mlc_horizon_start(&sweep, rule), PG_INT64_MAX, oldest);
	PopActiveSnapshot();
	table_close(queue, AccessShareLock);
	return count;
}

static List *
read_key(Relation queue, const char *key, int64 position, int64 end)
{
	SysScanDesc scan = begin_scan(queue, QUEUE_HASH, (int32) mlc_queue_hash(key, strlen(key)), position, end);
	List	   *changes = NIL;
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		MlcChange  *change = read_change(queue, tuple, &position);

		if (strcmp(change->key, key) == 0)
			changes = lappend(changes, change);
	}
	systable_endscan(scan);
	return changes;
}

List *
mlc_queue_of_key(const char *key, MlcStamp parked, int64 position)
{
	Relation	queue = table_open(mlc_merge_relid("merge_queue"), AccessShareLock);
	List	   *changes = read_key(queue, key, MLC_QUEUE_PARKED + parked, 0);

	changes = list_concat(changes, read_key(queue, key, position, PG_INT64_MAX));
	table_close(queue, AccessShareLock);
	return changes;
}

HeapTuple
mlc_queue_restore(HeapTuple tuple, TupleDesc desc)
{
	Datum		row[QUEUE_NATTS];
	bool		nulls[QUEUE_NATTS];
	LOCKTAG		tag;

	if (mlc_shared == NULL || HeapTupleHasNulls(tuple))
		return tuple;
	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, 0, 0, RESTORE_LOCK);
	(void) LockAcquire(&tag, ShareLock, true, false);
	heap_deform_tuple(tuple, desc, row, nulls);
	place(row, TextDatumGetCString(row[QUEUE_KEY]), false);
	return heap_form_tuple(desc, row, nulls);
}

bool
mlc_queue_is_being_restored(void)
{
	LOCKTAG		tag;

	/* The lock is kept, so that no restore begins within this transaction. */
	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, 0, 0, RESTORE_LOCK);
	return LockAcquire(&tag, RowExclusiveLock, false, true) == LOCKACQUIRE_NOT_AVAIL;
}
