/*-------------------------------------------------------------------------
 *
 * delivery/deliver/late.h
 *	  The deletions that wait only in memory: the late one, and those for long transactions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_LATE_H
#define MLC_DELIVER_LATE_H

#include "postgres.h"

#include "base/recent.h"
#include "delivery/deliver/destination.h"

/* The queue of the destination's server.  It takes keys, and purges as mlc_delayed_spell_purge() gives them. */
extern MlcRecent *mlc_late_queue(const MlcDestination *destination);

/* Returns the version after which that queue lacks the events, and notes that it is about to get the batch. */
extern MlcVersion mlc_late_hear(const MlcDestination *destination, const MlcBatch *batch);

/* When the earliest of its deletions is due that no Redis has answered, by mlc_clock_ms(); or PG_INT64_MAX. */
extern int64 mlc_late_due_at(const MlcDestination *destination);

/*
 * Returns the keys and purges (StringInfo) that are due, which last until the next call.  The caller must
 * send them.  A target must be live, and all that was sent before must have been answered or have failed.
 */
extern List *mlc_late_take(MlcDestination *destination, int most);

/* Frees the queues of servers that have been dropped. */
extern void mlc_late_forget_dropped(void);

#endif							/* MLC_DELIVER_LATE_H */
