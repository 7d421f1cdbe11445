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

#include "access/tupdesc.h"
#include "fmgr.h"
#include "nodes/pg_list.h"

struct MlcBound;

/* An argument that must not be NULL, and the same as a text. */
extern Datum mlc_arg_datum(FunctionCallInfo fcinfo, int n, const char *name);
extern text * mlc_arg_text(FunctionCallInfo fcinfo, int n, const char *name);

/* A time to live in ms; 0 for NULL: none. */
extern int64 mlc_arg_call_ttl(FunctionCallInfo fcinfo, int n);

/* The texts of a query's parameters, and their number; NULL means none. */
extern int	mlc_arg_params(FunctionCallInfo fcinfo, int n, char ***params);

/* The elements of a text[], which must not be null.  NULL counts as empty. */
extern List *mlc_arg_texts(FunctionCallInfo fcinfo, int n, const char *what);

/* max_age and min_version; NULL when both are NULL. */
extern struct MlcBound *mlc_arg_bound(FunctionCallInfo fcinfo, int age, int version, struct MlcBound *bound);

/* The row type that the OUT arguments make up. */
extern TupleDesc mlc_result_row(FunctionCallInfo fcinfo);

#endif							/* MLC_SQL_ARGUMENTS_H */
