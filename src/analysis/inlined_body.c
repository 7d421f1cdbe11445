/*-------------------------------------------------------------------------
 *
 * analysis/inlined_body.c
 *	  The body of a function in SQL that the planner may put in the place of its call.
 *
 * The planner analyzes such a body without calling any hook, and its plan no longer shows which
 * names and literals it had.  So PostgreSQL analyzes it once more for us.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "analysis/inlined_body.h"
#include "analysis/literals.h"
#include "analysis/sandbox.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "executor/functions.h"
#include "nodes/nodeFuncs.h"
#include "parser/analyze.h"
#include "parser/parser.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

typedef struct BodyAnalysis
{
	HeapTuple	function;
	const char *text;
	MlcInlined	found;
} BodyAnalysis;

static bool
has_subquery(Node *node, void *arg)
{
	return node != NULL && (IsA(node, SubLink) || raw_expression_tree_walker(node, has_subquery, NULL));
}

static void
analyze(void *arg)
{
	BodyAnalysis *body = arg;
	List	   *statements = raw_parser(body->text, RAW_PARSE_DEFAULT);
	SelectStmt *select = list_length(statements) == 1 ? (SelectStmt *) linitial_node(RawStmt, statements)->stmt : NULL;
	ParseState *state;
	Query	   *query;

	if (select == NULL || !IsA(select, SelectStmt))
		return;
	if (!((Form_pg_proc) GETSTRUCT(body->function))->proretset &&
		(select->fromClause != NIL || select->op != SETOP_NONE || has_subquery((Node *) select, NULL)))
		return;
	state = make_parsestate(NULL);
	state->p_sourcetext = body->text;
	sql_fn_parser_setup(state, prepare_sql_fn_parse_info(body->function, NULL, InvalidOid));
	query = transformTopLevelStmt(state, linitial(statements));
	free_parsestate(state);
	body->found.literals = mlc_literals_of(query, body->text);
	body->found.tree = (Node *) query;
}

MlcInlined
mlc_inlined_body(HeapTuple function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(function);
	BodyAnalysis body = {.function = function};
	bool		isnull;
	Datum		stored = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosqlbody, &isnull);

	if (form->prolang != SQLlanguageId || form->prosecdef || !heap_attisnull(function, Anum_pg_proc_proconfig, NULL) ||
		(form->proretset && (form->proisstrict || form->provolatile == PROVOLATILE_VOLATILE)))
		return body.found;
	if (!isnull)
	{
		body.found.tree = stringToNode(TextDatumGetCString(stored));
		return body.found;
	}
	body.text = TextDatumGetCString(SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosrc, &isnull));
	body.found.failed = mlc_sandbox_try(analyze, &body) != 0;
	if (body.found.failed)
		body.found.literals = mlc_type_input_has_clock(body.text) ? MLC_LITERAL_CLOCK : MLC_LITERAL_ZONED;
	return body.found;
}
