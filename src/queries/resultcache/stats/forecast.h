/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/forecast.h
 *	  Why a statement that has never been loaded would not be stored.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_FORECAST_H
#define MLC_STATS_FORECAST_H

#include "postgres.h"

#include "base/reason.h"
#include "nodes/parsenodes.h"

/*
 * Returns a refusal that the relations or the calls of a rewritten query would
 * meet, or NULL.  The session must hold the parser's locks.
 */
extern const MlcReason *mlc_forecast_refusal(Query *query);

#endif							/* MLC_STATS_FORECAST_H */
