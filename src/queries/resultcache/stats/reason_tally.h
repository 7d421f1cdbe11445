/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/reason_tally.h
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

/* Each reason has one slot in all arrays.  A zeroed tally is empty. */
typedef struct MlcTally
{
	int			last;			/* the slot of the latest sample */
	int			weights[MLC_TALLY_REASONS]; /* 0: the slot is free */
	bool		refusals[MLC_TALLY_REASONS];	/* see mlc_tally_add() */
	MlcReasonCode codes[MLC_TALLY_REASONS]; /* MlcReason.code */
	char		reasons[MLC_TALLY_REASONS][MLC_REASON_SIZE];	/* messages */
} MlcTally;

/*
 * Adds a sample.  "refusal" says that the reason is why a load was not stored.  A
 * NULL reason repeats the heaviest of that sort, if there is one.
 */
extern void mlc_tally_add(MlcTally *tally, const MlcReason *reason, bool refusal);

/*
 * Returns the slot of the heaviest reason, or 0 for an empty tally.  Unless the
 * shape has stored an entry, a refusal goes before all others.
 */
extern int	mlc_tally_main(const MlcTally *tally, bool has_stored);

#endif							/* MLC_STATS_REASON_TALLY_H */
