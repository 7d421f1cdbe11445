/*-------------------------------------------------------------------------
 *
 * writeback/merge/removal.c
 *	  Finds out whether a change may insert its missing row.
 *
 * A truncation is stamped under the empty key.  A second stamp for the whole table
 * saves looking at each partition while none has been truncated.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/list.h"
#include "catalog/dependency.h"
#include "catalog/partition.h"
#include "catalog/pg_inherits.h"
#include "executor/executor.h"
#include "writeback/merge/probe.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/stamp.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "postmaster/bgworker.h"
#include "rewrite/rewriteHandler.h"
#include "tcop/pquery.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/partcache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* In place of a column's name. */
#define TRUNCATED "truncated %u"
#define TRUNCATED_WITHIN "truncated within %u"

struct MlcRemovalBounds
{
	int			nkeys;
	AttrNumber	keys[MLC_KEY_MAX_COLUMNS];
	ExprState  *check;
	ExprContext *context;
	MlcRemoval	truncated;
};

QueryDesc  *mlc_removal_finishing = NULL;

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
	mlc_stamp_note_removal("", psprintf(TRUNCATED, relid));
	mlc_stamp_note_removal("", psprintf(TRUNCATED_WITHIN, table->rule->relid));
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
		MlcRemoval	removal = mlc_stamp_removal("", psprintf(TRUNCATED, lfirst_oid(lc)));
		MlcRemovalBounds *bounds;

		if (removal.at == 0)
			continue;
		bounds = mlc_removal_bounds(table, lfirst_oid(lc));
		bounds->truncated = removal;
		truncations = lappend(truncations, bounds);
	}
	return truncations;
}

MlcRemoval
mlc_removal_time(List *truncations, const MlcChange *change, const Datum *keys)
{
	MlcRemoval	removed = mlc_stamp_removal(change->key, MLC_STAMP_DELETED);
	ListCell   *lc;

	foreach(lc, truncations)
	{
		MlcRemovalBounds *bounds = lfirst(lc);

		if (bounds->truncated.at > removed.at && mlc_removal_covers(bounds, keys))
			removed = bounds->truncated;
	}
	return removed;
}

List *
mlc_removal_select(const MlcChange *change, MlcRemoval removed, bool older)
{
	List	   *selected = NIL;
	ListCell   *lc;

	foreach(lc, change->operands)
	{
		MlcOperand *operand = lfirst(lc);
		MlcStamp	written = operand->stamp != 0 ? operand->stamp : change->since;

		/*
		 * To those who write through Redis, the row is there until the
		 * commit.
		 */
		bool		remote = operand->remote || operand->stamp == 0;

		if ((written < (remote ? removed.committed : removed.at)) == older)
			selected = lappend(selected, operand);
	}
	return selected;
}

/* A trigger may draw from a sequence that the column only owns. */
static bool
is_generated(Relation relation, AttrNumber attnum)
{
	Form_pg_attribute form = TupleDescAttr(RelationGetDescr(relation), attnum - 1);
	ListCell   *lc;

	if (form->attidentity || form->attgenerated || contain_volatile_functions(build_column_default(relation, attnum)))
		return true;
	foreach(lc, getOwnedSequences(RelationGetRelid(relation)))
	{
		Oid			relid;
		int32		column;

		if (sequenceIsOwned(lfirst_oid(lc), DEPENDENCY_AUTO, &relid, &column) && column == attnum)
			return true;
	}
	return false;
}

/* The rows of a partition mostly come through the tables above it. */
const char *
mlc_removal_generated_column(const MlcRule *rule)
{
	List	   *ancestors = get_rel_relispartition(rule->relid) ? get_partition_ancestors(rule->relid) : NIL;
	const char *column = NULL;
	ListCell   *lc;

	foreach(lc, lcons_oid(rule->relid, ancestors))
	{
		Relation	relation = table_open(lfirst_oid(lc), AccessShareLock);

		for (int i = 0; i < rule->template->ncolumns && column == NULL; i++)
			if (is_generated(relation, get_attnum(lfirst_oid(lc), rule->template->columns[i])))
				column = rule->template->columns[i];
		table_close(relation, NoLock);
	}
	return column;
}

const char *
mlc_removal_is_final(const MlcMergeTable *table)
{
	const char *column = mlc_removal_generated_column(table->rule);

	if (column)
		return psprintf("the row is missing, and the table generates its column \"%s\"", column);
	return table->update_only ? "the row is missing, and the merge rules only update" : NULL;
}

bool
mlc_removal_sees(const MlcMergeTable *table, const Datum *keys, Snapshot snapshot)
{
	MlcProbe   *probe = mlc_probe_begin(table, false);
	bool		seen = mlc_probe_sees(probe, keys, snapshot);

	mlc_probe_end(probe);
	return seen;
}

/* A session has no portal then, and a procedure that commits has no snapshot. */
static bool
is_committing(void)
{
	if (ActivePortal == NULL)
		return MyBgworkerEntry == NULL;
	return (ActivePortal->commandTag == CMDTAG_CALL || ActivePortal->commandTag == CMDTAG_DO) &&
		ActivePortal->portalSnapshot == NULL;
}

/*
 * Is this a trigger that cleans up after a deletion that our command has stamped?
 * Those of the same statement do, those of a later DELETE, and deferred ones.  Other
 * statements may well mean to count anew.
 */
static bool
follows_from(CommandId command)
{
	const QueryDesc *finishing = mlc_removal_finishing;

	if (DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, (Datum) 0)) == 0)
		return false;
	if (is_committing())
		return true;
	return finishing && (finishing->operation == CMD_DELETE || finishing->snapshot->curcid <= command);
}

MlcSight
mlc_removal_sight(const MlcMergeTable *table, const char *key, const Datum *keys)
{
	CommandId	command;

	if (mlc_stamp_deleting(key, &command) == 0)
		return MLC_SIGHT_CLEAR;
	if (command != InvalidCommandId)
		return follows_from(command) && !mlc_removal_sees(table, keys, SnapshotSelf) ? MLC_SIGHT_GONE : MLC_SIGHT_CLEAR;
	return mlc_removal_sees(table, keys, GetActiveSnapshot()) ? MLC_SIGHT_DOOMED : MLC_SIGHT_CLEAR;
}

/*
 * The queue keeps no sign that a "last" came through Redis.  A sum needs to be dated
 * back if the deleter has stamped its commit already, and waits for a standby.
 */
void
mlc_removal_saw(MlcChange *change)
{
	CommandId	command;
	MlcStamp	deleting = mlc_stamp_deleting(change->key, &command);

	foreach_ptr(MlcOperand, operand, change->operands)
		operand->saw_row |= operand->remote && operand->stamp != 0;
	if (deleting != 0)
		change->since = Min(change->since, deleting - 1);
}
