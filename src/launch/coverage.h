/*-------------------------------------------------------------------------
 *
 * launch/coverage.h
 *	  Whether a subscription has brought every change of the cached tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_COVERAGE_H
#define MLC_LAUNCH_COVERAGE_H

#include "postgres.h"

#include "catalog/pg_subscription.h"
#include "replication/walreceiver.h"

/*
 * Asks the publisher, and returns the Oids of the cached tables that may lack changes.
 * Needs a transaction.  Raises an error if the publisher does not answer, or the
 * subscription's file cannot be read or written.
 */
extern List *mlc_coverage_gaps(const Subscription *subscription, WalReceiverConn *conn);

/* Removes the files of subscriptions that have been dropped.  Needs a transaction. */
extern void mlc_coverage_sweep(void);

#endif							/* MLC_LAUNCH_COVERAGE_H */
