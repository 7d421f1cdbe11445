/*-------------------------------------------------------------------------
 *
 * http/edges.h
 *	  State and counters of the HTTP caches of all databases.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_EDGES_H
#define MLC_HTTP_EDGES_H

#include "postgres.h"

#include "shm/segment.h"

#define MLC_MAX_EDGES 256

/* From _PG_init. */
extern void mlc_edges_init(void);

/*
 * Gives the relay a place, which it writes under MlcShared.lock and frees by the
 * state MLC_TARGET_UNUSED or by its exit.  When all are taken the place is in
 * the current context, where no view sees it.
 */
extern MlcTargetStat *mlc_edges_claim(Oid serverid);

/* Copies those of this database, and returns how many. */
extern int	mlc_edges_read(MlcTargetStat *stats);

/* Calls a function for each of this database.  The caller holds the lock. */
extern void mlc_edges_each(void (*visit) (MlcTargetStat *stat));

#endif							/* MLC_HTTP_EDGES_H */
