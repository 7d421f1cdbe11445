/*-------------------------------------------------------------------------
 *
 * clock/clock_params.c
 *	  Follows the running clock into the arguments and variables of functions.
 *
 * A body sees "DEFAULT now()" only as a parameter.  So the load notes the time that was passed, and
 * analysis/stable_exprs.c judges each parameter of that value as the clock itself.  Where one is used
 * outside a plan, the entry keeps the exact time.
 *
 * A custom plan would have a constant in its place.  The planner therefore gets it only as an
 * estimate, unless the constant could give it a better plan.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "analysis/call_kind.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_proc.h"
#include "clock/clock_params.h"
#include "clock/comparisons.h"
#include "depend/observations.h"
#include "nodes/nodeFuncs.h"
#include "plan/walker.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

typedef struct PassedSearch
{
	ParamListInfo params;
	MlcPlanUse	use;
	List	   *clocks;
} PassedSearch;

/* ---- plans ---- */

static bool
has_body(const Node *node)
{
	Oid			function = IsA(node, FuncExpr) ? ((const FuncExpr *) node)->funcid : InvalidOid;
	MlcCallKind kind = function >= FirstNormalObjectId ? mlc_call_kind(function, NULL) : MLC_CALLS_PURE;

	return kind == MLC_CALLS_SQL || kind == MLC_CALLS_PLPGSQL;
}

static bool
find_arguments(Node *node, void *arg)
{
	PassedSearch *search = arg;

	foreach_ptr(Node, argument, node && has_body(node) ? ((FuncExpr *) node)->args : NIL)
	{
		/*
		 * A call that is over was followed only with a time that was known
		 * before.
		 */
		if ((search->use == MLC_PLAN_STARTS || IsA(argument, Param) || MLC_FAULT_SKIP("passed-late")) && mlc_comparisons_is_clock(argument, search->params))
			search->clocks = lappend(search->clocks, argument);
	}
	return expression_tree_walker(node, find_arguments, search);
}

List *
mlc_clock_params_find(PlannedStmt *stmt, ParamListInfo params, MlcPlanUse use)
{
	PassedSearch search = {params, use, NIL};
	Node	   *value = use == MLC_PLAN_HAS_DECLARED ? (Node *) linitial_node(TargetEntry, stmt->planTree->targetlist)->expr : NULL;

	if (value && mlc_comparisons_is_clock(value, params))
		return list_make1(value);
	mlc_walker_walk(stmt, find_arguments, &search);
	return search.clocks;
}

/* ---- the planner ---- */

static bool
has_time_constant(Node *node, void *arg)
{
	return node != NULL && ((IsA(node, Const) && mlc_type_parts(exprType(node)).time) || expression_tree_walker(node, has_time_constant, arg));
}

/* NULL unless the index is partial.  Does not lock it, since the planner may not need it. */
static Node *
index_predicate(Oid index)
{
	HeapTuple	row = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));
	Datum		predicate;
	bool		isnull;

	if (row == NULL)
		return NULL;
	predicate = SysCacheGetAttr(INDEXRELID, row, Anum_pg_index_indpred, &isnull);
	if (isnull)
		return NULL;
	return stringToNode(TextDatumGetCString(predicate));
}

/* Could a constant time rule out a child of the table, or allow a partial index? */
static bool
is_divided_by_time(const RangeTblEntry *rte)
{
	Relation	table = relation_open(rte->relid, NoLock);
	bool		is_divided = table->rd_rel->relhassubclass;
	ListCell   *lc;

	foreach(lc, is_divided ? NIL : RelationGetIndexList(table))
		is_divided |= has_time_constant(index_predicate(lfirst_oid(lc)), NULL);
	relation_close(table, NoLock);
	return is_divided;
}

/* The operands of a node that the planner neither computes nor expands to a query, or NIL. */
static List *
unfolded_operands(Node *node, ParamListInfo params)
{
	MlcClockComparison bound;
	const FuncExpr *call = (const FuncExpr *) node;

	if (IsA(node, OpExpr) &&
		(op_volatile(((OpExpr *) node)->opno) != PROVOLATILE_IMMUTABLE || (mlc_comparisons_match((Expr *) node, params, &bound) && IsA(bound.row, Var))))
		return ((OpExpr *) node)->args;
	if (IsA(node, FuncExpr) && func_volatile(call->funcid) != PROVOLATILE_IMMUTABLE &&
		!(call->funcretset && mlc_call_kind(call->funcid, NULL) == MLC_CALLS_SQL))
		return call->args;
	return NIL;
}

static bool
needs_constant(Node *node, void *params)
{
	List	   *operands = node ? unfolded_operands(node, params) : NIL;

	foreach_ptr(Node, operand, operands)
	{
		if (!IsA(operand, Param) && needs_constant(operand, params))
			return true;
	}
	if (node == NULL || operands != NIL)
		return false;
	if (IsA(node, Param))
		return mlc_comparisons_is_clock(node, params);
	if (IsA(node, RangeTblEntry))
		return ((RangeTblEntry *) node)->rtekind == RTE_RELATION && is_divided_by_time((RangeTblEntry *) node);
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, needs_constant, params, QTW_EXAMINE_RTES_BEFORE);
	return expression_tree_walker(node, needs_constant, params);
}

/* What the planner's parameters stand for. */
typedef struct PassedParams
{
	ParamListInfo given;
	MlcStableExprs *values;
	bool		needs_constant;
} PassedParams;

static ParamExternData *
fetch_for_planner(ParamListInfo params, int id, bool speculative, ParamExternData *value)
{
	const PassedParams *passed = params->paramFetchArg;
	ParamExternData space;

	*value = passed->given->paramFetch ? *passed->given->paramFetch(passed->given, id, speculative, &space) : passed->given->params[id - 1];
	if (mlc_stable_clock_of(passed->values, value) == NULL)
		return value;
	if (passed->needs_constant)
		mlc_stable_add_passed(passed->values);
	else
		value->pflags &= ~PARAM_FLAG_CONST;
	return value;
}

ParamListInfo
mlc_clock_params_for_planner(Query *query, ParamListInfo params)
{
	PassedParams *passed;
	ParamListInfo wrapped;

	if (params == NULL || mlc_observations() == NULL || mlc_observations()->values.passed == NIL || MLC_FAULT_SKIP("passed-planner"))
		return params;
	passed = palloc(sizeof(PassedParams));
	passed->given = params;
	passed->values = &mlc_observations()->values;
	passed->needs_constant = needs_constant((Node *) query, params) && !MLC_FAULT_SKIP("passed-constant");
	wrapped = makeParamList(0);
	wrapped->paramFetch = fetch_for_planner;
	wrapped->paramFetchArg = passed;
	wrapped->numParams = params->numParams;
	return wrapped;
}
