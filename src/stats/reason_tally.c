/*-------------------------------------------------------------------------
 *
 * stats/reason_tally.c
 *	  The commonest reasons for the recent misses of a shape.
 *
 * Each sample adds to the weight of its reason and lets the others fade, so a reason that has been
 * cured gives way.  A new reason replaces the lightest.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "mb/pg_wchar.h"
#include "stats/reason_tally.h"

#define SAMPLE 1024
#define MEMORY 32				/* samples */

/* -1 if there is none. */
static int
heaviest(const MlcTally *tally, bool refusal)
{
	int			found = -1;

	for (int i = 0; i < MLC_TALLY_REASONS; i++)
		if (tally->refusals[i] == refusal && tally->weights[i] > (found < 0 ? 0 : tally->weights[found]))
			found = i;
	return found;
}

static int
place_of(MlcTally *tally, const MlcReason *reason)
{
	int			len = pg_mbcliplen(reason->message, (int) strlen(reason->message), MLC_REASON_SIZE - 1);
	int			lightest = 0;

	for (int i = 0; i < MLC_TALLY_REASONS; i++)
	{
		if (strncmp(tally->reasons[i], reason->message, len) == 0 && tally->reasons[i][len] == '\0')
			return i;
		if (tally->weights[i] < tally->weights[lightest])
			lightest = i;
	}
	strlcpy(tally->reasons[lightest], reason->message, len + 1);
	tally->codes[lightest] = reason->code;
	tally->weights[lightest] = 0;
	return lightest;
}

void
mlc_tally_add(MlcTally *tally, const MlcReason *reason, bool refusal)
{
	int			place = reason ? place_of(tally, reason) : heaviest(tally, refusal);

	if (place < 0)
		return;
	for (int i = 0; i < MLC_TALLY_REASONS; i++)
		tally->weights[i] -= tally->weights[i] / MEMORY;
	tally->weights[place] += SAMPLE;
	tally->refusals[place] = refusal;
	tally->last = place;
}

int
mlc_tally_main(const MlcTally *tally, bool has_stored)
{
	int			refusal = heaviest(tally, true);
	int			other = Max(heaviest(tally, false), 0);

	return refusal >= 0 && (!has_stored || tally->weights[refusal] > tally->weights[other]) ? refusal : other;
}
