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

#include "lock/registry.h"

/*
 * Has it started, for a session that has claimed a cell.  Where no worker is
 * free it waits for the launcher to make room.  False: there is none.
 */
extern bool mlc_keeper_start(MlcKeeper *keeper);

/*
 * Starts the keepers that have work and do not run, and frees the entries of
 * dropped databases.  For the launcher.  crowded: others lack a worker, so idle
 * keepers are to leave.  False: a keeper that sessions need found no worker.
 */
extern bool mlc_keeper_revive(bool (*database_exists) (Oid dbid), bool crowded);

/*
 * After a start of the server: if this database has used locks, has a keeper
 * release what its former sessions held.  In a transaction, as superuser.
 */
extern void mlc_keeper_resume(void);

/* Does a keeper run in the database, or is one about to? */
extern bool mlc_keeper_runs(Oid dbid);

extern PGDLLEXPORT void mlc_keeper_main(Datum arg);

#endif							/* MLC_LOCK_KEEPER_H */
