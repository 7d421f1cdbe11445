/*-------------------------------------------------------------------------
 *
 * sql/arguments.h
 *	  Arguments that several SQL functions take.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SQL_ARGUMENTS_H
#define MLC_SQL_ARGUMENTS_H

#include "postgres.h"

#include "fmgr.h"
#include "read/read.h"

/* A text that must be there. */
extern text * mlc_arg_text(FunctionCallInfo fcinfo, int n, const char *name);

/* A time to live in ms; 0 for NULL: none. */
extern int64 mlc_arg_call_ttl(FunctionCallInfo fcinfo, int n);

/* The texts of a query's parameters, and their number; NULL means none. */
extern int	mlc_arg_params(FunctionCallInfo fcinfo, int n, char ***params);

/* max_age and min_version; NULL when both are NULL. */
extern MlcBound *mlc_arg_bound(FunctionCallInfo fcinfo, int age, int version, MlcBound *bound);

#endif							/* MLC_SQL_ARGUMENTS_H */
