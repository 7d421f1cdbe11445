/*-------------------------------------------------------------------------
 *
 * results/miss.h
 *	  Runs a client's statement under a recording, and stores its rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_MISS_H
#define MLC_RESULTS_MISS_H

#include "postgres.h"

#include "executor/executor.h"
#include "judge/effects.h"
#include "stats/shapes.h"

/* Shows a client's query to the innermost recording, which may refuse it. */
extern void mlc_miss_judge(Query *query);

/* The session's load, or NULL.  Any call here may end it, and so does the end of a transaction. */
extern struct MlcStatementLoad *mlc_loading;

extern void mlc_miss_begin(MlcShape *shape, MlcHash128 key, Query *query);

/* A trial is a load that stores and counts nothing.  It has passed if it could have been stored. */
extern void mlc_miss_begin_trial(MlcShape *shape, MlcHash128 key, Query *query);
extern bool mlc_miss_trial_has_passed(void);

/* Before a client's statement starts: gives it a new snapshot, unless its transaction keeps one. */
extern void mlc_miss_renew_snapshot(QueryDesc *query);

/* After a run that was asked for "count" rows, or with 0 for all: can no other row follow? */
extern bool mlc_miss_has_fetched_all(const QueryDesc *query, uint64 count);

/* The session does something else.  That ends a load, unless it happens inside it. */
extern void mlc_miss_interrupt(void);
extern void mlc_miss_abort_subxact(SubTransactionId subxact);

/* The rest needs a load. */
extern void mlc_miss_before_planning(MlcEffects *effects);
extern void mlc_miss_after_planning(MlcEffects *effects);
extern void mlc_miss_start(ExecutorStart_hook_type start, QueryDesc *query);

/* Around any run of the executor.  The second only if the first has returned true. */
extern bool mlc_miss_before_run(QueryDesc *query, ScanDirection direction);
extern void mlc_miss_after_run(QueryDesc *query, uint64 count);

/* A statement that is not the load's own is about to start. */
extern void mlc_miss_other_statement(const PlannedStmt *stmt);

#endif							/* MLC_RESULTS_MISS_H */
