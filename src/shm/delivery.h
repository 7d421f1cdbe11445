/*-------------------------------------------------------------------------
 *
 * shm/delivery.h
 *	  How a session waits until guarded reads show a commit.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_DELIVERY_H
#define MLC_SHM_DELIVERY_H

#include "postgres.h"

#include "shm/segment.h"

typedef enum MlcDelivery
{
	MLC_DELIVERED,
	MLC_DELIVERY_LATE,			/* the time is up */
	MLC_DELIVERY_AWAY,			/* the relay or a server is away for as long */
	MLC_DELIVERY_BEHIND,		/* the relay lags by far more than that time */
	MLC_DELIVERY_INTERRUPTED	/* the caller is to cancel or to exit */
} MlcDelivery;

/*
 * Somebody needs the commits up to lsn applied.  Has the relay flush and pass those that it
 * would leave to the WAL writer, because they concern no cache.  relay may be NULL.
 */
extern void mlc_delivery_request(MlcRelayShared *relay, XLogRecPtr lsn);

/*
 * Waits up to timeout ms until no guarded read, of any server or of L1, lacks a commit
 * that ends at or before lsn.  Never throws, and leaves interrupts pending.
 */
extern MlcDelivery mlc_delivery_await(MlcRelayShared *relay, XLogRecPtr lsn, int timeout);

/* May L1 serve entries of read sets, as far as mlcache.read_set_timeout goes? */
extern bool mlc_delivery_is_vouched(void);

#endif							/* MLC_SHM_DELIVERY_H */
