/*-------------------------------------------------------------------------
 *
 * follow/scan.c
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

#include "access/transam.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "depend/budget.h"
#include "depend/recording.h"
#include "executor/executor.h"
#include "follow/scan.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "plan/execstate.h"
#include "plan/safe_eval.h"
#include "plan/scan_columns.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define ARRAY_GUESS 10			/* elements of an array that is not known yet */
#define NOT_COMPUTED "The plan may not have computed the value of the equality."

/* Where the executor keeps the value of an index qual. */
typedef struct KeyPlace
{
	const PlanState *node;		/* NULL: nowhere */
	int			position;
} KeyPlace;

/* column = value, or column = ANY (value) */
typedef struct Term
{
	MlcTagger	namer;
	Expr	   *value;
	bool		array;
	KeyPlace	key;
	ExprState  *state;			/* NULL for a key, a constant or a parameter */
} Term;

typedef struct Condition
{
	List	   *terms;			/* joined by OR */
	bool		computed;		/* a row that passes has computed all values */
	bool		varies;			/* between rescans */
	double		share;			/* of the table; 0: not estimated yet */
	bool		collected;		/* "names" has all its values */
	MlcTagSet	names;			/* as a fallback */
} Condition;

static List *conditions_of(MlcReadScan *scan, List *found, List *quals, const PlanState *index);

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

/* Gets a value that need not be computed.  False if this process does not have it. */
static bool
read_value(const Term *term, EState *estate, Datum *value, bool *isnull)
{
	Assert(term->state == NULL);
	if (IsA(term->value, Const))
	{
		*value = ((Const *) term->value)->constvalue;
		*isnull = ((Const *) term->value)->constisnull;
		return true;
	}
	if (IsA(term->value, Param))
		return mlc_execstate_param(estate, (Param *) term->value, value, isnull);
	return mlc_execstate_key(term->key.node, term->key.position, value, isnull);
}

/* Can all values be had?  "found": the scan has returned a row under them. */
static bool
is_available(MlcReadScan *scan, Condition *condition, bool found)
{
	EState	   *estate = scan->table.node->ps.state;
	bool		plan_has_computed = found && condition->computed;

	foreach_ptr(Term, term, condition->terms)
	{
		Datum		value;
		bool		isnull;

		if (term->state == NULL)
		{
			if (!read_value(term, estate, &value, &isnull))
				return false;
		}
		else if (!plan_has_computed && !mlc_safe_eval_expression(estate, term->value))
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
		condition->share += count_values(term) / mlc_tagging_distinct(&term->namer);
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
	Relation	index = mlc_execstate_index(node);
	List	   *quals = index ? RelationGetIndexPredicate(index) : NIL;

	if (IsA(node, BitmapHeapScanState))
		quals = list_concat_unique(mlc_scan_quals(outerPlanState(node)), mlc_execstate_bitmap_quals(node->plan));
	else if (!IsA(node, BitmapIndexScanState))
		quals = list_concat(quals, mlc_execstate_index_search(node->plan).quals);
	return list_concat(quals, node->plan->qual);
}

static Condition *
equality(MlcReadScan *scan, Expr *column, Oid opno, Oid collation, Expr *value, bool array, KeyPlace key)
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
		if (!mlc_tagging_init_expression(&term.namer, &scan->table, column, mlc_scan_quals(&scan->table.node->ps), opno, collation, type))
			return NULL;
	}
	else if (!mlc_tagging_init(&term.namer, &scan->table, attno, opno, collation, type))
	{
		if (get_oprrest(opno) == F_EQSEL)
			scan->why = "Writers name no values for the type, operator or collation of the equality.";
		return NULL;
	}
	term.value = value;
	term.namer.given = is_given(value);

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
	const KeyPlace nowhere = {0};

	if (!IsA(column, Var))
		return NULL;
	return equality(scan, column, BooleanEqualOperator, InvalidOid, (Expr *) makeBoolConst(value, false), false, nowhere);
}

static Condition *
condition_of(MlcReadScan *scan, Expr *qual, KeyPlace key)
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

/* Adds the conditions among quals.  "index" is NULL, or the node whose index quals they are. */
static List *
conditions_of(MlcReadScan *scan, List *found, List *quals, const PlanState *index)
{
	for (int i = 0; i < list_length(quals) && !mlc_budget_is_spent(); i++)
	{
		KeyPlace	key = {NULL, i};

		if (index != NULL && mlc_execstate_keeps_key(index, i))
			key.node = index;
		found = add_condition(found, condition_of(scan, list_nth(quals, i), key));
	}
	return found;
}

static List *
index_conditions(MlcReadScan *scan, PlanState *node)
{
	List	   *found;

	if (IsA(node, BitmapHeapScanState) && IsA(outerPlanState(node), BitmapIndexScanState))
		node = outerPlanState(node);
	if (mlc_execstate_index(node) == NULL)
		return conditions_of(scan, NIL, mlc_execstate_bitmap_quals(node->plan), NULL);
	found = conditions_of(scan, NIL, mlc_execstate_index_search(node->plan).quals, node);
	return conditions_of(scan, found, RelationGetIndexPredicate(mlc_execstate_index(node)), NULL);
}

/* An extension's index may give only some of the nearest rows, so one that fails the conditions can displace another. */
static bool
is_approximate(PlanState *node)
{
	return mlc_execstate_index_search(node->plan).distances != NIL &&
		mlc_execstate_index(node)->rd_rel->relam >= FirstNormalObjectId;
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
	mlc_tagging_init_table(&scan->table, node, read);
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
			if (term->key.node == NULL && !is_plain(term->value))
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
		if (term->namer.expression || !mlc_tagging_is_unique(&term->namer))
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
name_elements(MlcTagSet *names, Term *term, Datum value)
{
	ArrayIterator elements = array_create_iterator(DatumGetArrayTypeP(value), 0, NULL);
	bool		isnull;

	while (!names->lost && !mlc_budget_is_spent() && array_iterate(elements, &value, &isnull))
		if (!isnull)
			mlc_tagging_add(names, &term->namer, value);
	array_free_iterator(elements);
}

/* Uses the current memory context. */
static void
name_term(MlcTagSet *names, Term *term, ExprContext *context)
{
	Datum		value = 0;
	bool		isnull = true;

	if (term->state != NULL)
		value = ExecEvalExpr(term->state, context, &isnull);
	else if (!read_value(term, context->ecxt_estate, &value, &isnull))
		elog(ERROR, "condition of a recorded scan has lost its value");
	if (isnull)
		return;
	if (term->array)
		name_elements(names, term, value);
	else
		mlc_tagging_add(names, &term->namer, value);
}

/* False if its values cannot be had.  "found": the scan has returned a row under them. */
static bool
name_condition(MlcTagSet *names, MlcReadScan *scan, Condition *condition, bool found)
{
	ExprContext *context = scan->table.node->ps.ps_ExprContext;
	MemoryContext caller;

	if (!is_available(scan, condition, found))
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
mlc_scan_tag_pass(MlcReadScan *scan, bool found)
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
mlc_scan_tag_parallel(MlcReadScan *scan)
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
	memset(&scan->names, 0, sizeof(MlcTagSet));
	scan->ran = false;
	scan->conditions = fixed;
	scan->why = "It runs in parallel.";
	(void) mlc_scan_tag_pass(scan, false);
}

const MlcTagSet *
mlc_scan_tags(MlcReadScan *scan, int fallback)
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
