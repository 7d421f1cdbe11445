/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/partials.h
 *	  Loads partial aggregates, and applies deltas to them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_PARTIALS_H
#define MLC_INCREMENTAL_PARTIALS_H

#include "postgres.h"

#include "nodes/plannodes.h"
#include "queries/resultcache/incremental/part.h"
#include "queries/resultcache/incremental/rowset.h"
#include "queries/resultcache/store/tuples.h"

/* All of this is for the work of an attempt, and allocates in the current context. */

/* Runs the plan of a part's load, and returns its partial aggregates. */
extern MlcTuples *mlc_partials_load(const MlcPart *part, PlannedStmt *plan);

/* Returns new partial aggregates with a delta applied, or "stored" itself if the delta is empty. */
extern MlcTuples *mlc_partials_apply(const MlcPart *part, MlcTuples *stored,
									 const MlcRowSet *delta);

/* Lets the final query read them. */
extern void mlc_partials_provide(const MlcPart *part, const MlcTuples *stored);

#endif							/* MLC_INCREMENTAL_PARTIALS_H */
