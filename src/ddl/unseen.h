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

/* At ddl_command_end: checks the rules and watches of the statement's tables, and purges the rules of altered ones. */
extern void mlc_unseen_statement(void);

#endif							/* MLC_DDL_UNSEEN_H */
