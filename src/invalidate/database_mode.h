/*-------------------------------------------------------------------------
 *
 * invalidate/database_mode.h
 *	  In which databases commits are stamped, and results may be served.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INVALIDATE_DATABASE_MODE_H
#define MLC_INVALIDATE_DATABASE_MODE_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* From _PG_init only. */
extern void mlc_mode_init(void);

/* Are the commits of this database being stamped? */
extern bool mlc_mode_is_present(void);

/* Was that asked for by mlcache.cache_results(), and not just for watched tables? */
extern bool mlc_mode_has_statements(void);

/* 0 unless results may be served in this database.  Differs for each time that it has come on. */
extern uint32 mlc_mode_generation(void);

/* Brings this database as near to being on as it can be without waiting. */
extern void mlc_mode_start(bool statements);
extern void mlc_mode_stop(Oid dbid);

/* Around a commit or PREPARE, until it has sent its invalidation messages.  True if it has to be stamped. */
extern bool mlc_mode_begin_commit(void);
extern void mlc_mode_end_commit(void);

/* The Oids of the databases that cache statements. */
extern List *mlc_mode_databases(void);

#endif							/* MLC_INVALIDATE_DATABASE_MODE_H */
