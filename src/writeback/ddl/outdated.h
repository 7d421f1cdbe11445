/*-------------------------------------------------------------------------
 *
 * writeback/ddl/outdated.h
 *	  Refuses DDL that write-back cannot follow beside outdated SQL objects.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_WRITEBACK_DDL_OUTDATED_H
#define MLC_WRITEBACK_DDL_OUTDATED_H

#include "postgres.h"

#include "tcop/utility.h"

/*
 * Runs a utility statement through "next" while the SQL objects are outdated.  Raises 55000 if it
 * alters, truncates or drops a table that has merge rules or is shared between sites, or if it
 * drops the extension while there is such a table.  The statements of our own scripts pass.
 * If the update has committed meanwhile, the error is 40001.
 */
extern void mlc_outdated_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
								 ProcessUtilityContext context, ParamListInfo params,
								 QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc);

#endif							/* MLC_WRITEBACK_DDL_OUTDATED_H */
