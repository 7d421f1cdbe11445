/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/delta.h
 *	  Turns the changed rows of tables into the changed rows of their join.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_DELTA_H
#define MLC_INCREMENTAL_DELTA_H

#include "postgres.h"

#include "queries/resultcache/incremental/changes.h"

/* So many written tables take up to 15 plans and 80 runs, or 53 and 374 under outer joins. */
#define MLC_DELTA_MAX_WRITTEN 4

/*
 * Returns the rows by which a part's query differs between two snapshots, of
 * which "to" is the active one.  For a part without partial aggregates, returns
 * NULL, or fails the attempt if the part may have changed.  See
 * mlc_changes_between() for what the caller must check.
 */
extern MlcRowSet *mlc_delta_compute(const MlcPart *part, const MlcStoredSnapshot *from,
									const MlcStoredSnapshot *to);

#endif							/* MLC_INCREMENTAL_DELTA_H */
