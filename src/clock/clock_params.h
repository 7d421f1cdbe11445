/*-------------------------------------------------------------------------
 *
 * clock/clock_params.h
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
	MLC_PLAN_STARTS,
	MLC_PLAN_HAS_RUN,			/* as a simple expression of PL/pgSQL */
	MLC_PLAN_HAS_DECLARED		/* likewise, and its value is in a variable
								 * that nothing has read yet */
} MlcPlanUse;

/* The nodes of the running clock that the plan hands to parameters, all of whose uses will be seen. */
extern List *mlc_clock_params_find(PlannedStmt *stmt, ParamListInfo params, MlcPlanUse use);

/* The parameters with which to plan a query.  They may be NULL, and there need be no load. */
extern ParamListInfo mlc_clock_params_for_planner(Query *query, ParamListInfo params);

#endif							/* MLC_CLOCK_CLOCK_PARAMS_H */
