/*-------------------------------------------------------------------------
 *
 * lock/remote.h
 *	  Locks as Redis has them: the calls of lua/lock.lua.
 *
 * Unless they say otherwise they wait for the answer and throw: 55000
 * without a server, 08xxx when the lock server cannot be reached or the locks' hash slot
 * is moving, 58000 when it refuses.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_REMOTE_H
#define MLC_LOCK_REMOTE_H

#include "postgres.h"

#include "lock/registry.h"
#include "nodes/pg_list.h"
#include "session/link.h"

typedef enum MlcRemoteAnswer
{
	MLC_REMOTE_OK,
	MLC_REMOTE_BUSY,
	MLC_REMOTE_UNKNOWN,			/* another server, in which a program may hold
								 * it, has not answered */
	MLC_REMOTE_MOVING,			/* the lock server is a cluster, and the locks
								 * are on their way to another master */
	MLC_REMOTE_STEP_BACK		/* busy, until the sessions that are queued
								 * behind this one may pass */
} MlcRemoteAnswer;

/* Namespace of the locks, in the current context. */
extern char *mlc_remote_namespace(void);

/* Throws if the reply is NULL or an error. */
extern void mlc_remote_need(MlcLink *link, const MlcReply *reply);

/*
 * Asks each server once for the lock of a pending cell, and sets its deadline.  wait (ms): how
 * long this session will wait as far as it knows; 0: not at all.  ERROR 40P01 for a deadlock.
 */
extern MlcRemoteAnswer mlc_remote_lock(MlcLockCell *cell, int64 wait);

/* Throws if the last answer was MLC_REMOTE_UNKNOWN or MLC_REMOTE_MOVING. */
extern void mlc_remote_need_answer(MlcRemoteAnswer answer);

/*
 * Renews the lock for ttl ms, or releases it if that is 0.  False: it had been lost.
 * A release that has reached all servers clears the cell's deadline.
 */
extern bool mlc_remote_tell(MlcLockCell *cell, int64 ttl);

/* This session is about to wait in the lock manager.  MLC_REMOTE_OK or MLC_REMOTE_MOVING; ERROR 40P01 for a deadlock. */
extern MlcRemoteAnswer mlc_remote_wait(MlcLockCell *cell, int64 wait);

/* It waits no more, if it did.  Unless it is to await the answer, it neither waits nor throws. */
extern void mlc_remote_forget_wait(const char *owner, bool await);

/* The holders in all live servers.  Each is the five MlcReply pointers that mlc_holders has for it. */
extern List *mlc_remote_holders(const char *name);

/* The rest does not throw for trouble with Redis, or without a server. */

/* Renews and releases locks in one pipeline, and fills in the answers. */
extern void mlc_remote_run(MlcLockErrand *errands, int n);

/* The same, but waits no longer than patience ms for any answer. */
extern void mlc_remote_run_within(MlcLockErrand *errands, int n, int patience);

/* Loads the function library where it is missing, and removes dead holders.  False: there is no server. */
extern bool mlc_remote_provide(void);

/* The names that sessions and programs hold.  False: Redis did not answer. */
extern bool mlc_remote_names(List **names);

/* An errand that would release each lock that a Redis has of a session.  False: Redis did not answer. */
extern bool mlc_remote_scan(List **errands);

#endif							/* MLC_LOCK_REMOTE_H */
