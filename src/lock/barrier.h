/*-------------------------------------------------------------------------
 *
 * lock/barrier.h
 *	  Keeps all guarded reads from lacking what the earlier holders of a lock have committed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_BARRIER_H
#define MLC_LOCK_BARRIER_H

#include "postgres.h"

#include "access/xlogdefs.h"
#include "datatype/timestamp.h"
#include "model/tag.h"

/* The start of the last transaction that has called fence_check(), and so works for a holder. */
extern TimestampTz mlc_barrier_fenced_in;

/*
 * For whoever has just got the lock.  NULL: a program has, and the name is not known.
 * Returns the position up to which earlier holders may have committed.
 * ERROR if the lock's own Redis does not take the barrier.
 */
extern XLogRecPtr mlc_barrier_acquire(const char *name, bool shared);

/* A session begins and ends to hold a lock.  Neither throws. */
extern void mlc_barrier_hold(const char *name, bool shared);
extern void mlc_barrier_release(const char *name, bool shared);

/* A transaction is over, and its commit counts for the locks that it has released. */
extern void mlc_barrier_end_releases(void);

/* The barrier, or InvalidXLogRecPtr if the server has passed it.  Ask before reading there. */
extern XLogRecPtr mlc_barrier_pending(Oid serverid);

/* May a lock be held that was taken in the last ms?  Then no outdated copy of that age may be served. */
extern bool mlc_barrier_lock_within(int64 ms);

/* The end of the last commit, but at most limit.  InvalidXLogRecPtr if free keys are past that. */
extern XLogRecPtr mlc_barrier_undelivered(XLogRecPtr limit);

/* This transaction writes the free key.  NULL: it may remove any. */
extern void mlc_barrier_note_key(const char *key, uint32 keylen);

/* The same of a tag that it invalidates. */
extern void mlc_barrier_note_tag(const char *tag, uint32 len);

/* The transaction is over.  If it commits, then at or before lsn.  Callable at commit. */
extern void mlc_barrier_end(XLogRecPtr lsn, bool by_holder);

/* Have all commits been delivered that wrote this free key, other than by a tag? */
extern bool mlc_barrier_key_is_delivered(const char *key, uint32 keylen);

/* Has a server that is at this position applied all invalidations of these tags? */
extern bool mlc_barrier_tags_are_applied(const MlcL1Tag *tags, int ntags, XLogRecPtr applied);

/* Is a holder's change of this free key on its way, while any reader may be the next holder? */
extern bool mlc_barrier_guards_key(const char *key, uint32 keylen);

#endif							/* MLC_LOCK_BARRIER_H */
