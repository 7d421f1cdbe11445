/*-------------------------------------------------------------------------
 *
 * ddl/clock.c
 *	  Keeps literals such as 'now' from freezing in a stored query.
 *
 * The parser turns 'now' into the time of parsing.  The constant still knows its place
 * in the text, so it can be replaced by a cast from the string, which runs later.
 * That is done wherever rule/uses.c says that the cast reads the clock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "ddl/clock.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "rule/uses.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"

/* Lists the string constants of a raw parse tree. */
static bool
collect_strings(Node *node, void *strings)
{
	if (node && IsA(node, A_Const) && !((A_Const *) node)->isnull && IsA(&((A_Const *) node)->val, String))
		*(List **) strings = lappend(*(List **) strings, node);
	return raw_expression_tree_walker(node, collect_strings, strings);
}

static Node *
cast_from(const char *input, Oid type)
{
	CoerceViaIO *cast = makeNode(CoerceViaIO);

	cast->arg = (Expr *) makeConst(TEXTOID, -1, DEFAULT_COLLATION_OID, -1, CStringGetTextDatum(input), false, false);
	cast->resulttype = type;
	cast->coerceformat = COERCE_EXPLICIT_CAST;
	cast->location = -1;
	return (Node *) cast;
}

static Node *
unfreeze(Node *node, void *strings)
{
	if (node && IsA(node, Query))
		return (Node *) query_tree_mutator((Query *) node, unfreeze, strings, 0);
	if (node == NULL || !IsA(node, Const) || exprLocation(node) < 0)
		return expression_tree_mutator(node, unfreeze, strings);
	foreach_ptr(A_Const, string, (List *) strings)
	{
		MlcUses		uses = {0};
		Node	   *cast;

		if (string->location != exprLocation(node))
			continue;
		cast = cast_from(strVal(&string->val), exprType(node));
		mlc_uses_add_node(&uses, cast);
		if (uses.clock)
			return cast;
	}
	return node;
}

Query *
mlc_clock_unfreeze(Query *query, const char *sql)
{
	List	   *strings = NIL;

	(void) collect_strings(linitial_node(RawStmt, pg_parse_query(sql))->stmt, &strings);
	return (Query *) unfreeze((Node *) query, strings);
}
