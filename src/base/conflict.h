/*-------------------------------------------------------------------------
 *
 * base/conflict.h
 *	  Keeps a conflict with recovery from striking inside a subtransaction of ours.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_CONFLICT_H
#define MLC_BASE_CONFLICT_H

#include "postgres.h"

/*
 * Call before a subtransaction that the client has not asked for.  After true,
 * mlc_conflict_resume() must follow its end, also after an error.  Never throws.
 */
extern bool mlc_conflict_defer(void);

/* Should the subtransaction end, since replay may be waiting?  For signal handlers too. */
extern bool mlc_conflict_is_deferred(void);

/* Lets the next CHECK_FOR_INTERRUPTS() see a deferred conflict.  Never throws. */
extern void mlc_conflict_resume(void);

#endif							/* MLC_BASE_CONFLICT_H */
