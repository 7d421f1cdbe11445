/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/inlined_body.c
 *	  The body of a function in SQL that the planner may put in the place of its call.
 *
 * The planner analyzes such a body without calling any hook, and the plan no longer
 * shows which objects and literals the body had.  So we have PostgreSQL analyze it
 * once more.  Only some of the planner's conditions for inlining are tested here.
 *
 * Locks: those that the parser takes, in the sandbox.
 *
 * Must not: leave out a body that the planner can inline.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "executor/functions.h"
#include "nodes/nodeFuncs.h"
#include "parser/analyze.h"
#include "parser/parser.h"
#include "queries/recording/analysis/inlined_body.h"
#include "queries/recording/analysis/literals.h"
#include "queries/recording/analysis/sandbox.h"
#include "rule/types.h"
#include "utils/syscache.h"

/* The argument of analyze_body(). */
typedef struct BodyAnalysis
{
	HeapTuple	function;		/* in: the row of pg_proc */
	const char *text;			/* in: its prosrc */
	MlcInlined	found;			/* out */
} BodyAnalysis;

static bool
has_subquery(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	return IsA(node, SubLink) || raw_expression_tree_walker(node, has_subquery, NULL);
}

/* A function that returns no set is inlined only if its body is a bare expression. */
static bool
is_bare_expression(SelectStmt *select)
{
	if (select->fromClause != NIL || select->op != SETOP_NONE)
		return false;
	return !has_subquery((Node *) select, NULL);
}

/* Does the function's declaration allow inlining? */
static bool
may_be_inlined(HeapTuple function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);

	if (form->prolang != SQLlanguageId || form->prosecdef)
		return false;
	if (!heap_attisnull(function, Anum_pg_proc_proconfig, NULL))
		return false;
	if (!form->proretset)
		return true;
	return !form->proisstrict && form->provolatile != PROVOLATILE_VOLATILE;
}

/* Analyzes a body that is a string, if its form allows inlining.  May raise errors. */
static void
analyze_body(void *arg)
{
	BodyAnalysis *body = arg;
	List	   *statements = raw_parser(body->text, RAW_PARSE_DEFAULT);
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(body->function);
	Node	   *statement;
	ParseState *state;
	Query	   *query;

	Assert(mlc_in_sandbox);

	if (list_length(statements) != 1)
		return;
	statement = linitial_node(RawStmt, statements)->stmt;
	if (!IsA(statement, SelectStmt))
		return;
	if (!form->proretset && !is_bare_expression((SelectStmt *) statement))
		return;

	state = make_parsestate(NULL);
	state->p_sourcetext = body->text;
	sql_fn_parser_setup(state, prepare_sql_fn_parse_info(body->function, NULL, InvalidOid));
	query = transformTopLevelStmt(state, linitial(statements));
	free_parsestate(state);
	body->found.literals = mlc_literals_of(query, body->text);
	body->found.tree = (Node *) query;
}

/*
 * An error in the analysis only sets "failed", since the client's statement may
 * never run this body.  A function that cannot be inlined gets no tree.
 */
MlcInlined
mlc_inlined_body(HeapTuple function)
{
	BodyAnalysis body = {.function = function};

	if (!may_be_inlined(function))
		return body.found;

	/* A body in the standard's syntax was analyzed by CREATE FUNCTION. */
	body.found.tree = mlc_catalog_cached_tree(PROCOID, function, Anum_pg_proc_prosqlbody);
	if (body.found.tree)
		return body.found;
	body.text = mlc_catalog_cached_text(PROCOID, function, Anum_pg_proc_prosrc);
	body.found.failed = mlc_sandbox_try(analyze_body, &body) != 0;
	if (!body.found.failed)
		return body.found;

	/* Without a tree, any word of the text may be the literal of a time. */
	if (mlc_type_input_has_clock(body.text))
		body.found.literals = MLC_LITERAL_CLOCK;
	else
		body.found.literals = MLC_LITERAL_ZONED;
	return body.found;
}
