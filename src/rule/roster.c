/*-------------------------------------------------------------------------
 *
 * rule/roster.c
 *	  The keys of a table's rows, which a purge can remove without searching.
 *
 * A scan of Redis takes as long for a small table as for a large one.  So a purge
 * first tries the keys of the rows.  The relay reads them from the table, except
 * that TRUNCATE has to write them into WAL while the rows are still there
 * (ddl/table_ddl.c).
 *
 * A roster is only a hint.  A key that it lacks is found by the scan, and one too
 * many is judged by its guard.  So it waits for no lock, and its messages need no
 * secret.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "base/guc.h"
#include "rule/disguise.h"
#include "rule/payload.h"
#include "rule/roster.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define BLOCKS_A_READ 64

/* A key in TOAST is left out, since that of a deleted row may be gone. */
static bool
append_key(MlcRendering *job, void *keys)
{
	if (!mlc_payload_lacks_key(job->binding, job->tuple, job->desc) && mlc_render_key(job) &&
		job->key == MLC_RENDER_OK)
		appendBinaryStringInfo(keys, job->out->data, job->out->len + 1);
	return true;
}

/* Rows that were just deleted count, because a purge overtakes their events. */
void
mlc_roster_visit(Relation relation, MlcBinding *binding, BlockNumber first, BlockNumber count,
				 bool (*visit) (MlcRendering *job, void *arg), void *arg)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext row = AllocSetContextCreate(outer, "mlcache roster", ALLOCSET_DEFAULT_SIZES);
	SnapshotData snapshot = {0};
	MlcDisguise disguise;
	TableScanDesc heap;
	HeapTuple	tuple;
	bool		more = true;

	InitNonVacuumableSnapshot(snapshot, GlobalVisTestFor(relation));
	heap = table_beginscan_strat(relation, &snapshot, 0, NULL, true, false);
	heap_setscanlimits(heap, first, count);
	mlc_disguise_put_on(&disguise, binding->rule->relid);
	while (more && (tuple = heap_getnext(heap, ForwardScanDirection)) != NULL)
	{
		MlcRendering job = {.binding = binding,.tuple = tuple,.desc = RelationGetDescr(relation)};

		MemoryContextSwitchTo(row);
		job.out = makeStringInfo();
		more = visit(&job, arg);
		MemoryContextSwitchTo(outer);
		MemoryContextReset(row);
	}
	mlc_disguise_take_off(&disguise);
	table_endscan(heap);
	MemoryContextDelete(row);
}

/* Returns whether the relation has more.  One that is too large is not begun. */
static bool
read_relation(MlcRosterScan *scan, Relation relation, StringInfo keys)
{
	MlcRelationRules *rules;
	int64		left;
	int			count;

	if (relation->rd_tableam != GetHeapamTableAmRoutine() ||
		(rules = mlc_rule_lookup(relation)) == NULL)
		return false;
	left = (int64) RelationGetNumberOfBlocks(relation) - scan->next;
	if (left <= 0 || scan->spent + left > mlc_purge_roster_size)
		return false;
	count = Min(left, BLOCKS_A_READ);
	mlc_rule_busy++;
	for (int i = 0; i < rules->nbindings; i++)
	{
		MlcBinding *binding = &rules->bindings[i];

		if (!binding->broken && binding->rule->tag == NULL && !mlc_rule_is_indirect(binding->rule))
			mlc_roster_visit(relation, binding, scan->next, count, append_key, keys);
	}
	mlc_rule_busy--;
	scan->next += count;
	scan->spent += count;
	return count < left;
}

bool
mlc_roster_read(MlcRosterScan *scan, StringInfo keys)
{
	Oid			relid = linitial_oid(scan->relids);
	Relation	relation;

	if (!ConditionalLockRelationOid(relid, AccessShareLock))
		return false;
	relation = try_relation_open(relid, NoLock);
	if (relation == NULL || !read_relation(scan, relation, keys))
	{
		scan->relids = list_delete_first(scan->relids);
		scan->next = 0;
	}
	if (relation)
		relation_close(relation, NoLock);
	UnlockRelationOid(relid, AccessShareLock);
	return true;
}
