/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/outer_join.h
 *	  Rewrites an outer join for the terms of a delta of its optional side.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_OUTER_JOIN_H
#define MLC_INCREMENTAL_OUTER_JOIN_H

#include "postgres.h"

#include "queries/resultcache/incremental/part.h"

/*
 * Both functions change the join of an optional source in place, after written rows have
 * taken the place of its table.  The caller saves the JoinExpr and restores it.
 */

/* Makes the join give only the pairs of a kept row and a written row. */
extern void mlc_outer_join_select_pairs(const MlcSource *source);

/*
 * Makes the join give a row of NULLs for each kept row that has a written partner, and no
 * partner in "table" beyond those in "entered".
 */
extern void mlc_outer_join_select_nulls(const MlcSource *source, const RangeTblEntry *table,
										const RangeTblEntry *entered);

#endif							/* MLC_INCREMENTAL_OUTER_JOIN_H */
