/*-------------------------------------------------------------------------
 *
 * stats/reason_tally.h
 *	  The commonest reasons for the recent misses of a shape.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_STATS_REASON_TALLY_H
#define MLC_STATS_REASON_TALLY_H

#include "postgres.h"

#include "base/reason.h"

#define MLC_REASON_SIZE 256
#define MLC_TALLY_REASONS 4

/* Zeroed, it is empty.  Its owner locks it. */
typedef struct MlcTally
{
	int			last;
	int			weights[MLC_TALLY_REASONS];
	bool		refusals[MLC_TALLY_REASONS];
	MlcReasonCode codes[MLC_TALLY_REASONS];
	char		reasons[MLC_TALLY_REASONS][MLC_REASON_SIZE];
} MlcTally;

/* "refusal": it is why a load was not stored.  A NULL reason repeats the heaviest of that sort. */
extern void mlc_tally_add(MlcTally *tally, const MlcReason *reason, bool refusal);

/* The place of the heaviest reason.  While nothing can be stored, a refusal goes before all others. */
extern int	mlc_tally_main(const MlcTally *tally, bool has_stored);

#endif							/* MLC_STATS_REASON_TALLY_H */
