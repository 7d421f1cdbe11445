/*-------------------------------------------------------------------------
 *
 * queries/watch/capture.c
 *	  Shows queries/resultcache/invalidate/writes.c the rows that a statement writes.
 *
 * A trigger in the catalogs would lock every table when it is made, and show
 * in dumps and to migration tools.  So we add one to the executor's own copy
 * of a table's triggers.  Its WHEN condition captures the row and is false, so
 * no event is queued and no function is called.
 *
 * A row that is missed here costs precision only: queries/resultcache/invalidate/writes.c notices
 * it.  So a table that no entry reads gets no trigger.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/list.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "executor/execPartition.h"
#include "executor/executor.h"
#include "executor/instrument.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/row_tags.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/resultcache/stats/writer_time.h"
#include "queries/watch/capture.h"
#include "utils/rel.h"

static const Trigger our_trigger = {
	.tgname = "mlcache",
	.tgqual = "",
	.tgenabled = TRIGGER_FIRES_ALWAYS,
	.tgisinternal = true,
	.tgtype = TRIGGER_TYPE_ROW | TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE | TRIGGER_TYPE_DELETE
};

static inline void
set_after_row_flags(TriggerDesc *triggers, bool fires)
{
	triggers->trig_insert_after_row = fires;
	triggers->trig_update_after_row = fires;
	triggers->trig_delete_after_row = fires;
}

/* The trigger's WHEN condition, which is always false. */
static Datum
capture_row(ExprState *condition, ExprContext *context, bool *isnull)
{
	ResultRelInfo *target = condition->evalfunc_private;
	TriggerDesc *triggers = target->ri_TrigDesc;
	TupleTableSlot *old = context->ecxt_innertuple;
	TupleTableSlot *new = context->ecxt_outertuple;
	bool		wants_more;

	MLC_WRITER_TIME(wants_more = mlc_writes_row(target->ri_RelationDesc, old, new, false));

	/* The executor fetches each old row again for a trigger. */
	if (!wants_more && triggers->numtriggers == 1)
		set_after_row_flags(triggers, false);
	*isnull = false;
	return BoolGetDatum(false);
}

/* A copy of an array of n elements, with one more that is zero. */
static void *
copy_with_one_more(const void *array, int n, Size element)
{
	void	   *copy = palloc0((n + 1) * element);

	if (n > 0)
		memcpy(copy, array, n * element);
	return copy;
}

/* A watched table has a trigger of its own that shows its rows. */
static bool
needs_trigger(Relation relation)
{
	const MlcWatched *table = mlc_watched(relation);

	return !table->watched && mlc_row_tags_wants(table->relation);
}

/* Is this a permanent table of a user, which entries may depend on and do read? */
static bool
should_capture(Relation relation)
{
	if (relation->rd_rel->relkind != RELKIND_RELATION || !RelationIsPermanent(relation))
		return false;
	if (RelationGetRelid(relation) < FirstNormalObjectId)
		return false;
	return needs_trigger(relation) && mlc_config_obstacle(relation) == MLC_WHY_NONE;
}

/* Appends our trigger to those of a target, unless it is there already or of no use. */
static void
add_trigger(ResultRelInfo *target, EState *estate)
{
	TriggerDesc *triggers = target->ri_TrigDesc;
	int			n = 0;
	ExprState  *condition;
	MemoryContext old;

	if (triggers != NULL)
		n = triggers->numtriggers;
	if (n > 0 && triggers->triggers[n - 1].tgname == our_trigger.tgname)
		return;

	/*
	 * Whoever skips triggers must have a queue for their events, but perhaps
	 * only if the table has any.
	 */
	if (n == 0 && (estate->es_top_eflags & EXEC_FLAG_SKIP_TRIGGERS) != 0)
		return;
	if (!should_capture(target->ri_RelationDesc))
		return;

	old = MemoryContextSwitchTo(estate->es_query_cxt);
	condition = makeNode(ExprState);
	condition->flags = EEO_FLAG_IS_QUAL;
	condition->evalfunc = capture_row;
	condition->evalfunc_private = target;
	target->ri_TrigWhenExprs = copy_with_one_more(target->ri_TrigWhenExprs, n, sizeof(ExprState *));
	target->ri_TrigWhenExprs[n] = condition;
	target->ri_TrigFunctions = copy_with_one_more(target->ri_TrigFunctions, n, sizeof(FmgrInfo));
	if (target->ri_TrigInstrument)
		target->ri_TrigInstrument = copy_with_one_more(target->ri_TrigInstrument, n,
													   sizeof(*target->ri_TrigInstrument));
	if (triggers == NULL)
		triggers = target->ri_TrigDesc = palloc0(sizeof(TriggerDesc));
	triggers->triggers = copy_with_one_more(triggers->triggers, n, sizeof(Trigger));
	triggers->triggers[triggers->numtriggers++] = our_trigger;
	set_after_row_flags(triggers, true);
	MemoryContextSwitchTo(old);
}

/* A statement that may route rows to partitions.  It lives in its executor's memory. */
typedef struct RoutedInsert
{
	dlist_node	link;			/* in "inserts" */
	MemoryContextCallback freed;	/* unlinks the struct, also after an error */
	ModifyTableState *node;
	ExecProcNodeMtd next_row;	/* the original function of the node's child */
	bool		routes_ahead;	/* route_row() adds triggers to partitions */
	MlcTargetHook hook;
	int			hooked;			/* opened partitions that "hook" has seen */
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
	{
		ModifyTableState *modify = insert->node;
		ResultRelInfo *partition;

		/* In early releases of 15, rootResultRelInfo lacks the ON CONFLICT. */
		partition = ExecFindPartition(modify, modify->resultRelInfo,
									  modify->mt_partition_tuple_routing, row, source->state);
		add_trigger(partition, source->state);
	}
	return row;
}

static void
forget_insert(void *arg)
{
	dlist_delete(&((RoutedInsert *) arg)->link);
}

/* Does the node's child return the very rows that will be routed? */
static bool
can_route_ahead(ModifyTableState *modify, Relation root)
{
	if (modify->operation != CMD_INSERT || modify->mt_partition_tuple_routing == NULL)
		return false;
	return ExecGetResultType(outerPlanState(modify))->natts == RelationGetDescr(root)->natts;
}

/* If the node writes to a partitioned table, puts route_row() between the node and its child. */
static pg_attribute_hot void
follow_routing(PlanState *node, bool cached, MlcTargetHook hook)
{
	ModifyTableState *modify = (ModifyTableState *) node;
	RoutedInsert *insert;
	Relation	root;

	if (!IsA(node, ModifyTableState))
		return;
	root = modify->rootResultRelInfo->ri_RelationDesc;
	if (root->rd_rel->relkind != RELKIND_PARTITIONED_TABLE)
		return;
	cached = cached && needs_trigger(root);
	if (!cached && root->trigdesc == NULL)
		return;
	insert = MemoryContextAllocZero(node->state->es_query_cxt, sizeof(RoutedInsert));
	insert->routes_ahead = cached && can_route_ahead(modify, root);
	insert->hook = hook;
	insert->node = modify;
	insert->next_row = outerPlanState(node)->ExecProcNodeReal;
	insert->freed.func = forget_insert;
	insert->freed.arg = insert;
	MemoryContextRegisterResetCallback(node->state->es_query_cxt, &insert->freed);
	dlist_push_head(&inserts, &insert->link);
	ExecSetExecProcNode(outerPlanState(node), route_row);
}

/* Does the database use stamps, for plain statements or for watched tables? */
static inline bool
uses_stamps(void)
{
	if (!mlc_config_is_off() && mlc_config_apply())
		return true;
	return mlc_mode_is_present();
}

pg_attribute_hot void
mlc_capture_start(QueryDesc *query, MlcTargetHook hook)
{
	bool		cached = mlc_writes_begin_statement() && uses_stamps();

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
