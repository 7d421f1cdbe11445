/*-------------------------------------------------------------------------
 *
 * writeback/merge/horizon.h
 *	  Which open transactions may have changes in the queue, and from which position on.
 *
 * The queue keeps applied changes as dead rows while any old transaction is open.  So
 * scans do not begin where the oldest open transaction has written.  They begin where
 * the flusher has got to, and go back only for a transaction that has ended since.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_HORIZON_H
#define MLC_MERGE_HORIZON_H

#include "postgres.h"

#include "writeback/merge/flush.h"

/*
 * For the flusher, in a transaction.  Returns a position before which no open
 * transaction has a change.  Fills in a sweep that holds once all that is committed
 * by now has been taken.
 */
extern int64 mlc_horizon_look(MlcFlushSweep *sweep);

/*
 * The position before which the active snapshot sees no change of the rule, other
 * than parked ones.  The sweep must be older than the snapshot.
 */
extern int64 mlc_horizon_start(const MlcFlushSweep *sweep, int32 rule);

/*
 * For the flusher, in a transaction: for how many seconds an old snapshot or transaction has
 * kept vacuum from removing rows.  The first few do not count.
 */
extern int64 mlc_horizon_held_back(void);

#endif							/* MLC_MERGE_HORIZON_H */
