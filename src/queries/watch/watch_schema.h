/*-------------------------------------------------------------------------
 *
 * queries/watch/watch_schema.h
 *	  Watching a whole schema, one table at a time.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_WATCH_SCHEMA_H
#define MLC_QUERIES_WATCH_WATCH_SCHEMA_H

#include "postgres.h"

#include "fmgr.h"

/*
 * As mlc_watch_relation(), for the tables of a schema.  In a SELECT that is a transaction of
 * its own, each table is committed by itself, and stays changed after an error.
 */
extern int	mlc_watch_schema(Oid schema, bool on);

extern PGDLLEXPORT void mlc_watch_schema_main(Datum arg);

#endif							/* MLC_QUERIES_WATCH_WATCH_SCHEMA_H */
