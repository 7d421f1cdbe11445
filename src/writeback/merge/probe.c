/*-------------------------------------------------------------------------
 *
 * writeback/merge/probe.c
 *	  Looks up rows in the unique index of their key, to see what SQL cannot.
 *
 * The index may have only some of the key's columns.  A row that agrees in those counts,
 * since it would be in the way of an insert.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/multixact.h"
#include "access/relscan.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/list.h"
#include "catalog/pg_am.h"
#include "catalog/pg_inherits.h"
#include "ddl/locks.h"
#include "executor/tuptable.h"
#include "writeback/merge/probe.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/lock.h"
#include "storage/procarray.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

typedef struct ProbeIndex
{
	Relation	relation;
	Relation	index;
	int			ncolumns;
	int			keys[INDEX_MAX_KEYS];	/* the key's column for each of its
										 * own */
	Oid			equals[INDEX_MAX_KEYS];
} ProbeIndex;

struct MlcProbe
{
	List	   *indexes;
	bool		incomplete;
};

/* Fills in the rest.  False: the index does not make the key unique. */
static bool
describe(const MlcMergeTable *table, ProbeIndex *found)
{
	Relation	index = found->index;
	Form_pg_index form = index->rd_index;

	if (!form->indisunique || !form->indisvalid || index->rd_rel->relam != BTREE_AM_OID ||
		!heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL))
		return false;
	found->ncolumns = form->indnkeyatts;
	for (int i = 0; i < found->ncolumns; i++)
	{
		found->keys[i] = -1;
		for (int j = 0; j < table->nkeys; j++)
			if (form->indkey.values[i] == get_attnum(form->indrelid, table->keys[j].name))
				found->keys[i] = j;
		if (found->keys[i] < 0)
			return false;
		found->equals[i] = get_opcode(get_opfamily_member(index->rd_opfamily[i], index->rd_opcintype[i],
														  index->rd_opcintype[i], BTEqualStrategyNumber));
	}
	return true;
}

static ProbeIndex *
open_index(const MlcMergeTable *table, Oid relid)
{
	ProbeIndex *found = palloc(sizeof(ProbeIndex));
	ListCell   *lc;

	if ((found->relation = try_table_open(relid, AccessShareLock)) == NULL)
		return NULL;
	foreach(lc, RelationGetIndexList(found->relation))
	{
		found->index = index_open(lfirst_oid(lc), AccessShareLock);
		if (describe(table, found))
			return found;
		index_close(found->index, AccessShareLock);
	}
	table_close(found->relation, AccessShareLock);
	return NULL;
}

static bool
has_other_writers(Oid relid)
{
	int			n;

	pfree(mlc_locks_holders(relid, ExclusiveLock, &n));
	return n > 0;
}

MlcProbe *
mlc_probe_begin(const MlcMergeTable *table, bool held)
{
	MlcProbe   *probe = palloc0(sizeof(MlcProbe));
	ListCell   *lc;

	foreach(lc, find_all_inheritors(table->rule->relid, NoLock, NULL))
	{
		ProbeIndex *found;

		if (get_rel_relkind(lfirst_oid(lc)) != RELKIND_RELATION || (held && !has_other_writers(lfirst_oid(lc))))
			continue;
		if ((found = open_index(table, lfirst_oid(lc))) != NULL)
			probe->indexes = lappend(probe->indexes, found);
		else
			probe->incomplete = true;
	}
	return probe;
}

void
mlc_probe_end(MlcProbe *probe)
{
	foreach_ptr(ProbeIndex, found, probe->indexes)
	{
		index_close(found->index, AccessShareLock);
		table_close(found->relation, AccessShareLock);
	}
}

static SysScanDesc
begin_scan(const ProbeIndex *found, const Datum *keys, Snapshot snapshot)
{
	ScanKeyData wanted[INDEX_MAX_KEYS];

	CHECK_FOR_INTERRUPTS();
	for (int i = 0; i < found->ncolumns; i++)
		ScanKeyEntryInitialize(&wanted[i], 0, found->index->rd_index->indkey.values[i], BTEqualStrategyNumber, InvalidOid,
							   found->index->rd_indcollation[i], found->equals[i], keys[found->keys[i]]);
	return systable_beginscan_ordered(found->relation, found->index, snapshot, found->ncolumns, wanted);
}

bool
mlc_probe_sees(MlcProbe *probe, const Datum *keys, Snapshot snapshot)
{
	bool		seen = false;

	for (int i = 0; i < list_length(probe->indexes) && !seen; i++)
	{
		SysScanDesc scan = begin_scan(list_nth(probe->indexes, i), keys, snapshot);

		seen = HeapTupleIsValid(systable_getnext_ordered(scan, ForwardScanDirection));
		systable_endscan_ordered(scan);
	}
	return seen;
}

TupleTableSlot *
mlc_probe_fetch(MlcProbe *probe, const Datum *keys, Snapshot snapshot)
{
	TupleTableSlot *copy = NULL;

	for (int i = 0; i < list_length(probe->indexes) && copy == NULL; i++)
	{
		SysScanDesc scan = begin_scan(list_nth(probe->indexes, i), keys, snapshot);

		if (HeapTupleIsValid(systable_getnext_ordered(scan, ForwardScanDirection)))
		{
			copy = MakeSingleTupleTableSlot(CreateTupleDescCopy(scan->slot->tts_tupleDescriptor), &TTSOpsVirtual);
			ExecCopySlot(copy, scan->slot);
		}
		systable_endscan_ordered(scan);
	}
	return copy;
}

bool
mlc_probe_is_complete(const MlcProbe *probe)
{
	return !probe->incomplete;
}

static bool
is_other(TransactionId xid)
{
	return !TransactionIdIsCurrentTransactionId(xid) && TransactionIdIsInProgress(xid);
}

TransactionId
mlc_probe_locker(HeapTupleHeader header)
{
	uint16		mask = header->t_infomask;
	TransactionId xmax = HeapTupleHeaderGetRawXmax(header);
	MultiXactMember *members = NULL;
	int			n;

	if ((mask & HEAP_XMAX_INVALID) || HEAP_XMAX_IS_KEYSHR_LOCKED(mask))
		return InvalidTransactionId;
	if (!(mask & HEAP_XMAX_IS_MULTI))
		return is_other(xmax) ? xmax : InvalidTransactionId;
	n = HEAP_LOCKED_UPGRADED(mask) ? 0 : GetMultiXactIdMembers(xmax, &members, false, HEAP_XMAX_IS_LOCKED_ONLY(mask));
	for (int i = 0; i < n; i++)
		if (members[i].status != MultiXactStatusForKeyShare && is_other(members[i].xid))
			return members[i].xid;
	return InvalidTransactionId;
}

/* A dirty snapshot does not name those who only lock. */
static TransactionId
locker_of(TupleTableSlot *slot)
{
	BufferHeapTupleTableSlot *row = (BufferHeapTupleTableSlot *) slot;
	HeapTupleHeaderData header;

	if (!TTS_IS_BUFFERTUPLE(slot))
		return InvalidTransactionId;
	LockBuffer(row->buffer, BUFFER_LOCK_SHARE);
	header = *row->base.tuple->t_data;
	LockBuffer(row->buffer, BUFFER_LOCK_UNLOCK);
	return mlc_probe_locker(&header);
}

TransactionId
mlc_probe_holder(MlcProbe *probe, const Datum *keys)
{
	TransactionId holder = InvalidTransactionId;

	for (int i = 0; i < list_length(probe->indexes) && !TransactionIdIsValid(holder); i++)
	{
		SnapshotData dirty;
		SysScanDesc scan;

		InitDirtySnapshot(dirty);
		scan = begin_scan(list_nth(probe->indexes, i), keys, &dirty);
		while (!TransactionIdIsValid(holder) && HeapTupleIsValid(systable_getnext_ordered(scan, ForwardScanDirection)))
			holder = TransactionIdIsValid(dirty.xmin) ? dirty.xmin :
				TransactionIdIsValid(dirty.xmax) ? dirty.xmax : locker_of(scan->slot);
		systable_endscan_ordered(scan);
	}
	return holder;
}
