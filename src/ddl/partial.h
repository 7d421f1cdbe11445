/*-------------------------------------------------------------------------
 *
 * ddl/partial.h
 *	  Restores a dump that has left tables out.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_PARTIAL_H
#define MLC_DDL_PARTIAL_H

#include "postgres.h"

#include "tcop/utility.h"

/* Runs any statement by next.  In a restore, what mlcache kept for a missing table is left out with a WARNING. */
extern void mlc_partial_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
								ProcessUtilityContext context, ParamListInfo params,
								QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc);

#endif							/* MLC_DDL_PARTIAL_H */
