/*-------------------------------------------------------------------------
 *
 * sql/fence.c
 *	  SQL: the trigger fence_guard, and the parts of fence_check that are in C.
 *
 * The guard runs as whoever writes the row, because rendering a column may call
 * a cast that a user has written.  The right to use it is checked when its
 * trigger is created, so writers need none on fence_check.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "fmgr.h"
#include "lock/fence.h"
#include "lock/guards.h"
#include "lock/rival.h"
#include "nodes/makefuncs.h"
#include "parser/parse_relation.h"
#include "rule/objects.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/jsonb.h"
#include "utils/rel.h"
#include "utils/syscache.h"

PG_FUNCTION_INFO_V1(mlc_sql_fence_guard);
PG_FUNCTION_INFO_V1(mlc_sql_fence_is_shared);
PG_FUNCTION_INFO_V1(mlc_sql_fence_record);
PG_FUNCTION_INFO_V1(mlc_sql_fence_rival);

/* mlcache.fence_is_shared(token) */
Datum
mlc_sql_fence_is_shared(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(mlc_fence_is_shared(PG_GETARG_INT64(0)));
}

/* mlcache.fence_record(name, token) */
Datum
mlc_sql_fence_record(PG_FUNCTION_ARGS)
{
	mlc_rival_record(text_to_cstring(PG_GETARG_TEXT_PP(0)), PG_GETARG_INT64(1));
	PG_RETURN_VOID();
}

/* mlcache.fence_rival(name, token) */
Datum
mlc_sql_fence_rival(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT64(mlc_rival_find(text_to_cstring(PG_GETARG_TEXT_PP(0)),
								   PG_GETARG_INT64(1)));
}

/* What to_jsonb(row) ->> column gives, without rendering the other columns. */
static char *
column_text(Relation relation, HeapTuple row, const char *column)
{
	int			attnum = attnameAttNum(relation, column, false);
	FmgrInfo	render;
	Const	   *argument;
	Datum		value;
	bool		isnull;
	Jsonb	   *json;
	JsonbValue	scalar;

	if (attnum == InvalidAttrNumber)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("table \"%s\" has no column \"%s\"",
						RelationGetRelationName(relation), column)));
	value = heap_getattr(row, attnum, RelationGetDescr(relation), &isnull);
	if (isnull)
		return NULL;

	/* to_jsonb() learns the type of its argument from the call's expression. */
	argument = makeNullConst(attnumTypeId(relation, attnum), -1, InvalidOid);
	fmgr_info(F_TO_JSONB, &render);
	fmgr_info_set_expr((Node *) makeFuncExpr(F_TO_JSONB, JSONBOID, list_make1(argument),
											 InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL),
					   &render);
	json = DatumGetJsonbP(FunctionCall1(&render, value));
	if (JsonbExtractScalar(&json->root, &scalar))
	{
		if (scalar.type == jbvNull)
			return NULL;
		if (scalar.type == jbvString)
			return pnstrdup(scalar.val.string.val, scalar.val.string.len);
	}
	return JsonbToCString(NULL, &json->root, 0);
}

/* The template with each {column} replaced; NULL stands as nothing. */
static char *
lock_name(Relation relation, HeapTuple row, const char *template)
{
	StringInfoData name;

	initStringInfo(&name);
	for (const char *p = template; *p; p++)
	{
		const char *end = *p == '{' ? strchr(p, '}') : NULL;
		char	   *value;

		if (end == NULL || end == p + 1)
		{
			appendStringInfoChar(&name, *p);
			continue;
		}
		value = column_text(relation, row, pnstrdup(p + 1, end - p - 1));
		appendStringInfoString(&name, value ? value : "");
		p = end;
	}
	return name.data;
}

/* mlcache.fence_check(), looked up once a statement. */
static FmgrInfo *
check_function(FmgrInfo *guard)
{
	if (guard->fn_extra == NULL)
	{
		const Oid	types[] = {TEXTOID, INT8OID};
		FmgrInfo   *check = MemoryContextAlloc(guard->fn_mcxt, sizeof(FmgrInfo));

		fmgr_info_cxt(GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid,
									  CStringGetDatum("fence_check"),
									  PointerGetDatum(buildoidvector(types, lengthof(types))),
									  ObjectIdGetDatum(get_namespace_oid("mlcache", false))),
					  check, guard->fn_mcxt);
		guard->fn_extra = check;
	}
	return guard->fn_extra;
}

/* Had the row this name and token before the statement? */
static bool
is_carried(TriggerData *data, const char *name, const char *token)
{
	char	   *before;

	if (!TRIGGER_FIRED_BY_UPDATE(data->tg_event))
		return TRIGGER_FIRED_BY_DELETE(data->tg_event);
	before = column_text(data->tg_relation, data->tg_trigtuple, data->tg_trigger->tgargs[1]);
	return token && before && strcmp(token, before) == 0 &&
		strcmp(name, lock_name(data->tg_relation, data->tg_trigtuple, data->tg_trigger->tgargs[0])) == 0;
}

static void
run_check(FmgrInfo *function, const char *name, int64 token, const MlcGuardCheck *check)
{
	mlc_guards_checking = check;
	PG_TRY();
	{
		(void) FunctionCall2Coll(function, DEFAULT_COLLATION_OID, CStringGetTextDatum(name), Int64GetDatum(token));
	}
	PG_FINALLY();
	{
		mlc_guards_checking = NULL;
	}
	PG_END_TRY();
}

/* mlcache.fence_guard(template of the lock's name, column of the token) */
Datum
mlc_sql_fence_guard(PG_FUNCTION_ARGS)
{
	TriggerData *data = (TriggerData *) fcinfo->context;
	HeapTuple	row;
	char	   *name;
	char	   *token;
	MlcGuardCheck check;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_FOR_ROW(data->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("mlcache.fence_guard() must be a trigger FOR EACH ROW")));
	if (data->tg_trigger->tgnargs != 2)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("mlcache.fence_guard() needs the name of the lock and the column of the token"),
				 errhint("EXECUTE FUNCTION mlcache.fence_guard('account:{id}', 'token')")));
	mlc_objects_require();
	row = TRIGGER_FIRED_BY_UPDATE(data->tg_event) ? data->tg_newtuple : data->tg_trigtuple;
	name = lock_name(data->tg_relation, row, data->tg_trigger->tgargs[0]);
	token = column_text(data->tg_relation, row, data->tg_trigger->tgargs[1]);
	check.relid = RelationGetRelid(data->tg_relation);
	check.template = data->tg_trigger->tgargs[0];
	check.token_column = data->tg_trigger->tgargs[1];
	check.is_carried = is_carried(data, name, token);
	check.is_unwritten = TRIGGER_FIRED_BEFORE(data->tg_event);

	/* The check refuses 0 as it refuses NULL. */
	run_check(check_function(fcinfo->flinfo), name, token ? pg_strtoint64(token) : 0, &check);
	return PointerGetDatum(row);
}
