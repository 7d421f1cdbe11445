/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/database_mode.h
 *	  In which databases commits are stamped, and results may be served.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_DATABASE_MODE_H
#define MLC_INVALIDATE_DATABASE_MODE_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* Requests shared memory.  From _PG_init only. */
extern void mlc_mode_init(void);

/* Are the commits of this database being stamped? */
extern bool mlc_mode_is_present(void);

/* Are commits stamped for mlcache.cache_results(), and not just for watched tables? */
extern bool mlc_mode_has_statements(void);

/*
 * Returns 0 unless results may be served in this database, and otherwise a
 * number that differs for each time that the database has come on.
 */
extern uint32 mlc_mode_generation(void);

/*
 * Brings this database as near to being on as is possible without waiting.
 * With "statements", plain statements are cached too, and not only query() and
 * fetch().
 */
extern void mlc_mode_start(bool statements);

/* Ends serving and stamping in a database. */
extern void mlc_mode_stop(Oid dbid);

/*
 * Returns whether the commit or PREPARE that begins has to be stamped.  If
 * not, the database cannot come on until mlc_mode_end_commit().
 */
extern bool mlc_mode_begin_commit(void);

/* Ends a commit or PREPARE, once it has sent its invalidation messages or has failed. */
extern void mlc_mode_end_commit(void);

/* The Oids of the databases that cache statements. */
extern List *mlc_mode_databases(void);

#endif							/* MLC_INVALIDATE_DATABASE_MODE_H */
