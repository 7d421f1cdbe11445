/*-------------------------------------------------------------------------
 *
 * ddl_hooks.h
 *	  The one place where DDL is noticed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_HOOKS_H
#define MLC_DDL_HOOKS_H

#include "postgres.h"

#include "catalog/objectaccess.h"
#include "tcop/utility.h"

/* Runs a utility statement through "next". */
extern void mlc_ddl_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
							ProcessUtilityContext context, ParamListInfo params,
							QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc);

/* An object is created, altered, truncated or dropped. */
extern void mlc_ddl_object(ObjectAccessType access, Oid classid, Oid objectid, int subid, void *arg);

extern void mlc_ddl_invalidated(Oid relid);
extern bool mlc_ddl_in_vacuum(void);

#endif							/* MLC_DDL_HOOKS_H */
