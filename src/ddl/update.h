/*-------------------------------------------------------------------------
 *
 * ddl/update.h
 *	  Prepares ALTER EXTENSION mlcache UPDATE.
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

#endif							/* MLC_DDL_UPDATE_H */
