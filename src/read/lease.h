/*-------------------------------------------------------------------------
 *
 * read/lease.h
 *	  Holding a lease, and waiting for that of another reader.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_LEASE_H
#define MLC_READ_LEASE_H

#include "postgres.h"

#include "read/read.h"

/* ---- the holder ---- */

/* Does a lease outlast its deadline?  It does unless mlcache.lease_timeout is set. */
extern bool mlc_lease_is_lasting(void);

/* For how many ms Redis is to keep other readers from loading the key. */
extern int	mlc_lease_length(const MlcRead *read);

/*
 * Redis has given a lease.  The read must stay where it is until mlc_lease_end(), which
 * the caller must reach after an error too.  FATAL is seen to.  joins: an overdue load may still fill too.
 */
extern void mlc_lease_begin(MlcRead *read, bool joins);

/*
 * The same where there is no Redis.  False: another session loads the key or has just done so, and the
 * caller is to call mlc_lease_await() and then look again.  An impatient read always gets true.
 */
extern bool mlc_lease_try(MlcRead *read);

/* Removes the line that mlc_fill_alone() has spared, so that no later read goes back to it. */
extern void mlc_lease_drop_line(MlcRead *read);

/* Around each run of the loader, with a lease or without. */
extern void mlc_lease_load_begins(MlcRead *read);
extern void mlc_lease_load_ends(MlcRead *read);

/* Says whether the session is busy with other keys of the read's batch. */
extern void mlc_lease_park(const MlcRead *read, bool is_parked);

/* Gives a lease back, without waiting for the answer.  The state becomes MLC_READ_ROW. */
extern void mlc_lease_give_back(MlcRead *read);

/* The fill has left nothing that a waiter could find.  The load counts as one that was not stored. */
extern void mlc_lease_end_in_vain(MlcRead *read);

/* Frees those who wait for these reads, and gives back the leases that were not used. */
extern void mlc_lease_end(MlcRead *reads, int n);

/* ---- the others ---- */

/* One call's wait for the loads of others.  It begins all zeros. */
typedef struct MlcLeaseWait
{
	int64		since;			/* ms; the start, or when a key last came */
	long		pause;			/* ms; the last one */
	int			keys;			/* that were waited for then */
} MlcLeaseWait;

/*
 * Pauses before Redis is asked again for the reads in the state MLC_READ_ASK, and handles
 * interrupts.  If it returns false the wait is over, and their state is MLC_READ_ROW or MLC_READ_BUSY.
 */
extern bool mlc_lease_pause(MlcLeaseWait *wait, MlcRead *reads, int n);

/*
 * Waits until one of the reads that mlc_lease_try() has refused is to look again.  Those that are
 * not to wait any more become impatient.
 */
extern void mlc_lease_await(MlcLeaseWait *wait, MlcRead *reads, int n);

#endif							/* MLC_READ_LEASE_H */
