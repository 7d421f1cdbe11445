/*-------------------------------------------------------------------------
 *
 * http/purger.h
 *	  Keeps one HTTP cache purged.  Nothing here waits or needs a transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_HTTP_PURGER_H
#define MLC_HTTP_PURGER_H

#include "postgres.h"

#include "base/recent.h"
#include "base/throttle.h"
#include "http/backlog.h"
#include "http/deferred.h"
#include "shm/segment.h"

/* Is it the keys that the cache refuses, or would it refuse any? */
typedef enum MlcDoubt
{
	MLC_DOUBT_NONE,
	MLC_DOUBT_OPEN,				/* keys were refused; the probe key comes next */
	MLC_DOUBT_KEYS				/* the probe key was taken; they get another
								 * try */
} MlcDoubt;

typedef struct MlcPurger
{
	MemoryContext context;
	const MlcHttpServer *server;	/* the caller's */
	uint64		identity;		/* see http/position.h */
	MlcTargetStat *stat;

	XLogRecPtr	heard;			/* all changes up to here have been added */
	MlcBacklog	changes;		/* due when Redis has applied them */
	MlcBacklog	repeats;		/* due a while after their first purge */
	MlcBacklog	overtaken;		/* due when the gateways behind have caught up */
	List	   *deferred;		/* of MlcDeferred; they become repeats */
	TimestampTz crowded_since;	/* due ones wait for room there; 0: none do */
	MlcRecent  *recent;			/* keys for a late purge; they become repeats */
	bool		has_given_up_redis;
	bool		lacks_redis;	/* one is given up or away, */
	bool		lacked_redis;	/* or was when the last call began */

	/* This position becomes "repeated" once its purges have been repeated. */
	XLogRecPtr	to_save;
	TimestampTz save_at;
	XLogRecPtr	repeated;
	XLogRecPtr	saved;			/* the same, but not past a key that is
								 * overtaken */

	/* As to_save, for the file.  It passes no change that is owed a purge. */
	XLogRecPtr	to_keep;
	const char *reason;			/* why all pages are to go; NULL: too many
								 * keys */
	MlcThrottle throttle;

	MlcHttpCall *call;
	MemoryContext call_context;
	MlcBacklog *served;			/* by the last call */
	List	   *keys;			/* of that call */
	TimestampTz called_at;
	XLogRecPtr	behind;			/* where the gateways behind stood then */
	bool		calling;

	TimestampTz spent_until;	/* the rate is used up until then */
	TimestampTz retry_at;
	int			backoff;		/* ms; 0: the last call was good */
	bool		down;
	MlcDoubt	doubt;
	int			most;			/* keys in a call; less after a refusal */
} MlcPurger;

/* Goes on from the saved position, if there is one. */
extern MlcPurger *mlc_purger_create(const MlcHttpServer *server);

/* Takes up other options of the same cache. */
extern void mlc_purger_configure(MlcPurger *purger, const MlcHttpServer *server);

/* Forgets the cache, its position included. */
extern void mlc_purger_destroy(MlcPurger *purger);

/* A commit has changed a key or tag. */
extern void mlc_purger_add(MlcPurger *purger, const char *text, size_t len,
						   XLogRecPtr commit);

/* A commit may concern any page.  reason is a constant sentence, for the log. */
extern void mlc_purger_add_all(MlcPurger *purger, XLogRecPtr commit, const char *reason);

/* Has a key that was added, or with NULL all pages, purged again later; see http/deferred.h. */
extern void mlc_purger_defer(MlcPurger *purger, const char *text, size_t len, XLogRecPtr commit,
							 int64 until);

/* Has a key that was added purged again at these occasions of base/recent.h, and never by purging all pages. */
extern void mlc_purger_add_late(MlcPurger *purger, const char *text, size_t len, int occasions);

/*
 * Passes the deferred keys from a relay that ends to the next, which then needs no WAL for
 * them.  "owed" is as for mlc_purger_run().
 */
extern void mlc_purger_hand_over(MlcPurger *purger, XLogRecPtr owed);
extern void mlc_purger_take_over(MlcPurger *purger);

/* A Redis has come back with entries of unknown age. */
extern void mlc_purger_distrust(MlcPurger *purger);

/* Queues the deferred keys that are due.  Call it for all caches before any is run. */
extern void mlc_purger_release(MlcPurger *purger, const MlcRedisProgress *redis);

/* Takes the changes after this position once more, when they are added again. */
extern void mlc_purger_rewind(MlcPurger *purger, XLogRecPtr position);

/*
 * Takes an answer and begins the next call.  All changes up to "applied" have
 * been added, and applied by Redis.  The gateways that this cache may fetch its
 * pages from are done up to "behind".  Changes after "owed" may need a further
 * purge.  Returns in how many ms to call again.
 */
extern long mlc_purger_run(MlcPurger *purger, XLogRecPtr applied, XLogRecPtr behind,
						   XLogRecPtr owed);

#endif							/* MLC_HTTP_PURGER_H */
