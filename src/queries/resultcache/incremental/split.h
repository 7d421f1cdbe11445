/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/split.h
 *	  Splits a statement into parts and a final query.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_SPLIT_H
#define MLC_INCREMENTAL_SPLIT_H

#include "postgres.h"

#include "base/reason.h"
#include "queries/resultcache/incremental/part.h"

/* Which aggregates are maintained where they nest.  A load tries them in this order. */
typedef enum MlcStrategy
{
	MLC_STRATEGY_INNERMOST,		/* the final query computes the outer ones */
	MLC_STRATEGY_OUTERMOST,		/* the inner ones must keep their rows */
	MLC_STRATEGY_LIST			/* none: the result is kept or lost as a whole */
} MlcStrategy;

typedef struct MlcSplit
{
	MlcStrategy strategy;
	List	   *parts;			/* all MlcParts; NIL if the strategy has
								 * failed */
	List	   *aggregates;		/* those with partial aggregates */
	Query	   *final;			/* makes the result of those; NULL for a list */
	bool		is_closed;		/* the same parts give the same result */
	MlcReasonCode obstacle;		/* why some level is not maintained, if known */
} MlcSplit;

/* Splits a rewritten query, whose tables are locked, in the current context of an attempt. */
extern MlcSplit *mlc_split(Query *query, MlcStrategy strategy);

/* A hash of the layout of all partial aggregates. */
extern uint64 mlc_split_signature(const MlcSplit *split);

#endif							/* MLC_INCREMENTAL_SPLIT_H */
