/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/statement.h
 *	  The result cache: which statements are the client's own, and what becomes of each.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_STATEMENT_H
#define MLC_RESULTS_STATEMENT_H

#include "postgres.h"

#include "base/compat.h"
#include "executor/executor.h"
#include "optimizer/planner.h"
#include "queries/resultcache/invalidate/config.h"
#include "utils/portal.h"

/*
 * The EXECUTE that the client has sent.  Whoever calls mlc_results_utility()
 * restores it afterwards.
 */
typedef struct MlcExecute
{
	CachedPlanSource *source;	/* NULL unless the innermost utility statement
								 * is a client's EXECUTE */
	Portal		portal;			/* in which the utility statement runs */
} MlcExecute;

extern MlcExecute mlc_results_execute;

/* May the current statement be served from the cache, or stored in it? */
extern bool mlc_results_are_on(void);

/* Is the query a SELECT that may read a table, and has no WITH that writes? */
extern bool mlc_results_is_candidate(const Query *query);

/*
 * Takes the place of the planner, unless mlc_config_is_off().  Returns a
 * stand-in plan for a hit, and otherwise the result of "plan", perhaps with a
 * load begun.
 */
extern PlannedStmt *mlc_results_plan(planner_hook_type plan, Query *query, const char *source,
									 int options,
									 ParamListInfo params MLC_PLAN_PARAMETER);

/* Notes that a utility statement is about to run.  To be called in every session. */
extern void mlc_results_utility(const PlannedStmt *utility, const char *source, bool top_level);

/* Forgets what a failed subtransaction has begun.  To be called in every session. */
extern void mlc_results_abort_subxact(SubTransactionId subxact);

/*
 * Has this session found the cache on, and not off since?  Otherwise the
 * functions below need not be called.
 */
extern bool mlc_results_in_use;

/* Takes the place of ExecutorStart: starts a hit, a load or a plain run, through "start". */
extern void mlc_results_start(ExecutorStart_hook_type start, QueryDesc *query, int flags);

/* Notes that a function is about to be called, which may change the session's state. */
extern void mlc_results_call(void);

/* Resets the state for the next transaction.  Call after each one, and after the login. */
extern void mlc_results_end(void);

/* Call before any run of the executor.  After true, mlc_miss_after_run() must follow the run. */
extern bool mlc_results_before_run(QueryDesc *query, ScanDirection direction);

#endif							/* MLC_RESULTS_STATEMENT_H */
