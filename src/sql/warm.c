/*-------------------------------------------------------------------------
 *
 * sql/warm.c
 *	  SQL: hot_keys, warm.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "funcapi.h"
#include "l1/heat.h"
#include "miscadmin.h"
#include "read/warm.h"
#include "rule/match.h"
#include "shm/segment.h"
#include "sql/attach.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_hot_keys);
PG_FUNCTION_INFO_V1(mlc_sql_warm);

/* mlcache.hot_keys(n): the keys of this database that are read most. */
Datum
mlc_sql_hot_keys(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *rsinfo = (ReturnSetInfo *) fcinfo->resultinfo;
	int			n = PG_GETARG_INT32(0);
	MlcHotKey  *keys;

	mlc_segment_require();
	if (n < 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("n must not be negative")));
	InitMaterializedSRF(fcinfo, 0);
	n = mlc_heat_top(MyDatabaseId, n, &keys);
	for (int i = 0; i < n; i++)
	{
		Datum		values[2];
		MlcRule    *rule = mlc_match_key(keys[i].key, keys[i].keylen);
		bool		nulls[2] = {0};

		/* A key without a rule may have had one when it was read. */
		nulls[0] = rule ? !mlc_match_shows_keys(rule) : !superuser();
		values[0] = CStringGetTextDatum(keys[i].key);
		values[1] = Int64GetDatum((int64) keys[i].reads);
		tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.warm(relation, filter, max_rows) returns how many entries it filled. */
Datum
mlc_sql_warm(PG_FUNCTION_ARGS)
{
	Oid			relid;
	char	   *filter = NULL;
	int64		limit = -1;

	mlc_segment_require();
	relid = mlc_arg_relation(fcinfo);
	if (!PG_ARGISNULL(1))
		filter = text_to_cstring(PG_GETARG_TEXT_PP(1));
	if (!PG_ARGISNULL(2))
	{
		limit = PG_GETARG_INT64(2);
		if (limit < 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("max_rows must not be negative")));
	}
	PG_RETURN_INT64(mlc_warm_relation(relid, filter, limit));
}
