/*-------------------------------------------------------------------------
 *
 * http/deferred.h
 *	  Keys that are purged again when Redis can no longer serve their old data.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_DEFERRED_H
#define MLC_HTTP_DEFERRED_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "http/backlog.h"

/* What keys wait for.  A positive number stands for so many ms of a rule's "stale". */
#define MLC_UNTIL_DELETED 0		/* the last repeated deletion */
#define MLC_UNTIL_RETURN (-1)	/* the same, on a Redis that was away */
#define MLC_UNTIL_SETTLED (-2)	/* the deletion that waits for a late reader */

typedef struct MlcRedisProgress
{
	XLogRecPtr	applied;		/* by every Redis that is waited for */
	XLogRecPtr	deleted;		/* the same, with the deletions of all delays */
	XLogRecPtr	settled;		/* and with those that wait for late readers */
	int64		late_until;		/* it has had the late deletions that were due
								 * before this time of mlc_clock_ms() */
	bool		any_given_up;	/* or still being purged */
	bool		any_away;		/* and no longer waited for */
} MlcRedisProgress;

typedef struct MlcDeferred
{
	int64		until;
	MlcBacklog	keys;			/* its clock is a position in WAL */
	List	   *samples;		/* when positions were applied, oldest first */
	XLogRecPtr	expired;		/* the last of those that is old enough */
} MlcDeferred;

/* Returns the keys in a list of MlcDeferred that wait for this, making room in the context. */
extern MlcBacklog *mlc_deferred_keys(List **list, int64 until, MemoryContext context);

/* The position up to which its keys have waited long enough.  Call it often. */
extern XLogRecPtr mlc_deferred_clock(MlcDeferred *deferred, const MlcRedisProgress *redis);

#endif							/* MLC_HTTP_DEFERRED_H */
