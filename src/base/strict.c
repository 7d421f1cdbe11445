/*-------------------------------------------------------------------------
 *
 * base/strict.c
 *	  Which tables a condition needs a row of, before the planner has simplified it.
 *
 * "NULL = ANY (array)" is false for an empty array, so its negation is true.  Older minor
 * releases take it for NULL in find_nonnullable_rels(), which the planner calls only after
 * it has turned NOT ANY into ALL.  Of ALL they do demand an array that has elements.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/strict.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"

/* Mutator that makes ALL of each ANY, except where false rejects a row as NULL does. */
static Node *
replace_inner_any(Node *node, void *arg)
{
	bool		is_top = *(bool *) arg;
	bool		stays_top;

	if (node == NULL)
		return NULL;
	stays_top = is_top && (IsA(node, List) || is_andclause(node) || is_orclause(node));
	node = expression_tree_mutator(node, replace_inner_any, &stays_top);
	if (!is_top && IsA(node, ScalarArrayOpExpr))
		((ScalarArrayOpExpr *) node)->useOr = false;
	return node;
}

Bitmapset *
mlc_strict_tables(Node *condition)
{
	bool		is_top = true;

	return find_nonnullable_rels(replace_inner_any(condition, &is_top));
}
