/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/call_kind.h
 *	  What the call of one function means to a load, apart from what its body runs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_CALL_KIND_H
#define MLC_ANALYSIS_CALL_KIND_H

#include "postgres.h"

#include "base/reason.h"

/* The kinds from MLC_CALLS_CLOCK on come with a reason, and must stay the last. */
typedef enum MlcCallKind
{
	MLC_CALLS_PURE = 1,			/* depends on arguments and defined settings */
	MLC_CALLS_NOW,				/* returns the time of the transaction */
	MLC_CALLS_TODAY,			/* computes with the time of the transaction */
	MLC_CALLS_SETTING,			/* current_setting() */
	MLC_CALLS_ROLE,				/* current_user */
	MLC_CALLS_LOGIN,			/* session_user */
	MLC_CALLS_SCHEMA,			/* current_schema() */
	MLC_CALLS_DATABASE,			/* current_database() */
	MLC_CALLS_MEMBERSHIP,		/* pg_has_role() */
	MLC_CALLS_INPUT,			/* makes values of any type from text */
	MLC_CALLS_AGGREGATE,		/* an aggregate that is not built in */
	MLC_CALLS_SQL,				/* a user's function in SQL */
	MLC_CALLS_PLPGSQL,			/* a user's function in PL/pgSQL */
	MLC_CALLS_CLOCK,			/* reads another clock than the transaction's */
	MLC_CALLS_VOLATILE,			/* accepted only where a cache was asked for */
	MLC_CALLS_OBSTACLE			/* has effects, or cannot be followed */
} MlcCallKind;

/*
 * Returns the kind of a function; a dropped one is an obstacle.  For the last three
 * kinds, sets *reason unless "reason" is NULL.  Needs a transaction.
 */
extern MlcCallKind mlc_call_kind(Oid function, const MlcReason **reason);

/* The MLC_SEES_ bits for what a function of the kind OBSTACLE may know of its session. */
extern int	mlc_call_kind_sees(Oid function);

#endif							/* MLC_ANALYSIS_CALL_KIND_H */
