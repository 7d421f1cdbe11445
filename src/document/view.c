/*-------------------------------------------------------------------------
 *
 * document/view.c
 *	  From a user's query to its view, and back.
 *
 * A view cannot have parameters, so a call of mlcache.parameter(n, NULL::type)
 * stands in for each, and is turned into $n when the view is read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "common/keywords.h"
#include "document/view.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "parser/analyze.h"
#include "parser/parse_param.h"
#include "parser/parsetree.h"
#include "parser/scanner.h"
#include "rewrite/rewriteHandler.h"
#include "rule/bound.h"
#include "rule/disguise.h"
#include "rule/equal.h"
#include "rule/template.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

int
mlc_view_width(Node *expression)
{
	return mlc_equal_width(exprType(expression), exprTypmod(expression));
}

/* ---- what a parameter is compared with ---- */

typedef struct ComparisonSearch
{
	int			parameter;
	Node	   *value;			/* the last that it equals, but no constant */
	bool		is_mixed;		/* another such value may be spelled otherwise */
	Oid			loose_collation;	/* of any operator that takes it */
} ComparisonSearch;

static bool
find_comparisons(Node *node, void *arg)
{
	ComparisonSearch *search = arg;
	OpExpr	   *call = (OpExpr *) node;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, find_comparisons, arg, 0);
	for (int side = 0; IsA(node, OpExpr) && side < list_length(call->args); side++)
	{
		Param	   *param = (Param *) strip_implicit_coercions(list_nth(call->args, side));
		Node	   *other = strip_implicit_coercions(side == 0 ? llast(call->args) : linitial(call->args));

		if (!IsA(param, Param) || param->paramkind != PARAM_EXTERN || param->paramid != search->parameter)
			continue;
		if (!OidIsValid(search->loose_collation) && !mlc_equal_is_exact(TEXTOID, call->inputcollid))
			search->loose_collation = call->inputcollid;
		if (IsA(other, Const) || strcmp(get_opname(call->opno), "=") != 0)
			continue;
		if (search->value && !equal(other, search->value))
			search->is_mixed |= mlc_view_width(other) < 0 || mlc_view_width(other) != mlc_view_width(search->value);
		search->value = other;
	}
	return expression_tree_walker(node, find_comparisons, arg);
}

Node *
mlc_view_speller(Node *node, int parameter)
{
	ComparisonSearch search = {.parameter = parameter};

	(void) find_comparisons(node, &search);
	return search.is_mixed ? NULL : search.value;
}

/* ---- from text to a view ---- */

/* Which parameter "{name}" or "$n" at this place is; *end is set past it. */
static int
parameter_at(const MlcDraft *draft, const char *at, const char **end)
{
	*end = *at == '$' ? at + 1 + strspn(at + 1, "0123456789") : at + strcspn(at, "}");
	if (*at == '{' && **end == '}')
		(*end)++;
	for (int i = 0; i < draft->template->ncolumns; i++)
		if (strcmp(pnstrdup(at, *end - at), *at == '$' ? psprintf("$%d", i + 1) :
				   psprintf("{%s}", draft->template->columns[i])) == 0)
			return i;
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_PARAMETER),
			 errmsg("key template '%s' has no parameter %.*s",
					draft->key, (int) (*end - at), at)));
}

/*
 * The query with its parameters replaced, and without a final semicolon.
 * PostgreSQL's own scanner finds them, so strings and comments stay as they are.
 */
static char *
fill_in(const MlcDraft *draft, char **replacements, Bitmapset **used)
{
	core_yy_extra_type extra;
	core_yyscan_t scanner = scanner_init(draft->text, &extra, &ScanKeywords, ScanKeywordTokens);
	core_YYSTYPE value;
	YYLTYPE		location;
	const char *done = draft->text;
	const char *end = NULL;
	StringInfoData out;
	int			token;

	initStringInfo(&out);
	while ((token = core_yylex(&value, &location, scanner)) != 0)
	{
		const char *at = draft->text + location;
		int			index;

		end = token != ';' ? NULL : end ? end : at;
		if (at < done || (token != '{' && !(*at == '$' && isdigit((unsigned char) at[1]))))
			continue;
		appendBinaryStringInfo(&out, done, at - done);
		index = parameter_at(draft, at, &done);
		appendStringInfo(&out, " %s ", replacements[index]);
		*used = bms_add_member(*used, index);
	}
	scanner_finish(scanner);
	appendStringInfoString(&out, end && end >= done ? pnstrdup(done, end - done) : done);
	return out.data;
}

MlcTemplate *
mlc_view_parse_key(const char *key, bool verbatim)
{
	if (key[0] == MLC_FETCH_PREFIX || (!verbatim && key[0] == '{' && key[1] != '{'))
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("invalid key template '%s'", key),
				 errdetail("It must begin with literal text other than \"#\".")));
	return mlc_template_parse(key, verbatim);
}

/* {a|b} is a list, unless the query names it or has a number for all that is in braces. */
static void
find_lists(MlcDraft *draft, char **numbers)
{
	MlcTemplate *template = draft->template;
	Bitmapset  *used = NULL;

	(void) fill_in(draft, numbers, &used);
	if (bms_num_members(used) == template->ncolumns)
		return;
	for (int i = 0; i < template->nparts; i++)
	{
		if (mlc_keytype_may_be_list(template, i) && !strstr(draft->text, psprintf("{%s}", template->parts[i].text)))
			mlc_keytype_make_list(template, i);
	}
}

MlcDraft *
mlc_view_draft(const char *key, const char *text, bool verbatim)
{
	MlcDraft   *draft = palloc0(sizeof(MlcDraft));
	ErrorContextCallback callback = {error_context_stack, mlc_bound_point_into, pstrdup(text)};
	char	   *numbers[MLC_KEY_MAX_COLUMNS] = {0};
	Bitmapset  *used = NULL;
	List	   *statements;
	MlcDisguise disguise;
	int			ntypes = 0;

	draft->key = key;
	draft->text = text;
	draft->template = mlc_view_parse_key(key, verbatim);
	for (int i = 0; i < draft->template->ncolumns; i++)
		numbers[i] = psprintf("$%d", i + 1);

	error_context_stack = &callback;
	if (verbatim)
		find_lists(draft, numbers);
	callback.arg = fill_in(draft, numbers, &used);
	for (int i = 0; i < draft->template->ncolumns; i++)
		if (!bms_is_member(i, used))
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_PARAMETER),
					 errmsg("the query does not use parameter {%s}", draft->template->columns[i]),
					 errhint("Write the parameter in the query without quotes, even if its value is a text.")));
	statements = pg_parse_query(callback.arg);
	if (list_length(statements) != 1 ||
		!IsA(linitial_node(RawStmt, statements)->stmt, SelectStmt))
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("an attached query must be one SELECT")));

	/* The text may be another role's, and a constant of a domain is checked. */
	mlc_disguise_become(&disguise, GetUserId());
	mlc_disguise_narrow(GetUserId(), MLC_GUARD_MUTABLE);
	draft->query = parse_analyze_varparams(linitial(statements), callback.arg,
										   &draft->types, &ntypes, NULL);
	mlc_disguise_take_off(&disguise);
	error_context_stack = callback.previous;
	for (int i = 0; i < Min(ntypes, draft->template->ncolumns); i++)
		mlc_template_set_type(draft->template, i, draft->types[i], mlc_template_presumes_nulls(draft->template));
	mlc_template_check(draft->template, key);
	return draft;
}

/* The expression over the query's rows, q, that gives the document. */
static const char *
shape_expression(const MlcDraft *draft, const char *shape)
{
	if (strcmp(shape, "rows") == 0)
		return "pg_catalog.array_to_json(pg_catalog.array_agg(q.*))";
	if (strcmp(shape, "row") == 0)
		return "pg_catalog.row_to_json(q.*)";
	if (strcmp(shape, "value") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("unknown shape \"%s\"", shape),
				 errhint("Shapes are rows, row and value.")));
	if (count_nonjunk_tlist_entries(draft->query->targetList) != 1)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("shape \"value\" needs a query with one column")));
	return "q.*";
}

char *
mlc_view_type_name(Oid type)
{
	return format_type_extended(type, -1, FORMAT_TYPE_TYPEMOD_GIVEN | FORMAT_TYPE_FORCE_QUALIFY);
}

char *
mlc_view_select(const MlcDraft *draft, const char *shape)
{
	char	   *calls[MLC_KEY_MAX_COLUMNS] = {0};
	char	   *sql = "SELECT";
	Bitmapset  *used = NULL;

	for (int i = 0; i < draft->template->ncolumns; i++)
	{
		char	   *type = mlc_view_type_name(draft->types[i]);

		calls[i] = psprintf("mlcache.parameter(%d, NULL::%s)", i + 1, type);
		sql = psprintf("%s%s NULL::%s AS %s", sql, i > 0 ? "," : "", type,
					   quote_identifier(draft->template->columns[i]));
	}
	return psprintf("%s FROM (SELECT %s FROM (%s\n) q) document WHERE mlcache.parameter(0, NULL::boolean)",
					sql, shape_expression(draft, shape), fill_in(draft, calls, &used));
}

Oid
mlc_view_create(const MlcDraft *draft, const char *shape)
{
	Oid			schema = RangeVarGetCreationNamespace(makeRangeVar(NULL, "document", -1));
	char	   *name = ChooseRelationName(draft->key, NULL, "document", schema, false);

	if (isAnyTempNamespace(schema))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_SCHEMA_NAME),
				 errmsg("the view of an attached query cannot be in a temporary schema")));
	SPI_connect();
	if (SPI_execute(psprintf("CREATE VIEW %s WITH (security_invoker) AS %s",
							 quote_qualified_identifier(get_namespace_name(schema), name),
							 mlc_view_select(draft, shape)), false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not create view \"%s\"", name);
	SPI_finish();
	return get_relname_relid(name, schema);
}

/* ---- from a view to a query ---- */

Query *
mlc_view_definition(Oid view)
{
	Relation	relation = relation_open(view, AccessShareLock);
	Query	   *query = copyObject(get_view_query(relation));

	relation_close(relation, NoLock);
	AcquireRewriteLocks(query, true, false);
	return query;
}

bool
mlc_view_is_stand_in(Query *query)
{
	return query->jointree->fromlist == NIL && query->setOperations == NULL &&
		!query->hasSubLinks &&
		(query->targetList == NIL ||
		 strncmp(deparse_expression((Node *) linitial_node(TargetEntry, query->targetList)->expr,
									NIL, false, false), "NULL::", 6) == 0);
}

static Node *
restore_parameters(Node *node, void *marker)
{
	FuncExpr   *call = (FuncExpr *) node;
	Param	   *param;

	if (node == NULL)
		return NULL;
	if (IsA(node, Query))
		return (Node *) query_tree_mutator((Query *) node, restore_parameters, marker, 0);
	if (!IsA(node, FuncExpr) || call->funcid != ((FuncExpr *) marker)->funcid ||
		call->args == NIL || !IsA(linitial(call->args), Const))
		return expression_tree_mutator(node, restore_parameters, marker);
	param = makeNode(Param);
	param->paramkind = PARAM_EXTERN;
	param->paramid = DatumGetInt32(linitial_node(Const, call->args)->constvalue);
	param->paramtype = call->funcresulttype;
	param->paramtypmod = -1;
	param->paramcollid = call->funccollid;
	param->location = -1;
	return (Node *) param;
}

Query *
mlc_view_query(Oid view)
{
	Query	   *outer = mlc_view_definition(view);
	FromExpr   *from = outer->jointree;
	Query	   *inner = NULL;

	if (list_length(from->fromlist) == 1 && IsA(linitial(from->fromlist), RangeTblRef))
		inner = rt_fetch(linitial_node(RangeTblRef, from->fromlist)->rtindex,
						 outer->rtable)->subquery;
	if (inner == NULL || outer->cteList != NIL || from->quals == NULL ||
		!IsA(from->quals, FuncExpr) ||
		get_func_namespace(((FuncExpr *) from->quals)->funcid) != get_namespace_oid("mlcache", false))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("view \"%s\" no longer has the definition that mlcache.attach_query() gave it", get_rel_name(view)),
				 errhint("Detach the query and attach it again. To change a query, use mlcache.alter_query().")));
	return (Query *) restore_parameters((Node *) inner, from->quals);
}

bool
mlc_view_selects_by_key(Oid view)
{
	Query	   *query = linitial_node(RangeTblEntry, mlc_view_query(view)->rtable)->subquery;
	List	   *parts = list_concat(query->targetList, make_ands_implicit((Expr *) query->jointree->quals));

	/* Keep only the outputs and conditions that can choose among rows. */
	query->targetList = NIL;
	query->jointree->quals = NULL;
	foreach_ptr(Node, part, parts)
	{
		if (contain_subplans(part) || contain_agg_clause(part) || contain_mutable_functions(part) ||
			(IsA(part, TargetEntry) ? expression_returns_set(part) : contain_var_clause(part)))
			query->targetList = lappend(query->targetList, part);
	}
	return query_contains_extern_params(query);
}

Oid
mlc_view_loose_collation(Oid view, int parameter)
{
	Relation	relation = try_relation_open(view, AccessShareLock);
	ComparisonSearch search = {.parameter = parameter};
	Query	   *outer;

	if (relation == NULL)
		return InvalidOid;
	outer = copyObject(get_view_query(relation));
	relation_close(relation, AccessShareLock);
	if (outer->jointree->quals && IsA(outer->jointree->quals, FuncExpr))
		(void) find_comparisons(restore_parameters((Node *) outer, outer->jointree->quals), &search);
	return search.loose_collation;
}
