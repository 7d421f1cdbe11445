/*-------------------------------------------------------------------------
 *
 * resultcache/incremental/order.h
 *	  Finds statements that rely on an order which a split would change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ORDER_H
#define MLC_INCREMENTAL_ORDER_H

#include "postgres.h"

#include "resultcache/incremental/split.h"

/* Could the final query choose other rows or values than the statement, or lose an ORDER BY? */
extern bool mlc_order_matters(const MlcSplit *split);

#endif							/* MLC_INCREMENTAL_ORDER_H */
