/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/undetermined.c
 *	  Finds plans that can give different results for the same contents of their tables.
 *
 * Rows reach a node in an order that depends on the plan, on workers, and on where the rows lie.
 * That order shows if a node keeps only some rows, numbers them, folds them with an operation
 * that does not commute, or picks one of several equal values.  In doubt a plan is undetermined.
 *
 * Locks: the caller holds those of the statement's tables.  Must not: take a plan for determined
 * without proof, since mlcache.result_verify would raise a false alarm.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/ties.h"
#include "queries/recording/plan/undetermined.h"
#include "queries/recording/plan/walker.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

typedef struct UndeterminedSearch
{
	PlannedStmt *stmt;
	Plan	   *plan;			/* the node whose expressions are searched */
	bool		found;			/* the node is undetermined */
} UndeterminedSearch;

/* These built-in aggregates ignore the order of their input, unless they round it as floats. */
static const char *const commutative_aggregates[] = {
	"avg", "bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "count", "every",
	"stddev", "stddev_pop", "stddev_samp", "sum", "var_pop", "var_samp", "variance"
};

/* ---- expressions ---- */

bool
mlc_undetermined_commutes(Oid function, Oid result_type, const Expr *argument)
{
	const char *name;

	if (function >= FirstGenbkiObjectId)
		return false;
	if (result_type == FLOAT4OID || result_type == FLOAT8OID)
		return false;
	name = get_func_name(function);

	/* These two return any one of several equal values. */
	if (strcmp(name, "min") == 0 || strcmp(name, "max") == 0)
		return mlc_ties_are_identical(argument);
	for (int i = 0; i < (int) lengthof(commutative_aggregates); i++)
		if (strcmp(name, commutative_aggregates[i]) == 0)
			return true;
	return false;
}

static bool
aggregate_is_undetermined(const UndeterminedSearch *search, const Aggref *call)
{
	const Expr *first = NULL;
	Oid			result_type = get_func_rettype(call->aggfnoid);
	Bitmapset  *keys = NULL;
	bool		sorts_by_all = true;

	Assert(IsA(search->plan, Agg));
	if (call->args != NIL)
		first = linitial_node(TargetEntry, call->args)->expr;

	/* The partial aggregate below has the real arguments. */
	if (DO_AGGSPLIT_COMBINE(call->aggsplit))
		return false;

	/* DISTINCT keeps either of 1.0 and 1.00, which only a count hides. */
	if (call->aggdistinct == NIL || call->aggfnoid == F_COUNT_ANY)
	{
		if (mlc_undetermined_commutes(call->aggfnoid, result_type, first))
			return false;
	}

	/* The call's own ORDER BY or DISTINCT may leave no choice. */
	foreach_ptr(TargetEntry, argument, call->args)
	{
		bool		is_sort_key;

		is_sort_key = argument->ressortgroupref != 0 && mlc_ties_are_identical(argument->expr);
		if (!is_sort_key && !IsA(argument->expr, Const))
			sorts_by_all = false;
		if (is_sort_key && IsA(argument->expr, Var))
			keys = bms_add_member(keys, ((Var *) argument->expr)->varattno);
	}
	return !sorts_by_all && mlc_ties_possible(search->stmt, outerPlan(search->plan), keys);
}

static bool
window_is_undetermined(const UndeterminedSearch *search, const WindowFunc * call)
{
	const		WindowAgg *window = (const WindowAgg *) search->plan;
	const Expr *first = NULL;
	bool		counts_rows = (window->frameOptions & FRAMEOPTION_ROWS) != 0;
	Plan	   *input = outerPlan(window);
	Bitmapset  *keys;

	Assert(IsA(window, WindowAgg));
	if (call->args != NIL)
		first = linitial(call->args);

	/* Ranks, and frames that do not count rows, treat tied rows alike. */
	if (call->winfnoid == F_RANK_ || call->winfnoid == F_DENSE_RANK_)
		return false;
	if (!counts_rows && mlc_undetermined_commutes(call->winfnoid, call->wintype, first))
		return false;
	keys = mlc_ties_add_keys(NULL, input, window->partColIdx, window->partNumCols);
	keys = mlc_ties_add_keys(keys, input, window->ordColIdx, window->ordNumCols);
	return mlc_ties_possible(search->stmt, input, keys);
}

/*
 * Looks for aggregates, window functions and ARRAY(SELECT ...) that show the order of their
 * input.  A call outside the node that computes it has an unknown input, and counts as
 * undetermined.
 */
static bool
search_expression(Node *node, void *arg)
{
	UndeterminedSearch *search = arg;

	if (node == NULL || search->found)
		return search->found;
	if (IsA(node, Aggref))
		search->found = !IsA(search->plan, Agg) ||
			aggregate_is_undetermined(search, (Aggref *) node);
	else if (IsA(node, WindowFunc))
		search->found = !IsA(search->plan, WindowAgg) ||
			window_is_undetermined(search, (WindowFunc *) node);
	else if (IsA(node, SubPlan) && ((SubPlan *) node)->subLinkType == ARRAY_SUBLINK)
	{
		Plan	   *elements = exec_subplan_get_plan(search->stmt, (SubPlan *) node);

		search->found = mlc_ties_possible_in_order(search->stmt, elements);
	}
	return expression_tree_walker(node, search_expression, search);
}

/* ---- nodes ---- */

/* A group shows the key of whichever row came first. */
static bool
key_is_undetermined(const Plan *input, const AttrNumber *columns, int count)
{
	for (int i = 0; i < count; i++)
		if (!mlc_ties_are_identical_in(input, columns[i]))
			return true;
	return false;
}

static bool
groups_are_undetermined(const Agg * agg)
{
	foreach_ptr(Agg, grouping_set, agg->chain)
	{
		if (key_is_undetermined(outerPlan(agg), grouping_set->grpColIdx, grouping_set->numCols))
			return true;
	}
	return key_is_undetermined(outerPlan(agg), agg->grpColIdx, agg->numCols);
}

/* A set operation groups by all its columns. */
static bool
set_is_undetermined(const Plan *plan)
{
	foreach_ptr(TargetEntry, target, plan->targetlist)
	{
		if (!mlc_ties_are_identical(target->expr))
			return true;
	}
	return false;
}

/* Does the scan number or pair the rows of a user's function, which may come in any order? */
static bool
shows_order_of_function(const FunctionScan *scan)
{
	if (!scan->funcordinality && list_length(scan->functions) == 1)
		return false;
	foreach_ptr(RangeTblFunction, function, scan->functions)
	{
		if (!IsA(function->funcexpr, FuncExpr))
			return true;
		if (((FuncExpr *) function->funcexpr)->funcid >= FirstNormalObjectId)
			return true;
	}
	return false;
}

/* Does a select list pair the rows of a user's set-returning function with those of another? */
static bool
pairs_rows_of_function(const Plan *plan)
{
	int			sets = 0;
	bool		has_users = false;

	foreach_ptr(TargetEntry, target, plan->targetlist)
	{
		if (!expression_returns_set((Node *) target->expr))
			continue;
		sets++;
		if (!IsA(target->expr, FuncExpr))
			has_users = true;
		else if (((FuncExpr *) target->expr)->funcid >= FirstNormalObjectId)
			has_users = true;
	}
	return sets > 1 && has_users;
}

/* Judges what the node itself does with its input, apart from its expressions. */
static bool
node_is_undetermined(const PlannedStmt *stmt, Plan *plan)
{
	switch (nodeTag(plan))
	{
		case T_Limit:
		case T_Unique:
			return mlc_ties_possible_in_order(stmt, outerPlan(plan));
		case T_Agg:
			return groups_are_undetermined((Agg *) plan);
		case T_Group:
			return key_is_undetermined(outerPlan(plan), ((Group *) plan)->grpColIdx,
									   ((Group *) plan)->numCols);
		case T_SetOp:
			return set_is_undetermined(plan);
		case T_RecursiveUnion:
			return ((RecursiveUnion *) plan)->numCols > 0 && set_is_undetermined(plan);
		case T_ProjectSet:
			return pairs_rows_of_function(plan);
		case T_FunctionScan:
			return shows_order_of_function((FunctionScan *) plan);
		default:
			/* A search for the nearest rows may be approximate. */
			return mlc_execstate_index_search(plan).distances != NIL;
	}
}

bool
mlc_undetermined(PlannedStmt *stmt, const Plan *exempt)
{
	foreach_ptr(Plan, plan, mlc_walker_plans(stmt))
	{
		UndeterminedSearch search = {.stmt = stmt,.plan = plan};

		CHECK_FOR_INTERRUPTS();
		search.found = plan != exempt && node_is_undetermined(stmt, plan);
		(void) search_expression((Node *) plan->initPlan, &search);
		mlc_walker_walk_node(plan, search_expression, &search);
		if (search.found)
			return true;
	}
	return false;
}
