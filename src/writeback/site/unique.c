/*-------------------------------------------------------------------------
 *
 * writeback/site/unique.c
 *	  Checks deferred unique and exclusion constraints for what other sites wrote.
 *
 * PostgreSQL checks a deferrable constraint in a trigger, which does not fire while we
 * apply.  So the trigger of shared tables notes each new tuple, and it is checked here.
 *
 * Rows that swap unique values need the same for constraints that are not deferrable.
 * Deleting and inserting them would not do: an UPDATE that waits for such a row would find
 * none, and a queued merge would be dropped.  So the executor is told to leave these indexes
 * out of one UPDATE, and the entries are made here, with the partial check that a
 * deferrable index gets.  No trigger runs between the new tuple and its entries.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/index.h"
#include "commands/async.h"
#include "executor/executor.h"
#include "writeback/site/state.h"
#include "writeback/site/unique.h"
#include "tcop/tcopprot.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

typedef struct UniqueCheck
{
	Oid			index;
	ItemPointerData tid;
} UniqueCheck;

typedef struct UniqueWatch
{
	MemoryContext context;
	List	   *checks;
} UniqueWatch;

/* Takes the rows that an UPDATE returns. */
typedef struct UniqueReceiver
{
	DestReceiver receiver;
	List	   *indexes;		/* Relations that the executor leaves out */
} UniqueReceiver;

static UniqueWatch *watch = NULL;

List *
mlc_unique_defer(void (*work) (void *), void *argument)
{
	UniqueWatch own = {CurrentMemoryContext, NIL};
	UniqueWatch *outer = watch;

	watch = &own;
	PG_TRY();
	{
		work(argument);
	}
	PG_FINALLY();
	{
		watch = outer;
	}
	PG_END_TRY();
	return own.checks;
}

static UniqueCheck *
add_check(Oid index, const ItemPointerData *tid)
{
	MemoryContext old = MemoryContextSwitchTo(watch->context);
	UniqueCheck *check = palloc(sizeof(UniqueCheck));

	check->index = index;
	check->tid = *tid;
	watch->checks = lappend(watch->checks, check);
	MemoryContextSwitchTo(old);
	return check;
}

void
mlc_unique_note(const TriggerData *trigger)
{
	const TriggerDesc *triggers = trigger->tg_relation->trigdesc;
	const TupleTableSlot *slot = TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newslot :
	TRIGGER_FIRED_BY_INSERT(trigger->tg_event) ? trigger->tg_trigslot : NULL;

	if (watch == NULL || slot == NULL)
		return;
	for (int i = 0; i < triggers->numtriggers; i++)
		if (triggers->triggers[i].tgfoid == F_UNIQUE_KEY_RECHECK)
			(void) add_check(triggers->triggers[i].tgconstrindid, &slot->tts_tid);
}

/* The index entry has the place root, and the slot has the live tuple of that HOT chain. */
static void
visit_tuple(Relation relation, Relation index, ItemPointer root, TupleTableSlot *slot, bool insert)
{
	IndexInfo  *info = BuildIndexInfo(index);
	EState	   *estate = CreateExecutorState();
	ExprContext *context = GetPerTupleExprContext(estate);
	Datum		values[INDEX_MAX_KEYS];
	bool		nulls[INDEX_MAX_KEYS];
	bool		distinct = false;

	context->ecxt_scantuple = slot;
	if (ExecQual(ExecPrepareQual(info->ii_Predicate, estate), context))
	{
		FormIndexDatum(info, slot, estate, values, nulls);
		for (int i = 0; i < info->ii_NumIndexKeyAttrs; i++)
			distinct |= nulls[i] && !info->ii_NullsNotDistinct;
		if (insert)
			(void) index_insert(index, values, nulls, root, relation,
								info->ii_Unique ? UNIQUE_CHECK_PARTIAL : UNIQUE_CHECK_NO, false, info);
		else if (info->ii_ExclusionOps)
			check_exclusion_constraint(relation, index, info, &slot->tts_tid, values, nulls, estate, false);
		else if (!distinct)
			(void) index_insert(index, values, nulls, root, relation, UNIQUE_CHECK_EXISTING, false, info);
	}
	FreeExecutorState(estate);
}

/*
 * Makes the tuple's index entry, or checks it.  This follows unique_key_recheck() of
 * PostgreSQL, which knows no partial indexes.
 */
static void
visit(UniqueCheck *check, bool insert)
{
	Relation	index = index_open(check->index, RowExclusiveLock);
	Relation	relation = table_open(index->rd_index->indrelid, NoLock);
	TupleTableSlot *slot = table_slot_create(relation, NULL);
	IndexFetchTableData *fetch = mlc_table_index_fetch_begin(relation);
	ItemPointerData tid = check->tid;
	bool		again = false;

	/*
	 * Nothing is found of a dead tuple, or of a HOT update, which left the
	 * values alone.
	 */
	if (table_index_fetch_tuple(fetch, &tid, SnapshotSelf, slot, &again, NULL))
		visit_tuple(relation, index, &check->tid, slot, insert);
	table_index_fetch_end(fetch);
	ExecDropSingleTupleTableSlot(slot);
	table_close(relation, NoLock);
	index_close(index, NoLock);
}

void
mlc_unique_check(List *checks)
{
	for (int i = 0; i < list_length(checks); i++)
		visit(list_nth(checks, i), false);
}

Bitmapset *
mlc_unique_columns(const MlcSiteTable *table)
{
	SPITupleTable *found = mlc_site_query("SELECT attname::text FROM pg_index JOIN pg_attribute ON attrelid = indrelid"
										  " WHERE indrelid IN (SELECT $1::oid UNION SELECT relid FROM pg_partition_tree($1::oid))"
										  " AND (indisunique OR indisexclusion) AND (attnum = ANY (indkey) OR attnum IN"
										  " (SELECT refobjsubid FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = indexrelid))",
										  "i", (int64) table->relid);
	Bitmapset  *columns = NULL;

	for (uint64 i = 0; i < found->numvals; i++)
	{
		MlcSiteColumn *column = mlc_site_table_column(table, mlc_site_text(found, i, 0));

		/* A generated column may follow any other. */
		if (column == NULL)
			return bms_add_range(columns, 0, table->ncolumns - 1);
		columns = bms_add_member(columns, column->number);
	}
	return columns;
}

/* Returns the indexes that would be checked at once.  The IndexInfo is this run's own. */
static List *
leave_out_indexes(ModifyTableState *state)
{
	List	   *indexes = NIL;

	for (int i = 0; i < state->mt_nrels; i++)
	{
		ResultRelInfo *table = &state->resultRelInfo[i];

		if (table->ri_RelationDesc->rd_rel->relkind == RELKIND_RELATION && table->ri_IndexRelationDescs == NULL)
			ExecOpenIndices(table, false);
		for (int j = 0; j < table->ri_NumIndices; j++)
		{
			Relation	index = table->ri_IndexRelationDescs[j];
			IndexInfo  *info = table->ri_IndexRelationInfo[j];

			if ((info->ii_Unique || info->ii_ExclusionOps) && info->ii_ReadyForInserts && index->rd_index->indimmediate)
			{
				info->ii_ReadyForInserts = false;
				indexes = lappend(indexes, index);
			}
		}
	}
	return indexes;
}

static bool
insert_entries(TupleTableSlot *returned, DestReceiver *self)
{
	slot_getallattrs(returned);
	foreach_ptr(RelationData, index, ((UniqueReceiver *) self)->indexes)
	{
		if (index->rd_index->indrelid == DatumGetObjectId(returned->tts_values[0]))
			visit(add_check(RelationGetRelid(index), (ItemPointer) DatumGetPointer(returned->tts_values[1])), true);
	}
	return true;
}

static uint64
run_update(PlannedStmt *statement, const char *sql, ParamListInfo params)
{
	UniqueReceiver receiver = {*None_Receiver, NIL};
	QueryDesc  *query;
	MemoryContext old;
	uint64		processed;
	bool		execute_once pg_attribute_unused() = true;

	receiver.receiver.receiveSlot = insert_entries;
	CommandCounterIncrement();
	PushCopiedSnapshot(GetTransactionSnapshot());
	UpdateActiveSnapshotCommandId();
	query = CreateQueryDesc(statement, sql, GetActiveSnapshot(), InvalidSnapshot, &receiver.receiver, params, NULL, 0);
	ExecutorStart(query, 0);
	old = MemoryContextSwitchTo(query->estate->es_query_cxt);
	if (statement->canSetTag && statement->commandType == CMD_UPDATE)
		receiver.indexes = leave_out_indexes(castNode(ModifyTableState, query->planstate));
	else
		query->dest = None_Receiver;
	MemoryContextSwitchTo(old);
	ExecutorRun(query, ForwardScanDirection, 0 MLC_RUN_ARGUMENT);
	processed = query->estate->es_processed;
	ExecutorFinish(query);
	ExecutorEnd(query);
	FreeQueryDesc(query);
	PopActiveSnapshot();
	CommandCounterIncrement();
	return processed;
}

uint64
mlc_unique_update(const char *sql, ParamListInfo params)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache swap", ALLOCSET_DEFAULT_SIZES);
	MemoryContext outer = MemoryContextSwitchTo(context);
	Oid		   *types = palloc(params->numParams * sizeof(Oid));
	uint64		processed = 0;

	for (int i = 0; i < params->numParams; i++)
		types[i] = params->params[i].ptype;
	sql = psprintf("%s RETURNING tableoid, ctid", sql);

	/* Rules of the table may add statements. */
	foreach_ptr(Query, query, pg_analyze_and_rewrite_fixedparams(linitial(pg_parse_query(sql)), sql, types, params->numParams, NULL))
	{
		NotifyStmt *notify = castNode(NotifyStmt, query->utilityStmt);
		uint64		count = 0;

		if (notify)
			Async_Notify(notify->conditionname, notify->payload);
		else
			count = run_update(linitial(pg_plan_queries(list_make1(query), sql, 0, params)), sql, params);
		processed += query->canSetTag ? count : 0;
	}
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
	return processed;
}
