/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/cuts.c
 *	  Runs the final query, and notices if it would choose among rows that tie.
 *
 * The final query sorts tied rows otherwise than the statement's own plan.  If one page of a
 * list came from each, the pages could repeat and skip rows.  Only the rows tell whether there
 * is a tie at a page's edge, so we watch each node that keeps some rows and drops
 * their neighbors: a limit or offset, DISTINCT ON, and row_number() under an upper bound.
 *
 * A limit is planned WITH TIES, which gives its node the keys of the ORDER BY.  That changes no
 * result, since a tie at its end is a cut.
 *
 * Must not: leave such a limit unwatched.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "executor/executor.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/follow/executor.h"
#include "queries/resultcache/incremental/cuts.h"
#include "queries/resultcache/incremental/order.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

/* A node that cuts its sorted input. */
typedef struct Cutter
{
	PlanState  *node;
	ExecProcNodeMtd fetch;		/* the own function of its input */
	ExprState  *bound;			/* instead, for a window: its run condition */
	ExprState  *ties;			/* compares two rows of the input */
	TupleTableSlot *previous;	/* the one that the next must not tie with */
} Cutter;

typedef struct FinalRun
{
	bool		watches_limits;
	bool		watches_ends;	/* else every WITH TIES is the client's own */
	List	   *cutters;		/* in the executor's memory */
	ExecProcNodeMtd fetch;		/* the own function of the plan's root */
	bool		has_cut;
} FinalRun;

static FinalRun run;

static Cutter *
cutter_above(const PlanState *input)
{
	foreach_ptr(Cutter, cutter, run.cutters)
	{
		if (outerPlanState(cutter->node) == input)
			return cutter;
	}
	return NULL;
}

/* Returns the row, or ends the input if the row ties with the previous one. */
static TupleTableSlot *
unless_tied(const Cutter *cutter, TupleTableSlot *row)
{
	ExprContext pair = *cutter->node->ps_ExprContext;

	if (TupIsNull(row) || TupIsNull(cutter->previous))
		return row;
	pair.ecxt_innertuple = row;
	pair.ecxt_outertuple = cutter->previous;
	if (!ExecQual(cutter->ties, &pair))
		return row;
	run.has_cut = true;
	return NULL;
}

/* ---- while the plan runs ---- */

/* Does the limit keep just one of the rows before and after this position? */
static bool
is_edge(const LimitState * limit, int64 position)
{
	if (position == limit->offset)
		return position > 0;
	return run.watches_ends && !limit->noCount && position - limit->offset == limit->count;
}

static TupleTableSlot *
fetch_for_limit(PlanState *input)
{
	const Cutter *cutter = cutter_above(input);
	const		LimitState *limit = (const LimitState *) cutter->node;
	TupleTableSlot *row;

	/* WITH TIES would make a sort keep all rows, and we need only one more. */
	if (limit->position == 0 && run.watches_ends && !limit->noCount &&
		Max(limit->offset, limit->count) < PG_INT32_MAX)
		ExecSetTupleBound(limit->offset + limit->count + 1, input);
	row = cutter->fetch(input);
	if (is_edge(limit, limit->position))
		row = unless_tied(cutter, row);
	if (!TupIsNull(row) && is_edge(limit, limit->position + 1))
		ExecCopySlot(cutter->previous, row);
	return row;
}

/* Its "previous" is the row that the node has kept last. */
static TupleTableSlot *
fetch_for_unique(PlanState *input)
{
	const Cutter *cutter = cutter_above(input);

	return unless_tied(cutter, cutter->fetch(input));
}

/*
 * Stands for a window's upper bound, which sees each row up to the first that fails it.  A
 * lower bound is tested elsewhere, so any tie among these rows counts.
 */
static Datum
test_bound(ExprState *state, ExprContext *context, bool *isnull)
{
	const Cutter *cutter = state->evalfunc_private;
	const		WindowAggState *window = (const WindowAggState *) cutter->node;
	TupleTableSlot *row = window->ss.ss_ScanTupleSlot;

	if (window->currentpos > 0)
		(void) unless_tied(cutter, row);
	ExecCopySlot(cutter->previous, row);
	return ExecEvalExpr(cutter->bound, context, isnull);
}

/* A join or a subquery may stop at its first match, which can tie with a row beyond a limit. */
static TupleTableSlot *
fetch_from_root(PlanState *root)
{
	TupleTableSlot *row = run.fetch(root);

	if (!TupIsNull(row) || MLC_FAULT_SKIP("delta-early-stop"))
		return row;
	foreach_ptr(Cutter, cutter, run.cutters)
	{
		PlanState  *node = cutter->node;

		/* The values of parameters from outer rows are gone by now. */
		if (!IsA(node, LimitState) || !bms_is_empty(node->plan->extParam))
			continue;
		while (((LimitState *) node)->lstate == LIMIT_INWINDOW)
			(void) ExecProcNode(node);
	}
	return NULL;
}

/* ---- finding the nodes ---- */

/* "fetch" takes the place of the input's function, unless it is NULL. */
static Cutter *
watch(PlanState *node, ExecProcNodeMtd fetch, ExprState *ties, TupleTableSlot *previous)
{
	Cutter	   *cutter = palloc0(sizeof(Cutter));

	cutter->node = node;
	if (fetch != NULL)
		cutter->fetch = mlc_follow_interpose(outerPlanState(node), fetch);
	cutter->ties = ties;
	cutter->previous = previous;
	run.cutters = lappend(run.cutters, cutter);
	return cutter;
}

/* Compares two rows of a node's input, in slots of any kind, by the keys of that Sort. */
static ExprState *
compare_sort_keys(PlanState *node, const Sort *sort)
{
	Oid		   *operators = palloc(sort->numCols * sizeof(Oid));

	for (int i = 0; i < sort->numCols; i++)
		operators[i] = get_equality_op_for_ordering_op(sort->sortOperators[i], NULL);
	return execTuplesMatchPrepare(ExecGetResultType(outerPlanState(node)), sort->numCols,
								  sort->sortColIdx, operators, sort->collations, NULL);
}

/* DISTINCT ON chooses a group's row by further sort keys.  Rows without other columns are equal. */
static void
watch_unique(UniqueState * unique)
{
	const Sort *sort = (const Sort *) outerPlan(unique->ps.plan);

	if (!IsA(sort, Sort) && !IsA(sort, IncrementalSort))
		return;
	if (sort->numCols > ((const Unique *) unique->ps.plan)->numCols &&
		sort->numCols < list_length(sort->plan.targetlist))
		(void) watch(&unique->ps, fetch_for_unique, compare_sort_keys(&unique->ps, sort),
					 unique->ps.ps_ResultTupleSlot);
}

static bool
numbers_rows(const WindowAggState * window)
{
	foreach_ptr(WindowFuncExprState, call, window->funcs)
	{
		if (call->wfunc->winfnoid == F_ROW_NUMBER)
			return true;
	}
	return false;
}

/* Returns a new array with the elements of two, of which either may be empty. */
static void *
concatenate(const void *first, int nfirst, const void *second, int nsecond, Size size)
{
	char	   *both = palloc((nfirst + nsecond) * size);

	if (nfirst > 0)
		memcpy(both, first, nfirst * size);
	if (nsecond > 0)
		memcpy(both + nfirst * size, second, nsecond * size);
	return both;
}

static void
watch_window(WindowAggState * window)
{
	PlanState  *node = &window->ss.ps;
	const		WindowAgg *plan = (const WindowAgg *) node->plan;
	TupleDesc	desc = ExecGetResultType(outerPlanState(node));
	ExprState  *ties;
	Cutter	   *cutter;

	if (window->runcondition == NULL || plan->ordNumCols == 0 || !numbers_rows(window))
		return;

#define KEYS(part, ord) \
	concatenate(plan->part, plan->partNumCols, plan->ord, plan->ordNumCols, sizeof(*plan->part))

	ties = execTuplesMatchPrepare(desc, plan->partNumCols + plan->ordNumCols,
								  KEYS(partColIdx, ordColIdx), KEYS(partOperators, ordOperators),
								  KEYS(partCollations, ordCollations), NULL);
	cutter = watch(node, NULL, ties, ExecInitExtraTupleSlot(node->state, desc, &TTSOpsMinimalTuple));
	cutter->bound = window->runcondition;
	window->runcondition = makeNode(ExprState);
	window->runcondition->flags = cutter->bound->flags;
	window->runcondition->evalfunc = test_bound;
	window->runcondition->evalfunc_private = cutter;
}

/* Walker: may the node's rows come from partial aggregates? */
static bool
may_read_partials(PlanState *node, void *arg)
{
	if (IsA(node, NamedTuplestoreScanState) || IsA(node, CteScanState))
		return true;
	return planstate_tree_walker(node, may_read_partials, NULL);
}

/* Walker, which meets the nodes of a subplan more than once. */
static bool
find_cutters(PlanState *node, void *arg)
{
	LimitState *limit = (LimitState *) node;

	if (cutter_above(outerPlanState(node)) != NULL)
		return false;
	if (IsA(node, LimitState) && limit->limitOption == LIMIT_OPTION_WITH_TIES && run.watches_limits)
		(void) watch(node, fetch_for_limit, limit->eqfunction, limit->last_slot);
	else if (IsA(node, UniqueState) && may_read_partials(node, NULL))
		watch_unique((UniqueState *) node);
	else if (IsA(node, WindowAggState) && may_read_partials(node, NULL))
		watch_window((WindowAggState *) node);
	return planstate_tree_walker(node, find_cutters, NULL);
}

static void
watch_plan(QueryDesc *query)
{
	MemoryContext old = MemoryContextSwitchTo(query->estate->es_query_cxt);

	(void) find_cutters(query->planstate, NULL);
	foreach_ptr(PlanState, subplan, query->estate->es_subplanstates)
	{
		if (subplan != NULL)
			(void) find_cutters(subplan, NULL);
	}
	if (run.cutters != NIL)
		run.fetch = mlc_follow_interpose(query->planstate, fetch_from_root);
	MemoryContextSwitchTo(old);
}

bool
mlc_cuts_run_final(const MlcSplit *split, MlcRowCallback callback, void *arg)
{
	memset(&run, 0, sizeof(run));
	if (MLC_FAULT_SKIP("delta-ties"))
	{
		mlc_attempt_run(mlc_attempt_plan(split->final, 0), callback, arg);
		return true;
	}
	foreach_ptr(Query, level, mlc_order_limits_among_ties(split))
	{
		run.watches_limits = true;
		run.watches_ends |= level->limitOption != LIMIT_OPTION_WITH_TIES;
		level->limitOption = LIMIT_OPTION_WITH_TIES;
	}
	mlc_attempt_run_watched(mlc_attempt_plan(split->final, 0), watch_plan, callback, arg);
	return !run.has_cut;
}
