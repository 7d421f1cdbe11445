/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/hit.h
 *	  Answers a statement with the rows of an entry.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_HIT_H
#define MLC_RESULTS_HIT_H

#include "postgres.h"

#include "executor/executor.h"
#include "miscadmin.h"
#include "queries/resultcache/store/entry.h"

/* The plan_node_id by which a stand-in plan is known, also in a copy. */
#define MLC_STAND_IN_NODE (-7)
#define mlc_hit_is_stand_in(stmt) ((stmt)->planTree->plan_node_id == MLC_STAND_IN_NODE)

/*
 * May the entry serve this reader?  "plans" is true if the reader's statement
 * is about to be planned, and false if it has its plan.
 */
extern bool mlc_hit_suits(const MlcEntry *entry, bool plans);

/*
 * Takes the relation locks of the entry's load.  Takes none and returns false
 * if that would mean to wait.  Judge the entry again afterwards, since DDL may
 * have committed meanwhile.
 */
extern bool mlc_hit_lock(const MlcEntry *entry);

/*
 * Returns a stand-in plan, which describes the columns, the privileges and the
 * cost, and must never run.  Overwrites the query's target list, and points
 * into the entry.
 */
extern PlannedStmt *mlc_hit_plan(const Query *query, const MlcEntry *entry);

/*
 * Starts the executor on the entry's rows.  The entry, "desc" and the current
 * context must outlive the executor.
 */
extern void mlc_hit_start(ExecutorStart_hook_type start, QueryDesc *query,
						  const MlcEntry *entry, TupleDesc desc);

/* Was this running statement started by mlc_hit_start()? */
extern bool mlc_hit_is_serving(const QueryDesc *query);

#endif							/* MLC_RESULTS_HIT_H */
