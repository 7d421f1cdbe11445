/*-------------------------------------------------------------------------
 *
 * audit/health/totals.h
 *	  Turns the counters of a database into samples for its history.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_TOTALS_H
#define MLC_AUDIT_TOTALS_H

#include "postgres.h"

#include "audit/health/history.h"

typedef struct MlcTotals
{
	uint64		hits;
	uint64		misses;
	uint64		events;
	uint64		evictions;
	uint64		checked;
	uint64		violations;
	uint64		result_hits;
	uint64		result_misses;
	uint64		saved_ns;
	uint64		spent_ns;
} MlcTotals;

/* Both read only shared memory.  The second puts into the sample what has come since the last call of either. */
extern void mlc_totals_read(Oid dbid, MlcTotals *totals);
extern void mlc_totals_advance(Oid dbid, MlcTotals *before, MlcSample *sample);

#endif							/* MLC_AUDIT_TOTALS_H */
