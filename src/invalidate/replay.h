/*-------------------------------------------------------------------------
 *
 * invalidate/replay.h
 *	  Stamps on a standby: who reads the tags in WAL, and when.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_REPLAY_H
#define MLC_INVALIDATE_REPLAY_H

#include "postgres.h"

#include "invalidate/stamps.h"

/* From _PG_init only. */
extern void mlc_replay_init(void);

/* On a standby: from now on its commits are stamped, in all databases. */
extern void mlc_replay_follow(void);

/* After that: is every commit stamped that is visible by now?  Does a bounded amount of work. */
extern bool mlc_replay_catch_up(void);

#endif							/* MLC_INVALIDATE_REPLAY_H */
