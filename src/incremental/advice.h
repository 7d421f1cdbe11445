/*-------------------------------------------------------------------------
 *
 * incremental/advice.h
 *	  Whether to offer mlcache.result_incremental as a cure.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ADVICE_H
#define MLC_INCREMENTAL_ADVICE_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "store/entry.h"

/* Could deltas have brought this outdated entry of the query up to date?  Plans nothing. */
extern bool mlc_advice_would_help(Query *query, const MlcEntry *entry);

#endif							/* MLC_INCREMENTAL_ADVICE_H */
