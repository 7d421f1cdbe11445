/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/scan.c
 *	  Derives tags for what a scan reads from its own quals.
 *
 * A "condition" is a qual that gives tags: an equality, = ANY, or an OR of
 * them.  Every row that the scan returns has one of the condition's values, so
 * the tags of those values stand for all rows that matter.
 *
 * We must not raise an error or call a function that the plan would not.  So
 * the value of an index key is taken from the executor.  Any other value is
 * computed only if nobody can notice that, or if the scan has returned a row
 * and so has computed it too.  Otherwise the next best condition gives the
 * tags, or the load depends on the whole table.
 *
 * The other conditions are fallbacks, in case the best has too many values.
 * All state is in the executor's memory and needs no lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/follow/scan.h"
#include "queries/recording/plan/current_date.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/safe_eval.h"
#include "queries/recording/plan/scan_columns.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define ARRAY_GUESS 10			/* elements of an array that is not known yet */
#define NOT_COMPUTED "The plan may not have computed the value of the equality."

/* Where the executor keeps the value of an index qual. */
typedef struct KeyPlace
{
	const PlanState *node;		/* the index scan; NULL if no key has it */
	int			position;		/* among the node's index quals */
} KeyPlace;

/* column = value, or column = ANY (value) */
typedef struct Term
{
	MlcTagger	tagger;			/* for the column */
	Expr	   *value;			/* does not depend on the row */
	bool		array;			/* the term is an = ANY */
	KeyPlace	key;			/* where the executor has the value */
	ExprState  *state;			/* NULL for a key, a constant or a parameter */
} Term;

/* A qual that restricts the scan to rows with certain values. */
typedef struct Condition
{
	List	   *terms;			/* joined by OR */
	bool		computed;		/* a row that passes has computed all values */
	bool		varies;			/* a rescan may change the values */
	double		share;			/* of the table; 0: not estimated yet */
	bool		collected;		/* mlc_scan_tags() has filled "tags" */
	MlcTagSet	tags;			/* used only if the condition is a fallback */
} Condition;

static List *conditions_of(MlcReadScan *scan, List *found, List *quals, const PlanState *index);

/* ---- values ---- */

static bool
is_const_or_param(const Expr *value)
{
	return IsA(value, Const) || IsA(value, Param);
}

/* Walker: may the expression have another value for each row? */
static bool
depends_on_row(Node *node, void *context)
{
	if (node == NULL)
		return false;
	if (IsA(node, Var) || IsA(node, SubPlan))
		return true;
	return expression_tree_walker(node, depends_on_row, context);
}

/* Walker: is there a parameter that another node of the plan sets? */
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
		return is_const_or_param(value) && !has_executor_param((Node *) value, NULL);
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

/* Estimates how many values a term compares with. */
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

/* Estimates the share of the table's rows that pass a condition. */
static double
share_of(Condition *condition)
{
	if (condition->share > 0)
		return condition->share;
	foreach_ptr(Term, term, condition->terms)
		condition->share += count_values(term) / mlc_tagging_distinct(&term->tagger);
	return condition->share;
}

/* Inserts a condition behind those that are as selective, so index keys win ties. */
static List *
add_condition(List *conditions, Condition *condition)
{
	int			place = 0;

	if (condition == NULL)
		return conditions;
	foreach_ptr(Condition, other, conditions)
	{
		if (share_of(other) > share_of(condition))
			break;
		place++;
	}
	return list_insert_nth(conditions, place, condition);
}

/* ---- finding conditions ---- */

List *
mlc_scan_quals(PlanState *node)
{
	Relation	index = mlc_execstate_index(node);
	List	   *quals = NIL;

	/* The planner drops the quals that a partial index implies. */
	if (index != NULL)
		quals = RelationGetIndexPredicate(index);
	if (IsA(node, BitmapHeapScanState))
		quals = list_concat_unique(mlc_scan_quals(outerPlanState(node)),
								   mlc_execstate_bitmap_quals(node->plan));
	else if (!IsA(node, BitmapIndexScanState))
		quals = list_concat(quals, mlc_execstate_index_search(node->plan).quals);
	return list_concat(quals, node->plan->qual);
}

/*
 * Makes a condition of "column opno value", or with "array" of "column opno
 * ANY (value)".  The column may be an indexed expression.  Returns NULL if the
 * qual gives no tags.
 */
static Condition *
equality_condition(MlcReadScan *scan, Expr *column, Oid opno, Oid collation, Expr *value,
				   bool array, KeyPlace key)
{
	AttrNumber	attno = mlc_columns_resolve(scan->table.node, column);
	Term		term = {.array = array,.key = key};
	Condition  *condition;
	Relation	table = scan->table.node->ss_currentRelation;
	Oid			type;

	if (depends_on_row((Node *) value, NULL))
		return NULL;
	if (attno == InvalidAttrNumber && !mlc_watched_has_expressions(table))
		return NULL;
	type = exprType((Node *) value);
	if (array)
		type = get_base_element_type(type);
	while (IsA(value, RelabelType))
		value = ((RelabelType *) value)->arg;
	if (!is_const_or_param(value) && contain_volatile_functions((Node *) value))
		return NULL;
	if (attno == InvalidAttrNumber)
	{
		List	   *quals = mlc_scan_quals(&scan->table.node->ps);

		if (!mlc_tagging_init_expression(&term.tagger, &scan->table, column, quals,
										 opno, collation, type))
			return NULL;
	}
	else if (!mlc_tagging_init(&term.tagger, &scan->table, attno, opno, collation, type))
	{
		if (get_oprrest(opno) == F_EQSEL)
			scan->why = "Writers name no values for the type, operator or collation "
				"of the equality.";
		return NULL;
	}
	term.value = value;
	term.tagger.given = is_given(value);

	condition = palloc0(sizeof(Condition));
	condition->terms = list_make1(memcpy(palloc(sizeof(Term)), &term, sizeof(Term)));
	condition->computed = true;
	condition->varies = has_executor_param((Node *) value, NULL);
	return condition;
}

/* Combines the best condition of each arm of an OR.  NULL if an arm has none. */
static Condition *
or_condition(MlcReadScan *scan, List *arms)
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
		if (best->varies)
			condition->varies = true;
	}
	return condition;
}

/* Treats the qual "column" or "NOT column" as an equality.  May return NULL. */
static Condition *
boolean_condition(MlcReadScan *scan, Expr *column, bool value)
{
	const KeyPlace nowhere = {0};

	if (!IsA(column, Var))
		return NULL;
	return equality_condition(scan, column, BooleanEqualOperator, InvalidOid,
							  (Expr *) makeBoolConst(value, false), false, nowhere);
}

/* Makes a condition of any qual, or returns NULL if the qual gives no tags. */
static Condition *
condition_of(MlcReadScan *scan, Expr *qual, KeyPlace key)
{
	if (is_opclause(qual) && list_length(((OpExpr *) qual)->args) == 2)
	{
		OpExpr	   *op = (OpExpr *) qual;
		Expr	   *column = linitial(op->args);
		Expr	   *value = lsecond(op->args);

		if (!depends_on_row((Node *) column, NULL))
		{
			column = lsecond(op->args);
			value = linitial(op->args);
		}
		return equality_condition(scan, column, op->opno, op->inputcollid, value, false, key);
	}
	if (IsA(qual, ScalarArrayOpExpr) && ((ScalarArrayOpExpr *) qual)->useOr)
	{
		ScalarArrayOpExpr *op = (ScalarArrayOpExpr *) qual;

		return equality_condition(scan, linitial(op->args), op->opno, op->inputcollid,
								  lsecond(op->args), true, key);
	}
	if (is_orclause(qual))
		return or_condition(scan, ((BoolExpr *) qual)->args);
	if (is_notclause(qual))
		return boolean_condition(scan, get_notclausearg(qual), false);
	return boolean_condition(scan, qual, true);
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

/* Lists the conditions among a scan's index quals and index predicate. */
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

/*
 * Is this a nearest-neighbor search in an extension's index?  Such an index
 * may give only some of the nearest rows, so a row that fails the quals can
 * displace another.
 */
static bool
is_approximate(PlanState *node)
{
	return mlc_execstate_index_search(node->plan).distances != NIL &&
		mlc_execstate_index(node)->rd_rel->relam >= FirstNormalObjectId;
}

/* The most selective condition of a scan that has any. */
static inline Condition *
best_condition(const MlcReadScan *scan)
{
	Assert(scan->conditions != NIL);
	return linitial(scan->conditions);
}

MlcReadScan *
mlc_scan_create(ScanState *node, Plan *consumer, int side, MlcMemo *memo)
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
	scan->conditions = index_conditions(scan, &node->ps);
	scan->conditions = conditions_of(scan, scan->conditions, node->ps.plan->qual, NULL);

	/* A recheck can use more values of a parameter than a recording can. */
	if (mlc_recording->quals && scan->conditions != NIL && best_condition(scan)->varies)
		scan->tags.max_count = MLC_SCAN_VALUES;

	/* Compile now: EXECUTE is checked for the role that starts the statement. */
	foreach_ptr(Condition, condition, scan->conditions)
	{
		foreach_ptr(Term, term, condition->terms)
		{
			if (term->key.node == NULL && !is_const_or_param(term->value))
				term->state = ExecInitExpr(mlc_current_date_replace(term->value), NULL);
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
	best = best_condition(scan);
	if (best->varies)
		return 0;
	return share_of(best);
}

bool
mlc_scan_is_by_key(MlcReadScan *scan)
{
	if (scan->conditions == NIL)
		return false;
	foreach_ptr(Term, term, best_condition(scan)->terms)
	{
		if (term->tagger.expression || !mlc_tagging_is_unique(&term->tagger))
			return false;
	}
	return true;
}

bool
mlc_scan_filters(MlcReadScan *scan)
{
	int			nquals = list_length(mlc_scan_quals(&scan->table.node->ps));

	/*
	 * An equality is all of its qual, whereas the arms of an OR may test
	 * more.
	 */
	if (scan->conditions != NIL && best_condition(scan)->computed)
		return nquals > 1;
	return nquals > 0;
}

/* ---- collecting tags ---- */

/* Adds a tag for each element of an array, except NULLs, which match no row. */
static void
tag_elements(MlcTagSet *tags, Term *term, Datum value)
{
	ArrayIterator elements = array_create_iterator(DatumGetArrayTypeP(value), 0, NULL);
	bool		isnull;

	Assert(term->array);
	while (!tags->lost && !mlc_budget_is_spent())
	{
		if (!array_iterate(elements, &value, &isnull))
			break;
		if (!isnull)
			mlc_tagging_add(tags, &term->tagger, value);
	}
	array_free_iterator(elements);
}

/*
 * Adds the tags of a term whose value is available.  Leaks in the current
 * context.
 */
static void
tag_term(MlcTagSet *tags, Term *term, ExprContext *context)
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
		tag_elements(tags, term, value);
	else
		mlc_tagging_add(tags, &term->tagger, value);
}

/*
 * Adds the tags of a condition, or returns false if its values are not
 * available.  "found": the scan has returned a row under these values.
 */
static bool
tag_condition(MlcTagSet *tags, MlcReadScan *scan, Condition *condition, bool found)
{
	ExprContext *context = scan->table.node->ps.ps_ExprContext;
	MemoryContext caller;

	if (!is_available(scan, condition, found))
		return false;

	/* The scan resets this memory at its next call, or its rescan. */
	caller = MemoryContextSwitchTo(context->ecxt_per_tuple_memory);
	foreach_ptr(Term, term, condition->terms)
		tag_term(tags, term, context);
	MemoryContextSwitchTo(caller);
	return true;
}

/*
 * Adds the tags of the first available condition to scan->tags.  Returns
 * whether a rescan may add more.
 */
static bool
tag_best_condition(MlcReadScan *scan, bool found)
{
	foreach_ptr(Condition, condition, scan->conditions)
	{
		if (tag_condition(&scan->tags, scan, condition, found))
			return condition->varies && !scan->tags.lost;
		scan->mixed = true;
	}
	if (scan->conditions == NIL)
		scan->tags.lost = scan->why;
	else
		scan->tags.lost = NOT_COMPUTED;
	return false;
}

bool
mlc_scan_tag_pass(MlcReadScan *scan, bool found)
{
	bool		fallback_varies = false;

	if (MLC_FAULT_SKIP("record-empty-scan"))
	{
		if (!found)
			return true;
	}
	if (!scan->ran || scan->varies)
		scan->varies = tag_best_condition(scan, found);
	scan->ran = true;
	if (found)
		scan->found = true;

	/*
	 * The values of a fallback that varies would be gone by the time that it
	 * is needed.
	 */
	for (int i = 1; i < list_length(scan->conditions); i++)
	{
		Condition  *condition = list_nth(scan->conditions, i);

		if (!condition->varies || condition->tags.lost)
			continue;
		if (!tag_condition(&condition->tags, scan, condition, false))
			condition->tags.lost = NOT_COMPUTED;
		fallback_varies = true;
	}
	if (MLC_FAULT_SKIP("record-fallback-rescan"))
		fallback_varies = false;
	return fallback_varies || scan->varies;
}

void
mlc_scan_tag_parallel(MlcReadScan *scan)
{
	List	   *usable = NIL;

	foreach_ptr(Condition, condition, scan->conditions)
	{
		bool		given = !condition->varies;

		foreach_ptr(Term, term, condition->terms)
		{
			if (!is_const_or_param(term->value))
				given = false;
		}
		if (given)
			usable = lappend(usable, condition);
	}
	memset(&scan->tags, 0, sizeof(MlcTagSet));
	scan->ran = false;
	scan->conditions = usable;
	scan->why = "It runs in parallel.";
	(void) mlc_scan_tag_pass(scan, false);
}

const MlcTagSet *
mlc_scan_tags(MlcReadScan *scan, int fallback)
{
	Condition  *condition;

	Assert(fallback >= 0);
	if (fallback == 0)
		return &scan->tags;
	if (fallback >= list_length(scan->conditions))
		return NULL;
	condition = list_nth(scan->conditions, fallback);
	if (!condition->varies && !condition->collected)
	{
		condition->collected = true;
		if (MLC_FAULT_SKIP("record-fallback"))
			return &condition->tags;
		if (!tag_condition(&condition->tags, scan, condition, scan->found))
			condition->tags.lost = NOT_COMPUTED;
	}
	return &condition->tags;
}

/* The attnos that a condition compares; InvalidAttrNumber for an expression. */
static List *
compared_columns(const Condition *condition)
{
	List	   *columns = NIL;

	foreach_ptr(Term, term, condition->terms)
	{
		if (term->tagger.expression != NULL)
			columns = list_append_unique_int(columns, InvalidAttrNumber);
		else
			columns = list_append_unique_int(columns, term->tagger.attno);
	}
	return columns;
}

List *
mlc_scan_values(const MlcReadScan *scan)
{
	List	   *all = list_copy(scan->joined);

	for (int i = 0; i < list_length(scan->conditions); i++)
	{
		Condition  *condition = list_nth(scan->conditions, i);
		MlcScanValues values = {.tags = &condition->tags};

		/* The best condition collects into the scan's own set. */
		if (i == 0)
		{
			if (scan->mixed)
				continue;
			values.tags = &scan->tags;
		}
		values.columns = compared_columns(condition);
		if (condition->varies && !list_member_int(values.columns, InvalidAttrNumber))
			all = lappend(all, memcpy(palloc(sizeof(values)), &values, sizeof(values)));
	}
	return all;
}
