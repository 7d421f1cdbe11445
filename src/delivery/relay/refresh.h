/*-------------------------------------------------------------------------
 *
 * delivery/relay/refresh.h
 *	  The queue of keys that are to be loaded again after their removal.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_REFRESH_H
#define MLC_RELAY_REFRESH_H

#include "postgres.h"

#include "delivery/decode/batch.h"

/*
 * Remembers the batch's refresh keys; copies.  Called again once it is answered, for
 * the replicated rows that Redis has removed in place of setting them.
 */
extern void mlc_refresh_queue(MlcBatch *batch, bool answered);

/* Has mlc_refresh_run() anything to do? */
extern bool mlc_refresh_is_due(void);

/*
 * Takes back what the refiller has had, and hands it the next keys.  Never waits.
 * No batch must be in flight, since its keys may not be removed yet.
 */
extern void mlc_refresh_run(void);

/* How far the slot may go, so that no row of "replicate" that waits here is lost with the relay. */
extern XLogRecPtr mlc_refresh_limit(XLogRecPtr lsn);

#endif							/* MLC_RELAY_REFRESH_H */
