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

/* The lists hold Oids of tables that have a rule, are watched, or are in the result cache. */
typedef struct MlcCoverage
{
	List	   *gaps;			/* may lack changes */
	List	   *partial;		/* are only in the result cache, and not all
								 * kinds of changes are published */
	List	   *filtered;		/* were copied under row security */
	bool		breaks_bounds;	/* a gap concerns more than the result cache */
	bool		slot_is_gone;
	bool		slot_is_active;
} MlcCoverage;

/*
 * Asks the publisher.  Needs a transaction.  Raises an error if the publisher does not
 * answer, or the subscription's file cannot be read or written.
 */
extern MlcCoverage mlc_coverage_look(const Subscription *subscription, WalReceiverConn *conn);

/* The cached tables that the publisher has too, but that no subscription writes. */
extern List *mlc_coverage_unsubscribed(WalReceiverConn *conn);

/* Does the subscription write a table that has a rule or is watched? */
extern bool mlc_coverage_feeds_guarded_reads(Oid subscription);

#endif							/* MLC_LAUNCH_COVERAGE_H */
