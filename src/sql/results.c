/*-------------------------------------------------------------------------
 *
 * sql/results.c
 *	  SQL: cache_results, and the views of the result cache.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/guc.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/resultcache/results/verify.h"
#include "queries/resultcache/stats/shapes.h"
#include "queries/shared/queries.h"
#include "rule/spi.h"
#include "rule/subscription.h"
#include "shm/segment.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_cache_results);
PG_FUNCTION_INFO_V1(mlc_stat_get_misses);
PG_FUNCTION_INFO_V1(mlc_stat_get_results);
PG_FUNCTION_INFO_V1(mlc_stat_get_result_totals);
PG_FUNCTION_INFO_V1(mlc_stat_get_result_verify);

/* SQL for an argument that is an array of a reg type, by numbers, which need no search path. */
static const char *
oids_argument(FunctionCallInfo fcinfo, int n)
{
	ArrayType  *oids;

	if (PG_ARGISNULL(n))
		return "'{}'";
	oids = PG_GETARG_ARRAYTYPE_P_COPY(n);
	ARR_ELEMTYPE(oids) = OIDOID;
	return mlc_spi_text(OidOutputFunctionCall(F_ARRAY_OUT, PointerGetDatum(oids)));
}

/* mlcache.cache_results(enabled, except_schemas, except_tables) */
Datum
mlc_sql_cache_results(PG_FUNCTION_ARGS)
{
	if (PG_ARGISNULL(0))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("enabled must not be null")));
	PreventCommandIfReadOnly("mlcache.cache_results()");
	(void) mlc_spi_run("LOCK mlcache.result_cache IN SHARE UPDATE EXCLUSIVE MODE");
	(void) mlc_spi_run("DELETE FROM mlcache.result_cache WHERE true");
	if (PG_GETARG_BOOL(0))
	{
		mlc_segment_require();
		if (mlc_l1_size == 0 || !pgstat_track_counts)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot turn on the result cache while track_counts is off or mlcache.l1_size is 0")));
		(void) mlc_spi_run(psprintf("INSERT INTO mlcache.result_cache "
									"VALUES (ARRAY(SELECT nspname FROM pg_namespace WHERE oid = ANY (%s)), %s)",
									oids_argument(fcinfo, 1), oids_argument(fcinfo, 2)));
		mlc_subscription_want_tracker();
	}
	mlc_writes_everything();

	/* All sessions drop their plans, and so come to read the table. */
	CacheInvalidateCatalog(NamespaceRelationId);
	PG_RETURN_VOID();
}

/* The counters that are adjacent columns.  The others come last, where older functions lack them. */
#define ADJACENT MLC_SHAPE_MAINTAINED

static void
put_counts(Datum *values, const uint64 *counts)
{
	for (int i = 0; i < ADJACENT; i++)
		values[i] = i == MLC_SHAPE_SAVED || i >= MLC_SHAPE_RECHECKING ? Float8GetDatum((double) counts[i] / 1e6) : Int64GetDatum((int64) counts[i]);
}

/* The time of all runs without a hit, estimated from those that were timed. */
static double
missed_ms(const MlcShapeInfo *name, const uint64 *counts)
{
	double		runs = (double) (counts[MLC_SHAPE_MISSES] + counts[MLC_SHAPE_SKIPPED]);

	return runs * name->timed_ns / Max(name->timed_runs, 1) / 1e6;
}

/* mlcache.stat_get_misses() */
Datum
mlc_stat_get_misses(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	uint64		counts[MLC_SHAPE_COUNTERS];
	MlcShapeInfo name;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	for (int cursor = 0; mlc_shapes_next(&cursor, &name, counts);)
	{
		int			place = mlc_tally_main(&name.tally, counts[MLC_SHAPE_FILLS] > 0);
		MlcReasonCode code = name.tally.codes[place];
		Datum		values[] = {
			CStringGetTextDatum(name.text),
			Float8GetDatum(missed_ms(&name, counts)),
			Int64GetDatum((int64) counts[MLC_SHAPE_HITS]),
			Int64GetDatum((int64) (counts[MLC_SHAPE_MISSES] + counts[MLC_SHAPE_SKIPPED])),
			CStringGetTextDatum(name.tally.reasons[place]),
			CStringGetTextDatum(mlc_reason_cure(code)),
			BoolGetDatum(mlc_reason_kind(code) == MLC_REASON_HARMLESS)
		};
		bool		nulls[lengthof(values)] = {false};

		nulls[4] = nulls[5] = code == MLC_WHY_NONE;
		if (mlc_queries_may_see(name.role))
			tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_statements(), and older functions with fewer columns */
Datum
mlc_stat_get_results(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	uint64		counts[MLC_SHAPE_COUNTERS];
	MlcShapeInfo name;

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	for (int cursor = 0; mlc_shapes_next(&cursor, &name, counts);)
	{
		bool		hidden = !mlc_queries_may_see(name.role);
		const char *last = name.tally.reasons[name.tally.last];
		int			place = mlc_tally_main(&name.tally, counts[MLC_SHAPE_FILLS] > 0);
		Datum		values[9 + ADJACENT] = {
			ObjectIdGetDatum(name.role), ObjectIdGetDatum(MyDatabaseId), Int64GetDatum((int64) name.query_id),
			CStringGetTextDatum(name.text), CStringGetTextDatum(last),
			[5 + ADJACENT] = Float8GetDatum(missed_ms(&name, counts)),
			CStringGetTextDatum(name.tally.reasons[place]), CStringGetTextDatum(mlc_reason_cure(name.tally.codes[place]))
		};
		bool		nulls[lengthof(values)] = {false, false, hidden || name.query_id == 0, hidden};

		nulls[4] = nulls[6 + ADJACENT] = nulls[7 + ADJACENT] = hidden || last[0] == '\0';
		put_counts(values + 5, counts);
		values[8 + ADJACENT] = Int64GetDatum((int64) counts[MLC_SHAPE_MAINTAINED]);
		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}

/* mlcache.stat_get_statement_totals(), and older functions with fewer columns */
Datum
mlc_stat_get_result_totals(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	uint64		counts[MLC_SHAPE_COUNTERS];
	Datum		values[3 + ADJACENT];
	bool		nulls[lengthof(values)] = {false};

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	values[0] = BoolGetDatum(mlc_config_apply() && mlc_mode_generation() != 0 && mlc_l1_size > 0);
	values[1 + ADJACENT] = Float8GetDatum((double) mlc_shapes_totals(MyDatabaseId, counts) / 1e6);
	put_counts(values + 1, counts);
	values[2 + ADJACENT] = Int64GetDatum((int64) counts[MLC_SHAPE_MAINTAINED]);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	return (Datum) 0;
}

/* mlcache.stat_get_result_verify() */
Datum
mlc_stat_get_result_verify(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	Datum		values[MLC_VERIFY_COUNTERS];
	bool		nulls[MLC_VERIFY_COUNTERS] = {false};

	InitMaterializedSRF(fcinfo, 0);
	mlc_segment_require();
	for (int i = 0; i < MLC_VERIFY_FORGONE; i++)
		values[i] = Int64GetDatum((int64) mlc_verify_counted(i));
	values[MLC_VERIFY_FORGONE] = Float8GetDatum((double) mlc_verify_counted(MLC_VERIFY_FORGONE) / 1e6);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	return (Datum) 0;
}
