/*-------------------------------------------------------------------------
 *
 * writeback/merge/stamp.c
 *	  The table mlcache.merge_stamp.
 *
 * Keys may be longer than an index allows, so they are found by a hash.
 *
 * A transaction that has removed rows stamps its commit under the empty key, once for
 * each xid that it has used for that.  The xmin of a removal's stamp leads there.
 * One that prepares leaves the time open, and the flusher fills it in afterwards.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/heapam.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/atomic.h"
#include "base/commit.h"
#include "base/compat.h"
#include "catalog/indexing.h"
#include "common/hashfn.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/stamp.h"
#include "writeback/merge/value.h"
#include "miscadmin.h"
#include "rule/objects.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/typcache.h"

enum
{
	STAMP_HASH, STAMP_STAMP, STAMP_KEY, STAMP_COLUMN, STAMP_NATTS
};

/* In place of a column's name. */
#define COMMITTED "committed %u"

/* In place of the stamp of a commit. */
#define PREPARED PG_INT64_MAX

/* Our xids that have stamped a removal, as Oids in TopTransactionContext. */
static List *removers = NIL;

/* A text that is the same for all spellings of a key, as those of citext. */
static const char *
identify(const char *key)
{
	MlcMergeTable *table = key[0] ? mlc_merge_table_of_key(key, strlen(key)) : NULL;
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	StringInfoData out;
	MlcDisguise disguise;

	if (table == NULL || !table->loose || !mlc_key_match(table->rule->template, key, strlen(key), texts))
		return key;
	if (table->checked)
		mlc_owner_put_on(&disguise, table);
	for (int i = 0; i < table->nkeys; i++)
	{
		const MlcMergeColumn *column = &table->keys[i];
		FmgrInfo   *hash = &lookup_type_cache(column->type, TYPECACHE_HASH_EXTENDED_PROC_FINFO)->hash_extended_proc_finfo;

		if (column->loose && OidIsValid(hash->fn_oid))
		{
			Datum		value = mlc_value_input(column->type, column->typmod, texts[i]);

			texts[i] = psprintf(INT64_FORMAT, DatumGetInt64(FunctionCall2Coll(hash, column->collation, value, Int64GetDatum(0))));
		}
	}
	if (table->checked)
		mlc_disguise_take_off(&disguise);
	initStringInfo(&out);
	return mlc_key_render(table->rule->template, (const char *const *) texts, &out) == MLC_RENDER_OK ? out.data : key;
}

static Datum
hash_of(const char *key, const char *column)
{
	return Int64GetDatum(hash_bytes_extended((const unsigned char *) key, strlen(key),
											 hash_bytes((const unsigned char *) column, strlen(column))));
}

void
mlc_stamp_note(const char *key, const char *column, MlcStamp stamp)
{
	Relation	stamps = table_open(mlc_merge_relid("merge_stamp"), RowExclusiveLock);
	const char *same = identify(key);
	Datum		row[] = {hash_of(same, column), Int64GetDatum(stamp), CStringGetTextDatum(same), CStringGetTextDatum(column)};
	bool		nulls[STAMP_NATTS] = {false};

	CatalogTupleInsert(stamps, heap_form_tuple(RelationGetDescr(stamps), row, nulls));
	table_close(stamps, NoLock);
}

void
mlc_stamp_note_removal(const char *key, const char *column)
{
	TransactionId xid = GetCurrentTransactionId();

	if (removers == NIL || llast_oid(removers) != xid)
	{
		MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

		removers = lappend_oid(removers, xid);
		MemoryContextSwitchTo(old);
		if (mlc_shared)
			mlc_atomic_raise(&mlc_flush_here()->deleter, U64FromFullTransactionId(GetTopFullTransactionId()));
	}
	mlc_stamp_note(key, column, mlc_flush_stamp());
}

void
mlc_stamp_before_commit(bool prepare)
{
	List	   *xids = removers;
	ListCell   *lc;

	MLC_ASSERT_ANNOUNCED(removers != NIL);
	removers = NIL;
	if (xids == NIL || !mlc_objects_are_current())
		return;
	PushActiveSnapshot(GetLatestSnapshot());
	list_sort(xids, list_oid_cmp);
	list_deduplicate_oid(xids);
	foreach(lc, xids)
		mlc_stamp_note("", psprintf(COMMITTED, lfirst_oid(lc)), prepare ? PREPARED : mlc_flush_stamp());
	PopActiveSnapshot();
}

void
mlc_stamp_note_finished(void)
{
	if (mlc_shared && mlc_segment_my_relay())
		mlc_atomic_raise(&mlc_flush_here()->finished, mlc_flush_stamp());
}

void
mlc_stamp_end(void)
{
	MLC_ASSERT_ANNOUNCED(removers != NIL);
	removers = NIL;
}

/* Returns the latest stamp or 0, and with it the header of its row. */
static MlcStamp
find_latest(const char *key, const char *column, Snapshot snapshot, HeapTupleHeaderData * header)
{
	Relation	stamps = table_open(mlc_merge_relid("merge_stamp"), AccessShareLock);
	Relation	index = index_open(mlc_merge_relid("merge_stamp_idx"), AccessShareLock);
	MlcStamp	latest = 0;
	ScanKeyData wanted;
	SysScanDesc scan;
	HeapTuple	tuple;

	key = identify(key);
	ScanKeyInit(&wanted, STAMP_HASH + 1, BTEqualStrategyNumber, F_INT8EQ, hash_of(key, column));
	scan = systable_beginscan_ordered(stamps, index, snapshot, 1, &wanted);
	while (latest == 0 && HeapTupleIsValid(tuple = systable_getnext_ordered(scan, BackwardScanDirection)))
	{
		Datum		row[STAMP_NATTS];
		bool		nulls[STAMP_NATTS];

		heap_deform_tuple(tuple, RelationGetDescr(stamps), row, nulls);
		if (strcmp(TextDatumGetCString(row[STAMP_KEY]), key) == 0 &&
			strcmp(TextDatumGetCString(row[STAMP_COLUMN]), column) == 0)
			latest = DatumGetInt64(row[STAMP_STAMP]);
		memcpy(header, tuple->t_data, SizeofHeapTupleHeader);
	}
	systable_endscan_ordered(scan);
	index_close(index, NoLock);
	table_close(stamps, NoLock);
	return latest;
}

MlcStamp
mlc_stamp_latest(const char *key, const char *column)
{
	HeapTupleHeaderData header;

	return find_latest(key, column, GetActiveSnapshot(), &header);
}

static MlcStamp
commit_of(HeapTupleHeader header)
{
	char		column[NAMEDATALEN];

	snprintf(column, sizeof(column), COMMITTED, HeapTupleHeaderGetRawXmin(header));
	return mlc_stamp_latest("", column);
}

MlcRemoval
mlc_stamp_removal(const char *key, const char *column)
{
	HeapTupleHeaderData header;
	MlcRemoval	removal = {.at = find_latest(key, column, GetActiveSnapshot(), &header)};

	if (removal.at != 0)
		removal.committed = commit_of(&header);
	if (removal.committed == PREPARED)
	{
		MlcStamp	finished = mlc_shared ? pg_atomic_read_u64(&mlc_flush_here()->finished) : 0;

		removal.committed = finished > removal.at ? finished : mlc_flush_stamp();
	}
	removal.committed = Max(removal.committed, removal.at);
	return removal;
}

/* Most calls need not look, since all who have deleted anything had ended before the snapshot. */
MlcStamp
mlc_stamp_deleting(const char *key, CommandId *command)
{
	TransactionId latest = (TransactionId) pg_atomic_read_u64(&mlc_flush_here()->deleter);
	HeapTupleHeaderData header;
	MlcStamp	stamp;

	*command = InvalidCommandId;
	if (TransactionIdPrecedes(latest, GetActiveSnapshot()->xmin) ||
		(stamp = find_latest(key, MLC_STAMP_DELETED, SnapshotAny, &header)) == 0)
		return 0;
	if (TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(&header)))
		*command = HeapTupleHeaderGetCmin(&header);
	else if (!XidInMVCCSnapshot(HeapTupleHeaderGetXmin(&header), GetActiveSnapshot()))
		return 0;
	return stamp;
}

MlcStamp
mlc_stamp_beats(const char *key, const MlcMergeColumn *column, MlcStamp stamp)
{
	MlcStamp	latest;
	ListCell   *lc;

	if (column->how != MLC_MERGE_LAST || stamp == 0)
		return 0;
	latest = mlc_stamp_latest(key, column->name);
	foreach(lc, column->former)
	{
		MlcStamp	former = mlc_stamp_latest(key, lfirst(lc));

		latest = Max(latest, former);
	}
	return latest > stamp ? latest : 0;
}

List *
mlc_stamp_survivors(const MlcChange *change)
{
	MlcStamp	deleted = mlc_stamp_latest(change->key, MLC_STAMP_DELETED);
	List	   *survivors = NIL;
	ListCell   *lc;

	foreach(lc, change->operands)
	{
		MlcOperand *operand = lfirst(lc);

		if (operand->stamp == 0 || operand->stamp > deleted)
			survivors = lappend(survivors, operand);
	}
	return survivors;
}

/* A removal counts until its commit. */
static bool
is_before(HeapTuple tuple, const Datum *row, MlcStamp before)
{
	bool		removal = VARSIZE_ANY_EXHDR(DatumGetPointer(row[STAMP_KEY])) == 0 ||
	VARSIZE_ANY_EXHDR(DatumGetPointer(row[STAMP_COLUMN])) == 0;

	return DatumGetInt64(row[STAMP_STAMP]) < before && (!removal || commit_of(tuple->t_data) < before);
}

int64
mlc_stamp_prune(MlcStamp before)
{
	Relation	stamps = table_open(mlc_merge_relid("merge_stamp"), RowExclusiveLock);
	Relation	index = index_open(mlc_merge_relid("merge_stamp_idx"), AccessShareLock);
	SysScanDesc scan = systable_beginscan_ordered(stamps, index, GetActiveSnapshot(), 0, NULL);
	int64		removed = 0;
	int64		previous = 0;
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext_ordered(scan, BackwardScanDirection)))
	{
		Datum		row[STAMP_NATTS];
		bool		nulls[STAMP_NATTS];

		CHECK_FOR_INTERRUPTS();
		heap_deform_tuple(tuple, RelationGetDescr(stamps), row, nulls);
		if (DatumGetInt64(row[STAMP_STAMP]) == PREPARED)
		{
			MlcStamp	finished = pg_atomic_read_u64(&mlc_flush_here()->finished);

			mlc_stamp_note("", TextDatumGetCString(row[STAMP_COLUMN]), finished != 0 ? finished : mlc_flush_stamp());
		}
		if (DatumGetInt64(row[STAMP_STAMP]) == PREPARED || DatumGetInt64(row[STAMP_HASH]) == previous ||
			is_before(tuple, row, before))
		{
			simple_heap_delete(stamps, &tuple->t_self);
			removed++;
		}
		previous = DatumGetInt64(row[STAMP_HASH]);
	}
	systable_endscan_ordered(scan);
	index_close(index, NoLock);
	table_close(stamps, NoLock);
	return removed;
}
