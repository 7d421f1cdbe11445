/*-------------------------------------------------------------------------
 *
 * rule/bound.c
 *	  The loader and the filter of a rule, with their names resolved.
 *
 * Each is kept as the body of an SQL function, its holder:
 *
 * 	mlcache.loader_7(types of the key..., the table's row type)
 *
 * PostgreSQL keeps such a body as a parse tree, records what it depends on, and
 * carries it through dumps and pg_upgrade.  A holder is never called.  Its tree
 * is spliced into our own queries by a parser hook, so the plan cache works as
 * it does for text.  The last argument only tells whose table it is.
 *
 * A rule of version 1.0 has no holder until ddl/holder.c makes one, and its
 * text is parsed instead.  Nothing here writes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/analyze.h"
#include "parser/parse_coerce.h"
#include "parser/parse_expr.h"
#include "parser/parse_relation.h"
#include "parser/parser.h"
#include "rewrite/rewriteHandler.h"
#include "rule/bound.h"
#include "rule/disguise.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/ruleutils.h"
#include "utils/syscache.h"

/* Functions have no subobjects, so nobody else takes a lock with this one. */
#define GATE 1

/* ---- holders ---- */

char *
mlc_bound_name(int32 rule, MlcBoundKind kind)
{
	return psprintf("%s_%d", mlc_bound_kind_name(kind), rule);
}

static bool
identify(HeapTuple tuple, MlcHolder *holder)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	const char *name = NameStr(form->proname);
	const char *number = strchr(name, '_');

	if (number == NULL || form->pronargs == 0 ||
		form->pronamespace != get_namespace_oid("mlcache", true) ||
		heap_attisnull(tuple, Anum_pg_proc_prosqlbody, NULL))
		return false;
	holder->kind = name[0] == 'l' ? MLC_BOUND_LOADER : MLC_BOUND_FILTER;
	holder->rule = (int32) strtol(number + 1, NULL, 10);
	holder->relid = get_typ_typrelid(form->proargtypes.values[form->pronargs - 1]);

	/* Whoever else may create in the schema must not supply a loader. */
	return OidIsValid(holder->relid) &&
		strcmp(name, mlc_bound_name(holder->rule, holder->kind)) == 0 &&
		(superuser_arg(form->proowner) || form->proowner == mlc_rule_owner());
}

bool
mlc_bound_identify(Oid function, MlcHolder *holder)
{
	HeapTuple	tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	bool		found;

	if (!HeapTupleIsValid(tuple))
		return false;
	found = identify(tuple, holder);
	ReleaseSysCache(tuple);
	return found;
}

/* The holder; with query also its body. */
static Oid
find(const MlcHolder *wanted, Query **query)
{
	char	   *name = mlc_bound_name(wanted->rule, wanted->kind);
	CatCList   *list = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
	Oid			function = InvalidOid;

	for (int i = 0; i < list->n_members && !OidIsValid(function); i++)
	{
		HeapTuple	tuple = &list->members[i]->tuple;
		MlcHolder	holder;
		bool		isnull;
		List	   *body;

		if (!identify(tuple, &holder) || holder.relid != wanted->relid)
			continue;
		function = ((Form_pg_proc) GETSTRUCT(tuple))->oid;
		if (query == NULL)
			break;
		body = stringToNode(TextDatumGetCString(SysCacheGetAttr(PROCNAMEARGSNSP, tuple,
																Anum_pg_proc_prosqlbody, &isnull)));
		*query = IsA(body, List) && list_length(linitial(body)) == 1 ?
			linitial((List *) linitial(body)) : NULL;
		if (*query == NULL || (*query)->commandType != CMD_SELECT ||
			(*query)->targetList == NIL)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_FUNCTION_DEFINITION),
					 errmsg("function mlcache.%s does not hold one query", name),
					 errhint("Detach the rule and attach it again, in one transaction.")));
	}
	ReleaseSysCacheList(list);
	return function;
}

Oid
mlc_bound_function(const MlcRule *rule, MlcBoundKind kind)
{
	MlcHolder	holder = {rule->id, rule->relid, kind};

	return find(&holder, NULL);
}

MlcBoundSource *
mlc_bound_source(const MlcRule *rule, MlcBoundKind kind)
{
	MlcBoundSource *source = palloc0(sizeof(MlcBoundSource));
	const char *text = mlc_bound_text(rule, kind);

	source->holder.rule = rule->id;
	source->holder.relid = rule->relid;
	source->holder.kind = kind;
	source->text = text ? pstrdup(text) : NULL;
	source->nargs = rule->tag ? 0 : rule->template->ncolumns;
	for (int i = 0; i < source->nargs; i++)
	{
		const char *column = rule->template->columns[i];

		source->types[i] = get_atttype(rule->relid, get_attnum(rule->relid, column));
		if (!OidIsValid(source->types[i]))
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_COLUMN),
					 errmsg("column \"%s\" of cache rule %d does not exist",
							column, rule->id)));
	}
	return source;
}

/* ---- from text to a tree ---- */

typedef struct Parsing
{
	const MlcHolder *holder;
	const char *sql;
	bool		deparsed;
} Parsing;

void
mlc_bound_point_into(void *text)
{
	int			position = geterrposition();

	if (position <= 0)
		return;
	errposition(0);
	internalerrposition(position);
	internalerrquery(text);
}

/* A position in the text is none in the statement that has it parsed. */
static void
parse_error(void *arg)
{
	Parsing    *parsing = arg;
	const char *kind = mlc_bound_kind_name(parsing->holder->kind);
	int			code = geterrcode();

	if (parsing->deparsed)
		errcontext("%s of cache rule %d", kind, parsing->holder->rule);
	else if (code == ERRCODE_UNDEFINED_FUNCTION || code == ERRCODE_UNDEFINED_TABLE ||
			 code == ERRCODE_UNDEFINED_OBJECT)
		errhint("The %s of a cache rule does not use the session's search_path, but \"%s\". Write the schema before other names, and check the types of arguments.",
				kind, namespace_search_path);
	if (!parsing->deparsed && parsing->holder->kind == MLC_BOUND_FILTER)
		errcontext("filter of a cache rule");
	mlc_bound_point_into(unconstify(char *, parsing->sql));
}

/* The one SELECT that the text is, or NULL. */
static RawStmt *
one_select(const char *sql)
{
	List	   *parsed = raw_parser(sql, RAW_PARSE_DEFAULT);
	RawStmt    *raw = list_length(parsed) == 1 ? linitial(parsed) : NULL;

	return raw && IsA(raw->stmt, SelectStmt) ? raw : NULL;
}

static Query *
analyze_query(const MlcBoundSource *source, const char *sql, RawStmt *raw)
{
	Query	   *query = NULL;

	if (raw)
		query = parse_analyze_fixedparams(raw, sql, source->types, source->nargs, NULL);
	if (query == NULL || query->commandType != CMD_SELECT ||
		query->hasModifyingCTE || query->targetList == NIL ||
		linitial_node(TargetEntry, query->targetList)->resjunk)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the loader of a cache rule must be a query that returns rows")));
	if (mlc_query_uses_temp(query))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the loader of a cache rule cannot read a temporary table")));
	return query;
}

/* Checks "SELECT (filter)", and makes a query of the table from it. */
static void
complete_filter(const MlcBoundSource *source, const char *sql, RawStmt *raw)
{
	SelectStmt *select = makeNode(SelectStmt);
	BooleanTest *test = makeNode(BooleanTest);
	ParseState *pstate = make_parsestate(NULL);
	Relation	relation;
	ResTarget  *target;

	if (raw)
		select->targetList = castNode(SelectStmt, raw->stmt)->targetList;
	if (list_length(select->targetList) != 1 || !equal(select, raw->stmt))
		ereport(ERROR,
				(errcode(ERRCODE_SYNTAX_ERROR),
				 errmsg("filter of a cache rule must be one expression"),
				 errdetail("The filter is: %s", source->text)));
	target = linitial(select->targetList);

	/* A trigger evaluates it, so subqueries and aggregates are refused. */
	relation = table_open(source->holder.relid, AccessShareLock);
	pstate->p_sourcetext = sql;
	addNSItemToQuery(pstate,
					 addRangeTableEntryForRelation(pstate, relation, AccessShareLock,
												   NULL, false, true),
					 true, true, true);
	(void) coerce_to_boolean(pstate,
							 transformExpr(pstate, copyObject(target->val),
										   EXPR_KIND_TRIGGER_WHEN), "filter");

	test->arg = (Expr *) target->val;
	test->booltesttype = IS_TRUE;
	test->location = -1;
	target->val = (Node *) test;
	select->fromClause =
		list_make1(makeRangeVar(get_namespace_name(RelationGetNamespace(relation)),
								pstrdup(RelationGetRelationName(relation)), -1));
	raw->stmt = (Node *) select;
	table_close(relation, NoLock);
}

/* Within a disguise: every name of a user has to be qualified. */
static void
narrow_path(void)
{
	mlc_guc_pin("search_path", "pg_catalog, pg_temp");
}

static Query *
parse(const MlcBoundSource *source, const char *text, bool deparsed)
{
	bool		expression = source->holder.kind == MLC_BOUND_FILTER && !deparsed;
	const char *sql = expression ? psprintf("SELECT (%s)", text) : text;
	Parsing		parsing = {&source->holder, sql, deparsed};
	ErrorContextCallback callback = {error_context_stack, parse_error, &parsing};
	MlcDisguise disguise;
	RawStmt    *raw;
	Query	   *query;

	mlc_disguise_put_on(&disguise, source->holder.relid);
	if (deparsed)
		narrow_path();
	error_context_stack = &callback;
	raw = one_select(sql);
	if (expression)
		complete_filter(source, sql, raw);
	query = analyze_query(source, sql, raw);
	error_context_stack = callback.previous;
	mlc_disguise_take_off(&disguise);

	/* This drops the locations, which are wrong for any other text. */
	return stringToNode(nodeToString(query));
}

Query *
mlc_bound_parse(const MlcBoundSource *source)
{
	return parse(source, source->text, false);
}

Query *
mlc_bound_reparse(const MlcBoundSource *source, const char *text)
{
	return parse(source, text, true);
}

char *
mlc_bound_deparse(const MlcRule *rule, Query *query)
{
	MlcDisguise disguise;
	char	   *text;

	mlc_disguise_put_on(&disguise, rule->relid);
	narrow_path();
	text = pg_get_querydef(query, false);
	mlc_disguise_take_off(&disguise);
	return text;
}

/* ---- using the tree ---- */

/* Unlike AcquireRewriteLocks(), this does not mind a relation that is dropped while it waits. */
static void
lock_relations(Query *query)
{
	List	   *relations;
	List	   *functions;
	bool		has_policies;
	ListCell   *lc;

	extract_query_dependencies((Node *) query, &relations, &functions, &has_policies);
	foreach(lc, relations)
		LockRelationOid(lfirst_oid(lc), AccessShareLock);
}

/* Returns NULL if the rule has been detached. */
static Query *
query_of(const MlcBoundSource *source)
{
	const MlcHolder *holder = &source->holder;
	Query	   *query = NULL;
	Oid			function;

	while (OidIsValid(function = find(holder, &query)) && !MLC_FAULT_SKIP("rule-bound"))
	{
		if (holder->kind == MLC_BOUND_FILTER)
			return query;

		/* A migration that we wait for here may bind the loader anew. */
		lock_relations(query);
		if (find(holder, NULL) != function)
			continue;
		AcquireRewriteLocks(query, true, false);
		return query;
	}
	return mlc_rule_exists(holder->rule) ? mlc_bound_parse(source) : NULL;
}

Query *
mlc_bound_query(const MlcRule *rule, MlcBoundKind kind)
{
	Query	   *query = query_of(mlc_bound_source(rule, kind));

	if (query == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("cache rule %d has been detached", rule->id)));
	return query;
}

Query *
mlc_bound_peek(const MlcRule *rule)
{
	MlcHolder	holder = {rule->id, rule->relid, MLC_BOUND_LOADER};
	Query	   *query = NULL;

	if (OidIsValid(find(&holder, &query)))
		return query;
	return mlc_rule_exists(rule->id) ? query_of(mlc_bound_source(rule, MLC_BOUND_LOADER)) : NULL;
}

Node *
mlc_bound_filter(const MlcRule *rule)
{
	Query	   *query = mlc_bound_query(rule, MLC_BOUND_FILTER);

	return (Node *) linitial_node(TargetEntry, query->targetList)->expr;
}

bool
mlc_bound_is_suspended(const MlcRule *rule)
{
	MlcHolder	holder = {rule->id, rule->relid, MLC_BOUND_FILTER};
	Query	   *query = NULL;

	return OidIsValid(find(&holder, &query)) && !IsA(linitial_node(TargetEntry, query->targetList)->expr, BooleanTest);
}

static Node *
splice_in(ParseState *pstate, MlcBoundSource *source)
{
	Query	   *query = source->read ? source->read(source->holder.relid) : query_of(source);
	TargetEntry *first;
	ParseNamespaceItem *item;

	if (query == NULL)
	{
		source->is_detached = true;
		return makeBoolConst(false, false);
	}
	first = linitial(query->targetList);
	if (source->holder.kind == MLC_BOUND_FILTER)
		return (Node *) first->expr;
	item = addRangeTableEntryForSubquery(pstate, query, makeAlias("loader", NIL),
										 false, true);
	addNSItemToQuery(pstate, item, true, false, false);
	return (Node *) makeVarFromTargetEntry(item->p_rtindex, first);
}

static Node *
resolve_param(ParseState *pstate, ParamRef *ref)
{
	MlcBoundSource *source = pstate->p_ref_hook_state;
	Param	   *param;

	if (ref->number == 0)
		return splice_in(pstate, source);
	if (ref->number > source->nargs)
		return NULL;
	param = makeNode(Param);
	param->paramkind = PARAM_EXTERN;
	param->paramid = ref->number;
	param->paramtype = source->types[ref->number - 1];
	param->paramtypmod = -1;
	param->paramcollid = get_typcollation(param->paramtype);
	param->location = ref->location;
	return (Node *) param;
}

void
mlc_bound_parser_setup(ParseState *pstate, void *source)
{
	pstate->p_paramref_hook = resolve_param;
	pstate->p_ref_hook_state = source;
}

void
mlc_bound_close_gate(const MlcRule *rule)
{
	/* Several may close it at once; only readers conflict with this mode. */
	LockDatabaseObject(ProcedureRelationId, rule->id, GATE, RowExclusiveLock);
}

void
mlc_bound_pass_gate(const MlcRule *rule)
{
	if ((rule->loader == NULL && rule->filter == NULL) || RecoveryInProgress())
		return;
	LockDatabaseObject(ProcedureRelationId, rule->id, GATE, ShareLock);
	UnlockDatabaseObject(ProcedureRelationId, rule->id, GATE, ShareLock);
}

MlcRule *
mlc_bound_rule(Oid function, MlcBoundKind *kind)
{
	MlcHolder	holder;
	MlcRule    *rule;

	if (!mlc_bound_identify(function, &holder))
		return NULL;
	*kind = holder.kind;
	rule = mlc_rule_read(holder.rule);
	return rule && rule->relid == holder.relid && mlc_bound_text(rule, *kind) ? rule : NULL;
}
