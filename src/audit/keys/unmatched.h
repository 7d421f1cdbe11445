/*-------------------------------------------------------------------------
 *
 * audit/keys/unmatched.h
 *	  Finds the rules that match no key, although their keys seem to be in Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_UNMATCHED_H
#define MLC_AUDIT_UNMATCHED_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"

/* Why a rule deletes nothing.  The texts name no key. */
typedef struct MlcUnmatched
{
	const MlcRule *rule;
	char	   *detail;			/* sentences */
	char	   *advice;
	bool		is_guess;		/* the keys that are near may be something
								 * else */
} MlcUnmatched;

/* For a rule that is being attached.  Returns a list of MlcUnmatched.  timeout is in ms, for each of a few steps. */
extern List *mlc_unmatched_check(MlcRule *rule, bool is_new_query, int timeout);

/*
 * The same for health(), which is polled and may repeat itself for long.  So it reads fewer
 * keys, wants more evidence, and judges no rule that has a server outside reachable (Oids).
 */
extern List *mlc_unmatched_poll(List *reachable);

extern void mlc_unmatched_warn(List *unmatched);

#endif							/* MLC_AUDIT_UNMATCHED_H */
