/*-------------------------------------------------------------------------
 *
 * launch/continuity.h
 *	  Whether each stream of a subscription begins where the last one ended.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_CONTINUITY_H
#define MLC_LAUNCH_CONTINUITY_H

#include "postgres.h"

/* The directory of a subscription's files, and how their names begin.  Its Oid follows. */
#define MLC_SUBSCRIPTION_DIRECTORY "pg_stat"
#define MLC_SUBSCRIPTION_PREFIX "mlcache.subscription."

/* For each commit of a background worker.  An apply worker has one before it connects. */
extern void mlc_continuity_watch(void);

/*
 * This server's next xid at the time of the subscription's last gap, or InvalidTransactionId
 * if it has had none.  Raises an error if the subscription's file cannot be read.
 */
extern TransactionId mlc_continuity_last_gap(Oid subscription);

/* Removes the files of subscriptions that have been dropped.  Needs a transaction. */
extern void mlc_continuity_sweep(void);

#endif							/* MLC_LAUNCH_CONTINUITY_H */
