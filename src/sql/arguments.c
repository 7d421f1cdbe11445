/*-------------------------------------------------------------------------
 *
 * sql/arguments.c
 *	  Arguments that several SQL functions take.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/interval.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "read/publisher.h"
#include "read/read.h"
#include "sql/arguments.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#define TTL_MAX (INT64CONST(100) * 365 * 86400 * 1000)

Datum
mlc_arg_datum(FunctionCallInfo fcinfo, int n, const char *name)
{
	if (PG_ARGISNULL(n))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("%s must not be null", name)));
	return PG_GETARG_DATUM(n);
}

text *
mlc_arg_text(FunctionCallInfo fcinfo, int n, const char *name)
{
	return DatumGetTextPP(mlc_arg_datum(fcinfo, n, name));
}

int64
mlc_arg_call_ttl(FunctionCallInfo fcinfo, int n)
{
	int64		ms;

	if (PG_ARGISNULL(n))
		return 0;
	ms = mlc_interval_ms(PG_GETARG_INTERVAL_P(n));
	if (ms <= 0 || ms > TTL_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("ttl must be from one millisecond to 100 years")));
	return ms;
}

int
mlc_arg_params(FunctionCallInfo fcinfo, int n, char ***params)
{
	Datum	   *elems;
	bool	   *nulls;
	int			count;

	if (PG_ARGISNULL(n))
		return 0;
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(n), TEXTOID, -1, false,
					  TYPALIGN_INT, &elems, &nulls, &count);
	*params = palloc(sizeof(char *) * Max(count, 1));
	for (int i = 0; i < count; i++)
		(*params)[i] = nulls[i] ? NULL : TextDatumGetCString(elems[i]);
	return count;
}

List *
mlc_arg_texts(FunctionCallInfo fcinfo, int n, const char *what)
{
	List	   *texts = NIL;
	char	  **elements = NULL;
	int			count = mlc_arg_params(fcinfo, n, &elements);

	for (int i = 0; i < count; i++)
	{
		if (elements[i] == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
					 errmsg("%s must not contain nulls", what)));
		texts = lappend(texts, elements[i]);
	}
	return texts;
}

MlcBound *
mlc_arg_bound(FunctionCallInfo fcinfo, int age, int version, MlcBound *bound)
{
	XLogRecPtr	position = InvalidXLogRecPtr;

	memset(bound, 0, sizeof(*bound));
	if (!PG_ARGISNULL(age))
	{
		bound->has_age = true;
		bound->age = mlc_interval_ms(PG_GETARG_INTERVAL_P(age));
		if (bound->age < 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("max_age must not be negative")));
	}
	if (!PG_ARGISNULL(version))
	{
		char	   *input = text_to_cstring(PG_GETARG_TEXT_PP(version));

		bound->has_version = !mlc_publisher_parse(input, &position);
		if (bound->has_version && !mlc_version_parse(input, strlen(input), &bound->version))
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
					 errmsg("invalid version \"%s\"", input),
					 errdetail("A version has 24 lower-case hex digits."),
					 errhint("Take it from mlcache.last_commit_version().")));
	}
	mlc_publisher_bind(bound, position);
	return bound->has_age || bound->has_version ? bound : NULL;
}

TupleDesc
mlc_result_row(FunctionCallInfo fcinfo)
{
	TupleDesc	row;

	if (get_call_result_type(fcinfo, NULL, &row) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	return BlessTupleDesc(row);
}
