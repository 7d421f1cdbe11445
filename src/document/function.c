/*-------------------------------------------------------------------------
 *
 * document/function.c
 *	  Which functions the query of a document may call.
 *
 * Most built-in STABLE functions (json_agg, to_char, concat) depend only on
 * formats, which are pinned while a document is loaded.  The others are told by
 * rule/opaque.c, and the clock by rule/uses.c.  A user's function is parsed where it
 * is one SELECT.  Any other body is searched for tables, and needs "reads" besides if the
 * search may miss some.  IMMUTABLE is believed only of a compiled function.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "catalog/namespace.h"
#include "catalog/dependency.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "document/function.h"
#include "executor/functions.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "parser/analyze.h"
#include "rewrite/rewriteHandler.h"
#include "rule/disguise.h"
#include "rule/uses.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/regproc.h"
#include "utils/syscache.h"

static void
need_ttl(MlcFunctionCheck *check, const char *what)
{
	if (!check->has_ttl)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("an attached query that uses %s needs a ttl", what),
				 errdetail("Its result can change although no row does."),
				 errhint("Say how old a cached value may get, as in ttl => '1 min'.")));
}

static void
need_reads(MlcFunctionCheck *check, const char *what)
{
	if (!check->has_reads)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot tell which tables function %s reads", what),
				 errdetail("mlcache can analyze only SQL and PL/pgSQL functions that use no dynamic SQL, do not write, and do not depend on the session. "
						   "A function that reads a table must not be declared IMMUTABLE."),
				 errhint("List its tables with reads => '{table, ...}', or pass reads => '{}' if it reads none.")));
}

static void
refuse_session(const char *what)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("an attached query cannot use %s", what),
			 errdetail("Its result depends on the session, but all sessions share the cached value."),
			 errhint("Make the value a parameter of the key.")));
}

void
mlc_function_check_keyword(SQLValueFunction *keyword)
{
	if (keyword->type == NAMEOID)
		refuse_session("the current role, schema or database");
}

void
mlc_function_check_clock(MlcFunctionCheck *check, Query *query)
{
	MlcUses    *uses = check->has_ttl ? NULL : mlc_uses_of_query((Node *) query, namespace_search_path);

	if (uses && uses->clock)
		need_ttl(check, uses->clock);
	if (uses && uses->parses_time && check->is_draft)
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("the attached query has no ttl, although it may convert text to a date or time"),
				 errdetail("If that text is \"now\" or \"today\", the cached value keeps the time at which it was computed.")));
}

static void
check_built_in(MlcFunctionCheck *check, HeapTuple tuple)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	MlcOpaque	kind = mlc_opaque_judge(tuple);
	int			sees = mlc_opaque_sees(NameStr(form->proname));

	if (form->provolatile == PROVOLATILE_IMMUTABLE)
		return;
	if ((sees & (MLC_SEES_LOGIN | MLC_SEES_SESSION)) ||
		kind == MLC_OPAQUE_GETS_SETTING || kind == MLC_OPAQUE_SETS_SETTING || kind == MLC_OPAQUE_SEQUENCE)
		refuse_session(format_procedure(form->oid));
	if (sees & MLC_SEES_ANY_TABLE)
		need_reads(check, format_procedure(form->oid));
	if (form->provolatile == PROVOLATILE_VOLATILE || mlc_glob_match_any(MLC_OPAQUE_OF_SERVER, NameStr(form->proname)))
		need_ttl(check, format_procedure(form->oid));
}

static void
set_up_parser(ParseState *pstate, void *info)
{
	sql_fn_parser_setup(pstate, info);
}

/* A body given as text; NULL unless it is one SELECT of known types. */
static Query *
parse_body(HeapTuple tuple, FuncExpr *call)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	char	   *source = mlc_catalog_cached_text(PROCOID, tuple, Anum_pg_proc_prosrc);
	List	   *statements = pg_parse_query(source);

	if (list_length(statements) != 1 ||
		!IsA(linitial_node(RawStmt, statements)->stmt, SelectStmt))
		return NULL;
	for (int i = call ? list_length(call->args) : 0; i < form->pronargs; i++)
		if (IsPolymorphicType(form->proargtypes.values[i]))
			return NULL;
	return parse_analyze_withcb(linitial(statements), source,
								set_up_parser,
								prepare_sql_fn_parse_info(tuple, (Node *) call,
														  call ? call->inputcollid : InvalidOid),
								NULL);
}

/* The parser runs the checks of domains, which are not for whoever asked to run. */
static Query *
parse_guarded(HeapTuple tuple, FuncExpr *call)
{
	MlcDisguise disguise;
	Query	   *body;

	mlc_disguise_become(&disguise, superuser() ? ((Form_pg_proc) GETSTRUCT(tuple))->proowner : GetUserId());
	mlc_disguise_narrow(GetUserId(), MLC_GUARD_MUTABLE);
	body = parse_body(tuple, call);
	mlc_disguise_take_off(&disguise);
	return body;
}

/* A body written with BEGIN ATOMIC or RETURN. */
static Query *
stored_body(Datum stored)
{
	Node	   *body = stringToNode(TextDatumGetCString(stored));

	if (IsA(body, List))
	{
		List	   *statements = linitial((List *) body);

		if (list_length(statements) != 1)
			return NULL;
		body = linitial(statements);
	}
	AcquireRewriteLocks(castNode(Query, body), true, false);
	return (Query *) body;
}

static bool
is_compiled(Form_pg_proc form)
{
	return form->prolang == ClanguageId || form->prolang == INTERNALlanguageId;
}

/*
 * Adds the tables that the function's bodies name.  True if it depends on nothing else.  An
 * extension's table, such as spatial_ref_sys, is seldom the caller's, so "reads" decides about it.
 */
static bool
find_reads(MlcFunctionCheck *check, Oid function)
{
	List	   *found = NIL;
	bool		is_complete = mlc_uses_tell_reads(function, &found);
	ListCell   *lc;

	foreach(lc, found)
	{
		if (!check->has_reads || !OidIsValid(getExtensionOfObject(RelationRelationId, lfirst_oid(lc))))
			check->reads = list_append_unique_oid(check->reads, lfirst_oid(lc));
	}
	return is_complete;
}

static Query *
open_users(MlcFunctionCheck *check, HeapTuple tuple, FuncExpr *call)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(tuple);
	bool		is_text;
	Datum		stored = SysCacheGetAttr(PROCOID, tuple, Anum_pg_proc_prosqlbody, &is_text);
	Query	   *body = NULL;

	/* With a role or settings of its own, its names may mean other tables. */
	if (form->prolang == SQLlanguageId && !form->prosecdef &&
		heap_attisnull(tuple, Anum_pg_proc_proconfig, NULL) &&
		!list_member_oid(check->calling, form->oid))
		body = !is_text ? stored_body(stored) :
			check->is_draft ? parse_guarded(tuple, call) : parse_body(tuple, call);

	/* Parsed, a body shows casts that its words do not. */
	if (body != NULL && is_text)
		mlc_function_check_clock(check, body);
	check->late_bound |= !is_compiled(form) && (is_text || body == NULL);
	if (body != NULL || (is_compiled(form) && form->provolatile == PROVOLATILE_IMMUTABLE) || find_reads(check, form->oid))
		return body;
	need_reads(check, format_procedure(form->oid));
	if (form->provolatile == PROVOLATILE_VOLATILE)
		need_ttl(check, psprintf("volatile function %s", format_procedure(form->oid)));
	return NULL;
}

static HeapTuple
look_up(Oid function)
{
	HeapTuple	tuple = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for function %u", function);
	return tuple;
}

Query *
mlc_function_open(MlcFunctionCheck *check, Oid function, FuncExpr *call)
{
	HeapTuple	tuple = look_up(function);

	if (function >= FirstNormalObjectId)
		return open_users(check, tuple, call);
	check_built_in(check, tuple);
	return NULL;
}

Node *
mlc_function_defaults(FuncExpr *call)
{
	HeapTuple	tuple = look_up(call->funcid);

	if (list_length(call->args) == ((Form_pg_proc) GETSTRUCT(tuple))->pronargs)
		return NULL;
	return mlc_catalog_cached_tree(PROCOID, tuple, Anum_pg_proc_proargdefaults);
}

bool
mlc_function_is_plain(Oid function)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(look_up(function));

	return !form->proretset && (function < FirstNormalObjectId || is_compiled(form));
}
