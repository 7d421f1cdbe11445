/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/advice.h
 *	  What the stamps tell of the writes that have outdated a result.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ADVICE_H
#define MLC_INCREMENTAL_ADVICE_H

#include "postgres.h"

#include "queries/resultcache/incremental/split.h"
#include "queries/resultcache/store/entry.h"

/* Could deltas have followed the writes to a split's tables since this tick? */
extern bool mlc_advice_can_follow(const MlcSplit *split, MlcTick since);

/* The stamp of the latest row that was written to any of the entry's tables. */
extern MlcTick mlc_advice_last_write(const MlcEntry *entry);

/* Returns a reason whose cure would bring the entry's written rows into the ring, or none. */
extern MlcReasonCode mlc_advice_for_rows(const MlcEntry *entry);

#endif							/* MLC_INCREMENTAL_ADVICE_H */
