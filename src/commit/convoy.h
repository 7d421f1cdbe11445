/*-------------------------------------------------------------------------
 *
 * commit/convoy.h
 *	  Strong commits of one moment share their calls to Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_CONVOY_H
#define MLC_COMMIT_CONVOY_H

#include "postgres.h"

#include "commit/marks.h"

/*
 * Tries to have the commit's keys marked together with those of others.  On
 * success commit->shared is set, and all its servers serve.  Otherwise the
 * commit must ask them itself.  Throws for interrupts only.
 */
extern void mlc_convoy_quarantine(MlcStrongCommit *commit);

/*
 * Makes way for the next commits, when the quarantine has been answered or the
 * transaction aborts.  May be called twice.  Never throws, waits or pallocs.
 */
extern void mlc_convoy_leave(MlcStrongCommit *commit);

/*
 * Leaves the release of a committed transaction to the next convoy.  False: the
 * caller must send it.  Never throws, waits or pallocs.
 */
extern bool mlc_convoy_release(MlcStrongCommit *commit);

#endif							/* MLC_COMMIT_CONVOY_H */
