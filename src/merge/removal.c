/*-------------------------------------------------------------------------
 *
 * merge/removal.c
 *	  Finds out when a missing row was deleted or truncated.
 *
 * A truncation is stamped under the empty key.  A second stamp for the whole table
 * saves looking at each partition while none has been truncated.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/pg_inherits.h"
#include "executor/executor.h"
#include "merge/removal.h"
#include "merge/stamp.h"
#include "shm/flush.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"
#include "utils/rel.h"

/* In place of a column's name. */
#define TRUNCATED "truncated %u"
#define TRUNCATED_WITHIN "truncated within %u"

struct MlcRemovalBounds
{
	int			nkeys;
	AttrNumber	keys[MLC_KEY_MAX_COLUMNS];
	ExprState  *check;
	ExprContext *context;
	MlcStamp	truncated;
};

MlcRemovalBounds *
mlc_removal_bounds(const MlcMergeTable *table, Oid relid)
{
	MlcRemovalBounds *bounds = palloc0(sizeof(MlcRemovalBounds));
	Relation	relation = table_open(relid, AccessShareLock);
	EState	   *estate = CreateExecutorState();

	bounds->nkeys = table->nkeys;
	for (int i = 0; i < table->nkeys; i++)
		bounds->keys[i] = get_attnum(relid, table->keys[i].name);
	bounds->check = ExecPrepareCheck(RelationGetPartitionQual(relation), estate);
	bounds->context = GetPerTupleExprContext(estate);
	bounds->context->ecxt_scantuple =
		MakeSingleTupleTableSlot(CreateTupleDescCopy(RelationGetDescr(relation)), &TTSOpsVirtual);
	table_close(relation, NoLock);
	return bounds;
}

/* The key has the columns of a unique index, and so those of the partition key. */
bool
mlc_removal_covers(const MlcRemovalBounds *bounds, const Datum *keys)
{
	TupleTableSlot *slot = ExecStoreAllNullTuple(bounds->context->ecxt_scantuple);

	for (int i = 0; i < bounds->nkeys; i++)
	{
		slot->tts_values[bounds->keys[i] - 1] = keys[i];
		slot->tts_isnull[bounds->keys[i] - 1] = false;
	}
	ResetExprContext(bounds->context);
	return ExecCheck(bounds->check, bounds->context);
}

void
mlc_removal_note_truncate(const MlcMergeTable *table, Oid relid)
{
	MlcStamp	now = mlc_flush_stamp();

	mlc_stamp_note("", psprintf(TRUNCATED, relid), now);
	mlc_stamp_note("", psprintf(TRUNCATED_WITHIN, table->rule->relid), now);
}

List *
mlc_removal_truncations(const MlcMergeTable *table)
{
	List	   *truncations = NIL;
	ListCell   *lc;

	if (mlc_stamp_latest("", psprintf(TRUNCATED_WITHIN, table->rule->relid)) == 0)
		return NIL;
	foreach(lc, find_all_inheritors(table->rule->relid, NoLock, NULL))
	{
		MlcStamp	stamp = mlc_stamp_latest("", psprintf(TRUNCATED, lfirst_oid(lc)));
		MlcRemovalBounds *bounds;

		if (stamp == 0)
			continue;
		bounds = mlc_removal_bounds(table, lfirst_oid(lc));
		bounds->truncated = stamp;
		truncations = lappend(truncations, bounds);
	}
	return truncations;
}

MlcStamp
mlc_removal_time(List *truncations, const MlcChange *change, const Datum *keys)
{
	MlcStamp	removed = mlc_stamp_latest(change->key, MLC_STAMP_DELETED);
	ListCell   *lc;

	foreach(lc, truncations)
	{
		MlcRemovalBounds *bounds = lfirst(lc);

		if (bounds->truncated > removed && mlc_removal_covers(bounds, keys))
			removed = bounds->truncated;
	}
	return removed;
}

List *
mlc_removal_select(const MlcChange *change, MlcStamp removed, bool older)
{
	List	   *selected = NIL;
	ListCell   *lc;

	foreach(lc, change->operands)
	{
		MlcOperand *operand = lfirst(lc);
		MlcStamp	written = operand->stamp != 0 ? operand->stamp : change->since;

		if ((written < removed) == older)
			selected = lappend(selected, operand);
	}
	return selected;
}
