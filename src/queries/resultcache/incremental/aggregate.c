/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/aggregate.c
 *	  Rewrites one query level so that it reads partial aggregates.
 *
 * The level keeps its GROUP BY, HAVING, windows, order and limit.  Only its input
 * changes: each expression that it groups by becomes a column of the partial
 * aggregates, and each aggregate becomes one over such columns.  The partial
 * aggregates may be grouped more finely than the level itself.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_aggregate.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "optimizer/tlist.h"
#include "parser/parse_coerce.h"
#include "parser/parse_oper.h"
#include "parser/parsetree.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/plan/ties.h"
#include "queries/resultcache/incremental/aggregate.h"
#include "queries/resultcache/incremental/tree.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* The aggregates whose result does not depend on the order of their input. */
typedef struct ExactSum
{
	Oid			sum;
	Oid			average;		/* over the same type */
	Oid			total;			/* adds up results of "sum" */
} ExactSum;

static const ExactSum exact_sums[] = {
	{F_SUM_INT2, F_AVG_INT2, F_SUM_INT8},
	{F_SUM_INT4, F_AVG_INT4, F_SUM_INT8},
	{F_SUM_INT8, F_AVG_INT8, F_SUM_NUMERIC},
	{F_SUM_NUMERIC, F_AVG_NUMERIC, F_SUM_NUMERIC},
	{F_SUM_INTERVAL, F_AVG_INTERVAL, F_SUM_INTERVAL},
	{F_SUM_MONEY, InvalidOid, F_SUM_MONEY}
};

/* The range table of a rewritten level. */
#define PARTIALS_INDEX 1
#define GROUPING_INDEX 2

typedef struct LevelRewrite
{
	List	   *rtable;			/* of the level as it was */
	List	   *partials;		/* MlcPartials so far */
	List	   *grouped;		/* the expressions that the level groups by */
	int			grouping;		/* the entry that lists them, or 0 */
	Index		depth;			/* of the present subquery below the level */
	bool		is_refused;
} LevelRewrite;

/* ---- new expressions ---- */

static Expr *
make_count(int64 count)
{
	return (Expr *) makeConst(INT8OID, -1, InvalidOid, sizeof(int64), Int64GetDatum(count),
							  false, FLOAT8PASSBYVAL);
}

static Expr *
make_call(Oid function, List *arguments)
{
	return (Expr *) makeFuncExpr(function, get_func_rettype(function), arguments,
								 InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL);
}

static Expr *
make_cast(Expr *value, Oid type)
{
	return (Expr *) coerce_type(NULL, (Node *) value, exprType((Node *) value), type, -1,
								COERCION_EXPLICIT, COERCE_IMPLICIT_CAST, -1);
}

/* A count or a sum.  "argument" and "filter" may be NULL. */
static Expr *
make_aggregate(Oid function, Expr *argument, Expr *filter)
{
	Aggref	   *call = makeNode(Aggref);

	call->aggfnoid = function;
	call->aggtype = get_func_rettype(function);
	call->aggstar = argument == NULL;
	if (argument != NULL)
	{
		call->aggargtypes = list_make1_oid(exprType((Node *) argument));
		call->args = list_make1(makeTargetEntry(argument, 1, NULL, false));
	}
	call->aggfilter = filter;
	call->aggkind = AGGKIND_NORMAL;
	call->aggsplit = AGGSPLIT_SIMPLE;
	call->aggno = -1;
	call->aggtransno = -1;
	call->location = -1;
	return (Expr *) call;
}

Expr *
mlc_aggregate_count_rows(void)
{
	return make_aggregate(F_COUNT_, NULL, NULL);
}

/* CASE WHEN filter THEN value END, or just the value if there is no filter. */
static Expr *
make_filtered(Expr *value, Expr *filter)
{
	CaseExpr   *choice;
	CaseWhen   *arm;

	if (filter == NULL)
		return value;
	arm = makeNode(CaseWhen);
	arm->expr = filter;
	arm->result = value;
	choice = makeNode(CaseExpr);
	choice->casetype = exprType((Node *) value);
	choice->casecollid = exprCollation((Node *) value);
	choice->args = list_make1(arm);
	choice->defresult = (Expr *) makeNullConst(choice->casetype, exprTypmod((Node *) value),
											   choice->casecollid);
	return (Expr *) choice;
}

/* ---- columns of the partial aggregates ---- */

/* Finds or adds a column, and returns a Var for it. */
static Expr *
add_partial(LevelRewrite *rewrite, MlcPartial wanted)
{
	Node	   *value = (Node *) wanted.of_group;
	AttrNumber	attno = 1;

	foreach_ptr(MlcPartial, partial, rewrite->partials)
	{
		if (equal(partial->of_group, value))
			break;
		attno++;
	}

	/* The number of an anonymous row type differs between sessions. */
	if (attno > MaxHeapAttributeNumber || get_typtype(exprType(value)) == TYPTYPE_PSEUDO)
		rewrite->is_refused = true;
	else if (attno > list_length(rewrite->partials))
	{
		MlcPartial *partial = palloc(sizeof(MlcPartial));

		*partial = wanted;
		rewrite->partials = lappend(rewrite->partials, partial);
	}
	return (Expr *) makeVar(PARTIALS_INDEX, attno, exprType(value), exprTypmod(value),
							exprCollation(value), rewrite->depth);
}

/*
 * Groups by a value.  Equal values that look different, as 1.0 and 1.00 do, get
 * groups of their own, or the result could show one whose rows are gone.
 */
static Expr *
add_key(LevelRewrite *rewrite, Expr *value)
{
	MlcPartial	key = {.kind = MLC_PARTIAL_KEY,.of_row = value,.of_group = value};
	CoerceViaIO *text;

	if (mlc_ties_are_identical(value))
		return add_partial(rewrite, key);
	if (MLC_FAULT_SKIP("delta-key-text"))
		return add_partial(rewrite, key);
	text = makeNode(CoerceViaIO);
	text->arg = value;
	text->resulttype = TEXTOID;
	text->resultcollid = C_COLLATION_OID;
	(void) add_key(rewrite, (Expr *) text);
	key.kind = MLC_PARTIAL_VALUE;
	return add_partial(rewrite, key);
}

/* Counts the rows that pass a filter and have a value.  Either may be NULL. */
static Expr *
add_count(LevelRewrite *rewrite, Expr *value, Expr *filter)
{
	MlcPartial	count = {.kind = MLC_PARTIAL_SUM,.of_row = make_count(1)};

	if (value == NULL)
		count.of_group = make_aggregate(F_COUNT_, NULL, filter);
	else
	{
		NullTest   *is_present = makeNode(NullTest);

		is_present->arg = value;
		is_present->nulltesttype = IS_NOT_NULL;
		count.of_row = make_filtered(count.of_row, (Expr *) is_present);
		count.of_group = make_aggregate(F_COUNT_ANY, value, filter);
	}
	count.of_row = make_filtered(count.of_row, filter);
	return add_partial(rewrite, count);
}

/* ---- aggregates over those columns ---- */

static Expr *
argument_of(const Aggref *call)
{
	if (call->args == NIL)
		return NULL;
	return linitial_node(TargetEntry, call->args)->expr;
}

static Expr *
rewrite_count(LevelRewrite *rewrite, const Aggref *call)
{
	Expr	   *counts = add_count(rewrite, argument_of(call), call->aggfilter);
	Expr	   *total = make_aggregate(F_SUM_INT8, counts, NULL);
	CoalesceExpr *or_zero = makeNode(CoalesceExpr);

	or_zero->coalescetype = INT8OID;
	or_zero->args = list_make2(make_cast(total, INT8OID), make_count(0));
	return (Expr *) or_zero;
}

/* A numeric sum has the largest scale of its values, which can fall when one leaves. */
static bool
has_varying_scale(const Expr *value)
{
	if (MLC_FAULT_SKIP("delta-scale"))
		return false;
	return exprType((const Node *) value) == NUMERICOID && !mlc_ties_are_identical(value);
}

/*
 * Lists the columns whose scales decide that of a value, and returns false if its digits do
 * too, as in a quotient.
 */
static bool
find_scaling_columns(Expr *value, List **columns)
{
	Oid			function = InvalidOid;

	check_stack_depth();
	if (IsA(value, Const) || !has_varying_scale(value))
		return true;
	if (IsA(value, Var))
	{
		*columns = lappend(*columns, value);
		return true;
	}
	if (IsA(value, FuncExpr))
	{
		function = ((FuncExpr *) value)->funcid;
		return function == F_NUMERIC_INT2 || function == F_NUMERIC_INT4 || function == F_NUMERIC_INT8;
	}
	if (IsA(value, OpExpr))
		function = get_opcode(((OpExpr *) value)->opno);
	if (function != F_NUMERIC_ADD && function != F_NUMERIC_SUB && function != F_NUMERIC_MUL)
		return false;
	return find_scaling_columns(linitial(((OpExpr *) value)->args), columns) &&
		find_scaling_columns(lsecond(((OpExpr *) value)->args), columns);
}

/* A report with many sums over a few columns loads much faster if they share their keys. */
static void
add_scale_keys(LevelRewrite *rewrite, Expr *value, Expr *filter)
{
	List	   *scaling = NIL;

	if (!find_scaling_columns(value, &scaling))
		scaling = list_make1(value);
	foreach_ptr(Expr, each, scaling)
	{
		Expr	   *scale = make_call(F_SCALE, list_make1(each));

		/* Even a view's column may fail for the rows that the filter rejects. */
		if (!IsA(each, Var) || rt_fetch(((Var *) each)->varno, rewrite->rtable)->rtekind != RTE_RELATION)
			scale = make_filtered(scale, filter);
		(void) add_key(rewrite, scale);
	}
}

static Expr *
rewrite_sum(LevelRewrite *rewrite, const Aggref *call, const ExactSum *kind)
{
	Expr	   *value = argument_of(call);
	Expr	   *filter = call->aggfilter;
	Expr	   *counts = add_count(rewrite, value, filter);
	MlcPartial	sum = {.kind = MLC_PARTIAL_SUM,.count = castNode(Var, counts)->varattno};
	Expr	   *total;
	Expr	   *count;

	add_scale_keys(rewrite, value, filter);
	sum.of_group = make_aggregate(kind->sum, value, filter);
	sum.of_row = make_filtered(make_cast(value, get_func_rettype(kind->sum)), filter);
	total = make_aggregate(kind->total, add_partial(rewrite, sum), NULL);
	if (call->aggfnoid == kind->sum)
		return make_cast(total, call->aggtype);

	/* avg() divides in the same way.  With a count of 0 the total is NULL. */
	count = make_aggregate(F_SUM_INT8, counts, NULL);
	if (call->aggtype == INTERVALOID)
		return make_call(F_INTERVAL_DIV, list_make2(total, make_cast(count, FLOAT8OID)));
	return make_call(F_NUMERIC_DIV, list_make2(total, count));
}

static Expr *
rewrite_extreme(LevelRewrite *rewrite, Aggref *call, Oid sort_operator)
{
	Aggref	   *outer = copyObjectImpl(call);
	MlcPartial	extreme = {
		.kind = MLC_PARTIAL_EXTREME,
		.of_row = make_filtered(argument_of(call), call->aggfilter),
		.of_group = (Expr *) call,
		.beats = get_opcode(sort_operator)
	};

	if (getBaseType(exprType((Node *) extreme.of_row)) != call->aggtype)
		rewrite->is_refused = true;
	linitial_node(TargetEntry, outer->args)->expr = add_partial(rewrite, extreme);
	outer->aggfilter = NULL;
	return (Expr *) outer;
}

/* Makes a key of an argument, or of each field of a row such as (a, b).  May change the node. */
static Expr *
rewrite_as_key(LevelRewrite *rewrite, Expr *value, Expr *filter)
{
	ListCell   *lc;

	if (IsA(value, Const))
		return value;
	if (!IsA(value, RowExpr))
		return add_key(rewrite, make_filtered(value, filter));
	foreach(lc, ((RowExpr *) value)->args)
		lfirst(lc) = rewrite_as_key(rewrite, lfirst(lc), filter);
	return value;
}

/* An aggregate that ignores duplicates needs only one row for each value. */
static Expr *
rewrite_distinct(LevelRewrite *rewrite, const Aggref *call)
{
	Aggref	   *outer = copyObjectImpl(call);

	foreach_ptr(TargetEntry, argument, outer->args)
		argument->expr = rewrite_as_key(rewrite, argument->expr, call->aggfilter);
	if (call->aggfilter != NULL)
		outer->aggfilter = add_key(rewrite, call->aggfilter);
	return (Expr *) outer;
}

/* Those of citext and other types in C count too.  A user's own code would pass no judge. */
Oid
mlc_aggregate_sort_operator(Oid aggregate)
{
	Datum		key = ObjectIdGetDatum(aggregate);
	Oid			sort_operator = GetSysCacheOid1(AGGFNOID, Anum_pg_aggregate_aggsortop, key);
	Oid			step = GetSysCacheOid1(AGGFNOID, Anum_pg_aggregate_aggtransfn, key);
	Oid			final = GetSysCacheOid1(AGGFNOID, Anum_pg_aggregate_aggfinalfn, key);

	if (!OidIsValid(sort_operator) || OidIsValid(final) || !func_strict(step))
		return InvalidOid;
	if (mlc_call_kind(step, NULL) != MLC_CALLS_PURE ||
		mlc_call_kind(get_opcode(sort_operator), NULL) != MLC_CALLS_PURE)
		return InvalidOid;
	return sort_operator;
}

/* Returns NULL for an aggregate that cannot be maintained. */
static Expr *
rewrite_aggregate(LevelRewrite *rewrite, Aggref *call)
{
	Oid			sort_operator;

	if (rewrite->depth > 0)
		return NULL;
	if (call->aggdistinct != NIL)
		return rewrite_distinct(rewrite, call);
	if (call->aggorder != NIL)
		return NULL;
	if (call->aggfnoid == F_COUNT_ || call->aggfnoid == F_COUNT_ANY)
		return rewrite_count(rewrite, call);
	for (const ExactSum *kind = exact_sums; kind < exact_sums + lengthof(exact_sums); kind++)
	{
		if (call->aggfnoid == kind->sum || call->aggfnoid == kind->average)
			return rewrite_sum(rewrite, call, kind);
	}

	sort_operator = mlc_aggregate_sort_operator(call->aggfnoid);
	if (!OidIsValid(sort_operator))
		return NULL;
	if (call->aggtype == BOOLOID)
		return rewrite_distinct(rewrite, call);
	return rewrite_extreme(rewrite, call, sort_operator);
}

/* ---- the level ---- */

static bool
is_grouping_key(const LevelRewrite *rewrite, Node *node)
{
	if (rewrite->depth > 0 || !list_member(rewrite->grouped, node))
		return false;
	return contain_vars_of_level(node, 0) && !expression_returns_set(node);
}

/* Mutator that makes an expression above the grouping read the partial aggregates. */
static Node *
rewrite_node(Node *node, void *arg)
{
	LevelRewrite *rewrite = arg;

	if (node == NULL)
		return NULL;
	if (is_grouping_key(rewrite, node))
		return (Node *) add_key(rewrite, (Expr *) node);
	if (IsA(node, Var) && ((Var *) node)->varlevelsup == rewrite->depth)
	{
		Var		   *column = copyObjectImpl(node);

		if (column->varno == rewrite->grouping)
		{
			column->varno = GROUPING_INDEX;
			column->varnosyn = GROUPING_INDEX;
			return (Node *) column;
		}

		/* A subquery uses a key, or a primary key determines the column. */
		column->varlevelsup = 0;
		return (Node *) add_key(rewrite, (Expr *) column);
	}
	if (IsA(node, Aggref) && ((Aggref *) node)->agglevelsup == rewrite->depth)
	{
		node = (Node *) rewrite_aggregate(rewrite, (Aggref *) node);
		if (node == NULL)
			rewrite->is_refused = true;
		return node;
	}
	if (!IsA(node, Query))
		return expression_tree_mutator(node, rewrite_node, rewrite);
	rewrite->depth++;
	node = (Node *) query_tree_mutator((Query *) node, rewrite_node, rewrite, 0);
	rewrite->depth--;
	return node;
}

/* Makes the part's two queries.  Returns false if a key has no equality. */
static bool
make_queries(MlcPart *part, const Query *level)
{
	List	   *of_row = NIL;
	List	   *of_group = NIL;

	foreach_ptr(MlcPartial, partial, part->partials)
	{
		of_row = lappend(of_row, partial->of_row);
		of_group = lappend(of_group, partial->of_group);
	}
	part->rows = mlc_tree_select(level, of_row);
	part->load = mlc_tree_select(level, of_group);
	part->load->hasAggs = true;
	part->desc = ExecTypeFromTL(part->load->targetList);
	foreach_ptr(TargetEntry, target, part->load->targetList)
	{
		SortGroupClause *key;

		if (IsA(target->expr, Aggref))
			continue;
		key = makeNode(SortGroupClause);
		get_sort_group_operators(exprType((Node *) target->expr), false, false, false,
								 &key->sortop, &key->eqop, NULL, &key->hashable);
		if (!OidIsValid(key->eqop))
			return false;
		key->tleSortGroupRef = target->ressortgroupref = target->resno;
		part->load->groupClause = lappend(part->load->groupClause, key);
	}
	return true;
}

/*
 * Returns a copy of the clauses that rules out hashing.  Applications come to
 * rely on the order in which a sorted plan gives its groups, whereas that of a
 * hashed one is arbitrary.
 */
static List *
group_by_sorting(List *clauses)
{
	List	   *copy = copyObjectImpl(clauses);

	if (!grouping_is_sortable(copy))
		return copy;
	foreach_ptr(SortGroupClause, clause, copy)
		clause->hashable = false;
	return copy;
}

static bool
has_aggregation(const Query *level)
{
	return level->hasAggs || level->groupClause != NIL;
}

bool
mlc_aggregate_groups(const Query *level)
{
	if (has_aggregation(level))
		return true;
	return level->distinctClause != NIL && !level->hasDistinctOn && !level->hasWindowFuncs;
}

/*
 * Returns a list with the rewritten entry of the level's grouping, or NIL if it has none.
 * By that entry the planner knows which conditions it must not test below the grouping.
 */
static List *
rewrite_grouping(LevelRewrite *rewrite, const Query *level)
{
	for (int i = 0; i < list_length(level->rtable); i++)
	{
		RangeTblEntry *rte = list_nth(level->rtable, i);

		if (mlc_tree_group_keys(rte) == NIL)
			continue;
		rewrite->grouping = i + 1;
		rewrite->grouped = mlc_tree_group_keys(rte);
		return range_table_mutator(list_make1(rte), rewrite_node, rewrite, 0);
	}
	return NIL;
}

Query *
mlc_aggregate_split(Query *level, MlcPart *part, bool is_top)
{
	Query	   *outer = makeNode(Query);
	RangeTblRef *input = makeNode(RangeTblRef);
	LevelRewrite rewrite = {.rtable = level->rtable};

	Assert(mlc_aggregate_groups(level) && level->cteList == NIL);
	if (has_aggregation(level))
		rewrite.grouped = get_sortgrouplist_exprs(level->groupClause, level->targetList);
	else
		rewrite.grouped = get_sortgrouplist_exprs(level->distinctClause, level->targetList);
	(void) add_count(&rewrite, NULL, NULL);

	*outer = *level;
	outer->rtable = rewrite_grouping(&rewrite, level);
	outer->targetList = (List *) rewrite_node((Node *) level->targetList, &rewrite);
	outer->havingQual = rewrite_node(level->havingQual, &rewrite);
	part->partials = rewrite.partials;
	foreach_ptr(MlcPartial, partial, part->partials)
	{
		if (partial->kind == MLC_PARTIAL_VALUE && (!is_top || level->havingQual != NULL))
			partial->is_tested = list_member(rewrite.grouped, partial->of_group);
	}
	if (rewrite.is_refused || !make_queries(part, level))
		return NULL;

	input->rtindex = PARTIALS_INDEX;
	outer->rtable = lcons(mlc_tree_tuplestore(part->name, part->desc), outer->rtable);
	outer->jointree = makeFromExpr(list_make1(input), NULL);
	outer->groupClause = group_by_sorting(level->groupClause);
	outer->distinctClause = group_by_sorting(level->distinctClause);
	return outer;
}
