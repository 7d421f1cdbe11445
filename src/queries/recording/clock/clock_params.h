/*-------------------------------------------------------------------------
 *
 * queries/recording/clock/clock_params.h
 *	  Follows the running clock into the arguments and variables of functions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLOCK_CLOCK_PARAMS_H
#define MLC_CLOCK_CLOCK_PARAMS_H

#include "postgres.h"

#include "nodes/params.h"
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"

/* How a load comes to a plan. */
typedef enum MlcPlanUse
{
	MLC_PLAN_STARTS,			/* the plan is about to run */
	MLC_PLAN_HAS_RUN,			/* as a simple expression of PL/pgSQL */
	MLC_PLAN_HAS_DECLARED		/* as a simple expression, into a variable
								 * that nothing has read yet */
} MlcPlanUse;

/*
 * Lists the clock expressions that a plan hands to arguments or variables, all
 * of whose uses the load will see.  The list is in the current context and
 * points into the plan.
 */
extern List *mlc_clock_params_find(PlannedStmt *stmt, ParamListInfo params, MlcPlanUse use);

/*
 * Returns the parameters with which to plan a query: "params", or a wrapper in
 * the current context that keeps the clock from being folded unnoticed.
 * "params" may be NULL, and there need be no load.
 */
extern ParamListInfo mlc_clock_params_for_planner(Query *query, ParamListInfo params);

#endif							/* MLC_CLOCK_CLOCK_PARAMS_H */
