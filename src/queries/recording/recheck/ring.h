/*-------------------------------------------------------------------------
 *
 * queries/recording/recheck/ring.h
 *	  The rows of recent commits, in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECHECK_RING_H
#define MLC_RECHECK_RING_H

#include "postgres.h"

#include "access/transam.h"
#include "lib/stringinfo.h"
#include "nodes/pg_list.h"

/*
 * "relation" is always the tag of a table's root, from mlc_readtag_relation().
 * Ticks are those of queries/resultcache/invalidate/stamps.h.
 */

/*
 * A column hint that tells writers what to log of a table.  A hint may be late
 * or too wide, which costs only time.
 */
typedef struct MlcRingHint
{
	uint64		read;			/* log the rows that change these columns */
	uint64		tested;			/* log the values of these columns */
} MlcRingHint;

/* What one commit has written to one table. */
typedef struct MlcRingRows
{
	uint64		relation;
	uint64		omitted;		/* the changed columns of rows left out */
	FullTransactionId xid;
	bool		has_rolled_back;	/* a savepoint has taken back some rows */
	bool		is_under_way;	/* for readers: it may yet fail, or have done
								 * so */
	SubTransactionId subxact;	/* for the writer: that of its latest row */
	StringInfoData rows;		/* see queries/recording/recheck/log.h */
} MlcRingRows;

#define MLC_RING_UNDER_WAY PG_UINT64_MAX	/* later than any tick */

/* Adds the epoch to an xid that is no later than "next". */
static inline uint64
mlc_ring_widen_xid(TransactionId xid, FullTransactionId next)
{
	return U64FromFullTransactionId(next) - (TransactionId) (XidFromFullTransactionId(next) - xid);
}

/* Requests the ring's shared memory.  From _PG_init only. */
extern void mlc_ring_init(void);

/* Returns the ring's capacity in bytes. */
extern Size mlc_ring_size(void);

/* Returns a table's column hint, read without a lock. */
extern MlcRingHint mlc_ring_hint(uint64 relation);

/* Widens the hint, and keeps it until the next commit of the table is overwritten. */
extern void mlc_ring_want(uint64 relation, MlcRingHint hint);

/*
 * Narrows a table's hint.  Call when no entry that reads these columns is
 * left.
 */
extern void mlc_ring_unwant(uint64 relation, uint64 columns);

/*
 * Copies a nonempty list of MlcRingRows into the ring, before their commit is
 * visible.  Returns false if there is no room.  Otherwise the caller must call
 * mlc_ring_end_commit(), even after an abort.
 */
extern bool mlc_ring_begin_commit(List *tables);

/*
 * Ends this backend's commit in the ring.  "tick" is the commit's tick or a
 * later one, or 0 after an abort.  Never throws.
 */
extern void mlc_ring_end_commit(uint64 tick);

/* On a standby: adds the rows of a commit with this tick, if there is room.  Never throws. */
extern bool mlc_ring_add_replayed(const MlcRingRows *table, uint64 tick);

/*
 * Calls matters() with a copy of each commit of a table that is under way or
 * later than "since", roughly the newest first, and with no lock held.  Stops
 * at the first commit that matters or is overwritten, and returns its tick or
 * a later one, or MLC_RING_UNDER_WAY.  Returns 0 if there is none.
 */
extern uint64 mlc_ring_search(uint64 relation, uint64 since,
							  bool (*matters) (const MlcRingRows *, void *), void *arg);

#endif							/* MLC_RECHECK_RING_H */
