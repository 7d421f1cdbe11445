/*-------------------------------------------------------------------------
 *
 * launch/primary.h
 *	  What the tracker asks a publisher about its slot and its tables.
 *
 * All functions need a transaction, and raise an error if the publisher does not answer.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LAUNCH_PRIMARY_H
#define MLC_LAUNCH_PRIMARY_H

#include "postgres.h"

#include "catalog/pg_subscription.h"
#include "replication/walreceiver.h"

/* Runs a query with up to four columns.  Returns its rows, each a list of strings with "" for NULL. */
extern List *mlc_primary_rows(WalReceiverConn *conn, int columns, const char *query);

/* The table here that a row names by its first two columns, or InvalidOid. */
extern Oid	mlc_primary_local_table(List *row);

/* The Oids of the tables here that have the name of one there, and could be expected to follow it. */
extern List *mlc_primary_namesakes(WalReceiverConn *conn);

/* Has the publisher a usable slot for the subscription?  *active says whether it is being read there. */
extern bool mlc_primary_has_slot(WalReceiverConn *conn, const Subscription *subscription, bool *active);

#endif							/* MLC_LAUNCH_PRIMARY_H */
