/*-------------------------------------------------------------------------
 *
 * ddl/uninstall.h
 *	  What DROP EXTENSION, DROP DATABASE and a copy of a database need of the workers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_UNINSTALL_H
#define MLC_DDL_UNINSTALL_H

#include "postgres.h"

#include "nodes/parsenodes.h"

/* Any object is about to be dropped.  PostgreSQL has locked it and checked its owner. */
extern void mlc_uninstall_dropping(Oid classid, Oid objectid);

/* Has the workers leave the template, if the statement is likely to succeed. */
extern void mlc_uninstall_copying(CreatedbStmt * statement);

/* Has the launcher stop the database's workers, if a commit has dropped the extension. */
extern void mlc_uninstall_before_commit(void);
extern void mlc_uninstall_end(bool committed);

#endif							/* MLC_DDL_UNINSTALL_H */
