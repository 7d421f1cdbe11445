/*-------------------------------------------------------------------------
 *
 * base/recent.h
 *	  The keys that have changed recently, and when each must be removed once more.
 *
 * All times are those of mlc_clock_ms().  Only the relay has such queues.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_RECENT_H
#define MLC_BASE_RECENT_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* When a key falls due. */
#define MLC_RECENT_LATE 1		/* mlcache.delete_late_after after its change */
#define MLC_RECENT_AWAITS 2		/* at the end of each older, long transaction */

/* The beginning of a transaction that an earlier relay has awaited.  No queue has its keys. */
#define MLC_RECENT_BEFORE_START 0

typedef struct MlcRecent MlcRecent;

typedef struct MlcRecentDue
{
	List	   *keys;			/* of StringInfo, in the current context */
	bool		is_early;		/* keys have not waited for their time */
	bool		is_incomplete;	/* keys that awaited a transaction are lost */
} MlcRecentDue;

/* The queue lives until the context is deleted. */
extern MlcRecent *mlc_recent_create(MemoryContext context);

/* Notes that a key, which may be any bytes, has changed now.  occasions has one or both of the flags above. */
extern void mlc_recent_add(MlcRecent *recent, const char *text, int len, int occasions, int64 now);

/* When its next key is due, or PG_INT64_MAX. */
extern int64 mlc_recent_due_at(const MlcRecent *recent);

/* Takes at most so many of the keys that were due before this time. */
extern MlcRecentDue mlc_recent_take(MlcRecent *recent, int64 before, int most);

/* Tells all queues that no transaction which is still awaited began before this time. */
extern void mlc_recent_keep_since(int64 began);

/* A long transaction has ended.  In all queues, the keys that have changed since it began fall due. */
extern void mlc_recent_repeat_since(int64 began);

/* Does any queue owe something to a transaction that began then, or to one that has ended? */
extern bool mlc_recent_any_owed_since(int64 began);

#endif							/* MLC_BASE_RECENT_H */
