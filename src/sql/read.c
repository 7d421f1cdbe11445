/*-------------------------------------------------------------------------
 *
 * sql/read.c
 *	  SQL: get, get_row, mget, exists, is_strong, last_read, stat_get_l1.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "base/compat.h"
#include "catalog/pg_type.h"
#include "fmgr.h"
#include "funcapi.h"
#include "l1/heat.h"
#include "read/get.h"
#include "read/load.h"
#include "read/row.h"
#include "rule/disguise.h"
#include "rule/inval.h"
#include "rule/match.h"
#include "sql/arguments.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/tuplestore.h"
#include "utils/typcache.h"

PG_FUNCTION_INFO_V1(mlc_sql_get);
PG_FUNCTION_INFO_V1(mlc_sql_get_row);
PG_FUNCTION_INFO_V1(mlc_sql_mget);
PG_FUNCTION_INFO_V1(mlc_sql_exists);
PG_FUNCTION_INFO_V1(mlc_sql_is_strong);
PG_FUNCTION_INFO_V1(mlc_sql_last_read);
PG_FUNCTION_INFO_V1(mlc_stat_get_l1);

/* mlcache.get(key, max_age, min_version): NULL where there is no such row. */
Datum
mlc_sql_get(PG_FUNCTION_ARGS)
{
	text	   *key;
	text	   *value;
	MlcBound	bound;

	mlc_segment_require();
	if (PG_ARGISNULL(0))
		PG_RETURN_NULL();
	key = PG_GETARG_TEXT_PP(0);
	value = mlc_get_one(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key),
						PG_ARGISNULL(1) && PG_ARGISNULL(2) ? NULL :
						mlc_arg_bound(fcinfo, 1, 2, &bound));
	if (value == NULL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(value);
}

/* mlcache.exists(key): is there such a row? */
Datum
mlc_sql_exists(PG_FUNCTION_ARGS)
{
	text	   *key = PG_GETARG_TEXT_PP(0);

	mlc_segment_require();
	PG_RETURN_BOOL(mlc_get_one(VARDATA_ANY(key), VARSIZE_ANY_EXHDR(key),
							   NULL) != NULL);
}

/* mlcache.is_strong(key) */
Datum
mlc_sql_is_strong(PG_FUNCTION_ARGS)
{
	char	   *key = text_to_cstring(PG_GETARG_TEXT_PP(0));
	MlcRule    *rule = mlc_match_key(key, strlen(key));

	PG_RETURN_BOOL(rule != NULL && rule->consistency == MLC_STRONG);
}

/* mlcache.mget(keys, max_age, min_version): one row a key, in their order. */
Datum
mlc_sql_mget(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	Datum	   *keys;
	bool	   *isnull;
	int			n;
	MlcRead    *reads;
	MlcBound	bound;

	mlc_segment_require();
	InitMaterializedSRF(fcinfo, 0);
	if (PG_ARGISNULL(0))
		return (Datum) 0;
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(0), TEXTOID, -1, false,
					  TYPALIGN_INT, &keys, &isnull, &n);
	reads = palloc_extended(sizeof(MlcRead) * Max(n, 1), MCXT_ALLOC_HUGE);
	for (int i = 0; i < n; i++)
	{
		text	   *key = isnull[i] ? NULL : DatumGetTextPP(keys[i]);

		reads[i].key = key ? VARDATA_ANY(key) : NULL;
		reads[i].keylen = key ? VARSIZE_ANY_EXHDR(key) : 0;
		if (key)
			mlc_heat_note(reads[i].key, reads[i].keylen);
	}
	mlc_get_many(reads, n, mlc_arg_bound(fcinfo, 1, 2, &bound));
	for (int i = 0; i < n; i++)
	{
		Datum		values[2];
		bool		nulls[2];

		values[0] = keys[i];
		nulls[0] = isnull[i];
		values[1] = PointerGetDatum(reads[i].value);
		nulls[1] = reads[i].value == NULL;
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* What get_row() finds out once a call site. */
typedef struct RowCall
{
	Oid			relid;
	int			nkeys;
	bool		pin_formats;	/* the text of a value may depend on settings */
	bool		runs_checks;	/* parsing the row may check a domain */
	FmgrInfo	output[MLC_KEY_MAX_COLUMNS];
	FmgrInfo	populate;
} RowCall;

/* Domains are among the types that are not built in, also as parts of others. */
static bool
has_user_types(Oid rowtype)
{
	TupleDesc	desc = lookup_rowtype_tupdesc(rowtype, -1);
	bool		found = false;

	for (int i = 0; i < desc->natts; i++)
	{
		Oid			type = TupleDescAttr(desc, i)->atttypid;

		found |= type >= FirstNormalObjectId && !type_is_enum(type);
	}
	ReleaseTupleDesc(desc);
	return found;
}

static RowCall *
prepare_row_call(FunctionCallInfo fcinfo)
{
	RowCall    *call = MemoryContextAllocZero(fcinfo->flinfo->fn_mcxt,
											  sizeof(RowCall));
	Oid			type = get_fn_expr_argtype(fcinfo->flinfo, 0);

	call->relid = get_typ_typrelid(type);
	if (!OidIsValid(call->relid))
		ereport(ERROR,
				(errcode(ERRCODE_DATATYPE_MISMATCH),
				 errmsg("%s is not the type of a table's rows",
						format_type_be(type)),
				 errhint("Write mlcache.get_row(NULL::product, 42).")));
	call->runs_checks = has_user_types(type);
	call->nkeys = PG_NARGS() - 1;
	if (get_fn_expr_variadic(fcinfo->flinfo) ||
		call->nkeys > MLC_KEY_MAX_COLUMNS)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("get_row() takes the values of the key one by one"),
				 errdetail("Pass each value as an argument of its own, and at most %d of them.", MLC_KEY_MAX_COLUMNS)));
	for (int i = 0; i < call->nkeys; i++)
	{
		Oid			output;
		bool		varlena;

		type = get_fn_expr_argtype(fcinfo->flinfo, i + 1);
		call->pin_formats |= type != INT4OID && type != INT8OID &&
			type != TEXTOID && type != UNKNOWNOID && type != UUIDOID;
		getTypeOutputInfo(type, &output, &varlena);
		fmgr_info_cxt(output, &call->output[i], fcinfo->flinfo->fn_mcxt);
	}

	/* json_populate_record() takes its row type from the same expression */
	fmgr_info_cxt(F_JSON_POPULATE_RECORD, &call->populate,
				  fcinfo->flinfo->fn_mcxt);
	fmgr_info_set_expr((Node *) fcinfo->flinfo->fn_expr, &call->populate);
	fcinfo->flinfo->fn_extra = call;
	return call;
}

/* Writes the values of the key in the formats by which they will be parsed. */
static void
key_texts(FunctionCallInfo fcinfo, RowCall *call, char **texts)
{
	int			nestlevel = call->pin_formats ? mlc_disguise_pin_formats() : 0;

	for (int i = 0; i < call->nkeys; i++)
		texts[i] = PG_ARGISNULL(i + 1) ? NULL :
			OutputFunctionCall(&call->output[i], PG_GETARG_DATUM(i + 1));
	if (call->pin_formats)
		mlc_disguise_unpin(nestlevel);
}

static bool
loads_key(const MlcRule *rule, StringInfo key)
{
	const MlcRule *loading = mlc_match_key(key->data, key->len);

	return loading != NULL && loading->id == rule->id;
}

static Datum
row_from_table(FunctionCallInfo fcinfo, MlcRule *rule, StringInfo key)
{
	Datum		row = mlc_row_read(rule, key->data, key->len);

	fcinfo->isnull = row == (Datum) 0;
	return row;
}

/* mlcache.get_row(NULL::table, VARIADIC keys): the row, or NULL. */
Datum
mlc_sql_get_row(PG_FUNCTION_ARGS)
{
	RowCall    *call = fcinfo->flinfo->fn_extra;

	LOCAL_FCINFO(populate, 3);
	MlcRule    *rule;
	char	   *texts[MLC_KEY_MAX_COLUMNS];
	StringInfoData key;
	bool		isnull;
	text	   *value;
	MlcDisguise disguise;
	Datum		result;

	mlc_segment_require();
	if (call == NULL)
		call = prepare_row_call(fcinfo);
	mlc_inval_catch_up();
	rule = mlc_match_relation(call->relid, call->nkeys);
	if (rule == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("no cache rule of table \"%s\" caches whole rows under a key of %d column(s)",
						get_rel_name(call->relid), call->nkeys),
				 errdetail("get_row() needs a rule that has one key column for each value passed, and has neither a loader nor a list of columns.")));
	key_texts(fcinfo, call, texts);
	initStringInfo(&key);
	if (!mlc_load_render(rule, texts, &key, &isnull))
	{
		if (isnull)
			PG_RETURN_NULL();
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("the key is longer than %d bytes", MLC_KEY_MAX_LEN)));
	}

	/* An older rule may cache something else under the same key. */
	if (!mlc_row_survives_json(call->relid) || !loads_key(rule, &key))
		return row_from_table(fcinfo, rule, &key);
	value = mlc_get_one(key.data, key.len, NULL);

	/* So may a rule that a deploy has attached during that read. */
	if (!loads_key(rule, &key))
		return row_from_table(fcinfo, rule, &key);
	if (value == NULL)
		PG_RETURN_NULL();

	InitFunctionCallInfoData(*populate, &call->populate, 3, InvalidOid, NULL,
							 NULL);
	populate->args[0].value = PG_ARGISNULL(0) ? (Datum) 0 : PG_GETARG_DATUM(0);
	populate->args[0].isnull = PG_ARGISNULL(0);
	populate->args[1].value = PointerGetDatum(value);
	populate->args[1].isnull = false;
	populate->args[2].value = BoolGetDatum(false);
	populate->args[2].isnull = false;
	if (call->runs_checks)
		mlc_disguise_put_on(&disguise, call->relid);
	result = FunctionCallInvoke(populate);
	if (call->runs_checks)
		mlc_disguise_take_off(&disguise);
	if (!populate->isnull && mlc_row_is_ambiguous(result))
		return row_from_table(fcinfo, rule, &key);
	fcinfo->isnull = populate->isnull;
	return result;
}

static const char *
source_name(MlcSource source)
{
	switch (source)
	{
		case MLC_FROM_NOWHERE:
			break;
		case MLC_FROM_L1:
			return "L1";
		case MLC_FROM_L2:
			return "L2";
		case MLC_FROM_STALE:
			return "stale";
		case MLC_FROM_LOAD:
			return "load";
		case MLC_FROM_ROW:
			return "row";
	}
	return NULL;
}

/* mlcache.last_read(): where this session's last read came from. */
Datum
mlc_sql_last_read(PG_FUNCTION_ARGS)
{
	MlcSource	source;
	MlcVersion	lo;
	char		version[MLC_VERSION_LEN + 1];
	Datum		values[2] = {0};
	bool		nulls[2];

	mlc_read_last(&source, &lo);
	nulls[0] = source_name(source) == NULL;
	if (!nulls[0])
		values[0] = CStringGetTextDatum(source_name(source));
	nulls[1] = lo.lsn == InvalidXLogRecPtr;
	mlc_version_print(lo, version);
	if (!nulls[1])
		values[1] = CStringGetTextDatum(version);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(mlc_result_row(fcinfo), values, nulls)));
}

/* mlcache.stat_get_l1() */
Datum
mlc_stat_get_l1(PG_FUNCTION_ARGS)
{
	MlcL1Stat	stat;
	Datum		values[11];
	bool		nulls[11] = {false};
	int			n = 0;

	mlc_segment_require();
	mlc_l1_stat(&stat);
	values[n++] = Int64GetDatum(stat.budget);
	values[n++] = Int64GetDatum(stat.used);
	values[n++] = Int64GetDatum(stat.lines);
	values[n++] = Int64GetDatum(stat.line_bytes);
	values[n++] = Int64GetDatum(stat.payload);
	values[n++] = Int64GetDatum(stat.hits);
	values[n++] = Int64GetDatum(stat.misses);
	values[n++] = Int64GetDatum(stat.fills);
	values[n++] = Int64GetDatum(stat.refused);
	values[n++] = Int64GetDatum(stat.evictions);
	values[n++] = Int64GetDatum(stat.closed);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(mlc_result_row(fcinfo), values, nulls)));
}
