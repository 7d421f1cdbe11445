/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/clock_search.c
 *	  Whether a query or an expression reads the transaction's time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "queries/recording/analysis/clock_search.h"
#include "queries/recording/analysis/stable_exprs.h"

static bool
search_node(Node *node, void *arg)
{
	const		check_function_callback *is_clock = arg;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, search_node, arg, 0);
	if (IsA(node, SQLValueFunction))
		return mlc_stable_is_clock((SQLValueFunction *) node);
	if (check_functions_in_node(node, *is_clock, NULL))
		return true;
	return expression_tree_walker(node, search_node, arg);
}

bool
mlc_clock_search(Node *tree, check_function_callback is_clock)
{
	return search_node(tree, &is_clock);
}
