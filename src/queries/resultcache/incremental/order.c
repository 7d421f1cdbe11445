/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/order.c
 *	  Finds statements that rely on an order which a split would change.
 *
 * The final query gets its groups in another order than the statement's own plan does, and
 * the joins above them are planned anew.  SQL allows that, but applications count on the
 * order that they have always got: they page without an ORDER BY, or sort only in a view.
 * So we follow the order of rows from the partial aggregates up to the client.
 *
 * Ties may still fall otherwise, and so may the rows of a result that nothing sorts.  Whether
 * a limit cuts through a tie is left to queries/resultcache/incremental/cuts.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "queries/recording/plan/undetermined.h"
#include "queries/resultcache/incremental/aggregate.h"
#include "queries/resultcache/incremental/order.h"
#include "queries/resultcache/incremental/sort_keys.h"
#include "queries/resultcache/incremental/tree.h"
#include "rewrite/rewriteManip.h"
#include "utils/lsyscache.h"

/* A later kind promises less than an earlier one. */
typedef enum OrderKind
{
	ORDER_ONE_ROW,
	ORDER_SORTED,				/* by an ORDER BY, in any plan */
	ORDER_ARBITRARY,
	ORDER_LOST					/* by an ORDER BY, but only in some plans */
} OrderKind;

typedef struct RowOrder
{
	OrderKind	kind;
	bool		is_new;			/* the split may have changed the plan */
	bool		may_tie;		/* under the ORDER BY that has sorted them */
} RowOrder;

/* One level of the query, while it is examined. */
typedef struct OrderLevel
{
	struct OrderLevel *outer;
	const MlcSplit *split;
	Query	   *query;
	RowOrder   *ctes;			/* for each of its CTEs */
	bool		has_new_sublink;	/* the planner may make a join of it */
	bool		aggregate_needs_order;
	bool		window_needs_order;
	bool		matters;		/* here or below */
	List	   *limits;			/* Queries here or below that may cut a tie */
} OrderLevel;

static RowOrder order_of_query(OrderLevel *outer, Query *query);
static bool sorts_rows(const OrderLevel *level, List *keys);

/* Notes that something shows in which order these rows come. */
static void
rely_on(OrderLevel *level, RowOrder rows)
{
	if (rows.is_new && rows.kind > ORDER_SORTED)
		level->matters = true;
}

/* The order after a step that one plan does by sorting, and another by hashing. */
static OrderKind
shuffled(OrderKind kind)
{
	if (kind == ORDER_SORTED)
		return ORDER_LOST;
	return kind;
}

static OrderLevel *
level_above(OrderLevel *level, Index count)
{
	for (; count > 0; count--)
		level = level->outer;
	return level;
}

/* ---- expressions ---- */

/* A window function that is no aggregate does not commute. */
static bool
commutes(Oid function, Oid result_type, const Expr *argument)
{
	return OidIsValid(mlc_aggregate_sort_operator(function)) ||
		mlc_undetermined_commutes(function, result_type, argument);
}

static bool
aggregate_needs_order(const OrderLevel *level, const Aggref *call)
{
	const Expr *first = NULL;

	if (call->aggdistinct != NIL || sorts_rows(level, get_sortgrouplist_exprs(call->aggorder, call->args)))
		return false;
	if (call->args != NIL)
		first = linitial_node(TargetEntry, call->args)->expr;
	return !commutes(call->aggfnoid, call->aggtype, first);
}

static bool
window_needs_order(const OrderLevel *level, const WindowFunc * call)
{
	const Query *query = level->query;
	const		WindowClause *window = list_nth(query->windowClause, (int) call->winref - 1);
	const Expr *first = NULL;

	Assert(window->winref == call->winref);
	if (sorts_rows(level, list_difference(get_sortgrouplist_exprs(window->orderClause, query->targetList),
										  get_sortgrouplist_exprs(window->partitionClause, query->targetList))))
		return false;
	if (call->args != NIL)
		first = linitial(call->args);
	return (window->frameOptions & FRAMEOPTION_ROWS) != 0 ||
		!commutes(call->winfnoid, call->wintype, first);
}

static void
examine_sublink(OrderLevel *level, const SubLink *link)
{
	Query	   *query = castNode(Query, link->subselect);
	Query		unlimited = *query;
	RowOrder	rows;

	/* EXISTS does not show which rows a limit has kept. */
	unlimited.limitCount = unlimited.limitOffset = NULL;
	if (link->subLinkType == EXISTS_SUBLINK)
		query = &unlimited;
	rows = order_of_query(level, query);
	if (link->subLinkType == ARRAY_SUBLINK)
		rely_on(level, rows);
	else if (link->subLinkType != EXPR_SUBLINK && rows.is_new)
		level->has_new_sublink = true;
}

/* Walker for the expressions of one level. */
static bool
examine(Node *node, void *arg)
{
	OrderLevel *level = arg;

	if (node == NULL)
		return false;
	if (IsA(node, SubLink))
		examine_sublink(level, (SubLink *) node);
	else if (IsA(node, Aggref) && aggregate_needs_order(level, (Aggref *) node))
		level_above(level, ((Aggref *) node)->agglevelsup)->aggregate_needs_order = true;
	else if (IsA(node, WindowFunc) && window_needs_order(level, (WindowFunc *) node))
		level->window_needs_order = true;
	return expression_tree_walker(node, examine, level);
}

/* ---- FROM ---- */

static RowOrder
order_of_cte(const OrderLevel *owner, const char *name)
{
	int			i = 0;

	while (strcmp(list_nth_node(CommonTableExpr, owner->query->cteList, i)->ctename, name) != 0)
		i++;
	return owner->ctes[i];
}

static const MlcPart *
part_behind(const MlcSplit *split, const RangeTblEntry *tuplestore)
{
	foreach_ptr(MlcPart, part, split->aggregates)
	{
		if (strcmp(part->name, tuplestore->enrname) == 0)
			return part;
	}
	elog(ERROR, "the final query reads an unknown tuplestore");
}

static RowOrder
order_of_item(OrderLevel *level, const RangeTblEntry *rte)
{
	RowOrder	rows = {.kind = ORDER_ARBITRARY};

	if (rte->rtekind == RTE_SUBQUERY)
	{
		rows = order_of_query(level, rte->subquery);

		/* The statement's own plan scans a materialized CTE here. */
		rows.is_new |= rte->ctename != NULL;
		return rows;
	}
	if (rte->rtekind == RTE_CTE && !rte->self_reference)
		return order_of_cte(level_above(level, rte->ctelevelsup), rte->ctename);
	if (rte->rtekind != RTE_NAMEDTUPLESTORE)
		return rows;
	rows.kind = shuffled(order_of_query(level, part_behind(level->split, rte)->rows).kind);
	rows.is_new = true;
	return rows;
}

/* Walker that finds where the planner can choose how to combine rows. */
static bool
leaves_choice(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, SetOperationStmt))
	{
		if (((SetOperationStmt *) node)->op != SETOP_UNION || !((SetOperationStmt *) node)->all)
			return true;
	}
	else if (IsA(node, Var))
		return true;
	return expression_tree_walker(node, leaves_choice, NULL);
}

/* The order of a level's join, or of its set operation. */
static RowOrder
order_of_input(OrderLevel *level)
{
	bool		is_join = level->query->setOperations == NULL;
	Node	   *tree = level->query->setOperations;
	RowOrder	rows = {.kind = ORDER_ONE_ROW,.is_new = level->has_new_sublink};
	OrderKind	if_shuffled = ORDER_ONE_ROW;
	int			sets = 0;
	Bitmapset  *items;

	if (is_join)
		tree = (Node *) level->query->jointree;
	else
		rows.kind = ORDER_SORTED;
	items = mlc_tree_from_items(tree);
	for (int i = bms_next_member(items, -1); i >= 0; i = bms_next_member(items, i))
	{
		RowOrder	item = order_of_item(level, rt_fetch(i, level->query->rtable));

		rows.is_new |= item.is_new;
		rows.may_tie |= item.may_tie && item.kind == ORDER_SORTED;
		rows.kind = Max(rows.kind, item.kind);
		if_shuffled = Max(if_shuffled, shuffled(item.kind));
		sets += item.kind != ORDER_ONE_ROW;
	}

	/* UNION ALL keeps the order, and so does a cross join with single rows. */
	if (bms_num_members(items) > 1 && leaves_choice(tree, NULL))
		rows.kind = Max(if_shuffled, ORDER_ARBITRARY);
	else if (is_join && (sets > 1 || level->has_new_sublink))
		rows.kind = if_shuffled;
	return rows;
}

/* ---- a level ---- */

static bool
is_constant(Node *value)
{
	return !contain_vars_of_level(value, 0) && !contain_aggs_of_level(value, 0) &&
		!contain_windowfuncs(value) && !expression_returns_set(value);
}

static bool
equates_with_constant(Node *qual, Node *value)
{
	Node	   *left;
	Node	   *right;

	if (!is_opclause(qual) || get_mergejoin_opfamilies(((OpExpr *) qual)->opno) == NIL)
		return false;
	left = strip_implicit_coercions(get_leftop(qual));
	right = strip_implicit_coercions(get_rightop(qual));
	return (equal(left, value) && is_constant(right)) || (equal(right, value) && is_constant(left));
}

/* Is a value the same in all rows of a query, by itself or by the WHERE? */
static bool
is_fixed(const MlcSplit *split, const Query *query, Node *value)
{
	const Var  *var = (const Var *) value;
	const RangeTblEntry *rte;

	foreach_ptr(Node, qual, make_ands_implicit((Expr *) query->jointree->quals))
	{
		if (equates_with_constant(qual, value))
			return true;
	}
	if (!IsA(value, Var) || var->varlevelsup > 0 || var->varattno <= 0)
		return is_constant(value);
	rte = rt_fetch(var->varno, query->rtable);
	if (mlc_tree_group_keys(rte) != NIL)
		return is_fixed(split, query, list_nth(mlc_tree_group_keys(rte), var->varattno - 1));
	if (rte->rtekind != RTE_NAMEDTUPLESTORE)
		return false;
	query = part_behind(split, rte)->rows;
	return is_fixed(split, query, (Node *) get_tle_by_resno(query->targetList, var->varattno)->expr);
}

/* An ORDER BY under which all rows tie gives no order. */
static bool
sorts_rows(const OrderLevel *level, List *keys)
{
	foreach_ptr(Node, key, keys)
	{
		if (!is_fixed(level->split, level->query, key))
			return true;
	}
	return false;
}

static RowOrder
order_after_grouping(OrderLevel *level, RowOrder rows)
{
	const Query *query = level->query;

	if (query->groupClause != NIL)
		rows.kind = shuffled(rows.kind);
	if (level->aggregate_needs_order)
		rely_on(level, rows);

	/* If all keys are fixed, there is at most one group. */
	if ((query->hasAggs || query->groupClause != NIL) &&
		!sorts_rows(level, get_sortgrouplist_exprs(query->groupClause, query->targetList)))
		rows.kind = ORDER_ONE_ROW;
	return rows;
}

static RowOrder
order_after_windows(OrderLevel *level, RowOrder rows)
{
	foreach_ptr(WindowClause, window, level->query->windowClause)
	{
		if (window->partitionClause != NIL || window->orderClause != NIL)
			rows.kind = shuffled(rows.kind);
	}
	if (level->window_needs_order)
		rely_on(level, rows);
	return rows;
}

static RowOrder
order_after_sorting(OrderLevel *level, RowOrder rows)
{
	Query	   *query = level->query;
	bool		has_limit = query->limitCount != NULL || query->limitOffset != NULL;
	bool		sorts;

	/* A limit can find its ties only by an ORDER BY of its own level. */
	if (has_limit && rows.is_new && rows.kind == ORDER_SORTED && rows.may_tie)
		mlc_sort_keys_inherit(query);
	sorts = sorts_rows(level, get_sortgrouplist_exprs(query->sortClause, query->targetList));
	if (sorts)
	{
		rows.kind = Min(rows.kind, ORDER_SORTED);
		rows.may_tie = mlc_sort_keys_allow_ties(query);
	}
	if (!has_limit)
		return rows;
	rely_on(level, rows);
	if (!rows.is_new || rows.kind != ORDER_SORTED || !rows.may_tie)
		return rows;
	if (!sorts)
		level->matters = true;
	else if (query->limitOption != LIMIT_OPTION_WITH_TIES || query->limitOffset != NULL)
		level->limits = lappend(level->limits, query);
	return rows;
}

static RowOrder
order_of_query(OrderLevel *outer, Query *query)
{
	OrderLevel	level = {.outer = outer,.split = outer->split,.query = query};
	int			nctes = 0;
	RowOrder	rows;

	check_stack_depth();

	/* The parser puts a CTE after those that it refers to. */
	level.ctes = palloc0(list_length(query->cteList) * sizeof(RowOrder));
	foreach_ptr(CommonTableExpr, cte, query->cteList)
		level.ctes[nctes++] = order_of_query(&level, castNode(Query, cte->ctequery));
	(void) query_tree_walker(query, examine, &level, QTW_IGNORE_JOINALIASES);

	rows = order_after_windows(&level, order_after_grouping(&level, order_of_input(&level)));
	if (query->hasTargetSRFs && rows.kind == ORDER_ONE_ROW)
		rows.kind = ORDER_ARBITRARY;
	if (query->distinctClause != NIL)
		rows.kind = shuffled(rows.kind);

	/*
	 * DISTINCT ON keeps a group's first row, which only a further sort key
	 * decides.
	 */
	if (query->hasDistinctOn && list_length(query->sortClause) <= list_length(query->distinctClause))
		rely_on(&level, rows);
	rows = order_after_sorting(&level, rows);
	outer->matters |= level.matters;
	outer->limits = list_concat_unique_ptr(outer->limits, level.limits);
	return rows;
}

bool
mlc_order_matters(const MlcSplit *split)
{
	OrderLevel	client = {.split = split};
	RowOrder	rows;

	/* A list runs the statement's own plan. */
	if (split->final == NULL)
		return false;
	rows = order_of_query(&client, split->final);
	return client.matters || (rows.is_new && rows.kind == ORDER_LOST);
}

List *
mlc_order_limits_among_ties(const MlcSplit *split)
{
	OrderLevel	client = {.split = split};

	(void) order_of_query(&client, split->final);
	return client.limits;
}
