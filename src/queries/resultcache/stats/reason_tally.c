/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/reason_tally.c
 *	  The commonest reasons for the recent misses of a shape.
 *
 * Each sample adds to the weight of its reason and lets the others fade, so a
 * reason whose cause has been fixed gives way.  A new reason replaces the lightest.
 *
 * Locks: the caller holds that of the tally's shape, or has a copy.
 *
 * Must not: allocate, or keep a pointer.  A tally lies in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "mb/pg_wchar.h"
#include "queries/resultcache/stats/reason_tally.h"

#define SAMPLE_WEIGHT 1024
#define FADE_DIVISOR 32			/* about so many samples are remembered */

/*
 * The slot of the heaviest refusal, or of the heaviest other reason; -1 if there is
 * none.
 */
static int
heaviest(const MlcTally *tally, bool refusal)
{
	int			found = -1;
	int			max_weight = 0;

	for (int i = 0; i < MLC_TALLY_REASONS; i++)
	{
		if (tally->refusals[i] == refusal && tally->weights[i] > max_weight)
		{
			found = i;
			max_weight = tally->weights[i];
		}
	}
	return found;
}

/* Returns the slot with the reason's message.  A new message takes the lightest slot. */
static int
find_or_replace(MlcTally *tally, const MlcReason *reason)
{
	int			full_len = (int) strlen(reason->message);
	int			len = pg_mbcliplen(reason->message, full_len, MLC_REASON_SIZE - 1);
	int			lightest = 0;

	Assert(len < MLC_REASON_SIZE);

	for (int i = 0; i < MLC_TALLY_REASONS; i++)
	{
		if (strncmp(tally->reasons[i], reason->message, len) == 0 && tally->reasons[i][len] == '\0')
			return i;
		if (tally->weights[i] < tally->weights[lightest])
			lightest = i;
	}
	strlcpy(tally->reasons[lightest], reason->message, len + 1);
	tally->weights[lightest] = 0;
	return lightest;
}

void
mlc_tally_add(MlcTally *tally, const MlcReason *reason, bool refusal)
{
	int			slot;

	if (reason != NULL)
	{
		/* One message may have several cures, and the latest applies. */
		slot = find_or_replace(tally, reason);
		tally->codes[slot] = reason->code;
	}
	else
		slot = heaviest(tally, refusal);
	if (slot < 0)
		return;
	for (int i = 0; i < MLC_TALLY_REASONS; i++)
		tally->weights[i] -= tally->weights[i] / FADE_DIVISOR;
	tally->weights[slot] += SAMPLE_WEIGHT;
	tally->refusals[slot] = refusal;
	tally->last = slot;
}

int
mlc_tally_main(const MlcTally *tally, bool has_stored)
{
	int			refusal = heaviest(tally, true);
	int			other = Max(heaviest(tally, false), 0);

	if (refusal < 0)
		return other;
	if (!has_stored || tally->weights[refusal] > tally->weights[other])
		return refusal;
	return other;
}
