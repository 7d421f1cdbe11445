/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/executor.c
 *	  Follows the executor under a recording.
 *
 * When a statement has started, we walk its plan and put run_step() in place
 * of the function of each scan, and of the joins that cover scans
 * (queries/recording/follow/join.c).  A scan collects its tags when it first returns, and then
 * gets its own function back until a rescan with other parameters.  A node
 * that never runs adds no tags for rows.  The tags are flushed to the
 * recordings each time that the executor returns (queries/recording/follow/tag_choice.c).
 *
 * Workers would run scans that we do not see, so a parallel plan runs without
 * them.  The result cache keeps the workers, since nobody has asked for this
 * statement to be cached.  If any are launched, the tags of scans below a
 * Gather come only from constants, parameters of the statement, and join
 * sources that the leader has read in full.
 *
 * All state is local to the backend and needs no lock.  Following must not
 * change the rows that a statement returns.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "executor/executor.h"
#include "lib/ilist.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/clock/span.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/trace.h"
#include "queries/recording/follow/executor.h"
#include "queries/recording/follow/join.h"
#include "queries/recording/follow/recheck_quals.h"
#include "queries/recording/follow/tag_choice.h"
#include "queries/recording/judge/effects.h"
#include "queries/recording/judge/observe.h"
#include "queries/recording/plan/constify.h"
#include "queries/recording/plan/execstate.h"
#include "utils/syscache.h"

/* More returned rows than this, over all scans of a statement, fit no recording. */
#define MAX_RETURNED_ROWS 10000

/* A node of a followed plan.  A "pass" is a run of the node between rescans. */
typedef struct Step
{
	PlanState  *node;
	struct Step *parent;		/* takes the node's rows; NULL at a root */
	ExecProcNodeMtd original;	/* the node's own function */
	bool		wrapped;		/* run_step() has replaced that at some time */
	bool		shared;			/* workers may run the node */
	MlcReadScan *scan;			/* NULL unless the node scans a table */
	bool		pass_untagged;	/* the scan's present pass has no tags yet */
	bool		changed;		/* listed in Statement.changed */
	MlcReadRows *rows;			/* tags of the returned rows, or NULL */
	List	   *choices;		/* state of mlc_tag_choice_add() */
	List	   *exits;			/* MlcReadRows that need the node's output */
	MlcReadJoin *join;			/* NULL unless a join that collects tags */
	bool		join_is_final;	/* run_join() need not watch the join */
	MlcReadJoin *feeds;			/* the join whose source this is, or NULL */
} Step;

/* A statement that was started under a recording, in its executor's memory. */
typedef struct Statement
{
	dlist_node	link;			/* in "statements" */
	MemoryContextCallback freed;	/* unlinks, also after an error */
	EState	   *estate;
	MlcMemo    *memo;			/* of the plan, or NULL */
	uint64		recording;		/* serial of the innermost recording at the
								 * start; 0 after stop_following() */
	Step	  **steps;			/* by plan_node_id, with NULLs in between */
	int			size;			/* length of steps[] */
	List	   *scans;			/* Steps that scan tables */
	List	   *joins;			/* Steps of joins, children first */
	List	   *sources;		/* Steps that must be read to their end, since
								 * we do not see their consumer */
	List	   *changed;		/* Steps of scans that may have new tags */
	bool		all_changed;	/* any scan may have new tags */
	int			returned_rows;	/* that were tagged, with duplicates */
	int			flushes;		/* calls of flush_tags(), counted up to 2 */
	bool		running;		/* inside ExecutorRun */
	bool		parallel;		/* may launch workers */
	bool		shares_spans;	/* workers must report their spans */
	MlcRecheckQualsRun run;		/* state of mlc_recheck_quals_keep() */
} Statement;

/* Where the walk through a plan stands. */
typedef struct Walk
{
	Statement  *statement;
	PlanState  *parent;			/* NULL at the root of a plan or subplan */
	Plan	   *consumer;		/* uses the parent's rows, or NULL */
	int			side;			/* OUTER_VAR or INNER_VAR, in the consumer */
} Walk;

/* All Statements of this backend, the most recently run first. */
static dlist_head statements = DLIST_STATIC_INIT(statements);

/* Returns NULL if the executor was not started under a recording. */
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

/* The MlcScanLookup for the nodes of any followed statement. */
static MlcReadScan *
scan_of(PlanState *node)
{
	Statement  *statement = find_statement(node->state);
	int			id = node->plan->plan_node_id;

	Assert(statement != NULL);
	if (id >= statement->size || statement->steps[id] == NULL)
		return NULL;
	return statement->steps[id]->scan;
}

/* ---- running ---- */

static TupleTableSlot *run_step(PlanState *node);

/* Routes the next calls of the node through run_step(). */
static void
intercept(Step *step)
{
	step->wrapped = true;
	ExecSetExecProcNode(step->node, run_step);
}

/* ExprContext callback: the scan's next pass may search for other values. */
static void
on_rescan(Datum arg)
{
	Step	   *step = (Step *) DatumGetPointer(arg);

	step->pass_untagged = true;
	intercept(step);
}

/*
 * Gets a join's next row.  The tags of its covered scans come from the rows of its source,
 * so we keep track of whether the output rests on source rows that nobody has read.
 */
static TupleTableSlot *
run_join(Step *step)
{
	MlcReadJoin *join = step->join;
	TupleTableSlot *slot;

	/* The source is about to be rescanned, which ends its previous pass. */
	if (join->input->chgParam != NULL)
	{
		mlc_join_check_source(join);
		join->complete = false;
	}
	slot = step->original(step->node);

	/* The end of the output says that no other source row has a partner. */
	if (!join->streams || TupIsNull(slot))
		join->needs_source = true;

	/* No scan takes its tags from this join any more. */
	if (join->taps == NIL)
		step->join_is_final = true;

	/* A source without parameters stays complete. */
	if (join->complete && bms_is_empty(join->input->plan->extParam))
		step->join_is_final = true;
	return slot;
}

/*
 * Notes that a node may have collected tags.  A cursor flushes tags after each
 * fetch, and must not visit all its partitions every time.
 */
static void
note_change(Statement *statement, Step *step)
{
	MemoryContext caller;

	/* Joins, their sources and limits collect tags for other nodes. */
	if (step->scan == NULL || step->feeds != NULL)
		statement->all_changed = true;
	if (statement->all_changed || step->changed)
		return;
	caller = MemoryContextSwitchTo(statement->estate->es_query_cxt);
	statement->changed = lappend(statement->changed, step);
	step->changed = true;
	MemoryContextSwitchTo(caller);
}

/* Tags a scan's present pass.  "found": the scan has returned a row. */
static void
tag_pass(Step *step, bool found)
{
	Assert(step->scan != NULL);
	step->pass_untagged = false;
	if (!mlc_scan_tag_pass(step->scan, found))
		return;
	if (MLC_FAULT_SKIP("record-rescan"))
		return;

	/* ExecReScan() runs the callbacks of a node's expression context. */
	RegisterExprContextCallback(step->node->ps_ExprContext, on_rescan, PointerGetDatum(step));
}

/* Returns false if no more rows are wanted. */
static inline bool
tag_returned_row(Statement *statement, MlcReadRows *rows, TupleTableSlot *slot)
{
	if (statement->returned_rows == MAX_RETURNED_ROWS)
	{
		rows->tags.lost = MLC_TOO_MANY_VALUES;
		return false;
	}
	statement->returned_rows++;
	return mlc_rows_tag_row(rows, slot);
}

static inline bool
is_watched_join(const Step *step)
{
	return step->join != NULL && !step->join_is_final;
}

/* Must we see the next call of a node that feeds no join? */
static inline bool
needs_next_call(const Step *step)
{
	if (is_watched_join(step) || step->exits != NIL)
		return true;

	/* A Gather that has no workers may get some after a rescan. */
	return mlc_execstate_workers(step->node) == 0;
}

/* Stands in for the node's own function while there are tags to collect. */
static TupleTableSlot *
run_step(PlanState *node)
{
	Statement  *statement = find_statement(node->state);
	Step	   *step;
	TupleTableSlot *slot;
	ListCell   *lc;

	Assert(statement != NULL);
	step = statement->steps[node->plan->plan_node_id];
	if (step->pass_untagged && step->shared)
		MLC_FAULT("record-before-shared-scan");

	if (is_watched_join(step))
		slot = run_join(step);
	else
		slot = step->original(node);

	if (statement->parallel && mlc_execstate_workers(node) > 0)
		statement->run.has_workers = true;
	if (mlc_budget_is_spent())
	{
		ExecSetExecProcNode(node, step->original);
		return slot;
	}
	note_change(statement, step);
	if (step->pass_untagged)
		MLC_BUDGETED(tag_pass(step, !TupIsNull(slot)));
	foreach(lc, step->exits)
	{
		if (!TupIsNull(slot) && !tag_returned_row(statement, lfirst(lc), slot))
			step->exits = foreach_delete_current(step->exits, lc);
	}
	if (step->feeds == NULL || step->feeds->taps == NIL)
	{
		if (!needs_next_call(step))
			ExecSetExecProcNode(node, step->original);
	}
	else if (TupIsNull(slot))
		step->feeds->complete = true;
	else
		mlc_join_tag_row(step->feeds, slot);
	return slot;
}

/* Gives the nodes their own functions back, for a cursor that outlives its recording. */
static void
stop_following(Statement *statement)
{
	for (int id = 0; id < statement->size; id++)
	{
		Step	   *step = statement->steps[id];

		if (step == NULL || !step->wrapped)
			continue;
		if (step->scan != NULL)
			UnregisterExprContextCallback(step->node->ps_ExprContext, on_rescan,
										  PointerGetDatum(step));
		ExecSetExecProcNode(step->node, step->original);
	}
	statement->size = 0;
	statement->recording = 0;
}

static bool
has_parallel_aware_node(PlanState *node, void *context)
{
	if (node->plan->parallel_aware || mlc_budget_is_spent())
		return true;
	return planstate_tree_walker(node, has_parallel_aware_node, context);
}

/* May workers have read rows of a join's source that the leader has not? */
static bool
source_is_split(const Statement *statement, const Step *source)
{
	if (MLC_FAULT_SKIP("record-partial"))
		return false;
	if (!source->shared || !statement->run.has_workers)
		return false;
	return has_parallel_aware_node(source->feeds->source, NULL);
}

/* Gives up the tag sets that may lack what was read out of our sight. */
static void
drop_incomplete_tags(Statement *statement)
{
	MlcConstifier *constifier = NULL;

	foreach_ptr(Step, step, statement->sources)
	{
		MlcReadJoin *join = step->feeds;

		Assert(join != NULL);

		/* One complete pass suffices only if the parameters never change. */
		if (!bms_is_empty(join->source->plan->extParam))
		{
			if (constifier == NULL)
				constifier = mlc_constify_create(statement->run.root);
			if (!mlc_constify_is_fixed_node(constifier, join->source))
				join->complete = false;
		}
		if (source_is_split(statement, step))
			join->complete = false;
		join->needs_source = true;
		mlc_join_check_source(join);
	}
	statement->sources = NIL;

	if (!statement->run.has_workers)
		return;
	foreach_ptr(Step, step, statement->scans)
	{
		if (step->shared)
			mlc_scan_tag_parallel(step->scan);
	}
}

static void
flush_spans(const Statement *statement, MlcRecording *recording)
{
	foreach_ptr(Step, step, statement->scans)
	{
		bool		in_workers = step->shared && statement->run.has_workers;

		if (step->scan->ran && !mlc_budget_is_spent())
			mlc_span_flush(recording, statement->run.root, step->scan->table.node, in_workers);
	}
}

/*
 * Gives one recording the statement's spans, recheck quals and tags.  The
 * order matters: quals are widened to the spans, and each tag notes whether
 * quals cover its rows.
 */
static void
add_tags(Statement *statement, MlcRecording *recording)
{
	bool		was_tested = recording->is_tested;
	List	   *scans;

	if (recording->has_spans)
		flush_spans(statement, recording);

	if (recording->quals != NULL && recording->refusal == NULL)
		recording->is_tested = mlc_recheck_quals_keep(recording->quals, &statement->run);
	else
		recording->is_tested = false;

	scans = statement->changed;
	if (statement->all_changed)
		scans = statement->scans;
	foreach_ptr(Step, step, scans)
	{
		if (step->scan->ran && !mlc_budget_is_spent())
			mlc_tag_choice_add(recording, step->scan, step->rows, &step->choices);
	}
	recording->is_tested = was_tested;
}

/*
 * Adds the tags of all that the statement has read so far to the recordings
 * that were open at its start.  "may_drain": the plan will not run again, and
 * we may read what its joins have left.
 */
static void
flush_tags(Statement *statement, bool may_drain)
{
	MemoryContext caller = MemoryContextSwitchTo(statement->estate->es_query_cxt);

	if (statement->run.finished || statement->run.has_workers)
		statement->all_changed = true;
	drop_incomplete_tags(statement);

	/* Parents come first, since draining a join runs the joins below. */
	for (int i = list_length(statement->joins) - 1; i >= 0; i--)
	{
		MlcReadJoin *join = ((Step *) list_nth(statement->joins, i))->join;

		if (join == NULL)
			continue;
		if (may_drain && !statement->parallel)
			mlc_join_drain(join, scan_of);
		mlc_join_check_source(join);
	}
	for (MlcRecording *recording = mlc_recording; recording; recording = recording->outer)
		if (recording->serial <= statement->recording)
			add_tags(statement, recording);
	foreach_ptr(Step, step, statement->changed)
		step->changed = false;
	list_free(statement->changed);
	statement->changed = NIL;
	statement->all_changed = false;
	statement->flushes = Min(statement->flushes + 1, 2);
	MemoryContextSwitchTo(caller);
}

/* After ExecutorRun: can a flush add anything?  After most fetches of a cursor it cannot. */
static inline bool
needs_flush(const Statement *statement)
{
	if (statement->size == 0)
		return false;
	if (statement->run.finished || statement->all_changed || statement->changed != NIL)
		return true;

	/* Any row may shorten a span, without passing run_step(). */
	if (mlc_recording->has_spans)
		return true;

	/*
	 * The second flush makes recheck quals cover all later fetches.  The
	 * client's statement gets its quals only once it has proved slow.
	 */
	return statement->flushes < 2 || statement->run.is_top_level;
}

void
mlc_follow_flush_tags(const MlcRecording *recording)
{
	List	   *running = NIL;
	dlist_iter	iter;

	/* Flushing may run statements, which change the list. */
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
				step->rows->tags.lost = "A row may be on its way to the exit.";
		}
		statement->all_changed = true;
		if (!mlc_budget_is_spent())
			flush_tags(statement, false);
	}
	list_free(running);
}

/* After ExecutorRun: could we read more rows of the plan's nodes unnoticed? */
static bool
may_drain_joins(const EState *estate, ScanDirection direction, uint64 count)
{
	const PlannedStmt *planned = estate->es_plannedstmt;
	bool		reached_end = count == 0 || estate->es_processed < count;

	/* The executor must never call the plan again. */
	if (!ScanDirectionIsForward(direction) || !reached_end)
		return false;
	if ((estate->es_top_eflags & (EXEC_FLAG_REWIND | EXEC_FLAG_BACKWARD)) != 0)
		return false;

	if (planned->commandType != CMD_SELECT || planned->hasModifyingCTE)
		return false;

	/* EXPLAIN ANALYZE would show the rows, and SERIALIZABLE would lock them. */
	return !estate->es_instrument && !IsolationIsSerializable();
}

/* May a parallel plan launch workers under the innermost recording? */
static bool
may_have_workers(const PlannedStmt *planned)
{
	if (MLC_FAULT_SKIP("record-no-workers"))
		return true;
	if (!mlc_recording_is_fetch(mlc_recording))
		return mlc_recording_is_stamped(mlc_recording);

	/*
	 * The rows of mlcache.fetch() need no tags, but nobody would see what a
	 * user's function does in a worker.
	 */
	foreach_ptr(PlanInvalItem, item, planned->invalItems)
	{
		if (item->cacheId == PROCOID)
			return false;
	}
	return true;
}

/* Runs a followed statement, and flushes its tags unless it fails. */
static pg_noinline void
run_recorded(Statement *statement, ExecutorRun_hook_type next_run, QueryDesc *query,
			 ScanDirection direction, uint64 count MLC_RUN_PARAMETER)
{
	PlannedStmt *planned = query->plannedstmt;
	PlannedStmt serial;
	bool		at_top = mlc_recording_is_at_top(mlc_recording);
	MlcEffects	effects;

	Assert(mlc_recording->serial <= statement->recording);
	dlist_move_head(&statements, &statement->link);

	/* A cursor may outlive the SET clause under which it was judged. */
	if (mlc_observations() && !mlc_recording_is_stamped(mlc_recording) && !mlc_observe_knows(planned))
		MLC_BUDGETED(mlc_observe_plan(planned, query->sourceText, query->params, MLC_PLAN_STARTS));
	if (mlc_trace != NULL)
		mlc_trace_statement(query);
	if (planned->parallelModeNeeded && !may_have_workers(planned))
	{
		/* The plan may be cached, so only a copy is changed. */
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
		if (needs_flush(statement) && !mlc_budget_is_spent())
		{
			bool		may_drain = may_drain_joins(query->estate, direction, count);

			MLC_BUDGETED(flush_tags(statement, may_drain));
		}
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

/*
 * Runs a statement while some recording or followed statement exists.  A cursor
 * is no longer followed once it is fetched outside the recordings that saw it
 * start, and such a fetch refuses the open ones, which lack its earlier tags.
 * Kept out of line so that all other statements pay only for mlc_follow_run().
 */
static pg_noinline void
run_near_recording(ExecutorRun_hook_type next_run, QueryDesc *query,
				   ScanDirection direction, uint64 count MLC_RUN_PARAMETER)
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
		stop_following(statement);
	if (mlc_recording != NULL && !ScanDirectionIsNoMovement(direction))
		mlc_recording_refuse(MLC_WHY_EARLIER_CURSOR);
	next_run(query, direction, count MLC_RUN_ARGUMENT);
}

pg_attribute_hot void
mlc_follow_run(ExecutorRun_hook_type next_run, QueryDesc *query,
			   ScanDirection direction, uint64 count MLC_RUN_PARAMETER)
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
	step->original = node->ExecProcNodeReal;
	return step;
}

/* The step of a node that build_steps() has visited. */
static Step *
step_of(const Statement *statement, const PlanState *node)
{
	Assert(node->plan->plan_node_id < statement->size);
	return statement->steps[node->plan->plan_node_id];
}

static bool
is_gather(const PlanState *node)
{
	return mlc_execstate_workers(node) >= 0;
}

/* Works out who takes a new step's rows, and whether workers may run its node. */
static void
place_step(const Statement *statement, Step *step)
{
	if (list_member_ptr(statement->estate->es_subplanstates, step->node))
	{
		/* A subplan's rows go to an expression, not to the node above. */
		step->parent = NULL;
		step->shared = statement->parallel && step->node->plan->parallel_safe;
	}
	else if (statement->parallel && step->parent != NULL)
		step->shared = step->parent->shared || is_gather(step->parent->node);

	/* run_step() finds out whether a Gather has launched workers. */
	if (statement->parallel && is_gather(step->node))
		intercept(step);
}

/* Sets walk->consumer and walk->side if the node is an outer or inner child. */
static void
find_consumer(Walk *walk, const Walk *above, const PlanState *node)
{
	const PlanState *parent = above->parent;

	if (parent == NULL)
		return;
	if (IsA(parent, MaterialState) && node == outerPlanState(parent))
	{
		/* A Material hands its rows on unchanged. */
		walk->consumer = above->consumer;
		walk->side = above->side;
	}
	else if (node == outerPlanState(parent))
	{
		walk->consumer = parent->plan;
		walk->side = OUTER_VAR;
	}
	else if (node == innerPlanState(parent))
	{
		walk->consumer = parent->plan;
		walk->side = INNER_VAR;
	}
}

/*
 * Only queries/resultcache/incremental/ gives a client's statement a tuplestore, and it answers for the
 * rows.
 */
static bool
scans_own_tuplestore(const Statement *statement, const PlanState *node)
{
	return IsA(node->plan, NamedTuplestoreScan) && statement->run.is_top_level &&
		mlc_recording->is_tentative;
}

/*
 * Walker that makes a Step for each node.  Returns true, which ends the walk,
 * at a node that cannot be followed or when the budget is spent.
 */
static bool
build_steps(PlanState *node, void *context)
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
	place_step(walk.statement, step);
	find_consumer(&walk, above, node);

	switch (mlc_execstate_kind(node->plan))
	{
		case MLC_NODE_TABLE_SCAN:
			step->scan = mlc_scan_create((ScanState *) node, walk.consumer, walk.side,
										 walk.statement->memo);
			walk.statement->scans = lappend(walk.statement->scans, step);
			walk.statement->run.scans = lappend(walk.statement->run.scans, step->scan);
			break;
		case MLC_NODE_JOIN:
			if (planstate_tree_walker(node, build_steps, &walk))
				return true;
			walk.statement->joins = lappend(walk.statement->joins, step);
			return false;
		case MLC_NODE_OTHER:
			break;
		case MLC_NODE_UNKNOWN:
			if (scans_own_tuplestore(walk.statement, node))
				break;
			mlc_recording_refuse(MLC_WHY_UNKNOWN_NODE);
			return true;
	}
	return planstate_tree_walker(node, build_steps, &walk);
}

/* Has run_step() give a join the rows of its source.  "join" may be NULL. */
static void
watch_source(Statement *statement, MlcReadJoin *join)
{
	if (join == NULL)
		return;
	step_of(statement, join->source)->feeds = join;
	intercept(step_of(statement, join->source));
}

/* Lets a join cover scans, unless it does.  "anchored": see mlc_join_create(). */
static void
follow_join(Statement *statement, Step *step, bool anchored)
{
	if (step->join != NULL)
		return;
	step->join = mlc_join_create((JoinState *) step->node, scan_of, anchored);
	if (step->join == NULL)
		return;
	watch_source(statement, step->join);

	/* A parallel hash join replaces its own function. */
	step->join_is_final = step->join->exhausts || step->shared;
	if (step->shared)
		statement->sources = lappend(statement->sources, step_of(statement, step->join->source));
	else
		intercept(step);
	if (MLC_FAULT_SKIP("record-one-side"))
		watch_source(statement, mlc_join_create((JoinState *) step->node, scan_of, false));
}

/* Collects the values of each IN (subplan) that has only AND and OR above it. */
static void
follow_subplans(Statement *statement, MlcReadScan *scan, List *quals)
{
	foreach_ptr(SubPlan, qual, quals)
	{
		PlanState  *subplan;
		Step	   *source;

		if (is_andclause(qual) || is_orclause(qual))
			follow_subplans(statement, scan, ((BoolExpr *) qual)->args);
		if (!IsA(qual, SubPlan))
			continue;
		subplan = list_nth(statement->estate->es_subplanstates, qual->plan_id - 1);
		source = step_of(statement, subplan);
		watch_source(statement, mlc_join_subplan(source->feeds, scan, qual, source->node));
		if (source->feeds != NULL)
			statement->sources = list_append_unique_ptr(statement->sources, source);
	}
}

/* Arranges to tag the rows that a scan returns, where that may pay. */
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
	intercept(exit);
}

/*
 * Should the load depend on the statement's whole tables?  Following a
 * statement that runs for each row can cost as much as running it.
 */
static bool
takes_whole_tables(const PlannedStmt *stmt)
{
	const MlcObservations *observed = mlc_recording->observed;

	/* An earlier run must have started, and so shown its columns. */
	if (observed->repeated != stmt || observed->caught || mlc_in_sandbox)
		return false;
	if (mlc_recording->ignores_rows)
		return false;

	/* A span of time and a trace need the rows. */
	if (mlc_recording->has_spans || mlc_trace != NULL)
		return false;
	return mlc_budget_is_tight();
}

/* Makes a Statement without steps, which lasts as long as the executor. */
static Statement *
create_statement(QueryDesc *query)
{
	EState	   *estate = query->estate;
	Statement  *statement = palloc0(sizeof(Statement));

	Assert(CurrentMemoryContext == estate->es_query_cxt);
	statement->estate = estate;
	statement->all_changed = true;
	statement->memo = mlc_memo_of(query->plannedstmt);
	statement->recording = mlc_recording->serial;
	statement->parallel = query->plannedstmt->parallelModeNeeded &&
		mlc_recording_is_stamped(mlc_recording);
	if (MLC_FAULT_SKIP("record-workers"))
		statement->parallel = false;
	statement->run.root = query->planstate;
	statement->run.lookup = scan_of;
	statement->run.is_top_level = query->plannedstmt == mlc_recording->keyed_plan;
	if (mlc_recording->quals != NULL)
		statement->run.started_ns = mlc_clock_ns();
	statement->freed.func = forget_statement;
	statement->freed.arg = statement;
	MemoryContextRegisterResetCallback(estate->es_query_cxt, &statement->freed);
	dlist_push_head(&statements, &statement->link);
	return statement;
}

/* Analyzes a started plan, and intercepts the nodes that will collect tags. */
static void
follow_statement(QueryDesc *query)
{
	EState	   *estate = query->estate;
	Statement  *statement = create_statement(query);
	Walk		walk = {statement, NULL, NULL, OUTER_VAR};

	/* The caller of mlcache.fetch() declares the tags. */
	if (mlc_recording_is_fetch(mlc_recording) || mlc_budget_is_spent())
		return;
	if (takes_whole_tables(query->plannedstmt))
	{
		mlc_tagging_whole_tables(query->plannedstmt);
		return;
	}

	if (mlc_recording->observed->repeated != query->plannedstmt)
		mlc_tagging_relations(query->plannedstmt, statement->memo);
	if (mlc_recording->ignores_rows)
		return;
	if (mlc_span_start(mlc_recording, query->planstate))
		statement->shares_spans = statement->parallel;
	if (build_steps(query->planstate, &walk))
		return;
	foreach_ptr(PlanState, subplan, estate->es_subplanstates)
	{
		if (subplan != NULL && build_steps(subplan, &walk))
			return;
	}

	/*
	 * First let the restricted scans spread upwards through the joins.  Then
	 * go down, since a join may have covered a scan of one below it.
	 */
	foreach_ptr(Step, step, statement->joins)
		follow_join(statement, step, true);
	for (int i = list_length(statement->joins) - 1; i >= 0; i--)
		follow_join(statement, list_nth(statement->joins, i), false);

	foreach_ptr(Step, step, statement->scans)
	{
		if (mlc_budget_is_spent())
			return;
		step->pass_untagged = true;
		intercept(step);
		follow_rows(statement, step);
		follow_subplans(statement, step->scan, step->node->plan->qual);
	}
}

void
mlc_follow_started(QueryDesc *query)
{
	MemoryContext caller = MemoryContextSwitchTo(query->estate->es_query_cxt);
	bool		was_tested = mlc_recording->is_tested;

	/*
	 * add_tags() may call a function that starts this statement.  The quals
	 * of the outer statement do not cover the tags of this one.
	 */
	mlc_recording->is_tested = false;
	follow_statement(query);
	mlc_recording->is_tested = was_tested;
	MemoryContextSwitchTo(caller);
}

ExecProcNodeMtd
mlc_follow_interpose(PlanState *node, ExecProcNodeMtd function)
{
	Statement  *statement = find_statement(node->state);
	int			id = node->plan->plan_node_id;
	ExecProcNodeMtd own = node->ExecProcNodeReal;

	if (own != run_step)
		ExecSetExecProcNode(node, function);
	if (statement != NULL && id < statement->size && statement->steps[id] != NULL)
	{
		if (own == run_step)
			own = statement->steps[id]->original;
		statement->steps[id]->original = function;
	}
	return own;
}
