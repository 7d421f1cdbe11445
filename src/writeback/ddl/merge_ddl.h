/*-------------------------------------------------------------------------
 *
 * writeback/ddl/merge_ddl.h
 *	  What DDL and TRUNCATE mean for merge rules and queued changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_WRITEBACK_DDL_MERGE_DDL_H
#define MLC_WRITEBACK_DDL_MERGE_DDL_H

#include "postgres.h"

#include "ddl/statement.h"

/* Returns whether the statement may concern merge rules.  Only then are the others called. */
extern bool mlc_merge_ddl_before(MlcStatement *statement);
extern void mlc_merge_ddl_truncating(MlcStatement *statement, Oid relid);
extern void mlc_merge_ddl_after(const MlcStatement *statement);

#endif							/* MLC_WRITEBACK_DDL_MERGE_DDL_H */
