/*-------------------------------------------------------------------------
 *
 * results/statement.h
 *	  The result cache: which statements are the client's own, and what becomes of each.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_STATEMENT_H
#define MLC_RESULTS_STATEMENT_H

#include "postgres.h"

#include "base/compat.h"
#include "executor/executor.h"
#include "invalidate/config.h"
#include "optimizer/planner.h"
#include "utils/portal.h"

/* The EXECUTE that the client has sent.  Whoever calls mlc_results_utility() restores it afterwards. */
typedef struct MlcExecute
{
	CachedPlanSource *source;	/* NULL: the innermost utility statement is
								 * none such */
	Portal		portal;
} MlcExecute;

extern MlcExecute mlc_results_execute;

/* May the current statement be served from the cache, or stored in it? */
extern bool mlc_results_are_on(void);

/* Is it a SELECT that may read a table, and has no WITH that writes? */
extern bool mlc_results_is_candidate(const Query *query);

/* Unless mlc_config_is_off(): in place of the planner. */
extern PlannedStmt *mlc_results_plan(planner_hook_type plan, Query *query, const char *source, int options,
									 ParamListInfo params MLC_PLAN_PARAMETER);

/* In every session. */
extern void mlc_results_utility(const Node *statement, bool top_level);
extern void mlc_results_abort_subxact(SubTransactionId subxact);

/* Has this session found the cache on, and not off since?  Otherwise the functions below need not be called. */
extern bool mlc_results_in_use;

extern void mlc_results_start(ExecutorStart_hook_type start, QueryDesc *query, int flags);
extern void mlc_results_call(void);

/* After each transaction, and after the login. */
extern void mlc_results_end(void);

/* If it returns true, call mlc_miss_after_run(). */
extern bool mlc_results_before_run(QueryDesc *query, ScanDirection direction);

#endif							/* MLC_RESULTS_STATEMENT_H */
