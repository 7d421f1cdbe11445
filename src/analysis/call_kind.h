/*-------------------------------------------------------------------------
 *
 * analysis/call_kind.h
 *	  What the call of one function means to a load, apart from what its body runs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_ANALYSIS_CALL_KIND_H
#define MLC_ANALYSIS_CALL_KIND_H

#include "postgres.h"

#include "base/reason.h"

typedef enum MlcCallKind
{
	MLC_CALLS_PURE = 1,			/* it depends on its arguments and on defined
								 * settings */
	MLC_CALLS_NOW,				/* it returns the time of the transaction */
	MLC_CALLS_TODAY,			/* it computes with that */
	MLC_CALLS_SETTING,			/* current_setting() */
	MLC_CALLS_ROLE,				/* current_user */
	MLC_CALLS_LOGIN,			/* session_user */
	MLC_CALLS_SCHEMA,			/* current_schema() */
	MLC_CALLS_DATABASE,			/* current_database() */
	MLC_CALLS_MEMBERSHIP,		/* pg_has_role() */
	MLC_CALLS_INPUT,			/* it makes values of any type from text */
	MLC_CALLS_AGGREGATE,		/* one that is not built in */
	MLC_CALLS_SQL,
	MLC_CALLS_PLPGSQL,
	MLC_CALLS_CLOCK,			/* it reads another clock than the
								 * transaction's */
	MLC_CALLS_VOLATILE,			/* harmless only to those who have asked for a
								 * cache */
	MLC_CALLS_OBSTACLE
} MlcCallKind;

/* Sets *reason for the last three kinds, unless that is NULL.  The function may be gone. */
extern MlcCallKind mlc_call_kind(Oid function, const MlcReason **reason);

/* Is it a built-in function that computes in the session's time zone? */
extern bool mlc_call_kind_need_zone(Oid function);

/* The MLC_SEES_ bits for what a function of the kind OBSTACLE may know of its session. */
extern int	mlc_call_kind_see(Oid function);

#endif							/* MLC_ANALYSIS_CALL_KIND_H */
