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
	uint32		name;			/* a hash; 0 if the slot is lost for good */
	uint32		epoch;			/* of the server's statistics; a crash or a
								 * failover begins another */
	uint32		reset;			/* a hash of the time when those of the slot
								 * were reset; 0: never */
	int32		decoded;		/* log2 of the bytes in them */
	TransactionId steady;		/* xmin in pg_subscription; 0 once a look has
								 * missed the slot */
	uint32		restart;		/* a hash of its restart_lsn */
} MlcSlotIdentity;

typedef enum MlcSlotFate
{
	MLC_SLOT_SAME,
	MLC_SLOT_NEW,				/* or not known to be the same */
	MLC_SLOT_LOST,
	MLC_SLOT_ELSEWHERE			/* missing, but under another name or on
								 * another server */
} MlcSlotFate;

/* The table here that a row names by its first two columns, or InvalidOid. */
extern Oid	mlc_primary_local_table(List *row);

/* The Oids of the tables here that have the name of one there, and could be expected to follow it. */
extern List *mlc_primary_namesakes(WalReceiverConn *conn);

/*
 * Compares the subscription's slot with *known, which is all zeros at the first look, and
 * updates that.  *active says whether the slot is being read on this server.
 */
extern MlcSlotFate mlc_primary_follow_slot(WalReceiverConn *conn, const Subscription *subscription,
										   MlcSlotIdentity *known, bool *active);

#endif							/* MLC_LAUNCH_PRIMARY_H */
