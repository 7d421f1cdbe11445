/*-------------------------------------------------------------------------
 *
 * ddl/lock_ahead.h
 *	  Takes the locks that a migration needs for our sake, before it begins.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_LOCK_AHEAD_H
#define MLC_DDL_LOCK_AHEAD_H

#include "postgres.h"

#include "ddl/statement.h"

/* Before any DDL.  For DROP VIEW of a document, it also detaches that. */
extern void mlc_lock_ahead(const MlcStatement *statement);

#endif							/* MLC_DDL_LOCK_AHEAD_H */
