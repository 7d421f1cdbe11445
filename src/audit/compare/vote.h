/*-------------------------------------------------------------------------
 *
 * audit/compare/vote.h
 *	  Counts in how many cached values each field equals its column.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_VOTE_H
#define MLC_AUDIT_VOTE_H

#include "postgres.h"

#include "audit/compare/object.h"
#include "utils/hsearch.h"

typedef struct MlcVote
{
	uint64		ballot;			/* see MlcFieldMatch */
	int64		equal;
	int64		converted;		/* not equal, but rounded or parsed */
	int64		compared;
} MlcVote;

/* In the current context. */
extern HTAB *mlc_vote_begin(void);
extern void mlc_vote_cast(HTAB *votes, const MlcFieldMatch *match);
extern MlcVote mlc_vote_of(HTAB *votes, const MlcFieldMatch *match);

/* The ballot on whether the members at a place are rows of this table.  It is not 0. */
extern uint64 mlc_vote_list_ballot(uint64 place);

/* For a member whose primary key has a row. */
extern void mlc_vote_cast_member(HTAB *votes, uint64 list, MlcLikeness likeness);

/* For a member whose id is of a kind that libraries round. */
extern void mlc_vote_cast_digits(HTAB *votes, uint64 list, bool is_unrounded);

/* Do the lists at its place seem to hold the rows of another table, or ids that are rounded? */
extern bool mlc_vote_says_nothing(HTAB *votes, const MlcFieldMatch *match);

/* Returns the first MlcFieldMatch that shows its value to be stale, or NULL. */
extern const MlcFieldMatch *mlc_vote_stale_field(HTAB *votes, List *matches);

#endif							/* MLC_AUDIT_VOTE_H */
