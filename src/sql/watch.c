/*-------------------------------------------------------------------------
 *
 * sql/watch.c
 *	  mlcache.watch() and mlcache.unwatch(), and the same for a schema.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "queries/watch/watch.h"
#include "queries/watch/watch_schema.h"

PG_FUNCTION_INFO_V1(mlc_sql_watch);
PG_FUNCTION_INFO_V1(mlc_sql_unwatch);
PG_FUNCTION_INFO_V1(mlc_sql_watch_schema);
PG_FUNCTION_INFO_V1(mlc_sql_unwatch_schema);

/* mlcache.watch(relation) */
Datum
mlc_sql_watch(PG_FUNCTION_ARGS)
{
	PreventCommandIfReadOnly("mlcache.watch()");
	PG_RETURN_INT32(mlc_watch_relation(PG_GETARG_OID(0), true));
}

/* mlcache.unwatch(relation) */
Datum
mlc_sql_unwatch(PG_FUNCTION_ARGS)
{
	PreventCommandIfReadOnly("mlcache.unwatch()");
	PG_RETURN_INT32(mlc_watch_relation(PG_GETARG_OID(0), false));
}

/* mlcache.watch_schema(schema) */
Datum
mlc_sql_watch_schema(PG_FUNCTION_ARGS)
{
	PreventCommandIfReadOnly("mlcache.watch_schema()");
	PG_RETURN_INT32(mlc_watch_schema(PG_GETARG_OID(0), true));
}

/* mlcache.unwatch_schema(schema) */
Datum
mlc_sql_unwatch_schema(PG_FUNCTION_ARGS)
{
	PreventCommandIfReadOnly("mlcache.unwatch_schema()");
	PG_RETURN_INT32(mlc_watch_schema(PG_GETARG_OID(0), false));
}
