/*-------------------------------------------------------------------------
 *
 * record/scan.c
 *	  Names what a scan reads by its own conditions.
 *
 * A condition is an equality, = ANY, or an OR of them.  Every row that the scan
 * returns has one of the condition's values, so these name all rows that matter.
 *
 * We must not raise an error or call a function that the plan would not.  So the
 * value of an index key is taken from the executor.  Any other is computed only if
 * nobody can notice that, or if the scan has returned a row and so has computed it
 * too.  Otherwise the next best condition names the rows, or the table is named.
 *
 * The other conditions are fallbacks, in case the best has too many values.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/skey.h"
#include "access/transam.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "record/columns.h"
#include "record/harmless.h"
#include "record/recording.h"
#include "record/scan.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define ARRAY_GUESS 10			/* elements of an array that is not known yet */
#define NOT_COMPUTED "The plan may not have computed the value of the equality."

/* column = value, or column = ANY (value) */
typedef struct Term
{
	MlcNamer	namer;
	Expr	   *value;
	bool		array;
	ScanKey		key;			/* where the executor keeps the value, or NULL */
	ExprState  *state;			/* NULL for a key, a constant or a parameter */
} Term;

typedef struct Condition
{
	List	   *terms;			/* joined by OR */
	bool		computed;		/* a row that passes has computed all values */
	bool		varies;			/* between rescans */
	double		share;			/* of the table; 0: not estimated yet */
	bool		collected;		/* "names" has all its values */
	MlcNames	names;			/* as a fallback */
} Condition;

static List *conditions_of(MlcReadScan *scan, List *found, List *quals, ScanKey keys);

/* ---- values ---- */

static bool
is_plain(const Expr *value)
{
	return IsA(value, Const) || IsA(value, Param);
}

static bool
depends_on_row(Node *node, void *context)
{
	if (node == NULL)
		return false;
	if (IsA(node, Var) || IsA(node, SubPlan))
		return true;
	return expression_tree_walker(node, depends_on_row, context);
}

static bool
has_executor_param(Node *node, void *context)
{
	if (node == NULL)
		return false;
	if (IsA(node, Param))
		return ((Param *) node)->paramkind != PARAM_EXTERN;
	return expression_tree_walker(node, has_executor_param, context);
}

/* Does the value stand in the statement or its parameters? */
static bool
is_given(Expr *value)
{
	if (!IsA(value, ArrayExpr))
		return is_plain(value) && !has_executor_param((Node *) value, NULL);
	foreach_ptr(Expr, element, ((ArrayExpr *) value)->elements)
	{
		if (!is_given(element))
			return false;
	}
	return true;
}

/* Can all values be had, even if the scan has returned no row? */
static bool
is_available(MlcReadScan *scan, Condition *condition)
{
	foreach_ptr(Term, term, condition->terms)
	{
		if (term->key == NULL && !mlc_harmless_expression(scan->table.node->ps.state, term->value))
			return false;
	}
	return true;
}

/* ---- choosing ---- */

static int
count_values(const Term *term)
{
	Const	   *constant = (Const *) term->value;
	ArrayType  *array;

	if (!term->array)
		return 1;
	if (IsA(term->value, ArrayExpr))
		return list_length(((ArrayExpr *) term->value)->elements);
	if (!IsA(constant, Const) || constant->constisnull)
		return ARRAY_GUESS;
	array = DatumGetArrayTypeP(constant->constvalue);
	return ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array));
}

static double
share_of(Condition *condition)
{
	if (condition->share > 0)
		return condition->share;
	foreach_ptr(Term, term, condition->terms)
		condition->share += count_values(term) / mlc_naming_distinct(&term->namer);
	return condition->share;
}

/* Inserts a condition behind those that are as selective, so index keys win ties. */
static List *
add_condition(List *conditions, Condition *condition)
{
	int			place = 0;

	if (condition == NULL)
		return conditions;
	while (place < list_length(conditions) && share_of(list_nth(conditions, place)) <= share_of(condition))
		place++;
	return list_insert_nth(conditions, place, condition);
}

/* ---- finding conditions ---- */

List *
mlc_scan_quals(PlanState *node)
{
	Relation	index = mlc_columns_index(node);
	List	   *quals = index ? RelationGetIndexPredicate(index) : NIL;

	if (IsA(node, IndexScanState))
		quals = list_concat(quals, ((IndexScan *) node->plan)->indexqualorig);
	else if (IsA(node, IndexOnlyScanState))
		quals = list_concat(quals, ((IndexOnlyScan *) node->plan)->indexqual);
	else if (IsA(node, BitmapHeapScanState))
		quals = list_concat_unique(mlc_scan_quals(outerPlanState(node)), ((BitmapHeapScan *) node->plan)->bitmapqualorig);
	return list_concat(quals, node->plan->qual);
}

static Condition *
equality(MlcReadScan *scan, Expr *column, Oid opno, Oid collation, Expr *value, bool array, ScanKey key)
{
	AttrNumber	attno = mlc_columns_resolve(scan->table.node, column);
	Term		term = {.array = array,.key = key};
	Condition  *condition;
	Oid			type;

	if (depends_on_row((Node *) value, NULL) ||
		(attno == InvalidAttrNumber && !mlc_watched_has_expressions(scan->table.node->ss_currentRelation)))
		return NULL;
	type = array ? get_base_element_type(exprType((Node *) value)) : exprType((Node *) value);
	while (IsA(value, RelabelType))
		value = ((RelabelType *) value)->arg;
	if (!is_plain(value) && contain_volatile_functions((Node *) value))
		return NULL;
	if (attno == InvalidAttrNumber)
	{
		if (!mlc_naming_init_expression(&term.namer, &scan->table, column, mlc_scan_quals(&scan->table.node->ps), opno, collation, type))
			return NULL;
	}
	else if (!mlc_naming_init(&term.namer, &scan->table, attno, opno, collation, type))
	{
		if (get_oprrest(opno) == F_EQSEL)
			scan->why = "Writers name no values for the type, operator or collation of the equality.";
		return NULL;
	}
	term.value = value;
	term.namer.given = is_given(value);

	/*
	 * For an index that cannot search arrays, the key holds one element at a
	 * time.
	 */
	if (array && key != NULL && !(key->sk_flags & SK_SEARCHARRAY))
		term.key = NULL;

	condition = palloc0(sizeof(Condition));
	condition->terms = list_make1(memcpy(palloc(sizeof(Term)), &term, sizeof(Term)));
	condition->computed = true;
	condition->varies = has_executor_param((Node *) value, NULL);
	return condition;
}

/* An OR, if each of its arms has a condition. */
static Condition *
disjunction(MlcReadScan *scan, List *arms)
{
	Condition  *condition = palloc0(sizeof(Condition));

	foreach_ptr(Expr, arm, arms)
	{
		List	   *found = conditions_of(scan, NIL, make_ands_implicit(arm), NULL);
		Condition  *best;

		if (found == NIL)
			return NULL;
		best = linitial(found);
		condition->terms = list_concat(condition->terms, best->terms);
		condition->varies |= best->varies;
	}
	return condition;
}

static Condition *
truth(MlcReadScan *scan, Expr *column, bool value)
{
	if (!IsA(column, Var))
		return NULL;
	return equality(scan, column, BooleanEqualOperator, InvalidOid, (Expr *) makeBoolConst(value, false), false, NULL);
}

static Condition *
condition_of(MlcReadScan *scan, Expr *qual, ScanKey key)
{
	if (is_opclause(qual) && list_length(((OpExpr *) qual)->args) == 2)
	{
		OpExpr	   *op = (OpExpr *) qual;
		int			column = depends_on_row(linitial(op->args), NULL) ? 0 : 1;

		return equality(scan, list_nth(op->args, column), op->opno, op->inputcollid,
						list_nth(op->args, 1 - column), false, key);
	}
	if (IsA(qual, ScalarArrayOpExpr) && ((ScalarArrayOpExpr *) qual)->useOr)
	{
		ScalarArrayOpExpr *op = (ScalarArrayOpExpr *) qual;

		return equality(scan, linitial(op->args), op->opno, op->inputcollid, lsecond(op->args), true, key);
	}
	if (is_orclause(qual))
		return disjunction(scan, ((BoolExpr *) qual)->args);
	if (is_notclause(qual))
		return truth(scan, get_notclausearg(qual), false);
	return truth(scan, qual, true);
}

/* Adds the conditions among quals.  "keys" is NULL, or has a scan key for each. */
static List *
conditions_of(MlcReadScan *scan, List *found, List *quals, ScanKey keys)
{
	for (int i = 0; i < list_length(quals); i++)
		found = add_condition(found, condition_of(scan, list_nth(quals, i), keys ? &keys[i] : NULL));
	return found;
}

static List *
index_conditions(MlcReadScan *scan, PlanState *node)
{
	List	   *found;

	switch (nodeTag(node))
	{
		case T_IndexScanState:
			found = conditions_of(scan, NIL, ((IndexScan *) node->plan)->indexqualorig,
								  ((IndexScanState *) node)->iss_ScanKeys);
			break;
		case T_IndexOnlyScanState:
			found = conditions_of(scan, NIL, ((IndexOnlyScan *) node->plan)->indexqual,
								  ((IndexOnlyScanState *) node)->ioss_ScanKeys);
			break;
		case T_BitmapIndexScanState:
			found = conditions_of(scan, NIL, ((BitmapIndexScan *) node->plan)->indexqualorig,
								  ((BitmapIndexScanState *) node)->biss_ScanKeys);
			break;
		case T_BitmapHeapScanState:
			if (IsA(outerPlanState(node), BitmapIndexScanState))
				return index_conditions(scan, outerPlanState(node));
			/* A BitmapAnd may stop before it has computed all keys. */
			return conditions_of(scan, NIL, ((BitmapHeapScan *) node->plan)->bitmapqualorig, NULL);
		default:
			return NIL;
	}
	return conditions_of(scan, found, RelationGetIndexPredicate(mlc_columns_index(node)), NULL);
}

/* An extension's index may give only some of the nearest rows, so one that fails the conditions can displace another. */
static bool
is_approximate(PlanState *node)
{
	return ((IsA(node, IndexScanState) && ((IndexScan *) node->plan)->indexorderby != NIL) ||
			(IsA(node, IndexOnlyScanState) && ((IndexOnlyScan *) node->plan)->indexorderby != NIL)) &&
		mlc_columns_index(node)->rd_rel->relam >= FirstNormalObjectId;
}

MlcReadScan *
mlc_scan_create(ScanState * node, Plan *consumer, int side, MlcMemo *memo)
{
	MlcReadScan *scan = palloc0(sizeof(MlcReadScan));
	Bitmapset  *read = mlc_memo_columns(memo, node->ps.plan);

	if (read == NULL)
	{
		read = mlc_columns_read(node, consumer, side);
		mlc_memo_keep_columns(memo, node->ps.plan, read);
	}
	mlc_naming_init_table(&scan->table, node, read);
	if (is_approximate(&node->ps))
		mlc_recording_add_table(scan->table.relation);
	scan->why = "No equality or join restricts the scan.";
	scan->conditions = conditions_of(scan, index_conditions(scan, &node->ps), node->ps.plan->qual, NULL);

	if (mlc_recording->conditions && scan->conditions != NIL && ((Condition *) linitial(scan->conditions))->varies)
		scan->names.most = MLC_SCAN_VALUES;

	/* Compile now: EXECUTE is checked for the role that starts the statement. */
	foreach_ptr(Condition, condition, scan->conditions)
	{
		foreach_ptr(Term, term, condition->terms)
		{
			if (term->key == NULL && !is_plain(term->value))
				term->state = ExecInitExpr(term->value, NULL);
		}
	}
	return scan;
}

double
mlc_scan_share(MlcReadScan *scan)
{
	Condition  *best;

	if (scan->conditions == NIL)
		return 1;
	best = linitial(scan->conditions);
	return best->varies ? 0 : share_of(best);
}

bool
mlc_scan_is_by_key(MlcReadScan *scan)
{
	if (scan->conditions == NIL)
		return false;
	foreach_ptr(Term, term, ((Condition *) linitial(scan->conditions))->terms)
	{
		if (term->namer.expression || !mlc_naming_is_unique(&term->namer))
			return false;
	}
	return true;
}

bool
mlc_scan_filters(MlcReadScan *scan)
{
	bool		exact = scan->conditions != NIL && ((Condition *) linitial(scan->conditions))->computed;

	return list_length(mlc_scan_quals(&scan->table.node->ps)) > (exact ? 1 : 0);
}

/* ---- naming ---- */

static void
name_elements(MlcNames *names, Term *term, Datum value)
{
	ArrayIterator elements = array_create_iterator(DatumGetArrayTypeP(value), 0, NULL);
	bool		isnull;

	while (!names->lost && array_iterate(elements, &value, &isnull))
		if (!isnull)
			mlc_naming_add(names, &term->namer, value);
	array_free_iterator(elements);
}

/* Uses the current memory context. */
static void
name_term(MlcNames *names, Term *term, ExprContext *context)
{
	Datum		value = 0;
	bool		isnull = true;

	if (IsA(term->value, Const))
	{
		value = ((Const *) term->value)->constvalue;
		isnull = ((Const *) term->value)->constisnull;
	}
	else if (IsA(term->value, Param))
	{
		if (!mlc_harmless_param(context->ecxt_estate, (Param *) term->value, &value, &isnull))
			elog(ERROR, "parameter of a recorded scan has no value");
	}
	else if (term->key != NULL)
	{
		value = term->key->sk_argument;
		isnull = (term->key->sk_flags & SK_ISNULL) != 0;
	}
	else
		value = ExecEvalExpr(term->state, context, &isnull);

	if (isnull)
		return;
	if (term->array)
		name_elements(names, term, value);
	else
		mlc_naming_add(names, &term->namer, value);
}

/* False if its values cannot be had.  "found": the scan has returned a row under them. */
static bool
name_condition(MlcNames *names, MlcReadScan *scan, Condition *condition, bool found)
{
	ExprContext *context = scan->table.node->ps.ps_ExprContext;
	MemoryContext caller;

	if (!(found && condition->computed) && !is_available(scan, condition))
		return false;

	/* The scan resets this memory at its next call, or its rescan. */
	caller = MemoryContextSwitchTo(context->ecxt_per_tuple_memory);
	foreach_ptr(Term, term, condition->terms)
		name_term(names, term, context);
	MemoryContextSwitchTo(caller);
	return true;
}

/* Returns whether a rescan may have other values. */
static bool
name_best(MlcReadScan *scan, bool found)
{
	foreach_ptr(Condition, condition, scan->conditions)
	{
		if (name_condition(&scan->names, scan, condition, found))
			return condition->varies && !scan->names.lost;
		scan->mixed = true;
	}
	scan->names.lost = scan->conditions == NIL ? scan->why : NOT_COMPUTED;
	return false;
}

bool
mlc_scan_name(MlcReadScan *scan, bool found)
{
	bool		again = false;

	if (!found && MLC_FAULT_SKIP("record-empty-scan"))
		return true;
	if (!scan->ran || scan->varies)
		scan->varies = name_best(scan, found);
	scan->ran = true;
	scan->found |= found;

	/*
	 * The values of a fallback that varies would be gone by the time that it
	 * is needed.
	 */
	for (int i = 1; i < list_length(scan->conditions); i++)
	{
		Condition  *condition = list_nth(scan->conditions, i);

		if (!condition->varies || condition->names.lost)
			continue;
		if (!name_condition(&condition->names, scan, condition, false))
			condition->names.lost = NOT_COMPUTED;
		again = !MLC_FAULT_SKIP("record-fallback-rescan");
	}
	return again || scan->varies;
}

void
mlc_scan_name_unseen(MlcReadScan *scan)
{
	List	   *fixed = NIL;

	foreach_ptr(Condition, condition, scan->conditions)
	{
		bool		given = !condition->varies;

		foreach_ptr(Term, term, condition->terms)
			given &= is_plain(term->value);
		if (given)
			fixed = lappend(fixed, condition);
	}
	memset(&scan->names, 0, sizeof(MlcNames));
	scan->ran = false;
	scan->conditions = fixed;
	scan->why = "It runs in parallel.";
	(void) mlc_scan_name(scan, false);
}

const MlcNames *
mlc_scan_names(MlcReadScan *scan, int fallback)
{
	Condition  *condition;

	if (fallback == 0)
		return &scan->names;
	if (fallback >= list_length(scan->conditions))
		return NULL;
	condition = list_nth(scan->conditions, fallback);
	if (!condition->varies && !condition->collected)
	{
		condition->collected = true;
		if (!MLC_FAULT_SKIP("record-fallback") && !name_condition(&condition->names, scan, condition, scan->found))
			condition->names.lost = NOT_COMPUTED;
	}
	return &condition->names;
}

List *
mlc_scan_values(const MlcReadScan *scan)
{
	List	   *all = list_copy(scan->joined);

	for (int i = scan->mixed; i < list_length(scan->conditions); i++)
	{
		Condition  *condition = list_nth(scan->conditions, i);
		MlcScanValues values = {.names = i == 0 ? &scan->names : &condition->names};

		foreach_ptr(Term, term, condition->terms)
			values.columns = list_append_unique_int(values.columns, term->namer.expression ? InvalidAttrNumber : term->namer.attno);
		if (condition->varies && !list_member_int(values.columns, InvalidAttrNumber))
			all = lappend(all, memcpy(palloc(sizeof(values)), &values, sizeof(values)));
	}
	return all;
}
