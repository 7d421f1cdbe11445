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
	int64		compared;
	int64		shifted;		/* of the equal ones */
} MlcVote;

/* In the current context. */
extern HTAB *mlc_vote_begin(void);
extern void mlc_vote_cast(HTAB *votes, const MlcFieldMatch *match);
extern MlcVote mlc_vote_of(HTAB *votes, const MlcFieldMatch *match);

/* Returns the first MlcFieldMatch that shows its value to be stale, or NULL. */
extern const MlcFieldMatch *mlc_vote_stale_field(HTAB *votes, List *matches);

/* Marks shifted times as unequal where most values have no shift.  Returns whether there were any. */
extern bool mlc_vote_reject_shifts(HTAB *votes, List *matches);

#endif							/* MLC_AUDIT_VOTE_H */
