/*-------------------------------------------------------------------------
 *
 * refill/scan.c
 *	  Lists the keys of a rule's rows, a few blocks at a time.
 *
 * Each step has its own transaction and snapshot, so the scan holds back neither
 * vacuum nor DDL.  It misses rows that are written meanwhile, but the relay delivers
 * those.  Only a rewrite moves rows without an event, and then the table is scanned
 * again.
 *
 * Locks: AccessShareLock on the rule's table, then on one partition.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "refill/scan.h"
#include "rule/disguise.h"
#include "rule/render.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#define MOST_BLOCKS 1024		/* in a step, however empty they are */

void
mlc_scan_begin(MlcKeyScan *scan, MlcRule *rule)
{
	List	   *tables = list_make1_oid(rule->relid);
	ListCell   *lc;

	memset(scan, 0, sizeof(MlcKeyScan));
	LockRelationOid(rule->relid, AccessShareLock);
	if (get_rel_relkind(rule->relid) == RELKIND_PARTITIONED_TABLE)
		tables = find_all_inheritors(rule->relid, NoLock, NULL);
	foreach(lc, tables)
	{
		Form_pg_class form = mlc_catalog_cached_form(RELOID, lfirst_oid(lc));

		if (form && form->relkind == RELKIND_RELATION)
		{
			scan->tables = lappend_oid(scan->tables, form->oid);
			scan->estimate += form->reltuples > 0 ? (int64) form->reltuples : 0;
		}
	}
}

/* Appends the keys of the next block.  A row that has none is passed over. */
static List *
read_block(MlcKeyScan *scan, Relation table, MlcBinding *binding, List *keys)
{
	TupleTableSlot *slot = table_slot_create(table, NULL);
	ItemPointerData first;
	ItemPointerData last;
	TableScanDesc rows;
	StringInfoData key;

	initStringInfo(&key);
	ItemPointerSet(&first, scan->next, FirstOffsetNumber);
	ItemPointerSet(&last, scan->next, MaxOffsetNumber);
	rows = mlc_table_beginscan_tidrange(table, GetActiveSnapshot(), &first, &last);
	while (table_scan_getnextslot_tidrange(rows, ForwardScanDirection, slot))
	{
		MlcRendering job = {.binding = binding,.desc = RelationGetDescr(table),.out = &key};

		job.tuple = ExecFetchSlotHeapTuple(slot, false, NULL);
		resetStringInfo(&key);
		if (mlc_render_key(&job) && job.key == MLC_RENDER_OK)
			keys = lappend(keys, pstrdup(key.data));
	}
	table_endscan(rows);
	ExecDropSingleTupleTableSlot(slot);
	pfree(key.data);
	scan->next++;
	return keys;
}

static List *
read_table(MlcKeyScan *scan, MlcRule *rule, Relation table, int wanted)
{
	List	   *keys = NIL;
	MlcBinding	binding;
	MlcDisguise disguise;
	const char *missing;

	if (scan->file != table->rd_rel->relfilenode)
	{
		scan->file = table->rd_rel->relfilenode;
		scan->next = 0;
		scan->end = RelationGetNumberOfBlocks(table);
	}
	mlc_disguise_put_on(&disguise, rule->relid);
	if (!mlc_bind_rule(rule, table, &binding, &missing))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of cache rule %d does not exist", missing, rule->id)));
	PushActiveSnapshot(GetLatestSnapshot());
	for (int i = 0; i < MOST_BLOCKS && scan->next < scan->end && list_length(keys) < wanted; i++)
	{
		CHECK_FOR_INTERRUPTS();
		keys = read_block(scan, table, &binding, keys);
	}
	PopActiveSnapshot();
	mlc_disguise_take_off(&disguise);
	return keys;
}

List *
mlc_scan_next(MlcKeyScan *scan, MlcRule *rule, int wanted)
{
	MlcKeyScan	after = *scan;	/* an error must leave the scan where it was */
	List	   *keys = NIL;
	Relation	table;

	LockRelationOid(rule->relid, AccessShareLock);
	table = try_table_open(linitial_oid(scan->tables), AccessShareLock);
	if (table != NULL)
	{
		keys = read_table(&after, rule, table, wanted);
		table_close(table, NoLock);
	}
	if (table == NULL || after.next >= after.end)
	{
		after.tables = list_delete_first(after.tables);
		after.file = InvalidOid;
	}
	after.rows += list_length(keys);
	*scan = after;
	return keys;
}
