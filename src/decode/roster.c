/*-------------------------------------------------------------------------
 *
 * decode/roster.c
 *	  The keys of a table's rows, which a purge can remove without searching.
 *
 * A scan of Redis takes as long for a small table as for a large one.  So a purge
 * first tries the keys of the rows.  The relay reads them from the table, except
 * that TRUNCATE has to write them into WAL while the rows are still there.
 *
 * A roster is only a hint.  A key that it lacks is found by the scan, and one too
 * many is judged by its guard.  So it waits for no lock, and its messages need no
 * secret.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/guc.h"
#include "catalog/objectaccess.h"
#include "decode/roster.h"
#include "miscadmin.h"
#include "replication/message.h"
#include "rule/disguise.h"
#include "rule/payload.h"
#include "rule/render.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define BLOCKS_A_READ 64

static object_access_hook_type prev_object_access = NULL;

/* A key in TOAST is left out, since that of a deleted row may be gone. */
static void
append_key(MlcBinding *binding, HeapTuple tuple, TupleDesc desc, StringInfo keys)
{
	MlcRendering job = {.binding = binding,.tuple = tuple,.desc = desc,.out = makeStringInfo()};

	if (!mlc_payload_lacks_key(binding, tuple, desc) && mlc_render_key(&job) &&
		job.key == MLC_RENDER_OK)
		appendBinaryStringInfo(keys, job.out->data, job.out->len + 1);
}

/* Rows that were just deleted count, because a purge overtakes their events. */
static void
read_blocks(Relation relation, MlcBinding *binding, BlockNumber first, BlockNumber count,
			StringInfo keys)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext row = AllocSetContextCreate(outer, "mlcache roster", ALLOCSET_DEFAULT_SIZES);
	SnapshotData snapshot = {0};
	MlcDisguise disguise;
	TableScanDesc heap;
	HeapTuple	tuple;

	InitNonVacuumableSnapshot(snapshot, GlobalVisTestFor(relation));
	heap = table_beginscan_strat(relation, &snapshot, 0, NULL, true, false);
	heap_setscanlimits(heap, first, count);
	mlc_disguise_put_on(&disguise, binding->rule->relid);
	while ((tuple = heap_getnext(heap, ForwardScanDirection)) != NULL)
	{
		MemoryContextSwitchTo(row);
		append_key(binding, tuple, RelationGetDescr(relation), keys);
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
			read_blocks(relation, binding, scan->next, count, keys);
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

void
mlc_roster_keep(StringInfo kept, const char *keys, Size len)
{
	if (kept->len + len < Min((Size) mlc_relay_work_mem * 1024, MaxAllocSize))
		appendBinaryStringInfo(kept, keys, len);
}

/* All tables of a statement share one limit. */
static void
write_roster(Oid relid)
{
	static TimestampTz statement = 0;
	static int64 spent = 0;
	MlcRosterScan scan = {.relids = list_make1_oid(relid)};
	StringInfoData keys;

	if (statement == GetCurrentStatementStartTimestamp())
		scan.spent = spent;
	initStringInfo(&keys);
	while (scan.relids != NIL && mlc_roster_read(&scan, &keys))
	{
		if (keys.len > 0)
			(void) MLC_LOG_MESSAGE(MLC_ROSTER_PREFIX, keys.data, keys.len, true);
		resetStringInfo(&keys);
	}
	pfree(keys.data);
	statement = GetCurrentStatementStartTimestamp();
	spent = scan.spent;
}

/* For a table that it names, TRUNCATE calls this before it checks rights or locks. */
static void
object_access(ObjectAccessType access, Oid classid, Oid objectid, int subid, void *arg)
{
	bool		missing = false;

	if (prev_object_access)
		prev_object_access(access, classid, objectid, subid, arg);
	if (access == OAT_TRUNCATE && XLogLogicalInfoActive() && OidIsValid(mlc_rule_relid()) &&
		pg_class_aclcheck_ext(objectid, GetUserId(), ACL_TRUNCATE, &missing) == ACLCHECK_OK)
		write_roster(objectid);
}

void
mlc_roster_init(void)
{
	prev_object_access = object_access_hook;
	object_access_hook = object_access;
}
