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

/* What tells a subscription's slot from an earlier one.  It is kept in a file. */
typedef struct MlcSlotIdentity
{
	uint32		name;			/* a hash; 0 if the slot is missing or lost */
	uint32		epoch;			/* changes when its statistics may be reset */
	int32		decoded;		/* log2 of the bytes in its statistics */
} MlcSlotIdentity;

/* Runs a query whose columns are all text.  Each row is a List of C strings, with "" for NULL. */
extern List *mlc_primary_rows(WalReceiverConn *conn, const char *query, int columns);

/* The table here that a row names by its first two columns, or InvalidOid. */
extern Oid	mlc_primary_local_table(List *row);

/* The Oids of the tables here that have the name of one there. */
extern List *mlc_primary_namesakes(WalReceiverConn *conn);

extern MlcSlotIdentity mlc_primary_slot(WalReceiverConn *conn, const Subscription *subscription);
extern bool mlc_primary_slot_is_new(const MlcSlotIdentity *before, const MlcSlotIdentity *now);

#endif							/* MLC_LAUNCH_PRIMARY_H */
