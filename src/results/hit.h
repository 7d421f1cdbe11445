/*-------------------------------------------------------------------------
 *
 * results/hit.h
 *	  Answers a statement with the rows of an entry.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_HIT_H
#define MLC_RESULTS_HIT_H

#include "postgres.h"

#include "executor/executor.h"
#include "miscadmin.h"
#include "store/entry.h"

/* The plan_node_id by which a stand-in plan is known, also in a copy. */
#define MLC_STAND_IN_NODE (-7)
#define mlc_hit_is_stand_in(stmt) ((stmt)->planTree->plan_node_id == MLC_STAND_IN_NODE)

/* What the plan cache adds to a custom plan's cost for its relations. */
extern Cost mlc_hit_planning_cost(const PlannedStmt *stmt);

/* May it serve a statement that is about to be planned, or with false one that has its plan? */
extern bool mlc_hit_suits(const MlcEntry *entry, bool plans);

/* Takes the locks of the load, or none if that would mean to wait.  Judge the entry again afterwards. */
extern bool mlc_hit_lock(const MlcEntry *entry);

/* A stand-in plan, which describes the columns, the rights and the cost.  It must never run. */
extern PlannedStmt *mlc_hit_plan(const Query *query, const MlcEntry *entry);

/* Starts the executor on the entry's rows.  Entry, desc and the current context outlive it. */
extern void mlc_hit_start(ExecutorStart_hook_type start, QueryDesc *query, const MlcEntry *entry, TupleDesc desc);
extern bool mlc_hit_is_serving(const QueryDesc *query);

#endif							/* MLC_RESULTS_HIT_H */
