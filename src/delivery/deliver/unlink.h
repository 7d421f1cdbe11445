/*-------------------------------------------------------------------------
 *
 * delivery/deliver/unlink.h
 *	  Deletes plain keys on whichever target has them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_UNLINK_H
#define MLC_DELIVER_UNLINK_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

/* The earliest position and deadline of some deletions.  All zero: there are none. */
typedef struct MlcOwed
{
	MlcVersion	before;			/* their commits come after this */
	int64		due;			/* by mlc_clock_ms() */
} MlcOwed;

/* The deletions of one destination that no target has confirmed.  It begins as zeros. */
typedef struct MlcUnlinks
{
	List	   *sent;
	List	   *missed;			/* redirected, or their master was away */
	MlcOwed		owed;			/* of the missed ones */
	Size		bytes;			/* likewise */
	int64		retry_at;
} MlcUnlinks;

/* Queues the deletion of keys, which are strings.  The caller pushes the pipelines. */
extern void mlc_unlink_keys(MlcUnlinks *unlinks, MlcDestination *destination, List *keys,
							MlcOwed owed);

/* When all targets have answered: queues what they have missed, and returns what that is. */
extern MlcOwed mlc_unlink_retry(MlcUnlinks *unlinks, MlcDestination *destination);

#endif							/* MLC_DELIVER_UNLINK_H */
