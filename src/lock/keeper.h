/*-------------------------------------------------------------------------
 *
 * lock/keeper.h
 *	  The worker that renews this database's locks in Redis, and releases
 *	  those whose session could not.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_KEEPER_H
#define MLC_LOCK_KEEPER_H

#include "postgres.h"

#include "base/process.h"
#include "lock/registry.h"

#define MLC_KEEPER_TYPE "mlcache lock keeper"

/*
 * Has it started, for a session that has claimed a cell.  Where no worker is
 * free it waits for the launcher to make room.  False: there is none.
 */
extern bool mlc_keeper_start(MlcKeeper *keeper);

/* For the launcher.  It also frees the entry of a dropped database. */
extern MlcWant mlc_keeper_wanted(MlcDemand *demand);

/* For the launcher: starts one unless a session just has.  False: no worker is free. */
extern bool mlc_keeper_revive(int number);

/*
 * After a start of the server: if this database has used locks, has a keeper
 * release what its former sessions held.  In a transaction, as superuser.
 */
extern void mlc_keeper_resume(void);

/* Have sessions taken locks of which this server needs copies? */
extern bool mlc_keeper_copies_to(Oid serverid);

/*
 * For the relay, once a server is live.  That may have missed locks and releases, which the
 * keeper now sends.  It may be armed when the second function says so.  Neither waits.
 */
extern uint32 mlc_keeper_request_copies(void);
extern bool mlc_keeper_has_copied(Oid serverid, uint32 request);

/* Does a keeper run in the database, or is one about to? */
extern bool mlc_keeper_runs(Oid dbid);

extern PGDLLEXPORT void mlc_keeper_main(Datum arg);

#endif							/* MLC_LOCK_KEEPER_H */
