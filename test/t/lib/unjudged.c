/*
 * unjudged.c
 *	  A library that mlcache does not know, for 346_results_libraries.pl.
 *
 * Its functions depend on a number that each session keeps, whatever they are declared to be.
 */
#include "postgres.h"

#include "fmgr.h"

PG_MODULE_MAGIC;

PG_FUNCTION_INFO_V1(set_factor);
PG_FUNCTION_INFO_V1(scaled_sum);
PG_FUNCTION_INFO_V1(scaled_out);
PG_FUNCTION_INFO_V1(scaled_less);
PG_FUNCTION_INFO_V1(scaled_compare);

static int32 factor = 1;

Datum
set_factor(PG_FUNCTION_ARGS)
{
	factor = PG_GETARG_INT32(0);
	PG_RETURN_VOID();
}

Datum
scaled_sum(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT32(PG_GETARG_INT32(0) + factor * PG_GETARG_INT32(1));
}

Datum
scaled_out(PG_FUNCTION_ARGS)
{
	PG_RETURN_CSTRING(psprintf("%d", factor * PG_GETARG_INT32(0)));
}

Datum
scaled_compare(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT32(factor * (PG_GETARG_INT32(0) - PG_GETARG_INT32(1)));
}

Datum
scaled_less(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(DatumGetInt32(scaled_compare(fcinfo)) < 0);
}
