/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/changes.h
 *	  The rows by which a table differs between two snapshots, from the ring.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_CHANGES_H
#define MLC_INCREMENTAL_CHANGES_H

#include "postgres.h"

#include "queries/resultcache/incremental/part.h"
#include "queries/resultcache/incremental/rowset.h"
#include "queries/resultcache/invalidate/stamps.h"

/* What a snapshot sees, in a form that outlives its transaction and a wraparound of xids. */
typedef struct MlcStoredSnapshot
{
	MlcTick		tick;			/* it sees all commits up to this one */
	uint64		xmax;			/* and none from this full xid on */
	uint64		nrunning;
	uint64		running[FLEXIBLE_ARRAY_MEMBER]; /* nor these */
} MlcStoredSnapshot;

#define MLC_STORED_SNAPSHOT_SIZE(nrunning) \
	(offsetof(MlcStoredSnapshot, running) + (nrunning) * sizeof(uint64))

/* Describes the active snapshot, which was taken after "tick" was read. */
extern MlcStoredSnapshot *mlc_changes_snapshot(MlcTick tick);

/*
 * Returns the tested columns of the rows that "to" sees and "from" does not, and
 * with negative weights the reverse.  If the part has no partial aggregates,
 * nothing cancels and every weight is 1.  Fails the attempt if the ring lacks a
 * row, or if a source that is not linear has changed.
 *
 * The rows are complete only if the caller then finds no stamp of
 * mlc_sources_gap_tags() later than either snapshot's tick.
 */
extern MlcRowSet *mlc_changes_between(const MlcPart *part, const MlcSource *source,
									  const MlcStoredSnapshot *from, const MlcStoredSnapshot *to);

#endif							/* MLC_INCREMENTAL_CHANGES_H */
