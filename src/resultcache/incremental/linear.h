/*-------------------------------------------------------------------------
 *
 * resultcache/incremental/linear.h
 *	  Finds the tables of a join for which written rows can stand.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_LINEAR_H
#define MLC_INCREMENTAL_LINEAR_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* The RangeTblEntries of which each row contributes whatever the table's other rows are. */
extern List *mlc_linear_tables(Query *level);

#endif							/* MLC_INCREMENTAL_LINEAR_H */
