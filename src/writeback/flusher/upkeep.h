/*-------------------------------------------------------------------------
 *
 * writeback/flusher/upkeep.h
 *	  The flusher's housekeeping: health, old stamps, vacuum.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FLUSHER_UPKEEP_H
#define MLC_FLUSHER_UPKEEP_H

#include "postgres.h"

#include "writeback/merge/change.h"

/*
 * Call it outside a transaction.  No change that is yet to reach the queue or a
 * table has a stamp before horizon; taken changes have left the queue since the
 * last call.
 */
extern void mlc_merge_upkeep(MlcStamp horizon, int64 taken);

/* Withdraws the findings of a flusher that is no longer needed. */
extern void mlc_merge_upkeep_end(void);

#endif							/* MLC_FLUSHER_UPKEEP_H */
