/*-------------------------------------------------------------------------
 *
 * audit/compare/vote.c
 *	  Counts in how many cached values each field equals its column.
 *
 * A field that the application formats differs nearly everywhere, and one that it copies only
 * where the copy is stale.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/vote.h"
#include "base/list.h"

#define LEAST_EQUAL 10
#define LEAST_PERCENT 80
#define FIRST_BALLOTS 64
#define MOST_BALLOTS 100000		/* the names that lead to a row may be data */

HTAB *
mlc_vote_begin(void)
{
	HASHCTL		control = {.keysize = sizeof(uint64),.entrysize = sizeof(MlcVote),.hcxt = CurrentMemoryContext};

	return hash_create("mlcache votes", FIRST_BALLOTS, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

void
mlc_vote_cast(HTAB *votes, const MlcFieldMatch *match)
{
	bool		found;
	MlcVote    *vote = hash_search(votes, &match->ballot, hash_get_num_entries(votes) < MOST_BALLOTS ? HASH_ENTER : HASH_FIND, &found);

	if (vote == NULL)
		return;
	if (!found)
		vote->equal = vote->compared = vote->shifted = 0;
	vote->equal += match->is_equal;
	vote->shifted += match->is_shifted;
	vote->compared++;
}

static bool
is_most(int64 count, int64 compared)
{
	return count >= LEAST_EQUAL && 100 * count >= LEAST_PERCENT * compared;
}

MlcVote
mlc_vote_of(HTAB *votes, const MlcFieldMatch *match)
{
	MlcVote    *vote = hash_search(votes, &match->ballot, HASH_FIND, NULL);
	MlcVote		result = {match->ballot, match->is_equal, 1, match->is_shifted};

	if (vote)
		result = *vote;

	/* The application uses no other zone, so those times were changed. */
	if (is_most(result.equal - result.shifted, result.compared))
	{
		result.equal -= result.shifted;
		result.shifted = 0;
	}
	return result;
}

bool
mlc_vote_reject_shifts(HTAB *votes, List *matches)
{
	bool		any = false;

	foreach_ptr(MlcFieldMatch, match, matches)
	{
		if (!match->is_shifted || mlc_vote_of(votes, match).shifted > 0)
			continue;
		match->is_equal = false;
		any = true;
	}
	return any;
}

const MlcFieldMatch *
mlc_vote_stale_field(HTAB *votes, List *matches)
{
	foreach_ptr(MlcFieldMatch, match, matches)
	{
		MlcVote		vote = mlc_vote_of(votes, match);

		if (match->may_be_stale && is_most(vote.equal, vote.compared))
			return match;
	}
	return NULL;
}
