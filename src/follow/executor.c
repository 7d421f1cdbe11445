/*-------------------------------------------------------------------------
 *
 * follow/executor.c
 *	  Follows the executor under a recording.
 *
 * When a statement has started, we walk its plan and put our own function in place
 * of that of each scan, and of the joins that cover scans (follow/join.c).  A scan
 * names its rows when it first returns, and then gets its own function back until a
 * rescan with other parameters.  A node that never runs names nothing.  The recordings
 * get their tags each time that the executor returns (follow/tag_choice.c).
 *
 * Workers would run scans that we do not see, so a parallel plan runs without them.  Under
 * the result cache, which nobody has asked for this statement, it keeps them.  If any
 * are launched, only constants, parameters of the statement and sources that the leader has
 * read in full name the rows below a Gather.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "clock/span.h"
#include "depend/budget.h"
#include "depend/observations.h"
#include "depend/recording.h"
#include "depend/trace.h"
#include "executor/executor.h"
#include "follow/executor.h"
#include "follow/join.h"
#include "follow/recheck_quals.h"
#include "follow/tag_choice.h"
#include "judge/effects.h"
#include "judge/observe.h"
#include "lib/ilist.h"
#include "nodes/nodeFuncs.h"
#include "plan/constify.h"
#include "plan/execstate.h"
#include "utils/syscache.h"

/* A node of a recorded plan. */
typedef struct Step
{
	PlanState  *node;
	struct Step *parent;		/* that takes its rows, or NULL */
	ExecProcNodeMtd real;
	bool		wrapped;		/* run_step() has stood in for that */
	bool		shared;			/* workers may run it */
	MlcReadScan *scan;			/* if it scans a table */
	bool		fresh;			/* that scan has yet to name its present pass */
	bool		changed;		/* it is in its statement's list of that name */
	MlcReadRows *rows;			/* that it has returned, or NULL */
	List	   *choices;		/* for mlc_tag_choice_add() */
	List	   *exits;			/* the MlcReadRows that still need its output */
	MlcReadJoin *join;			/* if it is a join that covers scans */
	bool		settled;		/* that join will never have to fall back */
	MlcReadJoin *feeds;			/* if it is the source of one */
} Step;

/* A statement that was started under a recording.  It lives in its executor's memory. */
typedef struct Statement
{
	dlist_node	link;
	MemoryContextCallback freed;
	EState	   *estate;
	MlcMemo    *memo;			/* of its plan, or NULL */
	uint64		recording;		/* serial of the innermost then; 0: released */
	Step	  **steps;			/* by plan_node_id */
	int			size;
	List	   *scans;			/* Steps */
	List	   *joins;			/* Steps, children before their parents */
	List	   *sources;		/* Steps that must be read to their end, since
								 * nobody sees their consumer */
	List	   *changed;		/* the scans that may have new names */
	bool		all_changed;	/* so may any other */
	bool		running;
	bool		parallel;		/* it may launch workers */
	bool		shares_spans;	/* with those */
	MlcRecheckQualsRun run;
} Statement;

/* Where the walk through a plan stands. */
typedef struct Walk
{
	Statement  *statement;
	PlanState  *parent;
	Plan	   *consumer;		/* of the parent's rows */
	int			side;
} Walk;

static dlist_head statements = DLIST_STATIC_INIT(statements);	/* the latest used first */

static Statement *
find_statement(const EState *estate)
{
	dlist_iter	iter;

	dlist_foreach(iter, &statements)
	{
		Statement  *statement = dlist_container(Statement, link, iter.cur);

		if (statement->estate == estate)
			return statement;
	}
	return NULL;
}

static MlcReadScan *
scan_of(PlanState *node)
{
	Statement  *statement = find_statement(node->state);
	int			id = node->plan->plan_node_id;

	Assert(statement != NULL);
	return id < statement->size && statement->steps[id] != NULL ? statement->steps[id]->scan : NULL;
}

/* ---- running ---- */

static TupleTableSlot *run_step(PlanState *node);

static void
wrap(Step *step)
{
	step->wrapped = true;
	ExecSetExecProcNode(step->node, run_step);
}

static void
rescanned(Datum arg)
{
	Step	   *step = (Step *) DatumGetPointer(arg);

	step->fresh = true;
	wrap(step);
}

static TupleTableSlot *
run_join(Step *step)
{
	MlcReadJoin *join = step->join;
	TupleTableSlot *slot;

	if (join->input->chgParam != NULL)
	{
		mlc_join_settle(join);
		join->complete = false;
	}
	slot = step->real(step->node);
	join->due |= !join->streams || TupIsNull(slot);

	/* A source without parameters stays complete. */
	if (join->taps == NIL || (join->complete && bms_is_empty(join->input->plan->extParam)))
		step->settled = true;
	return slot;
}

/* A cursor is settled after each fetch, which must not take a pass over all its partitions. */
static void
note_change(Statement *statement, Step *step)
{
	MemoryContext caller;

	/* Joins, their sources and limits collect names for other nodes. */
	if (step->scan == NULL || step->feeds != NULL)
		statement->all_changed = true;
	if (statement->all_changed || step->changed)
		return;
	caller = MemoryContextSwitchTo(statement->estate->es_query_cxt);
	statement->changed = lappend(statement->changed, step);
	step->changed = true;
	MemoryContextSwitchTo(caller);
}

static void
name_pass(Step *step, bool found)
{
	step->fresh = false;

	/* ExecReScan() runs the callbacks of a node's expression context. */
	if (mlc_scan_tag_pass(step->scan, found) && !MLC_FAULT_SKIP("record-rescan"))
		RegisterExprContextCallback(step->node->ps_ExprContext, rescanned, PointerGetDatum(step));
}

/* Stands in for the node's own function for as long as there is something to name. */
static TupleTableSlot *
run_step(PlanState *node)
{
	Statement  *statement = find_statement(node->state);
	Step	   *step;
	TupleTableSlot *slot;
	ListCell   *lc;

	Assert(statement != NULL);
	step = statement->steps[node->plan->plan_node_id];
	if (step->fresh && step->shared)
		MLC_FAULT("record-before-shared-scan");
	slot = step->join != NULL && !step->settled ? run_join(step) : step->real(node);
	statement->run.has_workers |= statement->parallel && mlc_execstate_workers(node) > 0;
	if (mlc_budget_is_spent())
	{
		ExecSetExecProcNode(node, step->real);
		return slot;
	}
	note_change(statement, step);
	if (step->fresh)
		MLC_BUDGETED(name_pass(step, !TupIsNull(slot)));
	foreach(lc, step->exits)
	{
		if (!TupIsNull(slot) && !mlc_rows_tag_row(lfirst(lc), slot))
			step->exits = foreach_delete_current(step->exits, lc);
	}
	if (step->feeds == NULL || step->feeds->taps == NIL)
	{
		if ((step->join == NULL || step->settled) && step->exits == NIL && mlc_execstate_workers(node) != 0)
			ExecSetExecProcNode(node, step->real);
	}
	else if (TupIsNull(slot))
		step->feeds->complete = true;
	else
		mlc_join_tag_row(step->feeds, slot);
	return slot;
}

/* Gives the nodes their own functions back, for a cursor that outlives its recording. */
static void
release(Statement *statement)
{
	for (int id = 0; id < statement->size; id++)
	{
		Step	   *step = statement->steps[id];

		if (step == NULL || !step->wrapped)
			continue;
		if (step->scan != NULL)
			UnregisterExprContextCallback(step->node->ps_ExprContext, rescanned, PointerGetDatum(step));
		ExecSetExecProcNode(step->node, step->real);
	}
	statement->size = 0;
	statement->recording = 0;
}

static bool
is_partial(PlanState *node, void *context)
{
	return node->plan->parallel_aware || mlc_budget_is_spent() || planstate_tree_walker(node, is_partial, context);
}

/* Gives up the names that may lack what was read out of our sight. */
static void
settle_unseen(Statement *statement)
{
	MlcConstifier *fixed = NULL;

	foreach_ptr(Step, step, statement->sources)
	{
		MlcReadJoin *join = step->feeds;

		if (!bms_is_empty(join->source->plan->extParam))
		{
			fixed = fixed ? fixed : mlc_constify_create(statement->run.root);
			join->complete &= mlc_constify_is_node(fixed, join->source);
		}
		if (step->shared && statement->run.has_workers && is_partial(join->source, NULL) && !MLC_FAULT_SKIP("record-partial"))
			join->complete = false;
		join->due = true;
		mlc_join_settle(join);
	}
	statement->sources = NIL;
	foreach_ptr(Step, step, statement->run.has_workers ? statement->scans : NIL)
	{
		if (step->shared)
			mlc_scan_tag_parallel(step->scan);
	}
}

static void
add_tags(Statement *statement, MlcRecording *recording)
{
	bool		was_tested = recording->is_tested;

	foreach_ptr(Step, step, recording->has_spans ? statement->scans : NIL)
	{
		if (step->scan->ran && !mlc_budget_is_spent())
			mlc_span_settle(recording, statement->run.root, step->scan->table.node, step->shared && statement->run.has_workers);
	}
	recording->is_tested = recording->conditions && !recording->refusal && mlc_recheck_quals_keep(recording->conditions, &statement->run);
	foreach_ptr(Step, step, statement->all_changed ? statement->scans : statement->changed)
	{
		if (step->scan->ran && !mlc_budget_is_spent())
			mlc_tag_choice_add(recording, step->scan, step->rows, &step->choices);
	}
	recording->is_tested = was_tested;
}

/* Adds the tags of all that it has read so far.  "finished": its plan will not run again. */
static void
settle(Statement *statement, bool finished)
{
	MemoryContext caller = MemoryContextSwitchTo(statement->estate->es_query_cxt);

	statement->all_changed |= statement->run.finished || statement->run.has_workers;
	settle_unseen(statement);
	for (int i = list_length(statement->joins) - 1; i >= 0; i--)
	{
		MlcReadJoin *join = ((Step *) list_nth(statement->joins, i))->join;

		if (join == NULL)
			continue;
		if (finished && !statement->parallel)
			mlc_join_drain(join, scan_of);
		mlc_join_settle(join);
	}
	for (MlcRecording *recording = mlc_recording; recording; recording = recording->outer)
		if (recording->serial <= statement->recording)
			add_tags(statement, recording);
	foreach_ptr(Step, step, statement->changed)
		step->changed = false;
	list_free(statement->changed);
	statement->changed = NIL;
	statement->all_changed = false;
	MemoryContextSwitchTo(caller);
}

void
mlc_follow_flush_tags(const MlcRecording *recording)
{
	List	   *running = NIL;
	dlist_iter	iter;

	/* Settling may run statements, which change the list. */
	dlist_foreach(iter, &statements)
	{
		Statement  *statement = dlist_container(Statement, link, iter.cur);

		if (statement->running && recording->serial <= statement->recording)
			running = lappend(running, statement);
	}
	foreach_ptr(Statement, statement, running)
	{
		foreach_ptr(Step, step, statement->scans)
		{
			if (step->rows != NULL)
				step->rows->names.lost = "A row may be on its way to the exit.";
		}
		statement->all_changed = true;
		if (!mlc_budget_is_spent())
			settle(statement, false);
	}
	list_free(running);
}

/* EXPLAIN ANALYZE would show the rows that are read afterwards, and SERIALIZABLE would lock them. */
static bool
may_read_on(const EState *estate, ScanDirection direction, uint64 count)
{
	return ScanDirectionIsForward(direction) && (count == 0 || estate->es_processed < count) &&
		(estate->es_top_eflags & (EXEC_FLAG_REWIND | EXEC_FLAG_BACKWARD)) == 0 &&
		estate->es_plannedstmt->commandType == CMD_SELECT && !estate->es_plannedstmt->hasModifyingCTE &&
		!estate->es_instrument && !IsolationIsSerializable();
}

static bool
may_have_workers(const PlannedStmt *planned)
{
	if (!mlc_recording_is_fetch(mlc_recording))
		return mlc_recording->stamped != NULL;

	/*
	 * Its rows need no tags, but nobody would see what a user's function does
	 * in a worker.
	 */
	foreach_ptr(PlanInvalItem, item, planned->invalItems)
	{
		if (item->cacheId == PROCOID)
			return false;
	}
	return true;
}

static pg_noinline void
run_recorded(Statement *statement, ExecutorRun_hook_type next_run, QueryDesc *query, ScanDirection direction, uint64 count MLC_RUN_PARAMETER)
{
	PlannedStmt *planned = query->plannedstmt;
	PlannedStmt serial;
	bool		at_top = mlc_recording_is_at_top(mlc_recording);
	MlcEffects	effects;

	dlist_move_head(&statements, &statement->link);

	/* A cursor may outlive the SET clause under which it was judged. */
	if (mlc_observations() && !mlc_recording->stamped && !mlc_observe_knows(planned))
		MLC_BUDGETED(mlc_observe_plan(planned, query->sourceText, query->params, MLC_PLAN_STARTS));
	if (mlc_trace != NULL)
		mlc_trace_statement(query);
	if (planned->parallelModeNeeded && !may_have_workers(planned) && !MLC_FAULT_SKIP("record-no-workers"))
	{
		serial = *planned;
		serial.parallelModeNeeded = false;
		query->plannedstmt = &serial;
	}
	mlc_recording_depth++;
	statement->running = true;
	if (statement->shares_spans)
		mlc_span_share(true);
	PG_TRY();
	{
		/* Inside the block, whose end restores error_context_stack. */
		if (at_top)
			mlc_effects_begin(&effects);
		next_run(query, direction, count MLC_RUN_ARGUMENT);
		statement->run.finished = count == 0 || query->estate->es_processed < count;
		if (statement->size > 0 && !mlc_budget_is_spent())
			MLC_BUDGETED(settle(statement, may_read_on(query->estate, direction, count)));
		if (at_top)
			mlc_effects_end(&effects);
	}
	PG_FINALLY();
	{
		query->plannedstmt = planned;
		mlc_recording_depth--;
		statement->running = false;
		if (statement->shares_spans)
			mlc_span_share(false);

		/* A recording that this statement has begun goes on with the next. */
		for (MlcRecording *recording = mlc_recording; recording; recording = recording->outer)
			recording->depth = Min(recording->depth, mlc_recording_depth);
	}
	PG_END_TRY();
}

static pg_noinline void
run_near_recording(ExecutorRun_hook_type next_run, QueryDesc *query, ScanDirection direction, uint64 count MLC_RUN_PARAMETER)
{
	Statement  *statement = find_statement(query->estate);

	/*
	 * An open recording that is no younger than the statement has all its
	 * tags so far.
	 */
	if (statement != NULL && mlc_recording != NULL && mlc_recording->serial <= statement->recording)
	{
		run_recorded(statement, next_run, query, direction, count MLC_RUN_ARGUMENT);
		return;
	}
	if (statement != NULL)
		release(statement);
	if (mlc_recording != NULL && !ScanDirectionIsNoMovement(direction))
		mlc_recording_refuse(MLC_WHY_EARLIER_CURSOR);
	next_run(query, direction, count MLC_RUN_ARGUMENT);
}

void
mlc_follow_run(ExecutorRun_hook_type next_run, QueryDesc *query, ScanDirection direction, uint64 count MLC_RUN_PARAMETER)
{
	if (mlc_recording == NULL && dlist_is_empty(&statements))
		next_run(query, direction, count MLC_RUN_ARGUMENT);
	else
		run_near_recording(next_run, query, direction, count MLC_RUN_ARGUMENT);
}

/* ---- starting ---- */

static void
forget_statement(void *arg)
{
	dlist_delete(&((Statement *) arg)->link);
}

/* Returns NULL if the node has its step already, as a subplan with two callers has. */
static Step *
add_step(Statement *statement, PlanState *node)
{
	int			id = node->plan->plan_node_id;
	Step	   *step;

	if (id >= statement->size)
	{
		int			size = Max(16, id * 2);
		Step	  **steps = palloc0(size * sizeof(Step *));

		for (int i = 0; i < statement->size; i++)
			steps[i] = statement->steps[i];
		statement->steps = steps;
		statement->size = size;
	}
	if (statement->steps[id] != NULL)
	{
		if (statement->steps[id]->node != node)
			mlc_recording_refuse(MLC_WHY_DUPLICATE_NODE);
		return NULL;
	}
	step = statement->steps[id] = palloc0(sizeof(Step));
	step->node = node;
	step->real = node->ExecProcNodeReal;
	return step;
}

static Step *
step_of(const Statement *statement, const PlanState *node)
{
	return statement->steps[node->plan->plan_node_id];
}

static void
place(const Statement *statement, Step *step)
{
	if (list_member_ptr(statement->estate->es_subplanstates, step->node))
	{
		/* Its rows go to an expression, and not to the node that has it. */
		step->parent = NULL;
		step->shared = statement->parallel && step->node->plan->parallel_safe;
	}
	else if (step->parent != NULL)
		step->shared = statement->parallel && (step->parent->shared || mlc_execstate_workers(step->parent->node) >= 0);
	if (statement->parallel && mlc_execstate_workers(step->node) >= 0)
		wrap(step);
}

/* Returns true, which ends the walk, at a node that cannot be followed. */
static bool
visit(PlanState *node, void *context)
{
	Walk	   *above = context;
	Walk		walk = {above->statement, node, NULL, OUTER_VAR};
	Step	   *step = add_step(walk.statement, node);

	if (step == NULL)
		return false;
	if (mlc_budget_is_spent())
		return true;
	if (above->parent != NULL)
		step->parent = step_of(walk.statement, above->parent);
	place(walk.statement, step);
	if (above->parent != NULL && IsA(above->parent, MaterialState) && node == outerPlanState(above->parent))
	{
		walk.consumer = above->consumer;
		walk.side = above->side;
	}
	else if (above->parent != NULL && (node == outerPlanState(above->parent) || node == innerPlanState(above->parent)))
	{
		walk.consumer = above->parent->plan;
		walk.side = node == outerPlanState(above->parent) ? OUTER_VAR : INNER_VAR;
	}

	switch (mlc_execstate_kind(node->plan))
	{
		case MLC_NODE_TABLE_SCAN:
			step->scan = mlc_scan_create((ScanState *) node, walk.consumer, walk.side, walk.statement->memo);
			walk.statement->scans = lappend(walk.statement->scans, step);
			walk.statement->run.scans = lappend(walk.statement->run.scans, step->scan);
			break;
		case MLC_NODE_JOIN:
			if (planstate_tree_walker(node, visit, &walk))
				return true;
			walk.statement->joins = lappend(walk.statement->joins, step);
			return false;
		case MLC_NODE_OTHER:
			break;
		case MLC_NODE_UNKNOWN:
			mlc_recording_refuse(MLC_WHY_UNKNOWN_NODE);
			return true;
	}
	return planstate_tree_walker(node, visit, &walk);
}

static void
feed(Statement *statement, MlcReadJoin *join)
{
	if (join == NULL)
		return;
	step_of(statement, join->source)->feeds = join;
	wrap(step_of(statement, join->source));
}

static void
cover(Statement *statement, Step *step, bool anchored)
{
	if (step->join != NULL)
		return;
	step->join = mlc_join_create((JoinState *) step->node, scan_of, anchored);
	if (step->join == NULL)
		return;
	feed(statement, step->join);

	/* A parallel hash join replaces its own function. */
	step->settled = step->join->exhausts || step->shared;
	if (step->shared)
		statement->sources = lappend(statement->sources, step_of(statement, step->join->source));
	else
		wrap(step);
	if (MLC_FAULT_SKIP("record-one-side"))
		feed(statement, mlc_join_create((JoinState *) step->node, scan_of, false));
}

/* Finds each IN that no NOT stands above. */
static void
follow_subplans(Statement *statement, MlcReadScan *scan, List *quals)
{
	foreach_ptr(SubPlan, qual, quals)
	{
		Step	   *source;

		if (is_andclause(qual) || is_orclause(qual))
			follow_subplans(statement, scan, ((BoolExpr *) qual)->args);
		if (!IsA(qual, SubPlan))
			continue;
		source = step_of(statement, list_nth(statement->estate->es_subplanstates, qual->plan_id - 1));
		feed(statement, mlc_join_subplan(source->feeds, scan, qual, source->node));
		if (source->feeds != NULL)
			statement->sources = list_append_unique_ptr(statement->sources, source);
	}
}

static void
follow_rows(Statement *statement, Step *step)
{
	List	   *above = NIL;
	Step	   *exit;

	for (const Step *parent = step->parent; parent != NULL; parent = parent->parent)
		above = lappend(above, parent->node);
	step->rows = mlc_rows_create(step->scan, above, step->shared);
	if (step->rows == NULL)
		return;
	exit = step_of(statement, step->rows->exit);
	exit->exits = lappend(exit->exits, step->rows);
	wrap(exit);
}

/* Following a statement that runs for each row can cost as much as running it. */
static bool
takes_whole_tables(const PlannedStmt *stmt)
{
	const MlcObservations *observed = mlc_recording->observed;

	/* An earlier run must have started, and so shown its columns. */
	if (observed->repeated != stmt || observed->caught || mlc_in_sandbox)
		return false;

	/* A span of time and a trace need the rows. */
	if (mlc_recording->has_spans || mlc_trace != NULL)
		return false;
	return mlc_budget_is_tight();
}

static void
follow(QueryDesc *query)
{
	EState	   *estate = query->estate;
	Statement  *statement = palloc0(sizeof(Statement));
	Walk		walk = {statement, NULL, NULL, OUTER_VAR};

	statement->estate = estate;
	statement->all_changed = true;
	statement->memo = mlc_memo_of(query->plannedstmt);
	statement->recording = mlc_recording->serial;
	statement->parallel = query->plannedstmt->parallelModeNeeded && mlc_recording->stamped && !MLC_FAULT_SKIP("record-workers");
	statement->run.root = query->planstate;
	statement->run.lookup = scan_of;
	statement->run.is_clients = query->plannedstmt == mlc_recording->keyed_plan;
	statement->run.started_ns = mlc_recording->conditions ? mlc_clock_ns() : 0;
	statement->freed.func = forget_statement;
	statement->freed.arg = statement;
	MemoryContextRegisterResetCallback(estate->es_query_cxt, &statement->freed);
	dlist_push_head(&statements, &statement->link);
	if (mlc_recording_is_fetch(mlc_recording) || mlc_budget_is_spent())
		return;
	if (takes_whole_tables(query->plannedstmt))
	{
		mlc_tagging_whole_tables(query->plannedstmt);
		return;
	}

	if (mlc_recording->observed->repeated != query->plannedstmt)
		mlc_tagging_relations(query->plannedstmt, statement->memo);
	statement->shares_spans = mlc_span_start(mlc_recording, query->planstate) && statement->parallel;
	if (visit(query->planstate, &walk))
		return;
	foreach_ptr(PlanState, subplan, estate->es_subplanstates)
	{
		if (subplan != NULL && visit(subplan, &walk))
			return;
	}

	/*
	 * First let the restricted scans spread upwards through the joins.  Then
	 * go down, since a join may have covered a scan of one below it.
	 */
	foreach_ptr(Step, step, statement->joins)
		cover(statement, step, true);
	for (int i = list_length(statement->joins) - 1; i >= 0; i--)
		cover(statement, list_nth(statement->joins, i), false);

	foreach_ptr(Step, step, statement->scans)
	{
		if (mlc_budget_is_spent())
			return;
		step->fresh = true;
		wrap(step);
		follow_rows(statement, step);
		follow_subplans(statement, step->scan, step->node->plan->qual);
	}
}

void
mlc_follow_started(QueryDesc *query)
{
	MemoryContext caller = MemoryContextSwitchTo(query->estate->es_query_cxt);
	bool		was_tested = mlc_recording->is_tested;

	/* To choose the tags of another statement may call a function. */
	mlc_recording->is_tested = false;
	follow(query);
	mlc_recording->is_tested = was_tested;
	MemoryContextSwitchTo(caller);
}
