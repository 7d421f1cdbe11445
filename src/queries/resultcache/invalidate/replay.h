/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/replay.h
 *	  Stamps on a standby: who reads the tags in WAL, and when.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_REPLAY_H
#define MLC_INVALIDATE_REPLAY_H

#include "postgres.h"

#include "queries/resultcache/invalidate/stamps.h"

/* Requests shared memory.  From _PG_init only. */
extern void mlc_replay_init(void);

/* Starts to stamp the commits that this standby replays, in all databases. */
extern void mlc_replay_follow(void);

/*
 * Reads WAL for at most about as long as a hit would save, and returns whether every visible
 * commit is stamped.  Can be cancelled.  Some process must have called mlc_replay_follow().
 */
extern bool mlc_replay_catch_up(int64 saving_ns);

#endif							/* MLC_INVALIDATE_REPLAY_H */
