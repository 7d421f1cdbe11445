/*-------------------------------------------------------------------------
 *
 * judge/observe.h
 *	  Judges a load by the plans that it runs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_JUDGE_OBSERVE_H
#define MLC_JUDGE_OBSERVE_H

#include "postgres.h"

#include "clock/clock_params.h"
#include "depend/observations.h"
#include "nodes/plannodes.h"

/* All of these need mlc_observations(). */

/* The load is that of this rewritten query, which a client has sent. */
extern void mlc_observe_query(Query *query);

/* Has the load run this plan before? */
extern bool mlc_observe_knows(const PlannedStmt *stmt);

/* And would another run of it, with any parameters, show nothing new? */
extern bool mlc_observe_is_final(const PlannedStmt *stmt);

/* It runs this plan.  Text and parameters may be NULL. */
extern void mlc_observe_plan(PlannedStmt *stmt, const char *text, ParamListInfo params, MlcPlanUse use);

/* It is about to call this function. */
extern void mlc_observe_call(Oid function);

/* PL/pgSQL may convert a value from or to this type.  Leaves garbage in the current context. */
extern void mlc_observe_conversion(Oid type);

/* It is stamped, and has run to its end. */
extern void mlc_observe_end(void);

/* Needs no more than a recording: a refusal names the function in SQL that has this text. */
extern void mlc_observe_blame(const char *source);

#endif							/* MLC_JUDGE_OBSERVE_H */
