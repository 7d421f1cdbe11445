/*-------------------------------------------------------------------------
 *
 * plan/safe_eval.c
 *	  What the recorder may compute although the plan has not.
 *
 * Only built-in functions that are leakproof count, since no argument makes these fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "depend/budget.h"
#include "nodes/nodeFuncs.h"
#include "plan/execstate.h"
#include "plan/safe_eval.h"
#include "plan/walker.h"
#include "utils/lsyscache.h"

typedef struct HarmSearch
{
	EState	   *estate;
	bool		found;
} HarmSearch;

static bool
may_fail(Oid function, void *context)
{
	return function >= FirstGenbkiObjectId || !get_func_leakproof(function);
}

static bool
is_noticeable(Node *node, void *estate)
{
	Datum		value;
	bool		isnull;

	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_Param:
			return !mlc_execstate_param(estate, (Param *) node, &value, &isnull);
		case T_FuncExpr:
		case T_OpExpr:
		case T_ScalarArrayOpExpr:
			if (check_functions_in_node(node, may_fail, NULL))
				return true;
			break;
		case T_ArrayExpr:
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
	return expression_tree_walker(node, is_noticeable, estate);
}

bool
mlc_safe_eval_expression(EState *estate, Expr *expr)
{
	return !is_noticeable((Node *) expr, estate);
}

static bool
search_expression(Node *node, void *context)
{
	HarmSearch *search = context;

	search->found |= is_noticeable(node, search->estate);
	return search->found;
}

static bool
is_noticeable_node(PlanState *node, void *context)
{
	HarmSearch	search = {node->state, false};

	switch (nodeTag(node))
	{
		case T_SortState:
			for (int i = 0; i < ((Sort *) node->plan)->numCols; i++)
				search.found |= may_fail(get_opcode(((Sort *) node->plan)->sortOperators[i]), NULL);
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
	return search.found || mlc_budget_is_spent() || planstate_tree_walker(node, is_noticeable_node, context);
}

bool
mlc_safe_eval_node(PlanState *node)
{
	return mlc_execstate_has_sorted(node) || !is_noticeable_node(node, NULL);
}
