/*-------------------------------------------------------------------------
 *
 * clock/comparisons.c
 *	  Finds the comparisons of a table's times with the running clock in a plan.
 *
 * Among a scan's conditions the time may be any expression of the row.  Elsewhere, as in FILTER, CASE
 * or a join, it must be a column that comes from scans unchanged.
 *
 * Times are compared as timestamptz if either side is one, and else as timestamp.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/stratnum.h"
#include "access/transam.h"
#include "analysis/call_kind.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "clock/comparisons.h"
#include "depend/observations.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "plan/execstate.h"
#include "plan/walker.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

typedef struct ClockSearch
{
	ParamListInfo params;
	Plan	   *plan;
	List	   *conditions;		/* its comparisons that were found as such */
	List	   *bounds;
	List	   *clocks;
} ClockSearch;

/* Are all its operands but the last parameters that are NULL, as in coalesce(at, now())? */
static bool
gives_last(const CoalesceExpr * choice, ParamListInfo params)
{
	ParamExternData space;

	for (int i = 0; i < list_length(choice->args) - 1; i++)
	{
		Node	   *operand = list_nth(choice->args, i);
		const ParamExternData *value = IsA(operand, Param) ? mlc_stable_param((Param *) operand, params, &space) : NULL;

		if (value == NULL || !value->isnull)
			return false;
	}
	return true;
}

bool
mlc_comparisons_is_clock(const Node *node, ParamListInfo params)
{
	List	   *args = IsA(node, FuncExpr) ? ((const FuncExpr *) node)->args : NIL;

	if (exprType(node) != TIMESTAMPTZOID && exprType(node) != TIMESTAMPOID)
		return false;
	if (IsA(node, OpExpr) && ((const OpExpr *) node)->opno < FirstNormalObjectId)
		return mlc_comparisons_is_clock(linitial(((const OpExpr *) node)->args), params);
	if (IsA(node, CoalesceExpr))
		return mlc_comparisons_is_clock(llast(((const CoalesceExpr *) node)->args), params) && gives_last((const CoalesceExpr *) node, params);
	if (!IsA(node, FuncExpr))
		return IsA(node, SQLValueFunction) || (mlc_observations() && mlc_stable_clock_in(&mlc_observations()->values, node, params));
	if (args == NIL)
		return mlc_call_kind(((const FuncExpr *) node)->funcid, NULL) == MLC_CALLS_NOW;

	/* A cast, or AT TIME ZONE. */
	return ((const FuncExpr *) node)->funcid < FirstNormalObjectId && exprType(llast(args)) != exprType(node) && mlc_comparisons_is_clock(llast(args), params);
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
	int			side;
	int			strategy;

	if (!is_opclause(expr) || list_length(comparison->args) != 2)
		return false;
	side = mlc_comparisons_is_clock(linitial(comparison->args), params) ? 0 : 1;
	bound->clock = list_nth(comparison->args, side);
	bound->row = list_nth(comparison->args, 1 - side);
	if (!mlc_comparisons_is_clock((Node *) bound->clock, params) || comparison->opno >= FirstNormalObjectId)
		return false;
	strategy = get_op_opfamily_strategy(comparison->opno, mlc_comparisons_family());
	bound->admits = (strategy < BTEqualStrategyNumber) == (side == 1);
	bound->type = exprType((Node *) bound->row) == TIMESTAMPTZOID ? TIMESTAMPTZOID : exprType((Node *) bound->clock);
	return strategy != InvalidStrategy && strategy != BTEqualStrategyNumber;
}

static bool
has_bound(Node *node, void *params)
{
	MlcClockComparison bound;

	return node != NULL && (mlc_comparisons_match((Expr *) node, params, &bound) || expression_tree_walker(node, has_bound, params));
}

bool
mlc_comparisons_contained(Expr *expr, ParamListInfo params)
{
	return has_bound((Node *) expr, params);
}

static bool
is_scan(const Plan *plan)
{
	return IsA(plan, SeqScan) || IsA(plan, IndexScan) || IsA(plan, IndexOnlyScan) || IsA(plan, BitmapHeapScan);
}

static void
add_bound(ClockSearch *search, MlcClockComparison bound)
{
	bound.leader_only |= !mlc_comparisons_is_clock((Node *) bound.clock, NULL) && !MLC_FAULT_SKIP("passed-workers");
	search->bounds = lappend(search->bounds, memcpy(palloc(sizeof(bound)), &bound, sizeof(bound)));
}

static void
find_in_condition(ClockSearch *search, Expr *part, const Expr *qual, bool in_index)
{
	MlcClockComparison bound = {.scan = search->plan,.qual = qual,.in_index = in_index};

	foreach_ptr(Expr, arm, is_andclause(part) || is_orclause(part) ? ((BoolExpr *) part)->args : NIL)
		find_in_condition(search, arm, qual, in_index);
	if (!mlc_comparisons_match(part, search->params, &bound))
		return;
	add_bound(search, bound);
	search->clocks = lappend(search->clocks, bound.clock);
	search->conditions = lappend(search->conditions, part);
}

/* The children from which a node takes the Vars of one side, or NIL. */
static List *
sources_of(const Plan *plan, int side)
{
	Plan	   *child = side == INNER_VAR ? plan->righttree : plan->lefttree;

	if (IsA(plan, Append))
		return ((const Append *) plan)->appendplans;
	if (IsA(plan, MergeAppend))
		return ((const MergeAppend *) plan)->mergeplans;
	if (IsA(plan, SubqueryScan))
		return list_make1(((const SubqueryScan *) plan)->subplan);
	return (side == INNER_VAR || side == OUTER_VAR) && child && !IsA(plan, RecursiveUnion) && !IsA(plan, SetOp) ? list_make1(child) : NIL;
}

/* False if not all values of the column come from scans. */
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
	bound.leader_only |= IsA(bound.scan, Gather) || IsA(bound.scan, GatherMerge);
	foreach_ptr(Plan, source, sources)
	{
		bound.scan = source;
		bound.row = list_nth_node(TargetEntry, source->targetlist, column->varattno - 1)->expr;
		if (!follow_column(search, bound))
			return false;
	}
	return sources != NIL;
}

static bool
find_elsewhere(Node *node, void *arg)
{
	ClockSearch *search = arg;
	MlcClockComparison bound = {.scan = search->plan};
	int			before = list_length(search->bounds);

	if (node == NULL || list_member_ptr(search->conditions, node))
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
		search.conditions = NIL;
		foreach_ptr(Expr, qual, mlc_execstate_index_search(plan).quals)
			find_in_condition(&search, qual, qual, true);
		foreach_ptr(Expr, qual, is_scan(plan) ? plan->qual : NIL)
			find_in_condition(&search, qual, qual, false);
		mlc_walker_walk_node(plan, find_elsewhere, &search);
	}
	if (clocks)
		*clocks = search.clocks;
	return search.bounds;
}
