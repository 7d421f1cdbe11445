/*-------------------------------------------------------------------------
 *
 * queries/recording/clock/comparisons.c
 *	  Finds the comparisons of a table's times with the running clock in a plan.
 *
 * In a scan's quals, the time may be any expression of the row.  Elsewhere, as
 * in FILTER, CASE or a join, the time must be a column that comes from scans
 * unchanged.  Times are compared as timestamptz if either side is one, and
 * else as timestamp.
 *
 * This file only inspects plans.  It must not change or run them, and locks no
 * table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/stratnum.h"
#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/clock/comparisons.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/walker.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

/* Working state of mlc_comparisons_find(). */
typedef struct ClockSearch
{
	ParamListInfo params;
	Plan	   *plan;			/* the node at hand */
	List	   *in_quals;		/* comparisons found in that node's quals */
	List	   *bounds;			/* result: MlcClockComparisons */
	List	   *clocks;			/* result: their clock operands */
} ClockSearch;

/* Are all operands but the last parameters that are NULL, as in coalesce(at, now())? */
static bool
yields_last_operand(const CoalesceExpr * choice, ParamListInfo params)
{
	ParamExternData space;

	for (int i = 0; i < list_length(choice->args) - 1; i++)
	{
		Node	   *operand = list_nth(choice->args, i);
		const ParamExternData *value;

		if (!IsA(operand, Param))
			return false;
		value = mlc_stable_param((Param *) operand, params, &space);
		if (value == NULL || !value->isnull)
			return false;
	}
	return true;
}

/* Is a call that returns a timestamp now(), or a conversion of the clock? */
static bool
call_is_clock(const FuncExpr *call, ParamListInfo params)
{
	const Node *operand;

	if (call->args == NIL)
		return mlc_call_kind(call->funcid, NULL) == MLC_CALLS_NOW;
	if (call->funcid >= FirstNormalObjectId)
		return false;

	/* A cast or AT TIME ZONE changes the type, whereas rounding does not. */
	operand = llast(call->args);
	if (exprType(operand) == call->funcresulttype)
		return false;
	return mlc_comparisons_is_clock(operand, params);
}

bool
mlc_comparisons_is_clock(const Node *node, ParamListInfo params)
{
	Oid			type = exprType(node);

	if (type != TIMESTAMPTZOID && type != TIMESTAMPOID)
		return false;

	/* The clock plus or minus an interval still runs. */
	if (IsA(node, OpExpr) && ((const OpExpr *) node)->opno < FirstNormalObjectId)
		return mlc_comparisons_is_clock(linitial(((const OpExpr *) node)->args), params);
	if (IsA(node, CoalesceExpr))
	{
		const		CoalesceExpr *choice = (const CoalesceExpr *) node;

		return mlc_comparisons_is_clock(llast(choice->args), params) &&
			yields_last_operand(choice, params);
	}
	if (IsA(node, FuncExpr))
		return call_is_clock((const FuncExpr *) node, params);
	if (IsA(node, SQLValueFunction))
		return true;

	/* The load may have passed the clock to a parameter (clock_params.c). */
	if (mlc_observations() == NULL)
		return false;
	return mlc_stable_clock_in(&mlc_observations()->values, node, params) != NULL;
}

Oid
mlc_comparisons_family(void)
{
	return lookup_type_cache(TIMESTAMPTZOID, TYPECACHE_BTREE_OPFAMILY)->btree_opf;
}

bool
mlc_comparisons_match(Expr *expr, ParamListInfo params, MlcClockComparison *bound)
{
	OpExpr	   *comparison = (OpExpr *) expr;
	bool		clock_is_left;
	int			strategy;

	if (!is_opclause(expr) || list_length(comparison->args) != 2)
		return false;
	clock_is_left = mlc_comparisons_is_clock(linitial(comparison->args), params);
	if (clock_is_left)
	{
		bound->clock = linitial(comparison->args);
		bound->row = lsecond(comparison->args);
	}
	else
	{
		bound->row = linitial(comparison->args);
		bound->clock = lsecond(comparison->args);
	}
	if (!mlc_comparisons_is_clock((Node *) bound->clock, params))
		return false;
	if (comparison->opno >= FirstNormalObjectId)
		return false;

	/* "clock > row" and "row < clock" become true as the clock runs. */
	strategy = get_op_opfamily_strategy(comparison->opno, mlc_comparisons_family());
	if (clock_is_left)
		bound->admits = strategy >= BTEqualStrategyNumber;
	else
		bound->admits = strategy < BTEqualStrategyNumber;

	bound->type = exprType((Node *) bound->row);
	if (bound->type != TIMESTAMPTZOID)
		bound->type = exprType((Node *) bound->clock);
	Assert(bound->type == TIMESTAMPTZOID || bound->type == TIMESTAMPOID);
	return strategy != InvalidStrategy && strategy != BTEqualStrategyNumber;
}

static bool
has_bound(Node *node, void *params)
{
	MlcClockComparison bound;

	if (node == NULL)
		return false;
	if (mlc_comparisons_match((Expr *) node, params, &bound))
		return true;
	return expression_tree_walker(node, has_bound, params);
}

bool
mlc_comparisons_contained(Expr *expr, ParamListInfo params)
{
	return has_bound((Node *) expr, params);
}

/* Is the node a scan whose rows queries/recording/clock/span.c can watch? */
static bool
is_scan(const Plan *plan)
{
	return IsA(plan, SeqScan) || IsA(plan, IndexScan) ||
		IsA(plan, IndexOnlyScan) || IsA(plan, BitmapHeapScan);
}

static void
add_bound(ClockSearch *search, MlcClockComparison bound)
{
	/* A worker cannot tell that a parameter holds the clock. */
	bool		needs_params = !mlc_comparisons_is_clock((Node *) bound.clock, NULL);

	Assert(bound.scan != NULL);
	if (MLC_FAULT_SKIP("passed-workers"))
		needs_params = false;
	if (needs_params)
		bound.leader_only = true;
	search->bounds = lappend(search->bounds, memcpy(palloc(sizeof(bound)), &bound, sizeof(bound)));
}

/* Finds the comparisons in a part of a scan's qual, below only AND and OR. */
static void
find_in_qual(ClockSearch *search, Expr *part, const Expr *qual, bool in_index)
{
	MlcClockComparison bound = {.scan = search->plan,.qual = qual,.in_index = in_index};

	if (is_andclause(part) || is_orclause(part))
	{
		foreach_ptr(Expr, arm, ((BoolExpr *) part)->args)
			find_in_qual(search, arm, qual, in_index);
	}
	if (!mlc_comparisons_match(part, search->params, &bound))
		return;
	add_bound(search, bound);
	search->clocks = lappend(search->clocks, bound.clock);
	search->in_quals = lappend(search->in_quals, part);
}

/* The children from which a node takes the Vars of one side, or NIL. */
static List *
sources_of(const Plan *plan, int side)
{
	if (IsA(plan, Append))
		return ((const Append *) plan)->appendplans;
	if (IsA(plan, MergeAppend))
		return ((const MergeAppend *) plan)->mergeplans;
	if (IsA(plan, SubqueryScan))
		return list_make1(((const SubqueryScan *) plan)->subplan);

	/* These nodes have two inputs, and their Vars show only one. */
	if (IsA(plan, RecursiveUnion) || IsA(plan, SetOp))
		return NIL;
	if (side == OUTER_VAR && plan->lefttree != NULL)
		return list_make1(plan->lefttree);
	if (side == INNER_VAR && plan->righttree != NULL)
		return list_make1(plan->righttree);
	return NIL;
}

/*
 * Follows bound.row down from the node bound.scan, and adds a bound for each
 * scan that feeds it.  Returns false if not all values come from scans; the
 * caller must then drop the added bounds.
 */
static bool
follow_column(ClockSearch *search, MlcClockComparison bound)
{
	const Var  *column = (const Var *) bound.row;
	List	   *sources;

	check_stack_depth();
	if (!IsA(column, Var) || column->varattno <= 0)
		return false;
	if (is_scan(bound.scan))
	{
		add_bound(search, bound);
		return true;
	}
	sources = sources_of(bound.scan, column->varno);
	if (IsA(bound.scan, Gather) || IsA(bound.scan, GatherMerge))
		bound.leader_only = true;
	foreach_ptr(Plan, source, sources)
	{
		bound.scan = source;
		bound.row = list_nth_node(TargetEntry, source->targetlist, column->varattno - 1)->expr;
		if (!follow_column(search, bound))
			return false;
	}
	return sources != NIL;
}

/* Walker that finds the comparisons which find_in_qual() has not taken. */
static bool
find_elsewhere(Node *node, void *arg)
{
	ClockSearch *search = arg;
	MlcClockComparison bound = {.scan = search->plan};
	int			before = list_length(search->bounds);

	if (node == NULL || list_member_ptr(search->in_quals, node))
		return false;
	if (!mlc_comparisons_match((Expr *) node, search->params, &bound))
		return expression_tree_walker(node, find_elsewhere, search);
	if (follow_column(search, bound))
		search->clocks = lappend(search->clocks, bound.clock);
	else
		search->bounds = list_truncate(search->bounds, before);
	return false;
}

List *
mlc_comparisons_find(PlannedStmt *stmt, ParamListInfo params, List **clocks)
{
	ClockSearch search = {.params = params};

	foreach_ptr(Plan, plan, mlc_walker_plans(stmt))
	{
		search.plan = plan;
		search.in_quals = NIL;
		foreach_ptr(Expr, qual, mlc_execstate_index_search(plan).quals)
			find_in_qual(&search, qual, qual, true);
		if (is_scan(plan))
		{
			foreach_ptr(Expr, qual, plan->qual)
				find_in_qual(&search, qual, qual, false);
		}
		mlc_walker_walk_node(plan, find_elsewhere, &search);
	}
	if (clocks)
		*clocks = search.clocks;
	return search.bounds;
}
