/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/constify.c
 *	  Puts constants in place of what is fixed for one run of a statement.
 *
 * A recheck tests written rows against the quals of a load, in another session and without the
 * plan.  So each part of a qual that does not depend on the row must become a constant, and the
 * rest must be pure: computable from the row alone, by any session that has the load's key.
 *
 * A fixed value follows from the entry's key and from what the load has read, so the value holds
 * as long as the entry does.  That of an index key is taken from the executor.  Any other is
 * computed once more in the sandbox, unless that would call a function of a user which the scan
 * has not called.
 *
 * Locks: none of ours.  Must not: raise an error or send a message that the statement would not.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/recording/analysis/sandbox.h"
#include "queries/recording/analysis/stable_exprs.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/plan/constify.h"
#include "queries/recording/plan/current_date.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/scan_columns.h"
#include "rule/opaque.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"

#define MAX_CONSTANT_BYTES 65536

/* Computed values are kept, since each partition's scan repeats the quals. */
#define MAX_CACHED_VALUES 32

/* The state of a walk over one expression. */
typedef struct Reduction
{
	MlcConstifier *constifier;
	ScanState  *scan;			/* whose expression is walked */
	Expr	   *expr;			/* input of evaluate_read_only() */
	Const	   *value;			/* its output, or NULL after an error */
	bool		failed;			/* the walk's result must not be used */
} Reduction;

/*
 * Collects the executor parameters that keep one value for the whole run: the outputs of
 * initplans that depend only on such parameters.
 */
static bool
find_fixed_params(PlanState *node, void *arg)
{
	MlcConstifier *constifier = arg;
	int			rescan = -1;

	/* A rescan parameter has no value, and only restarts nodes. */
	if (IsA(node, GatherState))
		rescan = ((Gather *) node->plan)->rescan_param;
	else if (IsA(node, GatherMergeState))
		rescan = ((GatherMerge *) node->plan)->rescan_param;
	if (rescan >= 0)
		constifier->params = bms_add_member(constifier->params, rescan);

	foreach_ptr(SubPlanState, init, node->initPlan)
	{
		const List *outputs = init->subplan->setParam;

		if (!mlc_constify_is_fixed_node(constifier, init->planstate))
			continue;
		constifier->initplans = list_append_unique_ptr(constifier->initplans, init->planstate);
		for (int i = 0; i < list_length(outputs); i++)
			constifier->params = bms_add_member(constifier->params, list_nth_int(outputs, i));
	}
	return mlc_budget_is_spent() || planstate_tree_walker(node, find_fixed_params, constifier);
}

MlcConstifier *
mlc_constify_create(PlanState *root)
{
	MlcConstifier *constifier = palloc0(sizeof(MlcConstifier));
	const MlcKeyedSettings *settings = mlc_keyed_settings();

	constifier->estate = root->state;
	(void) find_fixed_params(root, constifier);
	for (int i = 0; i < settings->count; i++)
	{
		const struct config_generic *setting = settings->all[i];

		/* A recheck does not run under the SET clauses of functions. */
		if (setting->stack == NULL || setting->stack->state != GUC_SAVE)
			continue;
		if (MLC_FAULT_SKIP("recheck-settings"))
			continue;
		if (strcmp(setting->name, "search_path") == 0)
			constifier->path_overridden = true;
		else
			constifier->settings_overridden = true;
	}
	return constifier;
}

bool
mlc_constify_is_fixed_node(const MlcConstifier *constifier, const PlanState *node)
{
	if (bms_is_subset(node->plan->extParam, constifier->params))
		return true;
	if (MLC_FAULT_SKIP("recheck-correlated"))
		return true;
	return false;
}

/* ---- values ---- */

/* May the expression have another value for another row or rescan? */
static bool
varies_during_run(Node *node, void *arg)
{
	const MlcConstifier *constifier = arg;

	if (node == NULL)
		return false;
	if (IsA(node, Param))
	{
		const Param *param = (const Param *) node;

		if (param->paramkind == PARAM_EXTERN)
			return false;
		return !bms_is_member(param->paramid, constifier->params);
	}
	if (IsA(node, Var) || IsA(node, SubPlan) || IsA(node, CaseTestExpr))
		return true;
	return expression_tree_walker(node, varies_during_run, arg);
}

/* Replaces parameters with their values.  Fails the reduction if a value is not known. */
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
	if (mlc_execstate_param(reduction->constifier->estate, (Param *) node, &value, &isnull))
		return (Node *) mlc_stable_constant(node, value, isnull);
	reduction->failed = true;
	return node;
}

static bool
may_have_effects(Oid function, void *arg)
{
	if (func_volatile(function) == PROVOLATILE_VOLATILE)
		return true;
	return function >= FirstNormalObjectId && !mlc_opaque_is_pure(function);
}

/* Would the expression make a call that may have effects, and that the scan has not made? */
static bool
has_new_call(Node *node, void *scan)
{
	if (node == NULL)
		return false;
	if (check_functions_in_node(node, may_have_effects, NULL) &&
		!mlc_execstate_has_called(scan, node))
	{
		if (MLC_FAULT_SKIP("recheck-uncalled"))
			return false;
		return true;
	}
	return expression_tree_walker(node, has_new_call, scan);
}

/* A callback for mlc_sandbox_try(). */
static void
evaluate_read_only(void *arg)
{
	Reduction  *reduction = arg;
	Node	   *node = (Node *) reduction->expr;

	/* A volatile function may see newer rows, and take another branch. */
	XactReadOnly = true;
	reduction->value = (Const *) evaluate_expr(reduction->expr, exprType(node), exprTypmod(node),
											   exprCollation(node));
}

/* Returns the value of an expression that does not vary, or NULL if none can be had safely. */
static Const *
fixed_value(MlcConstifier *constifier, ScanState *scan, Expr *expr)
{
	Reduction	reduction = {constifier, scan, expr, NULL, false};
	Expr	   *bound = (Expr *) bind_params((Node *) expr, &reduction);

	if (IsA(bound, Const))
		return (Const *) bound;

	Assert(list_length(constifier->expressions) == list_length(constifier->values));
	for (int i = 0; i < list_length(constifier->expressions); i++)
		if (equal(list_nth(constifier->expressions, i), expr))
			return list_nth(constifier->values, i);
	reduction.value = mlc_execstate_find_key(&scan->ps, expr);
	if (reduction.value != NULL)
		return reduction.value;
	if (reduction.failed || has_new_call((Node *) expr, scan))
		return NULL;

	reduction.expr = mlc_current_date_replace(bound);
	(void) mlc_sandbox_try(evaluate_read_only, &reduction);
	if (list_length(constifier->expressions) < MAX_CACHED_VALUES)
	{
		constifier->expressions = lappend(constifier->expressions, expr);
		constifier->values = lappend(constifier->values, reduction.value);
	}
	return reduction.value;
}

/* ---- what is left to the recheck ---- */

/* May this constant be stored with an entry? */
static bool
can_keep(const Const *value)
{
	Size		size;

	if (value == NULL)
		return false;
	if (value->constisnull)
		return true;

	/* The typmod of an anonymous record means another type in each session. */
	if (value->consttype == RECORDOID || value->consttype == RECORDARRAYOID)
		return false;
	size = datumGetSize(value->constvalue, value->constbyval, value->constlen);
	return size <= MAX_CONSTANT_BYTES;
}

/* May the function have effects, or give a recheck another result than it gave the load? */
static bool
is_impure_function(Oid function, void *arg)
{
	const MlcConstifier *constifier = arg;
	char		volatility = func_volatile(function);

	if (!mlc_opaque_is_pure(function))
	{
		if (!MLC_FAULT_SKIP("recheck-pure"))
			return true;
	}
	if (volatility == PROVOLATILE_VOLATILE)
		return true;
	if (!constifier->settings_overridden)
		return false;
	if (volatility != PROVOLATILE_IMMUTABLE)
		return true;

	/*
	 * The output of float8 and bytea reads settings and is labelled
	 * immutable, so only predicates and leakproof functions pass.
	 */
	return get_func_rettype(function) != BOOLOID && !get_func_leakproof(function);
}

/* A built-in function may run the code of a user's type, as to_json() runs a cast. */
static bool
may_call_users_code(const FuncExpr *call)
{
	foreach_ptr(Node, argument, call->args)
	{
		if (exprType(argument) >= FirstNormalObjectId || exprType(argument) == RECORDOID)
			return call->funcid < FirstNormalObjectId &&
				func_volatile(call->funcid) != PROVOLATILE_IMMUTABLE;
	}
	return false;
}

/* Can a recheck compute this node, given its arguments?  Unknown kinds of node are not pure. */
static bool
is_pure_node(MlcConstifier *constifier, Node *node)
{
	switch (nodeTag(node))
	{
		case T_Var:
			return ((Var *) node)->varattno > 0;
		case T_FuncExpr:
			if (may_call_users_code((FuncExpr *) node))
				return false;
			break;
		case T_CoerceViaIO:
			/* The input and output of regconfig and its kin search the path. */
			if (constifier->path_overridden && contain_mutable_functions(node))
				return false;
			break;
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
			break;
		default:
			return false;
	}
	return !check_functions_in_node(node, is_impure_function, constifier);
}

/* Replaces the largest fixed subexpressions with constants, and checks that the rest is pure. */
static Node *
reduce_mutator(Node *node, void *arg)
{
	Reduction  *reduction = arg;

	if (mlc_budget_is_spent())
		reduction->failed = true;
	if (node == NULL || reduction->failed)
		return node;

	/* These two nodes have no value of their own. */
	if (IsA(node, List) || IsA(node, CaseWhen))
		return expression_tree_mutator(node, reduce_mutator, arg);
	if (!varies_during_run(node, reduction->constifier))
	{
		Const	   *value = fixed_value(reduction->constifier, reduction->scan, (Expr *) node);

		reduction->failed = !can_keep(value);
		return (Node *) value;
	}
	reduction->failed = !is_pure_node(reduction->constifier, node);
	return expression_tree_mutator(node, reduce_mutator, arg);
}

Expr *
mlc_constify_reduce(MlcConstifier *constifier, ScanState *scan, Expr *expr)
{
	Reduction	reduction = {.constifier = constifier,.scan = scan};
	Node	   *reduced = reduce_mutator(mlc_columns_as_stored(scan, (Node *) expr), &reduction);

	if (reduction.failed)
		return NULL;
	return (Expr *) reduced;
}

Const *
mlc_constify_constant(MlcConstifier *constifier, ScanState *scan, Expr *expr)
{
	Expr	   *reduced = mlc_constify_reduce(constifier, scan, expr);

	if (reduced == NULL || !IsA(reduced, Const))
		return NULL;
	return (Const *) reduced;
}

static bool
has_impure_node(Node *node, void *constifier)
{
	bool		needs_check;

	if (node == NULL)
		return false;
	needs_check = !IsA(node, Const) && !IsA(node, List);
	if (needs_check && !is_pure_node(constifier, node))
		return true;
	return expression_tree_walker(node, has_impure_node, constifier);
}

bool
mlc_constify_is_pure(MlcConstifier *constifier, Expr *expr)
{
	return !has_impure_node((Node *) expr, constifier);
}
