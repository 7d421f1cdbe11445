/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/linear.c
 *	  Finds the tables of a join for which written rows can stand.
 *
 * On the optional side of an outer join, a new partner also removes a row of NULLs.
 * queries/resultcache/incremental/outer_join.c follows that for one table of such a side.  But if a
 * condition above rejects such rows, the join is an inner one for any contents of its
 * tables.  So the walk takes the conditions from above along.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/strict.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "queries/resultcache/incremental/linear.h"
#include "queries/resultcache/incremental/tree.h"

/* A subquery in FROM, into whose terms conditions are put. */
typedef struct InnerColumns
{
	int			rtindex;
	List	   *targets;
} InnerColumns;

static List *tables_of_tree(Query *level, Node *node, List *quals);

/* Mutator that keeps only plain columns of the subquery.  A constant proves nothing of a table. */
static Node *
in_inner_terms(Node *node, void *arg)
{
	const InnerColumns *inner = arg;
	const Var  *var = (const Var *) node;

	if (node == NULL || !(IsA(node, Var) || IsA(node, SubLink)))
		return expression_tree_mutator(node, in_inner_terms, arg);
	if (IsA(node, Var) && var->varlevelsup == 0 && var->varno == inner->rtindex && var->varattno > 0)
	{
		Expr	   *column = list_nth_node(TargetEntry, inner->targets, var->varattno - 1)->expr;

		if (IsA(column, Var))
			return (Node *) column;
	}
	return (Node *) makeNullConst(exprType(node), -1, InvalidOid);
}

/* Returns a list of the first table that adds no row of NULLs, or NIL. */
static List *
first_without_nulls(List *tables)
{
	foreach_ptr(MlcLinearTable, table, tables)
	{
		if (table->outer_join == NULL)
			return list_make1(table);
	}
	return NIL;
}

static List *
tables_of_item(Query *level, int rtindex, List *quals)
{
	RangeTblEntry *rte = rt_fetch(rtindex, level->rtable);
	InnerColumns inner = {.rtindex = rtindex};

	if (rte->rtekind == RTE_RELATION)
	{
		MlcLinearTable *table = palloc0(sizeof(MlcLinearTable));

		table->rte = rte;
		return list_make1(table);
	}
	if (!mlc_tree_is_merged(level, rte))
		return NIL;

	/*
	 * The delta of two tables joins rows that never existed together, and
	 * that of an optional side has rows of NULLs that never existed.  A
	 * barrier must not show such rows to the quals above it.
	 */
	if (rte->security_barrier)
		return first_without_nulls(mlc_linear_tables(rte->subquery));
	inner.targets = rte->subquery->targetList;
	return tables_of_tree(rte->subquery, (Node *) rte->subquery->jointree,
						  (List *) in_inner_terms((Node *) quals, &inner));
}

/* Returns a longer list.  A row that is IN a subquery has passed the comparison with some value. */
static List *
with_conditions(List *quals, Node *more)
{
	quals = list_copy(quals);
	foreach_ptr(Node, qual, make_ands_implicit((Expr *) more))
	{
		if (IsA(qual, SubLink) && ((SubLink *) qual)->subLinkType == ANY_SUBLINK)
			quals = lappend(quals, ((SubLink *) qual)->testexpr);
		else
			quals = lappend(quals, qual);
	}
	return quals;
}

/* Can a row pass the conditions if it has NULL for all columns of one side of a join? */
static bool
passes_without(Node *side, List *quals)
{
	if (MLC_FAULT_SKIP("delta-outer-join"))
		return false;
	return !bms_overlap(mlc_tree_from_items(side), mlc_strict_tables((Node *) quals));
}

/*
 * Returns at most one table, since a count of partners is linear in only one at a time.  The
 * side must be a table, or a subquery that can be copied to another level.
 */
static List *
tables_of_optional_side(Query *level, JoinExpr * join, Node **kept, Node *side)
{
	MlcOuterJoin outer = {.level = level,.join = join,.kept = kept};
	RangeTblEntry *rte;
	List	   *tables;

	if (!IsA(side, RangeTblRef))
		return NIL;
	outer.optional = ((RangeTblRef *) side)->rtindex;
	rte = rt_fetch(outer.optional, level->rtable);
	if (rte->rtekind == RTE_SUBQUERY && !mlc_tree_is_self_contained(rte->subquery))
		return NIL;
	tables = first_without_nulls(tables_of_item(level, outer.optional, NIL));
	foreach_ptr(MlcLinearTable, table, tables)
	{
		table->outer_join = palloc(sizeof(MlcOuterJoin));
		*table->outer_join = outer;
	}
	return tables;
}

static List *
tables_of_join(Query *level, JoinExpr * join, List *quals)
{
	bool		keeps_left = join->jointype == JOIN_LEFT || join->jointype == JOIN_FULL;
	bool		keeps_right = join->jointype == JOIN_RIGHT || join->jointype == JOIN_FULL;

	keeps_left = keeps_left && passes_without(join->rarg, quals);
	keeps_right = keeps_right && passes_without(join->larg, quals);

	if (keeps_left && keeps_right)
		return NIL;
	if (keeps_left)
		return list_concat(tables_of_tree(level, join->larg, quals),
						   tables_of_optional_side(level, join, &join->larg, join->rarg));
	if (keeps_right)
		return list_concat(tables_of_tree(level, join->rarg, quals),
						   tables_of_optional_side(level, join, &join->rarg, join->larg));

	/* Only the condition of an inner join removes rows of both sides. */
	quals = with_conditions(quals, join->quals);
	return list_concat(tables_of_tree(level, join->larg, quals),
					   tables_of_tree(level, join->rarg, quals));
}

/* "quals" must hold for a row of this tree to reach the result. */
static List *
tables_of_tree(Query *level, Node *node, List *quals)
{
	List	   *tables = NIL;

	check_stack_depth();
	if (IsA(node, RangeTblRef))
		return tables_of_item(level, ((RangeTblRef *) node)->rtindex, quals);
	if (IsA(node, JoinExpr))
		return tables_of_join(level, (JoinExpr *) node, quals);
	quals = with_conditions(quals, castNode(FromExpr, node)->quals);
	foreach_ptr(Node, item, ((FromExpr *) node)->fromlist)
		tables = list_concat(tables, tables_of_tree(level, item, quals));
	return tables;
}

List *
mlc_linear_tables(Query *level)
{
	return tables_of_tree(level, (Node *) level->jointree, NIL);
}
