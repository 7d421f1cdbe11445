/*-------------------------------------------------------------------------
 *
 * delivery/decode/catalogs.h
 *	  Looking at the present from a process that decodes the past.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_CATALOGS_H
#define MLC_DECODE_CATALOGS_H

#include "postgres.h"

/* Has a rule, a server or a user mapping changed since the last call? */
extern bool mlc_catalogs_have_changed(void);

/* Empties the catalog caches.  Needed before and after reading today's catalogs. */
extern void mlc_catalogs_forget(void);

/*
 * A short transaction with an active snapshot, outside decoding.  Its end gives
 * the caller its memory context and resource owner back.  They do not nest.
 */
extern void mlc_catalogs_begin(void);
extern void mlc_catalogs_end(void);

/*
 * For code that also runs in the middle of decoding, where the catalogs of that moment are new
 * enough.  Otherwise these look at the present.  The second takes what the first has returned.
 */
extern bool mlc_catalogs_enter(void);
extern void mlc_catalogs_leave(bool entered);

#endif							/* MLC_DECODE_CATALOGS_H */
