/*-------------------------------------------------------------------------
 *
 * ddl/update.h
 *	  Prepares ALTER EXTENSION mlcache UPDATE, and covers the DDL that comes before it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_UPDATE_H
#define MLC_DDL_UPDATE_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Is the statement ALTER EXTENSION mlcache UPDATE? */
[[nodiscard]] extern bool mlc_update_is_statement(const Node *statement);

/* Before that statement: takes its locks, or refuses it if the lock table is too small. */
extern void mlc_update_prepare(void);

/*
 * Call these before and after any other DDL beside outdated objects.  The first refuses changes
 * of servers (55000).  The second has the relay purge the rules after the update.
 */
extern void mlc_update_before_ddl(Node *statement);
extern void mlc_update_after_ddl(void);

#endif							/* MLC_DDL_UPDATE_H */
