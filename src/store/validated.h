/*-------------------------------------------------------------------------
 *
 * store/validated.h
 *	  When an entry was last known to be right, and who reloads it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STORE_VALIDATED_H
#define MLC_STORE_VALIDATED_H

#include "postgres.h"

#include "invalidate/stamps.h"

typedef struct MlcValidation
{
	uint64		entry;			/* its serial */
	MlcTick		tick;			/* no commit up to here has changed it */
	int64		time_us;		/* nor any before this, by mlc_clock_us() */
	bool		outdated;		/* a recheck would be in vain */
} MlcValidation;

/* From _PG_init only. */
extern void mlc_validated_init(void);

/* The present, to be read before anything by which an entry is judged.  Its time may be that of the transaction. */
extern MlcValidation mlc_validated_now(bool of_transaction);

/* A serial for a new entry. */
extern uint64 mlc_validated_serial(void);

/* Adds what the caller knows to what others have found, and returns both together.  What is no news may be left out. */
extern MlcValidation mlc_validated_merge(MlcValidation known, bool is_news);

/* Makes this session the one that reloads the entry.  False if another is. */
extern bool mlc_validated_claim(MlcValidation known);

/* Ends this session's claim, if it has one.  "replaced": nobody needs to claim that entry again. */
extern void mlc_validated_release(bool replaced);

#endif							/* MLC_STORE_VALIDATED_H */
