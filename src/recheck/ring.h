/*-------------------------------------------------------------------------
 *
 * recheck/ring.h
 *	  The rows of recent commits, in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECHECK_RING_H
#define MLC_RECHECK_RING_H

#include "postgres.h"

#include "lib/stringinfo.h"
#include "nodes/pg_list.h"

/* A table is known by mlc_readtag_relation() of its root, and ticks are those of invalidate/stamps.h. */

/* What slow entries need of a table.  It may be late or too wide, which costs only time. */
typedef struct MlcRingHint
{
	uint64		read;			/* a change of these columns concerns them */
	uint64		tested;			/* their conditions look at these */
} MlcRingHint;

/* What one commit has written to one table. */
typedef struct MlcRingRows
{
	uint64		relation;
	uint64		omitted;		/* the changed columns of rows that it lacks */
	StringInfoData rows;		/* see recheck/log.h */
} MlcRingRows;

#define MLC_RING_UNDER_WAY PG_UINT64_MAX	/* later than any tick */

/* From _PG_init only. */
extern void mlc_ring_init(void);

/* Its bytes. */
extern Size mlc_ring_size(void);

extern MlcRingHint mlc_ring_hint(uint64 relation);

/* Widens the hint, and keeps it until the next commit of the table is overwritten. */
extern void mlc_ring_want(uint64 relation, MlcRingHint hint);

/* No entry that reads these columns is left. */
extern void mlc_ring_unwant(uint64 relation, uint64 columns);

/* Copies a list of MlcRingRows in, before their commit is visible.  False if there is no room. */
extern bool mlc_ring_begin_commit(List *tables);

/* After that, with the commit's tick or a later one, or with 0 if it has failed.  Never throws. */
extern void mlc_ring_end_commit(uint64 tick);

/*
 * Shows the commits of a table that are under way or later than "since", roughly the newest
 * first.  Returns the tick of the first that matters or is overwritten, or else 0.
 */
extern uint64 mlc_ring_search(uint64 relation, uint64 since, bool (*matters) (const MlcRingRows *, void *), void *arg);

#endif							/* MLC_RECHECK_RING_H */
