/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/strategy.h
 *	  Chooses how to split a statement, by the planner's costs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_STRATEGY_H
#define MLC_INCREMENTAL_STRATEGY_H

#include "postgres.h"

#include "nodes/plannodes.h"
#include "queries/resultcache/incremental/split.h"
#include "queries/resultcache/store/tuples.h"

typedef struct MlcChosenSplit
{
	MlcSplit   *split;			/* NULL if no strategy is left */
	PlannedStmt *plain;			/* the plan of the statement as it is, or NULL
								 * if nothing was planned */
	List	   *loads;			/* a plan for each of the split's aggregates */
	MlcReasonCode obstacle;		/* the first against a strategy, if known */
} MlcChosenSplit;

/*
 * Tries the strategies with partial aggregates, and then a list, and runs nothing.
 * "previous" is the statement's last result.  For the work of an attempt.
 */
extern MlcChosenSplit mlc_strategy_choose(Query *query, const MlcTuples *previous,
										  bool may_aggregate, bool may_list);

#endif							/* MLC_INCREMENTAL_STRATEGY_H */
