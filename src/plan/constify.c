/*-------------------------------------------------------------------------
 *
 * plan/constify.c
 *	  Puts constants in place of what is fixed for one run of a statement.
 *
 * Such a value follows from the entry's key and from what the load has read, so it holds as long as
 * the entry does.  That of an index key is taken from the executor.  Any other is computed once more,
 * unless that would call a function of a user which the scan has not called.
 *
 * Must not: raise an error or send a message that the statement would not.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "analysis/sandbox.h"
#include "analysis/stable_exprs.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "depend/budget.h"
#include "depend/keyed_settings.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "plan/constify.h"
#include "plan/execstate.h"
#include "plan/scan_columns.h"
#include "rule/opaque.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"

#define LARGEST_CONSTANT 65536	/* bytes */
#define REMEMBERED 32			/* values, for the other partitions */

typedef struct Reduction
{
	MlcConstifier *fixed;
	ScanState  *scan;
	Expr	   *expr;			/* that is being computed */
	Const	   *value;
	bool		failed;
} Reduction;

static bool
find_params(PlanState *node, void *arg)
{
	MlcConstifier *fixed = arg;
	int			rescan = -1;

	/* This one has no value, and only tells nodes to begin again. */
	if (IsA(node, GatherState))
		rescan = ((Gather *) node->plan)->rescan_param;
	else if (IsA(node, GatherMergeState))
		rescan = ((GatherMerge *) node->plan)->rescan_param;
	if (rescan >= 0)
		fixed->params = bms_add_member(fixed->params, rescan);

	foreach_ptr(SubPlanState, init, node->initPlan)
	{
		if (!mlc_constify_is_node(fixed, init->planstate))
			continue;
		fixed->initplans = list_append_unique_ptr(fixed->initplans, init->planstate);
		for (int i = 0; i < list_length(init->subplan->setParam); i++)
			fixed->params = bms_add_member(fixed->params, list_nth_int(init->subplan->setParam, i));
	}
	return mlc_budget_is_spent() || planstate_tree_walker(node, find_params, fixed);
}

MlcConstifier *
mlc_constify_create(PlanState *root)
{
	MlcConstifier *fixed = palloc0(sizeof(MlcConstifier));
	const MlcKeyedSettings *settings = mlc_keyed_settings();

	fixed->estate = root->state;
	(void) find_params(root, fixed);
	for (int i = 0; i < settings->count; i++)
	{
		const struct config_generic *setting = settings->all[i];

		if (setting->stack == NULL || setting->stack->state != GUC_SAVE || MLC_FAULT_SKIP("recheck-settings"))
			continue;
		if (strcmp(setting->name, "search_path") == 0)
			fixed->own_path = true;
		else
			fixed->own_settings = true;
	}
	return fixed;
}

bool
mlc_constify_is_node(const MlcConstifier *fixed, const PlanState *node)
{
	return bms_is_subset(node->plan->extParam, fixed->params) || MLC_FAULT_SKIP("recheck-correlated");
}

/* ---- values ---- */

static bool
varies(Node *node, void *arg)
{
	const MlcConstifier *fixed = arg;

	if (node == NULL)
		return false;
	if (IsA(node, Param))
		return ((Param *) node)->paramkind != PARAM_EXTERN && !bms_is_member(((Param *) node)->paramid, fixed->params);
	return IsA(node, Var) || IsA(node, SubPlan) || IsA(node, CaseTestExpr) || expression_tree_walker(node, varies, arg);
}

static Node *
bind_params(Node *node, void *arg)
{
	Reduction  *reduction = arg;
	Datum		value;
	bool		isnull;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Param))
		return expression_tree_mutator(node, bind_params, arg);
	if (mlc_execstate_param(reduction->fixed->estate, (Param *) node, &value, &isnull))
		return (Node *) mlc_stable_constant(node, value, isnull);
	reduction->failed = true;
	return node;
}

static bool
may_be_noticed(Oid function, void *arg)
{
	return func_volatile(function) == PROVOLATILE_VOLATILE || (function >= FirstNormalObjectId && !mlc_opaque_is_pure(function));
}

static bool
has_new_call(Node *node, void *scan)
{
	if (node == NULL)
		return false;
	if (check_functions_in_node(node, may_be_noticed, NULL) && !mlc_execstate_has_called(scan, node))
		return !MLC_FAULT_SKIP("recheck-uncalled");
	return expression_tree_walker(node, has_new_call, scan);
}

static void
compute(void *arg)
{
	Reduction  *reduction = arg;
	Node	   *node = (Node *) reduction->expr;

	/* A volatile function may see newer rows, and take another branch. */
	XactReadOnly = true;
	reduction->value = (Const *) evaluate_expr(reduction->expr, exprType(node), exprTypmod(node), exprCollation(node));
}

/* NULL if it cannot be had. */
static Const *
value_of(MlcConstifier *fixed, ScanState * scan, Expr *expr)
{
	Reduction	reduction = {fixed, scan, expr, NULL, false};
	Expr	   *bound = (Expr *) bind_params((Node *) expr, &reduction);

	if (IsA(bound, Const))
		return (Const *) bound;
	for (int i = 0; i < list_length(fixed->expressions); i++)
		if (equal(list_nth(fixed->expressions, i), expr))
			return list_nth(fixed->values, i);
	reduction.value = mlc_execstate_find_key(&scan->ps, expr);
	if (reduction.value != NULL || reduction.failed || has_new_call((Node *) expr, scan))
		return reduction.value;

	reduction.expr = bound;
	(void) mlc_sandbox_try(compute, &reduction);
	if (list_length(fixed->expressions) < REMEMBERED)
	{
		fixed->expressions = lappend(fixed->expressions, expr);
		fixed->values = lappend(fixed->values, reduction.value);
	}
	return reduction.value;
}

/* ---- what is left to the reader ---- */

/* The number of an anonymous row type means another type in each session. */
static bool
can_keep(const Const *value)
{
	return value != NULL &&
		(value->constisnull || (value->consttype != RECORDOID && value->consttype != RECORDARRAYOID &&
								datumGetSize(value->constvalue, value->constbyval, value->constlen) <= LARGEST_CONSTANT));
}

static bool
is_impure(Oid function, void *arg)
{
	char		volatility = func_volatile(function);

	if ((!mlc_opaque_is_pure(function) && !MLC_FAULT_SKIP("recheck-pure")) || volatility == PROVOLATILE_VOLATILE)
		return true;

	/*
	 * The output of float8 and bytea reads settings and is labelled
	 * immutable, so only tests and what is leakproof pass.
	 */
	return ((MlcConstifier *) arg)->own_settings &&
		(volatility != PROVOLATILE_IMMUTABLE || (get_func_rettype(function) != BOOLOID && !get_func_leakproof(function)));
}

/* Such as to_json(), which looks for a cast. */
static bool
may_call_users_code(const FuncExpr *call)
{
	foreach_ptr(Node, argument, call->args)
	{
		if (exprType(argument) >= FirstNormalObjectId || exprType(argument) == RECORDOID)
			return call->funcid < FirstNormalObjectId && func_volatile(call->funcid) != PROVOLATILE_IMMUTABLE;
	}
	return false;
}

static bool
is_pure(MlcConstifier *fixed, Node *node)
{
	switch (nodeTag(node))
	{
		case T_Var:
			return ((Var *) node)->varattno > 0;
		case T_FuncExpr:
			return !may_call_users_code((FuncExpr *) node) && !check_functions_in_node(node, is_impure, fixed);
		case T_CoerceViaIO:
			/* The input and output of regconfig and its kin search the path. */
			return !(fixed->own_path && contain_mutable_functions(node)) && !check_functions_in_node(node, is_impure, fixed);
		case T_ArrayCoerceExpr:
		case T_ArrayExpr:
		case T_BoolExpr:
		case T_BooleanTest:
		case T_CaseExpr:
		case T_CaseTestExpr:
		case T_CoalesceExpr:
		case T_DistinctExpr:
		case T_FieldSelect:
		case T_MinMaxExpr:
		case T_NullIfExpr:
		case T_NullTest:
		case T_OpExpr:
		case T_RelabelType:
		case T_RowCompareExpr:
		case T_ScalarArrayOpExpr:
		case T_SubscriptingRef:
			return !check_functions_in_node(node, is_impure, fixed);
		default:
			return false;
	}
}

static Node *
reduce(Node *node, void *arg)
{
	Reduction  *reduction = arg;

	reduction->failed |= mlc_budget_is_spent();
	if (node == NULL || reduction->failed)
		return node;
	if (IsA(node, List) || IsA(node, CaseWhen))
		return expression_tree_mutator(node, reduce, arg);
	if (!varies(node, reduction->fixed))
	{
		Const	   *value = value_of(reduction->fixed, reduction->scan, (Expr *) node);

		reduction->failed = !can_keep(value);
		return (Node *) value;
	}
	reduction->failed = !is_pure(reduction->fixed, node);
	return expression_tree_mutator(node, reduce, arg);
}

Expr *
mlc_constify_reduce(MlcConstifier *fixed, ScanState * scan, Expr *expr)
{
	Reduction	reduction = {.fixed = fixed,.scan = scan};
	Node	   *reduced = reduce(mlc_columns_as_stored(scan, (Node *) expr), &reduction);

	return reduction.failed ? NULL : (Expr *) reduced;
}

Const *
mlc_constify_constant(MlcConstifier *fixed, ScanState * scan, Expr *expr)
{
	Expr	   *reduced = mlc_constify_reduce(fixed, scan, expr);

	if (reduced == NULL || !IsA(reduced, Const))
		return NULL;
	return (Const *) reduced;
}

static bool
has_impure(Node *node, void *fixed)
{
	return node != NULL && ((!IsA(node, Const) && !IsA(node, List) && !is_pure(fixed, node)) || expression_tree_walker(node, has_impure, fixed));
}

bool
mlc_constify_is_pure(MlcConstifier *fixed, Expr *expr)
{
	return !has_impure((Node *) expr, fixed);
}
