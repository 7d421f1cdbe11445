/*-------------------------------------------------------------------------
 *
 * commit/capture.c
 *	  Shows invalidate/writes.c the rows that a statement writes.
 *
 * A trigger in the catalogs would lock every table when it is made, and show in dumps and to
 * migration tools.  So we add one to the executor's own copy of a table's triggers.  Its WHEN
 * condition names the row and is false, so no event is queued and no function is called.
 *
 * A row that is missed here costs precision only: invalidate/writes.c notices it.  So a table that no
 * entry reads gets no trigger.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/list.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "commit/capture.h"
#include "executor/execPartition.h"
#include "executor/executor.h"
#include "executor/instrument.h"
#include "invalidate/config.h"
#include "invalidate/database_mode.h"
#include "invalidate/row_tags.h"
#include "invalidate/writes.h"
#include "stats/writer_time.h"
#include "utils/rel.h"

static Datum
name_row(ExprState *condition, ExprContext *context, bool *isnull)
{
	ResultRelInfo *target = condition->evalfunc_private;
	TriggerDesc *triggers = target->ri_TrigDesc;
	bool		wants_more;

	MLC_WRITER_TIME(wants_more = mlc_writes_row(target->ri_RelationDesc, context->ecxt_innertuple, context->ecxt_outertuple, false));

	/* The executor fetches each old row again for a trigger. */
	if (!wants_more && triggers->numtriggers == 1)
		triggers->trig_insert_after_row = triggers->trig_update_after_row = triggers->trig_delete_after_row = false;
	*isnull = false;
	return BoolGetDatum(false);
}

/* A copy of an array of n elements, with one more that is zero. */
static void *
extended(const void *array, int n, Size element)
{
	void	   *copy = palloc0((n + 1) * element);

	return n > 0 ? memcpy(copy, array, n * element) : copy;
}

/* A watched table has a trigger of its own that shows its rows. */
static bool
needs_trigger(Relation relation)
{
	const MlcWatched *table = mlc_watched(relation);

	return !table->watched && mlc_row_tags_wants(table->relation);
}

static void
add_trigger(ResultRelInfo *target, EState *estate)
{
	static const Trigger ours = {
		.tgname = "mlcache",.tgqual = "",.tgenabled = TRIGGER_FIRES_ALWAYS,.tgisinternal = true,
		.tgtype = TRIGGER_TYPE_ROW | TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE | TRIGGER_TYPE_DELETE
	};
	Relation	relation = target->ri_RelationDesc;
	TriggerDesc *triggers = target->ri_TrigDesc;
	int			n = triggers ? triggers->numtriggers : 0;
	ExprState  *condition;
	MemoryContext old;

	/*
	 * Whoever skips triggers must have a queue for their events, but perhaps
	 * only if the table has any.
	 */
	if (n > 0 ? triggers->triggers[n - 1].tgname == ours.tgname : (estate->es_top_eflags & EXEC_FLAG_SKIP_TRIGGERS) != 0)
		return;
	if (relation->rd_rel->relkind != RELKIND_RELATION || !RelationIsPermanent(relation) ||
		RelationGetRelid(relation) < FirstNormalObjectId || !needs_trigger(relation) || mlc_config_obstacle(relation) != MLC_WHY_NONE)
		return;

	old = MemoryContextSwitchTo(estate->es_query_cxt);
	condition = makeNode(ExprState);
	condition->flags = EEO_FLAG_IS_QUAL;
	condition->evalfunc = name_row;
	condition->evalfunc_private = target;
	target->ri_TrigWhenExprs = extended(target->ri_TrigWhenExprs, n, sizeof(ExprState *));
	target->ri_TrigWhenExprs[n] = condition;
	target->ri_TrigFunctions = extended(target->ri_TrigFunctions, n, sizeof(FmgrInfo));
	if (target->ri_TrigInstrument)
		target->ri_TrigInstrument = extended(target->ri_TrigInstrument, n, sizeof(*target->ri_TrigInstrument));
	if (triggers == NULL)
		triggers = target->ri_TrigDesc = palloc0(sizeof(TriggerDesc));
	triggers->triggers = extended(triggers->triggers, n, sizeof(Trigger));
	triggers->triggers[triggers->numtriggers++] = ours;
	triggers->trig_insert_after_row = triggers->trig_update_after_row = triggers->trig_delete_after_row = true;
	MemoryContextSwitchTo(old);
}

/* A statement that may route rows to partitions.  It lives in its executor's memory. */
typedef struct RoutedInsert
{
	dlist_node	link;
	MemoryContextCallback freed;
	ModifyTableState *node;
	ExecProcNodeMtd next_row;	/* of the node below it */
	bool		routes_ahead;
	MlcTargetHook hook;
	int			hooked;			/* partitions */
} RoutedInsert;

static dlist_head inserts = DLIST_STATIC_INIT(inserts);

/* A partition is opened with its first row, so we route each row before the executor does. */
static TupleTableSlot *
route_row(PlanState *source)
{
	RoutedInsert *insert = dlist_head_element(RoutedInsert, link, &inserts);
	List	   *opened = source->state->es_tuple_routing_result_relations;
	TupleTableSlot *row;

	while (outerPlanState(insert->node) != source)
		insert = dlist_container(RoutedInsert, link, dlist_next_node(&inserts, &insert->link));
	while (insert->hooked < list_length(opened))
		insert->hook(list_nth(opened, insert->hooked++), source->state);
	row = insert->next_row(source);
	if (insert->routes_ahead && !TupIsNull(row))
		add_trigger(ExecFindPartition(insert->node, insert->node->rootResultRelInfo,
									  insert->node->mt_partition_tuple_routing, row, source->state), source->state);
	return row;
}

static void
forget_insert(void *arg)
{
	dlist_delete(&((RoutedInsert *) arg)->link);
}

static void
follow_routing(PlanState *node, bool cached, MlcTargetHook hook)
{
	ModifyTableState *modify = (ModifyTableState *) node;
	RoutedInsert *insert;
	Relation	root = IsA(node, ModifyTableState) ? modify->rootResultRelInfo->ri_RelationDesc : NULL;

	if (root == NULL || root->rd_rel->relkind != RELKIND_PARTITIONED_TABLE)
		return;
	cached = cached && needs_trigger(root);
	if (!cached && root->trigdesc == NULL)
		return;
	insert = MemoryContextAllocZero(node->state->es_query_cxt, sizeof(RoutedInsert));
	insert->routes_ahead = cached && modify->operation == CMD_INSERT && modify->mt_partition_tuple_routing != NULL &&
		ExecGetResultType(outerPlanState(node))->natts == RelationGetDescr(root)->natts;
	insert->hook = hook;
	insert->node = modify;
	insert->next_row = outerPlanState(node)->ExecProcNodeReal;
	insert->freed.func = forget_insert;
	insert->freed.arg = insert;
	MemoryContextRegisterResetCallback(node->state->es_query_cxt, &insert->freed);
	dlist_push_head(&inserts, &insert->link);
	ExecSetExecProcNode(outerPlanState(node), route_row);
}

void
mlc_capture_start(QueryDesc *query, MlcTargetHook hook)
{
	bool		cached = mlc_writes_begin_statement() && ((!mlc_config_is_off() && mlc_config_apply()) || mlc_mode_is_present());

	foreach_ptr(ResultRelInfo, target, query->estate->es_opened_result_relations)
	{
		hook(target, query->estate);
		if (cached)
			add_trigger(target, query->estate);
	}
	follow_routing(query->planstate, cached, hook);
	foreach_ptr(PlanState, node, query->estate->es_auxmodifytables)
		follow_routing(node, cached, hook);
}
