/*-------------------------------------------------------------------------
 *
 * queries/recording/clock/clock_params.c
 *	  Follows the running clock into the arguments and variables of functions.
 *
 * A function's body sees "DEFAULT now()" only as a parameter.  So the load
 * notes the time that was passed, and queries/recording/analysis/stable_exprs.c judges each
 * parameter of that value as the clock itself.  Where such a parameter is used
 * outside a plan, the entry keeps the exact time.
 *
 * A custom plan would have a constant in place of the parameter.  The planner
 * therefore gets the value only as an estimate, unless a constant could give a
 * better plan.
 *
 * The caller has locked the query's tables.  We must not lock their indexes,
 * which the planner may not need.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_proc.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/clock/clock_params.h"
#include "queries/recording/clock/comparisons.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/plan/walker.h"
#include "rule/types.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

/* Working state of mlc_clock_params_find(). */
typedef struct PassedSearch
{
	ParamListInfo params;
	MlcPlanUse	use;
	List	   *clocks;			/* result: arguments that are the clock */
} PassedSearch;

/* ---- plans ---- */

/* Is the node a call of a user's function in SQL or PL/pgSQL? */
static bool
calls_followed_function(const Node *node)
{
	const FuncExpr *call = (const FuncExpr *) node;
	MlcCallKind kind;

	if (!IsA(node, FuncExpr) || call->funcid < FirstNormalObjectId)
		return false;
	kind = mlc_call_kind(call->funcid, NULL);
	return kind == MLC_CALLS_SQL || kind == MLC_CALLS_PLPGSQL;
}

/* Does the load know an argument's time before the function's body runs? */
static bool
is_known_in_time(const PassedSearch *search, const Node *argument)
{
	if (MLC_FAULT_SKIP("passed-late"))
		return true;

	/* A call that is over was followed only with a time passed in earlier. */
	return search->use == MLC_PLAN_STARTS || IsA(argument, Param);
}

/* Walker that collects the arguments by which functions get the clock. */
static bool
find_arguments(Node *node, void *arg)
{
	PassedSearch *search = arg;

	if (node == NULL)
		return false;
	if (calls_followed_function(node))
	{
		foreach_ptr(Node, argument, ((FuncExpr *) node)->args)
		{
			if (!is_known_in_time(search, argument))
				continue;
			if (mlc_comparisons_is_clock(argument, search->params))
				search->clocks = lappend(search->clocks, argument);
		}
	}
	return expression_tree_walker(node, find_arguments, search);
}

List *
mlc_clock_params_find(PlannedStmt *stmt, ParamListInfo params, MlcPlanUse use)
{
	PassedSearch search = {params, use, NIL};

	if (use == MLC_PLAN_HAS_DECLARED)
	{
		Node	   *value = (Node *) linitial_node(TargetEntry, stmt->planTree->targetlist)->expr;

		if (value != NULL && mlc_comparisons_is_clock(value, params))
			return list_make1(value);
	}
	mlc_walker_walk(stmt, find_arguments, &search);
	return search.clocks;
}

/* ---- the planner ---- */

static bool
has_time_constant(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, Const) && mlc_type_parts(exprType(node)).time)
		return true;
	return expression_tree_walker(node, has_time_constant, arg);
}

/* Returns the predicate of a partial index, or NULL.  Does not lock the index. */
static Node *
index_predicate(Oid index)
{
	HeapTuple	row = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));

	if (row == NULL)
		return NULL;
	return mlc_catalog_cached_tree(INDEXRELID, row, Anum_pg_index_indpred);
}

/* Could a constant time rule out a child of the table, or allow a partial index? */
static bool
is_divided_by_time(const RangeTblEntry *rte)
{
	Relation	table = relation_open(rte->relid, NoLock);
	bool		is_divided = table->rd_rel->relhassubclass;
	ListCell   *lc;

	Assert(rte->rtekind == RTE_RELATION);
	if (!is_divided)
	{
		foreach(lc, RelationGetIndexList(table))
		{
			if (has_time_constant(index_predicate(lfirst_oid(lc)), NULL))
				is_divided = true;
		}
	}
	relation_close(table, NoLock);
	return is_divided;
}

/* The operands of a node that the planner neither computes nor expands to a query, or NIL. */
static List *
unfolded_operands(Node *node, ParamListInfo params)
{
	if (IsA(node, OpExpr))
	{
		const OpExpr *op = (const OpExpr *) node;
		MlcClockComparison bound;

		if (op_volatile(op->opno) != PROVOLATILE_IMMUTABLE)
			return op->args;
		if (mlc_comparisons_match((Expr *) node, params, &bound) && IsA(bound.row, Var))
			return op->args;
	}
	else if (IsA(node, FuncExpr))
	{
		const FuncExpr *call = (const FuncExpr *) node;

		if (func_volatile(call->funcid) == PROVOLATILE_IMMUTABLE)
			return NIL;

		/* A set-returning SQL function may be inlined as a subquery. */
		if (call->funcretset && mlc_call_kind(call->funcid, NULL) == MLC_CALLS_SQL)
			return NIL;
		return call->args;
	}
	return NIL;
}

/* Walker: could the query get a better plan with the clock as a constant? */
static bool
needs_constant(Node *node, void *params)
{
	List	   *operands;

	if (node == NULL)
		return false;
	operands = unfolded_operands(node, params);
	foreach_ptr(Node, operand, operands)
	{
		if (!IsA(operand, Param) && needs_constant(operand, params))
			return true;
	}
	if (operands != NIL)
		return false;
	if (IsA(node, Param))
		return mlc_comparisons_is_clock(node, params);
	if (IsA(node, RangeTblEntry))
	{
		const RangeTblEntry *rte = (const RangeTblEntry *) node;

		return rte->rtekind == RTE_RELATION && is_divided_by_time(rte);
	}
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, needs_constant, params, QTW_EXAMINE_RTES_BEFORE);
	return expression_tree_walker(node, needs_constant, params);
}

/* The argument of fetch_for_planner(). */
typedef struct PassedParams
{
	ParamListInfo given;		/* the query's real parameters */
	MlcStableExprs *values;		/* the load's, with the times passed so far */
	bool		needs_constant; /* let the planner fold the clock */
} PassedParams;

/*
 * ParamFetchHook for the planner.  A parameter that holds the clock becomes a
 * mere estimate, or else the entry depends on the exact time.
 */
static ParamExternData *
fetch_for_planner(ParamListInfo params, int id, bool speculative, ParamExternData *value)
{
	const PassedParams *passed = params->paramFetchArg;
	ParamExternData space;

	if (passed->given->paramFetch != NULL)
		*value = *passed->given->paramFetch(passed->given, id, speculative, &space);
	else
		*value = passed->given->params[id - 1];
	if (mlc_stable_clock_of(passed->values, value) == NULL)
		return value;
	if (passed->needs_constant)
		mlc_stable_add_passed(passed->values);
	else
		value->pflags &= ~PARAM_FLAG_CONST;
	return value;
}

pg_attribute_hot ParamListInfo
mlc_clock_params_for_planner(Query *query, ParamListInfo params)
{
	PassedParams *passed;
	ParamListInfo wrapped;

	if (params == NULL || mlc_observations() == NULL)
		return params;
	if (mlc_observations()->values.passed == NIL)
		return params;
	if (MLC_FAULT_SKIP("passed-planner"))
		return params;
	passed = palloc(sizeof(PassedParams));
	passed->given = params;
	passed->values = &mlc_observations()->values;
	passed->needs_constant = needs_constant((Node *) query, params);
	if (MLC_FAULT_SKIP("passed-constant"))
		passed->needs_constant = false;
	wrapped = makeParamList(0);
	wrapped->paramFetch = fetch_for_planner;
	wrapped->paramFetchArg = passed;
	wrapped->numParams = params->numParams;
	return wrapped;
}
