/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/safe_eval.c
 *	  What the recorder may compute although the plan has not.
 *
 * Finer tags may need a value or a row that the statement has not asked for.  We may compute
 * that only if the user cannot notice: no error may be raised, and no code of a user may run.
 * Only built-in functions that are leakproof count, since no argument makes these fail.
 *
 * Locks: none of ours.  Must not: evaluate anything, or take an unknown kind of node for safe.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/safe_eval.h"
#include "queries/recording/plan/walker.h"
#include "utils/lsyscache.h"

/* mlc_walker_walk_node() ignores what its walker returns, so the result is kept here. */
typedef struct UnsafeSearch
{
	EState	   *estate;			/* has the values of parameters */
	bool		found;			/* an expression is unsafe */
} UnsafeSearch;

static bool
may_fail(Oid function, void *context)
{
	return function >= FirstGenbkiObjectId || !get_func_leakproof(function);
}

static bool
is_unsafe_expression(Node *node, void *estate)
{
	Datum		value;
	bool		isnull;

	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_Param:
			/* A parameter without a value may start an initplan. */
			return !mlc_execstate_param(estate, (Param *) node, &value, &isnull);
		case T_FuncExpr:
		case T_OpExpr:
		case T_ScalarArrayOpExpr:
			if (check_functions_in_node(node, may_fail, NULL))
				return true;
			break;
		case T_ArrayExpr:
			/* Subarrays of different dimensions raise an error. */
			if (((ArrayExpr *) node)->multidims)
				return true;
			break;
		case T_ArrayCoerceExpr:
		case T_BoolExpr:
		case T_BooleanTest:
		case T_CaseTestExpr:
		case T_CoalesceExpr:
		case T_Const:
		case T_List:
		case T_NullTest:
		case T_RelabelType:
		case T_SQLValueFunction:
		case T_TargetEntry:
		case T_Var:
			break;
		default:
			return true;
	}
	return expression_tree_walker(node, is_unsafe_expression, estate);
}

bool
mlc_safe_eval_expression(EState *estate, Expr *expr)
{
	return !is_unsafe_expression((Node *) expr, estate);
}

static bool
search_expression(Node *node, void *context)
{
	UnsafeSearch *search = context;

	if (is_unsafe_expression(node, search->estate))
		search->found = true;
	return search->found;
}

static void
search_sort_operators(const Sort *sort, UnsafeSearch *search)
{
	Assert(IsA(sort, Sort));
	for (int i = 0; i < sort->numCols; i++)
	{
		if (may_fail(get_opcode(sort->sortOperators[i]), NULL))
			search->found = true;
	}
}

static bool
is_unsafe_node(PlanState *node, void *context)
{
	UnsafeSearch search = {node->state, false};

	switch (nodeTag(node))
	{
		case T_SortState:
			search_sort_operators((Sort *) node->plan, &search);
			break;
		case T_BitmapHeapScanState:
			(void) search_expression((Node *) mlc_execstate_bitmap_quals(node->plan), &search);
			break;
		case T_AppendState:
		case T_BitmapAndState:
		case T_BitmapIndexScanState:
		case T_BitmapOrState:
		case T_HashJoinState:
		case T_HashState:
		case T_IndexOnlyScanState:
		case T_IndexScanState:
		case T_MaterialState:
		case T_MemoizeState:
		case T_MergeJoinState:
		case T_NestLoopState:
		case T_ResultState:
		case T_SeqScanState:
		case T_SubqueryScanState:
			break;
		default:
			return true;
	}
	mlc_walker_walk_node(node->plan, search_expression, &search);
	if (search.found)
		return true;

	/* An unfinished walk proves nothing. */
	if (mlc_budget_is_spent())
		return true;
	return planstate_tree_walker(node, is_unsafe_node, context);
}

bool
mlc_safe_eval_node(PlanState *node)
{
	/* A finished Sort does not run its input again. */
	if (mlc_execstate_has_sorted(node))
		return true;
	return !is_unsafe_node(node, NULL);
}
