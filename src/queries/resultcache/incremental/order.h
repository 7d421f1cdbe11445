/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/order.h
 *	  Finds statements that rely on an order which a split would change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ORDER_H
#define MLC_INCREMENTAL_ORDER_H

#include "postgres.h"

#include "queries/resultcache/incremental/split.h"

/*
 * Could the final query choose other rows or values than the statement, or lose an ORDER BY?
 * May repeat the ORDER BY of a subquery at the level above.
 */
extern bool mlc_order_matters(const MlcSplit *split);

/*
 * Returns the levels of the final query whose limit or offset may cut through a tie.  Each has
 * an ORDER BY.  Only for a split whose order does not matter.
 */
extern List *mlc_order_limits_among_ties(const MlcSplit *split);

#endif							/* MLC_INCREMENTAL_ORDER_H */
