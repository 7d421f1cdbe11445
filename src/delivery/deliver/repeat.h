/*-------------------------------------------------------------------------
 *
 * delivery/deliver/repeat.h
 *	  Deletes the keys of an application again, some time after their commit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_REPEAT_H
#define MLC_DELIVER_REPEAT_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

/* Notes what a batch will delete.  Call it just before the destination is sent the batch. */
extern void mlc_repeat_note(MlcDestination *destination, const MlcBatch *batch);

/* Sends the deletions that are due to the destinations that are idle.  Never waits. */
extern void mlc_repeat_run(void);

/* The ms until that has something to do, but no more than limit. */
extern long mlc_repeat_timeout(long limit);

/* Do the pending deletions take more than mlcache.relay_work_mem? */
extern bool mlc_repeat_is_full(void);

/* The given position, or an earlier one that the slot must not pass yet. */
extern XLogRecPtr mlc_repeat_limit(XLogRecPtr lsn);

/* Lets the slot pass the commits up to this position whose deletions are held. */
extern void mlc_repeat_release(XLogRecPtr lsn);

/* The given position, or an earlier one before all deletions to come, even those that were released. */
extern XLogRecPtr mlc_repeat_settled_limit(XLogRecPtr lsn);

/* The same without the deletions that wait for a standby or an older transaction. */
extern XLogRecPtr mlc_repeat_timed_limit(XLogRecPtr lsn);

/*
 * Is a purge to come for keys of unknown commits, which those positions do not cover?
 * with_held: one counts that waits for a standby or an older transaction.
 */
extern bool mlc_repeat_has_lost_keys(bool with_held);

#endif							/* MLC_DELIVER_REPEAT_H */
