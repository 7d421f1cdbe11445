/*-------------------------------------------------------------------------
 *
 * queries/read/recorded.h
 *	  mlcache.query(): the result of any query, cached until what it has read changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_READ_RECORDED_H
#define MLC_QUERIES_READ_RECORDED_H

#include "postgres.h"

#include "queries/read/query.h"
#include "queries/recording/depend/trace.h"
#include "read/read.h"

/*
 * The query's result as for mlc_fetch(), from a cache where the same role has made
 * the same call under the same settings.  bound may be NULL.  Raises what the query
 * raises, and never for trouble with Redis.
 */
extern text * mlc_recorded_query(const MlcQueryCall *call, MlcBound *bound);

/* Runs the query under the trace, past all caches.  Returns why it would not be cached, or NULL. */
extern const MlcReason *mlc_recorded_explain(const MlcQueryCall *call, MlcTrace *trace);

#endif							/* MLC_QUERIES_READ_RECORDED_H */
