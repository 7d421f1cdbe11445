/*-------------------------------------------------------------------------
 *
 * delivery/deliver/delayed.h
 *	  The queues of deletions that are repeated after a delay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_DELAYED_H
#define MLC_DELIVER_DELAYED_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

/*
 * These queue the repetition of keys, each of which ends with a zero, or of a purge, whose parts may be
 * NULL.  Their commits lie between before and end.  is_only_if_late: only a late reader calls for it.
 */
extern void mlc_delayed_add_keys(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const StringInfoData *keys);
extern void mlc_delayed_add_purge(MlcDestination *destination, MlcVersion before, XLogRecPtr end, const MlcRelayRule *rule,
								  const StringInfoData *parts, bool is_only_if_late);

/* Call it after each look of settle.c. */
extern void mlc_delayed_note_settled(MlcDestination *destination);

/* Sends the deletions that are due, if the destination is idle.  Never waits. */
extern void mlc_delayed_run(MlcDestination *destination);

/* The ms until that has something to do for any destination, but no more than limit. */
extern long mlc_delayed_timeout(long limit);

/* Do the deletions that wait for a delay take more than mlcache.relay_work_mem? */
extern bool mlc_delayed_is_full(void);

/*
 * Up to where the applied commits have had all their deletions.  Invalid while a purge is to come for keys
 * of unknown commits.  with_held: deletions count too that wait for a standby or an older transaction.
 */
extern XLogRecPtr mlc_delayed_done(XLogRecPtr applied, bool with_held);

#endif							/* MLC_DELIVER_DELAYED_H */
