/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/walker.h
 *	  Finds the expressions of a planned statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_WALKER_H
#define MLC_PLAN_WALKER_H

#include "postgres.h"

#include "nodes/plannodes.h"

/*
 * Calls the walker for each expression, or list of expressions, in all plan nodes and subplans.
 * The walker must accept NULL, and its result is ignored.
 */
extern void mlc_walker_walk(PlannedStmt *stmt, bool (*walker) (Node *, void *), void *arg);

/*
 * Calls the walker for the expressions of one node, without its children.  The walker must
 * accept NULL, and its result is ignored.
 */
extern void mlc_walker_walk_node(Plan *plan, bool (*walker) (Node *, void *), void *arg);

/* Returns all Plan nodes of a statement and of its subplans, as a list in the current context. */
extern List *mlc_walker_plans(PlannedStmt *stmt);

/* Returns the SubPlan nodes of all initplans of a statement, as a list in the current context. */
extern List *mlc_walker_init_plans(PlannedStmt *stmt);

#endif							/* MLC_PLAN_WALKER_H */
