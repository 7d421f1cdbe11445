/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/undetermined.h
 *	  Finds plans that can give different results for the same contents of their tables.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_UNDETERMINED_H
#define MLC_PLAN_UNDETERMINED_H

#include "postgres.h"

#include "nodes/plannodes.h"

/*
 * May two runs return different rows, apart from their order?  The node "exempt" is not judged,
 * and may be NULL.  Nor are the bodies of functions.  The statement's tables are locked.
 * Allocates in the current context.
 */
extern bool mlc_undetermined(PlannedStmt *stmt, const Plan *exempt);

/* Is an aggregate the same for any order of input?  "argument" is the first one, or NULL. */
extern bool mlc_undetermined_commutes(Oid function, Oid result_type, const Expr *argument);

#endif							/* MLC_PLAN_UNDETERMINED_H */
