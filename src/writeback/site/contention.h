/*-------------------------------------------------------------------------
 *
 * writeback/site/contention.h
 *	  Gets a batch all of its rows at once, beside the application's writers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_CONTENTION_H
#define MLC_SITE_CONTENTION_H

#include "postgres.h"

#include "writeback/site/row.h"

/*
 * Runs work in a transaction of the flusher, perhaps several times.  False: it has given way
 * to a writer, and is to be called again in the next turn.  Other errors are raised.
 */
extern bool mlc_contention_run(void (*work) (void *), void *argument);

/*
 * Within such work that has taken so many ms: runs lock in subtransactions until one gets
 * through, for about as long again.  Then the whole transaction gives way.
 */
extern void mlc_contention_persist(void (*lock) (void *), void *argument, int64 spent);

/*
 * Such work begins by waiting for what was in its way last time: lock is called if that
 * was a row.  Needs SPI.
 */
extern void mlc_contention_resume(void (*lock) (List *rows));

/* Call it before a row is locked, and with NULL afterwards. */
extern void mlc_contention_locking(const MlcSiteRow *row);

#endif							/* MLC_SITE_CONTENTION_H */
