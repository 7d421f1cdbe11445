/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/observe.h
 *	  Judges a load by the plans that it runs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_OBSERVE_H
#define MLC_JUDGE_OBSERVE_H

#include "postgres.h"

#include "nodes/plannodes.h"
#include "queries/recording/clock/clock_params.h"
#include "queries/recording/depend/observations.h"

/* These functions work on the innermost recording, and need one to be open. */

/*
 * Declares the load to be that of a plain statement, and adds the tags of the
 * objects in its rewritten query.  The recording must be the only open one.
 */
extern void mlc_observe_query(Query *query);

/* Has the load judged this plan, in the current epoch of the scope check? */
extern bool mlc_observe_knows(const PlannedStmt *stmt);

/* Is the plan judged so far that another run, with any parameters, shows nothing new? */
extern bool mlc_observe_is_final(const PlannedStmt *stmt);

/*
 * Judges a plan that the load runs.  "text" and "params" may be NULL.  Needs
 * mlc_observations().
 */
extern void mlc_observe_plan(PlannedStmt *stmt, const char *text, ParamListInfo params,
							 MlcPlanUse use);

/* Judges a function that the load is about to call.  Needs mlc_observations(). */
extern void mlc_observe_call(Oid function);

/*
 * Judges the casts and domain checks that PL/pgSQL may run to convert a value from
 * or to this type.  Leaves garbage in the current context.
 */
extern void mlc_observe_conversion(Oid type);

/*
 * Adds the dependencies that are known only once a stamped load has run to its end.
 * May refuse the load.  Needs mlc_observations().
 */
extern void mlc_observe_end(void);

/*
 * If the load is refused, lets the reason mention the SQL function whose body is
 * "source".  Does nothing for NULL.
 */
extern void mlc_observe_blame(const char *source);

/* Must the plan that was just judged be started by mlc_current_date_start()? */
extern bool mlc_observe_needs_calendar(void);

#endif							/* MLC_JUDGE_OBSERVE_H */
