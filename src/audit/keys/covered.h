/*-------------------------------------------------------------------------
 *
 * audit/keys/covered.h
 *	  Tells which keys of a Redis the rules cover.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_COVERED_H
#define MLC_AUDIT_COVERED_H

#include "postgres.h"

#include "model/rule.h"
#include "nodes/pg_list.h"

/* The keys of one family that have the same answer, or a rule that has no keys. */
typedef struct MlcCoveredRow
{
	const char *family;			/* NULL for such a rule */
	const char *example;		/* NULL too for keys that are no text */
	int			keys;
	const MlcRule *rule;		/* NULL: no rule covers them */
	bool		only_matches;	/* its template does, but no row was found */
	bool		is_hidden;		/* they may show rows that a policy hides from
								 * the current role */
} MlcCoveredRow;

typedef struct MlcCovered
{
	Oid			serverid;		/* set by the caller */
	int			timeout;		/* likewise; ms for the scan and the lookups */

	List	   *rows;			/* of MlcCoveredRow */
	bool		complete;		/* all keys were counted and looked up */
	bool		is_biased;		/* a cluster's sample lacks some hash slots */
} MlcCovered;

/*
 * Fills in the rest of an MlcCovered.  Reads no values, changes nothing, keeps no lock and
 * checks no privilege.  Raises class 08 where Redis fails.
 */
extern void mlc_covered_survey(MlcCovered *covered);

#endif							/* MLC_AUDIT_COVERED_H */
