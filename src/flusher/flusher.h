/*-------------------------------------------------------------------------
 *
 * flusher/flusher.h
 *	  The worker that applies the batches of all writers of a database.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FLUSHER_FLUSHER_H
#define MLC_FLUSHER_FLUSHER_H

#include "postgres.h"

#include "shm/segment.h"

/* For the launcher: starts it if it is wanted.  False: no worker process is free. */
extern bool mlc_flusher_tend(MlcRelayShared *relay, bool (*exists) (Oid));
extern bool mlc_flusher_runs(MlcRelayShared *relay);
extern void mlc_flusher_stop(MlcRelayShared *relay);

/* Asks for a flusher if this database has work for one.  In a transaction. */
extern void mlc_flusher_resume(void);

extern PGDLLEXPORT void mlc_flusher_main(Datum arg);

#endif							/* MLC_FLUSHER_FLUSHER_H */
