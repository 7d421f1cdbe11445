/*-------------------------------------------------------------------------
 *
 * sql/query.c
 *	  SQL: query, stat_get_queries, stat_get_read_sets.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/compat.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "queries/read/recorded.h"
#include "queries/shared/directory.h"
#include "queries/shared/queries.h"
#include "read/publisher.h"
#include "sql/arguments.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(mlc_sql_query);
PG_FUNCTION_INFO_V1(mlc_stat_get_queries);
PG_FUNCTION_INFO_V1(mlc_stat_get_read_sets);

#define STAT_COLUMNS (3 + MLC_QUERY_COUNTERS + 3)

/* mlcache.query(query, params, ttl, max_age, min_version) */
Datum
mlc_sql_query(PG_FUNCTION_ARGS)
{
	MlcQueryCall call = {0};
	MlcBound	space;
	MlcBound   *bound;

	mlc_segment_require();
	call.text = text_to_cstring(mlc_arg_text(fcinfo, 0, "query"));
	call.nparams = mlc_arg_params(fcinfo, 1, &call.params);
	call.ttl = mlc_arg_call_ttl(fcinfo, 2);
	bound = mlc_arg_bound(fcinfo, 3, 4, &space);
	mlc_publisher_require_running(NULL, 0, bound);
	PG_RETURN_TEXT_P(mlc_recorded_query(&call, bound));
}

static void
put_stat(ReturnSetInfo *rsinfo, const MlcQueryStat *stat)
{
	bool		visible = mlc_queries_may_see(stat->role);
	Datum		tables[MLC_QUERY_TABLES];
	Datum		counts[MLC_QUERY_TABLES];
	Datum		values[STAT_COLUMNS];
	bool		nulls[STAT_COLUMNS] = {false};
	int			n = 0;

	for (int i = 0; i < stat->ntables; i++)
	{
		tables[i] = ObjectIdGetDatum(stat->tables[i]);
		counts[i] = Int64GetDatum((int64) stat->removed_by[i]);
	}
	values[n++] = ObjectIdGetDatum(stat->role);
	values[n++] = CStringGetTextDatum(stat->is_recording ? "recording" : "query");
	values[n++] = CStringGetTextDatum(visible ? stat->text : "<insufficient privilege>");
	for (int i = 0; i < MLC_QUERY_COUNTERS; i++)
		values[n++] = Int64GetDatum((int64) stat->counters[i]);
	nulls[n] = !visible || stat->reason[0] == '\0';
	values[n++] = CStringGetTextDatum(stat->reason);
	nulls[n] = !visible;
	values[n++] = PointerGetDatum(construct_array(tables, stat->ntables, OIDOID, sizeof(Oid), true, TYPALIGN_INT));
	nulls[n] = !visible;
	values[n++] = PointerGetDatum(construct_array(counts, stat->ntables, INT8OID, sizeof(int64),
												  FLOAT8PASSBYVAL, TYPALIGN_DOUBLE));
	Assert(n == STAT_COLUMNS);
	tuplestore_putvalues(rsinfo->setResult, rsinfo->setDesc, values, nulls);
}

/* mlcache.stat_get_queries() */
Datum
mlc_stat_get_queries(PG_FUNCTION_ARGS)
{
	MlcQueryStat stat;
	int			cursor = 0;

	mlc_segment_require();
	InitMaterializedSRF(fcinfo, 0);
	while (mlc_queries_next(&cursor, &stat))
		put_stat((ReturnSetInfo *) fcinfo->resultinfo, &stat);
	return (Datum) 0;
}

/* mlcache.stat_get_read_sets() */
Datum
mlc_stat_get_read_sets(PG_FUNCTION_ARGS)
{
	MlcDirectoryStat stat;
	Datum		values[8];
	bool		nulls[lengthof(values)] = {false};
	int			n = 0;

	mlc_segment_require();
	mlc_directory_stat(&stat);
	values[n++] = Int64GetDatum(stat.budget);
	values[n++] = Int64GetDatum(stat.used);
	values[n++] = Int64GetDatum(stat.used_here);
	values[n++] = Int64GetDatum(stat.entries);
	values[n++] = Int64GetDatum(stat.outcomes[MLC_REGISTERED]);
	values[n++] = Int64GetDatum(stat.outcomes[MLC_REGISTER_CHANGED]);
	values[n++] = Int64GetDatum(stat.outcomes[MLC_REGISTER_FULL]);
	values[n++] = Int64GetDatum(stat.evicted);
	Assert(n == lengthof(values));
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(mlc_result_row(fcinfo), values, nulls)));
}
