/*-------------------------------------------------------------------------
 *
 * plan/walker.h
 *	  Finds the expressions of a planned statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_WALKER_H
#define MLC_PLAN_WALKER_H

#include "postgres.h"

#include "nodes/plannodes.h"

/*
 * Calls the walker for each expression, or list of them, in all plan nodes and
 * subplans.  It must accept NULL.  What it returns is ignored.
 */
extern void mlc_walker_walk(PlannedStmt *stmt, bool (*walker) (Node *, void *), void *arg);

/* The same for one node, without its children. */
extern void mlc_walker_walk_node(Plan *plan, bool (*walker) (Node *, void *), void *arg);

/* All those nodes, as a list in the current context. */
extern List *mlc_walker_plans(PlannedStmt *stmt);

/* The SubPlans of all nodes that run at most once for their parameters. */
extern List *mlc_walker_init_plans(PlannedStmt *stmt);

#endif							/* MLC_PLAN_WALKER_H */
