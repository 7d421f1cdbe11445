/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/aggregate.h
 *	  Rewrites one query level so that it reads partial aggregates.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_AGGREGATE_H
#define MLC_INCREMENTAL_AGGREGATE_H

#include "postgres.h"

#include "queries/resultcache/incremental/part.h"

/* Does the level group its rows, by aggregates, GROUP BY or a plain DISTINCT? */
extern bool mlc_aggregate_groups(const Query *level);

/* Returns a new call of count(*). */
extern Expr *mlc_aggregate_count_rows(void);

/* The operator of an aggregate such as min(), max() or bool_and(); else InvalidOid. */
extern Oid	mlc_aggregate_sort_operator(Oid aggregate);

/*
 * Splits a self-contained level that groups its rows and has no CTE.  Fills all
 * of *part but its name, which the caller has set, and its sources.  Returns the
 * level that reads the partial aggregates, or NULL if some aggregate or key
 * cannot be maintained.  Changes nothing in "level", but shares its nodes.
 * "is_top" says that its rows go to the client.
 */
extern Query *mlc_aggregate_split(Query *level, MlcPart *part, bool is_top);

#endif							/* MLC_INCREMENTAL_AGGREGATE_H */
