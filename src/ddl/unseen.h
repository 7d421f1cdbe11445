/*-------------------------------------------------------------------------
 *
 * ddl/unseen.h
 *	  Finds the tables of a statement that the utility hook has not followed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_UNSEEN_H
#define MLC_DDL_UNSEEN_H

#include "postgres.h"

/* Checks the rules and the watch of a table, and purges its rules if it was altered. */
extern void mlc_unseen_table(Oid relid, bool altered);

/* At ddl_command_end: the same for each table that the statement has made or changed. */
extern void mlc_unseen_statement(void);

#endif							/* MLC_DDL_UNSEEN_H */
