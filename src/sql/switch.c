/*-------------------------------------------------------------------------
 *
 * sql/switch.c
 *	  SQL: disable, enable.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "ddl/switch.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "utils/builtins.h"

PG_FUNCTION_INFO_V1(mlc_disable);
PG_FUNCTION_INFO_V1(mlc_enable);

/* The arguments are none at all, or a relation and a key that may be NULL. */
static Datum
call_switch(FunctionCallInfo fcinfo, const char *name, int (*action) (Oid, const char *))
{
	PreventCommandIfReadOnly(name);
	if (PG_NARGS() == 0)
		PG_RETURN_INT32(action(InvalidOid, NULL));
	if (PG_ARGISNULL(0))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("the relation must not be null"),
				 errhint("For the whole database: SELECT %s;", name)));
	mlc_catalog_require_relation(PG_GETARG_OID(0));
	PG_RETURN_INT32(action(PG_GETARG_OID(0),
						   PG_ARGISNULL(1) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(1))));
}

/* mlcache.disable([relation [, key]]) */
Datum
mlc_disable(PG_FUNCTION_ARGS)
{
	return call_switch(fcinfo, "mlcache.disable()", mlc_switch_off);
}

/* mlcache.enable([relation [, key]]) */
Datum
mlc_enable(PG_FUNCTION_ARGS)
{
	mlc_segment_require();
	return call_switch(fcinfo, "mlcache.enable()", mlc_switch_on);
}
