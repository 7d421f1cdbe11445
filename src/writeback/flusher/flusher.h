/*-------------------------------------------------------------------------
 *
 * writeback/flusher/flusher.h
 *	  The worker that applies the batches of all writers of a database.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FLUSHER_FLUSHER_H
#define MLC_FLUSHER_FLUSHER_H

#include "postgres.h"

#include "base/process.h"

#define MLC_FLUSHER_RESTART 1000	/* ms between two starts */

/* For the launcher.  It also reports a flusher that makes no progress. */
extern MlcWant mlc_flusher_wanted(MlcDemand *demand);

/* Asks for a flusher if this database has work for one.  In a transaction, also beside outdated SQL objects. */
extern void mlc_flusher_resume(void);

extern PGDLLEXPORT void mlc_flusher_main(Datum arg);

#endif							/* MLC_FLUSHER_FLUSHER_H */
