/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/linear.h
 *	  Finds the tables of a join for which written rows can stand.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_LINEAR_H
#define MLC_INCREMENTAL_LINEAR_H

#include "postgres.h"

#include "queries/resultcache/incremental/part.h"

/* A table of which each row contributes whatever its other rows are, apart from a row of NULLs. */
typedef struct MlcLinearTable
{
	RangeTblEntry *rte;
	MlcOuterJoin *outer_join;	/* which may add that row; else NULL */
} MlcLinearTable;

/* Returns the MlcLinearTables of a level, and of the subqueries that are merged with it. */
extern List *mlc_linear_tables(Query *level);

#endif							/* MLC_INCREMENTAL_LINEAR_H */
