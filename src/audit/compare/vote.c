/*-------------------------------------------------------------------------
 *
 * audit/compare/vote.c
 *	  Counts in how many cached values each field equals its column.
 *
 * A field that the application formats differs nearly everywhere, and one that it copies only
 * where the copy is stale.  A field that it rounds or parses counts as copied.
 *
 * Lists have a vote of their own, since the rows of another table may have the same ids and
 * names of columns.  They agree in a field or two, but hardly ever in all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/vote.h"
#include "base/hash.h"
#include "base/list.h"
#include "common/hashfn.h"

#define LEAST_EQUAL 10
#define LEAST_PERCENT 80
#define LEAST_PERCENT_ALIKE 20	/* of members, for a list to be reported */
#define LEAST_PERCENT_SAME 50	/* of members, for a list to be stale */
#define DIGITS_BALLOT (MLC_LIKENESS_FULL + 1)	/* behind the list's */
#define FIRST_BALLOTS 64
#define MOST_BALLOTS 100000		/* the names that lead to a row may be data */

HTAB *
mlc_vote_begin(void)
{
	return mlc_hash_create(CurrentMemoryContext, "mlcache votes", FIRST_BALLOTS, sizeof(uint64), sizeof(MlcVote));
}

/* Returns NULL if there is no room for another ballot. */
static MlcVote *
cast(HTAB *votes, uint64 ballot, bool is_equal)
{
	bool		found;
	MlcVote    *vote = hash_search(votes, &ballot, hash_get_num_entries(votes) < MOST_BALLOTS ? HASH_ENTER : HASH_FIND, &found);

	if (vote == NULL)
		return NULL;
	if (!found)
		vote->equal = vote->converted = vote->compared = 0;
	vote->equal += is_equal;
	vote->compared++;
	return vote;
}

static bool
has_share(HTAB *votes, uint64 ballot, int least, int percent)
{
	MlcVote    *vote = hash_search(votes, &ballot, HASH_FIND, NULL);
	int64		agreeing = vote ? vote->equal + vote->converted : 0;

	return vote && agreeing >= least && 100 * agreeing >= percent * vote->compared;
}

void
mlc_vote_cast(HTAB *votes, const MlcFieldMatch *match)
{
	MlcVote    *vote = cast(votes, match->ballot, match->is_equal);

	if (vote)
		vote->converted += match->is_converted;
}

MlcVote
mlc_vote_of(HTAB *votes, const MlcFieldMatch *match)
{
	MlcVote    *vote = hash_search(votes, &match->ballot, HASH_FIND, NULL);
	MlcVote		alone = {.ballot = match->ballot,.equal = match->is_equal,.compared = 1};

	return vote ? *vote : alone;
}

uint64
mlc_vote_list_ballot(uint64 place)
{
	return hash_bytes_uint32_extended(PG_UINT32_MAX, place) | 1;
}

/* Each likeness has the ballot that lies so far behind the list's. */
void
mlc_vote_cast_member(HTAB *votes, uint64 list, MlcLikeness likeness)
{
	cast(votes, list + MLC_LIKENESS_SOME, likeness >= MLC_LIKENESS_SOME);
	cast(votes, list + MLC_LIKENESS_FULL, likeness >= MLC_LIKENESS_FULL);
}

void
mlc_vote_cast_digits(HTAB *votes, uint64 list, bool is_unrounded)
{
	cast(votes, list + DIGITS_BALLOT, is_unrounded);
}

bool
mlc_vote_says_nothing(HTAB *votes, const MlcFieldMatch *match)
{
	/* If rounding loses digits, most ids lack them and have no row. */
	if (match->may_be_rounded && !has_share(votes, match->list + DIGITS_BALLOT, 1, LEAST_PERCENT_SAME) &&
		!has_share(votes, match->ballot, 1, LEAST_PERCENT))
		return true;
	return match->list != 0 && !has_share(votes, match->list + MLC_LIKENESS_SOME, 1, LEAST_PERCENT_ALIKE);
}

const MlcFieldMatch *
mlc_vote_stale_field(HTAB *votes, List *matches)
{
	foreach_ptr(MlcFieldMatch, match, matches)
	{
		if (!match->may_be_stale || !has_share(votes, match->ballot, LEAST_EQUAL, LEAST_PERCENT))
			continue;
		if (match->list == 0 || has_share(votes, match->list + MLC_LIKENESS_FULL, LEAST_EQUAL, LEAST_PERCENT_SAME))
			return match;
	}
	return NULL;
}
