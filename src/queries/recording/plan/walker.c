/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/walker.c
 *	  Finds the expressions of a planned statement.
 *
 * PostgreSQL has no walker for this.  Expressions that repeat others, such as
 * hash keys and the steps that prune partitions, are left out, and so are those
 * of nodes that write.
 *
 * Locks: none.  Must not: change the plan, which may be in the plan cache.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "miscadmin.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/walker.h"

/* Calls "walker" with "arg" for a field of "plan".  All three are variables of the caller. */
#define VISIT(type, field) ((void) walker((Node *) ((type *) plan)->field, arg))

/* Walks the expressions that only scans have.  Accepts any node. */
static void
walk_scan(Plan *plan, bool (*walker) (Node *, void *), void *arg)
{
	MlcIndexSearch search = mlc_execstate_index_search(plan);

	(void) walker((Node *) search.quals, arg);
	(void) walker((Node *) search.distances, arg);
	switch (nodeTag(plan))
	{
		case T_SampleScan:
			VISIT(SampleScan, tablesample);
			break;
		case T_TidScan:
			VISIT(TidScan, tidquals);
			break;
		case T_TidRangeScan:
			VISIT(TidRangeScan, tidrangequals);
			break;
		case T_FunctionScan:
			VISIT(FunctionScan, functions);
			break;
		case T_ValuesScan:
			VISIT(ValuesScan, values_lists);
			break;
		case T_TableFuncScan:
			VISIT(TableFuncScan, tablefunc);
			break;
		case T_CustomScan:
			VISIT(CustomScan, custom_exprs);
			VISIT(CustomScan, custom_scan_tlist);
			break;
		default:
			break;
	}
}

void
mlc_walker_walk_node(Plan *plan, bool (*walker) (Node *, void *), void *arg)
{
	VISIT(Plan, targetlist);
	VISIT(Plan, qual);
	switch (nodeTag(plan))
	{
		case T_Result:
			VISIT(Result, resconstantqual);
			break;
		case T_NestLoop:
			VISIT(Join, joinqual);
			break;
		case T_MergeJoin:
			VISIT(Join, joinqual);
			VISIT(MergeJoin, mergeclauses);
			break;
		case T_HashJoin:
			VISIT(Join, joinqual);
			VISIT(HashJoin, hashclauses);
			break;
		case T_WindowAgg:
			VISIT(WindowAgg, startOffset);
			VISIT(WindowAgg, endOffset);
			VISIT(WindowAgg, runCondition);
			break;
		case T_Limit:
			VISIT(Limit, limitOffset);
			VISIT(Limit, limitCount);
			break;
		default:
			walk_scan(plan, walker, arg);
	}
}

/* The children of a node besides its left and right one. */
static List *
other_children(Plan *plan)
{
	switch (nodeTag(plan))
	{
		case T_Append:
			return ((Append *) plan)->appendplans;
		case T_MergeAppend:
			return ((MergeAppend *) plan)->mergeplans;
		case T_BitmapAnd:
			return ((BitmapAnd *) plan)->bitmapplans;
		case T_BitmapOr:
			return ((BitmapOr *) plan)->bitmapplans;
		case T_CustomScan:
			return ((CustomScan *) plan)->custom_plans;
		case T_SubqueryScan:
			return list_make1(((SubqueryScan *) plan)->subplan);
		default:
			return NIL;
	}
}

/* Appends a node and all below it, parents first.  An unused subplan is NULL. */
static List *
add_plans(List *plans, Plan *plan)
{
	if (plan == NULL)
		return plans;
	check_stack_depth();
	plans = lappend(plans, plan);
	plans = add_plans(plans, plan->lefttree);
	plans = add_plans(plans, plan->righttree);
	foreach_ptr(Plan, child, other_children(plan))
		plans = add_plans(plans, child);
	return plans;
}

List *
mlc_walker_plans(PlannedStmt *stmt)
{
	List	   *plans = add_plans(NIL, stmt->planTree);

	foreach_ptr(Plan, subplan, stmt->subplans)
		plans = add_plans(plans, subplan);
	return plans;
}

void
mlc_walker_walk(PlannedStmt *stmt, bool (*walker) (Node *, void *), void *arg)
{
	List	   *plans = mlc_walker_plans(stmt);

	foreach_ptr(Plan, plan, plans)
		mlc_walker_walk_node(plan, walker, arg);
	list_free(plans);
}

/* Appends the initplans of these nodes and of all below them.  "plans" may hold NULLs. */
static List *
add_init_plans(List *found, const List *plans)
{
	ListCell   *lc;

	check_stack_depth();
	foreach(lc, plans)
	{
		Plan	   *plan = lfirst(lc);
		List	   *children;

		if (plan == NULL)
			continue;
		children = list_concat(list_make2(plan->lefttree, plan->righttree), other_children(plan));
		found = list_concat(found, plan->initPlan);
		found = add_init_plans(found, children);
	}
	return found;
}

List *
mlc_walker_init_plans(PlannedStmt *stmt)
{
	/* The plan of every initplan is among the subplans. */
	if (stmt->subplans == NIL)
		return NIL;
	return add_init_plans(NIL, list_concat(list_make1(stmt->planTree), stmt->subplans));
}
