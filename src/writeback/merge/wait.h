/*-------------------------------------------------------------------------
 *
 * writeback/merge/wait.h
 *	  Waits for locks without making the application deadlock.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_WAIT_H
#define MLC_MERGE_WAIT_H

#include "postgres.h"

#include "storage/lock.h"

/* The limits of one transaction's waits, and how they went.  Times are in ms. */
typedef struct MlcWait
{
	int			patience;		/* for each lock */
	int			budget;			/* for all of them */

	int			waited;
	bool		gave_way;		/* the transaction was rolled back */
	bool		timed_out;		/* rather than being part of a deadlock */
	bool		moved;			/* it has waited for more than one lock */
	LOCKTAG		obstacle;		/* the last of them; for a row, its holder */
	LOCKMODE	mode;			/* NoLock: the obstacle cannot be waited for */
} MlcWait;

/*
 * For the flusher: as mlc_transaction_try(), under these limits.  A lock timeout, a deadlock
 * and a serialization failure are not returned as errors, but set gave_way.  Called by such
 * work, it runs a subtransaction, whose waits do not count for the outer limits.
 */
extern ErrorData *mlc_wait_try(void (*work) (void *), void *arg, MlcWait *wait);

/*
 * For a session: runs work in a subtransaction, which is repeated if it is part of a
 * deadlock.  Raises 40P01 if the cause is a lock that the transaction had before.
 */
extern void mlc_wait_yielding(void (*work) (void *), void *arg);

/* Waits until the obstacle of an earlier transaction is gone, and keeps no lock. */
extern void mlc_wait_for_obstacle(const MlcWait *earlier);

/* How long one wait may take after so many holders in a row have been in the way. */
extern int	mlc_wait_patience(int holders);

/*
 * Work that has waited for so many ms finds that its row has a new holder.  Returns the
 * mlc_clock_ms() from which that counts as a long transaction, rather than as a busy writer.
 */
extern int64 mlc_wait_persistence(int64 age);

#endif							/* MLC_MERGE_WAIT_H */
