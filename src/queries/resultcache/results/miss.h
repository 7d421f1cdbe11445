/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/miss.h
 *	  Runs a client's statement under a recording, and stores its rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_MISS_H
#define MLC_RESULTS_MISS_H

#include "postgres.h"

#include "executor/executor.h"
#include "queries/recording/judge/effects.h"
#include "queries/resultcache/stats/shapes.h"

/* Shows a client's query to the innermost recording, which may refuse it. */
extern void mlc_miss_judge(Query *query);

/* The session's load, or NULL.  Any call here may end it, and so does the end of a transaction. */
extern struct MlcStatementLoad *mlc_loading;

/*
 * Begins a load of the query under "key".  "previous" is the key's outdated entry, or NULL.
 * mlc_loading stays NULL if the load is refused at once.
 */
extern void mlc_miss_begin(MlcShape *shape, MlcHash128 key, Query *query, const MlcEntry *previous);

/* Begins a trial, if the session may load: a load that stores and counts nothing. */
extern void mlc_miss_begin_trial(MlcShape *shape, MlcHash128 key, Query *query);

/* Has the latest trial ended with a result that could have been stored? */
extern bool mlc_miss_trial_has_passed(void);

/* Before a client's statement starts: gives it a new snapshot, unless its transaction keeps one. */
extern void mlc_miss_renew_snapshot(QueryDesc *query);

/* After a run that was asked for "count" rows, or with 0 for all: can no other row follow? */
extern bool mlc_miss_has_fetched_all(const QueryDesc *query, uint64 count);

/* Ends a suspended load, because the session does something else.  A running load goes on. */
extern void mlc_miss_interrupt(void);

/* Forgets a load that began in this subtransaction or a later one, and its claim to reload. */
extern void mlc_miss_abort_subxact(SubTransactionId subxact);

/* Resumes the load for the planner.  Needs mlc_loading, as all functions below do. */
extern void mlc_miss_before_planning(MlcEffects *effects);

/* Suspends the load after the planner.  "effects" is what mlc_miss_before_planning() got. */
extern void mlc_miss_after_planning(MlcEffects *effects);

/* Starts the executor for the load, under READ COMMITTED with a new snapshot. */
extern void mlc_miss_start(ExecutorStart_hook_type start, QueryDesc *query);

/*
 * Call before any run of the executor.  If the run is a forward fetch of the
 * load, resumes the load and returns true; then mlc_miss_after_run() must
 * follow.
 */
extern bool mlc_miss_before_run(QueryDesc *query, ScanDirection direction);

/* Stores the result if the fetch of "count" rows was the last, or else suspends the load. */
extern void mlc_miss_after_run(QueryDesc *query, uint64 count);

/* Notes that a statement other than the load's own is about to start, inside the load or not. */
extern void mlc_miss_other_statement(const PlannedStmt *stmt);

#endif							/* MLC_RESULTS_MISS_H */
