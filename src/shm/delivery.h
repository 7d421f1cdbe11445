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

/* In what follows, a server includes what L1 has copied from it. */
#define MLC_ALL_SERVERS InvalidOid

/*
 * Waits up to timeout ms until no guarded read of the server lacks a commit that ends at
 * or before lsn.  Never throws, and leaves interrupts pending.
 */
extern MlcDelivery mlc_delivery_await(MlcRelayShared *relay, Oid serverid, XLogRecPtr lsn,
									  int timeout);

/* How far one of several servers has come.  All zero if it is away, or the only one. */
extern MlcServerProgress mlc_delivery_progress(MlcRelayShared *relay, Oid serverid);

/* Do guarded reads that begin now show all commits up to lsn?  relay may be NULL. */
extern bool mlc_delivery_has_passed(MlcRelayShared *relay, Oid serverid, XLogRecPtr lsn);

/* May L1 serve what only the relay keeps true, as far as mlcache.read_set_timeout goes? */
extern bool mlc_delivery_is_vouched(Oid serverid);

/* Does the relay run, and get no connection to the server? */
extern bool mlc_delivery_is_unreachable(Oid serverid);

/*
 * The states of the server's targets, as a set of MLC_IN_STATE() bits.  It is empty if the
 * relay, which may be NULL, does not know the server.
 */
#define MLC_IN_STATE(state) (1 << (state))
extern int	mlc_delivery_states(MlcRelayShared *relay, Oid serverid);

/* Has the relay armed the server; of a cluster, every master? */
extern bool mlc_delivery_is_armed(Oid serverid);

/* Undoes an increment of the relay's "hurry".  For PG_ENSURE_ERROR_CLEANUP, with the relay as arg. */
extern void mlc_delivery_end_hurry(int code, Datum arg);

#endif							/* MLC_SHM_DELIVERY_H */
