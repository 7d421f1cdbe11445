/*-------------------------------------------------------------------------
 *
 * incremental/aggregate.h
 *	  Rewrites one query level so that it reads partial aggregates.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_AGGREGATE_H
#define MLC_INCREMENTAL_AGGREGATE_H

#include "postgres.h"

#include "incremental/part.h"

/* Does the level group its rows, by aggregates, GROUP BY or a plain DISTINCT? */
extern bool mlc_aggregate_groups(const Query *level);

/*
 * Splits a self-contained level that groups its rows and has no CTE.  Fills all
 * of *part but its name, which the caller has set, and its sources.  Returns the
 * level that reads the partial aggregates, or NULL if some aggregate or key
 * cannot be maintained.  Changes nothing in "level", but shares its nodes.
 */
extern Query *mlc_aggregate_split(Query *level, MlcPart *part);

#endif							/* MLC_INCREMENTAL_AGGREGATE_H */
