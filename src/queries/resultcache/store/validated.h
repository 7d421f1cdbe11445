/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/validated.h
 *	  When an entry was last known to be valid, and who reloads it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_VALIDATED_H
#define MLC_STORE_VALIDATED_H

#include "postgres.h"

#include "queries/resultcache/invalidate/stamps.h"

typedef struct MlcValidation
{
	uint64		entry;			/* the entry's serial */
	MlcTick		tick;			/* no commit up to here has changed the result */
	int64		time_us;		/* nor any before this, by mlc_clock_us() */
	bool		recheck_failed; /* a recheck would be in vain */
} MlcValidation;

/* Requests shared memory.  From _PG_init only. */
extern void mlc_validated_init(void);

/*
 * Returns the current tick and time, to be read before anything by which an
 * entry is judged.  With "of_transaction" the time is that of the
 * transaction's start.
 */
extern MlcValidation mlc_validated_now(bool of_transaction);

/* Returns a serial for a new entry, never 0. */
extern uint64 mlc_validated_serial(void);

/*
 * Adds what the caller knows of an entry to what others have found, and
 * returns both together.  Unless "is_news", the caller's part may be left out,
 * which spares a lock.
 */
extern MlcValidation mlc_validated_merge(MlcValidation known, bool is_news);

/* Makes this session the one that reloads the entry.  False if another is. */
extern bool mlc_validated_claim(MlcValidation known);

/* Ends this session's claim, if it has one.  "replaced": nobody needs to claim that entry again. */
extern void mlc_validated_release(bool replaced);

#endif							/* MLC_STORE_VALIDATED_H */
