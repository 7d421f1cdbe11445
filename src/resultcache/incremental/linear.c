/*-------------------------------------------------------------------------
 *
 * resultcache/incremental/linear.c
 *	  Finds the tables of a join for which written rows can stand.
 *
 * The optional side of an outer join is not linear, since a new partner also removes a row
 * of NULLs.  But if a condition above rejects such rows, the join is an inner one for any
 * contents of its tables.  So the walk takes the conditions from above along.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "base/strict.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "resultcache/incremental/linear.h"
#include "resultcache/incremental/tree.h"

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

static List *
tables_of_item(Query *level, int rtindex, List *quals)
{
	RangeTblEntry *rte = rt_fetch(rtindex, level->rtable);
	InnerColumns inner = {.rtindex = rtindex};

	if (rte->rtekind == RTE_RELATION)
		return list_make1(rte);
	if (!mlc_tree_is_merged(level, rte))
		return NIL;

	/*
	 * The delta of two tables joins rows that never existed together.  A
	 * barrier must not show such a pair to the quals above it.
	 */
	if (rte->security_barrier)
		return list_truncate(mlc_linear_tables(rte->subquery), 1);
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

static List *
tables_of_join(Query *level, const JoinExpr * join, List *quals)
{
	bool		keeps_left = join->jointype == JOIN_LEFT || join->jointype == JOIN_FULL;
	bool		keeps_right = join->jointype == JOIN_RIGHT || join->jointype == JOIN_FULL;
	List	   *tables = NIL;

	keeps_left = keeps_left && passes_without(join->rarg, quals);
	keeps_right = keeps_right && passes_without(join->larg, quals);

	/*
	 * The condition of an outer join removes no row of the side that it
	 * keeps.
	 */
	if (!keeps_left && !keeps_right)
		quals = with_conditions(quals, join->quals);
	if (!keeps_right)
		tables = tables_of_tree(level, join->larg, quals);
	if (!keeps_left)
		tables = list_concat(tables, tables_of_tree(level, join->rarg, quals));
	return tables;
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
