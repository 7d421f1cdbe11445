/*-------------------------------------------------------------------------
 *
 * outdated_ddl.h
 *	  Runs utility statements while the SQL objects are outdated.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_OUTDATED_DDL_H
#define MLC_OUTDATED_DDL_H

#include "postgres.h"

#include "tcop/utility.h"

/*
 * Runs the statement through "next", or raises 55000 if the update could not make up for it.  If
 * the update has committed meanwhile, the error is 40001.  The statements of our own scripts pass.
 */
extern void mlc_outdated_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
								 ProcessUtilityContext context, ParamListInfo params,
								 QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc);

#endif							/* MLC_OUTDATED_DDL_H */
