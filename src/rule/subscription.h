/*-------------------------------------------------------------------------
 *
 * rule/subscription.h
 *	  The logical subscriptions that write cached tables, and how far they have come.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RULE_SUBSCRIPTION_H
#define MLC_RULE_SUBSCRIPTION_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "nodes/pg_list.h"

typedef struct MlcSubscription
{
	Oid			oid;
	bool		copying;		/* a cached table is not synchronized yet */
} MlcSubscription;

typedef struct MlcSubscribedTable
{
	Oid			subscription;
	Oid			relid;
	TransactionId xmin;			/* of its row in pg_subscription_rel */
	bool		copying;
	bool		copied;			/* not subscribed with copy_data = false */
	bool		ready;			/* that row is in its last state */
} MlcSubscribedTable;

typedef enum MlcArrival
{
	MLC_ARRIVED,
	MLC_ARRIVAL_PENDING,
	MLC_ARRIVAL_STOPPED			/* no apply worker runs */
} MlcArrival;

/* Of MlcSubscription, without those of sites.  Needs a transaction; good until the next call. */
extern List *mlc_subscriptions(void);

/*
 * Appends the Oids of all subscriptions of this database, without those of sites.  Returns false
 * instead of waiting for the catalog, which DROP SUBSCRIPTION holds while it waits for a publisher.
 */
extern bool mlc_subscription_list(List **oids);

/*
 * For a transaction that subscribes or begins to cache: if there are subscriptions, a tracker is
 * started at its end.  That leaves again if it finds nothing to follow.
 */
extern void mlc_subscription_want_tracker(void);

/* At the end of a transaction.  Cannot fail. */
extern void mlc_subscription_end(void);

/* Of MlcSubscribedTable, cached or not, in the current context. */
extern List *mlc_subscription_tables(void);

/* May a read with a bound see this subscribed table?  Any may while a table is watched. */
extern bool mlc_subscription_counts(Oid relid);

/* Is the table watched?  Does not lock it. */
extern bool mlc_subscription_is_watched(Oid relid);

/* Has the table a rule, or is it watched?  Does not lock it. */
extern bool mlc_subscription_is_cached(Oid relid);

/* Does a subscription write the table, one of its partitions, or an ancestor? */
extern bool mlc_subscription_writes(Oid relid);

/*
 * The subscriptions that write cached tables and have stopped, as the tracker says.  Each has the
 * bit mlc_subscription_bit(), so one may be taken for stopped beside another that is.
 */
extern uint64 mlc_subscription_stopped(void);

static inline uint64
mlc_subscription_bit(Oid subscription)
{
	return UINT64CONST(1) << (subscription % 64);
}

/* The bits of the subscriptions that write the table, one of its partitions, or an ancestor. */
extern uint64 mlc_subscription_writers(Oid relid);

/* For a table that gets a strong rule: warns if a subscription writes it. */
extern void mlc_subscription_warn_strong(Oid relid);

#define MLC_SUBSCRIPTION_STALLS "With on_unreachable => 'error', the subscription also stops while Redis is unreachable."

/* Are all commits that end at or before this position of the publisher visible here? */
extern MlcArrival mlc_subscription_arrival(const MlcSubscription *subscription, XLogRecPtr position);

#endif							/* MLC_RULE_SUBSCRIPTION_H */
