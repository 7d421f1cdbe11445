/*-------------------------------------------------------------------------
 *
 * record/policies.h
 *	  Which of a load's reads decide what row security shows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_POLICIES_H
#define MLC_RECORD_POLICIES_H

#include "postgres.h"

#include "record/recording.h"

typedef struct MlcPolicies
{
	bool		hide_rows;		/* a policy applies, or a view is a security
								 * barrier */
	bool		read_clock;
	List	   *tags;			/* MlcReadTags: a write of these may change
								 * who sees a row */
	List	   *tables;			/* Oids of the roots that they may have read */
} MlcPolicies;

/* Notes a scan that has run.  The depth is 0 in the client's statement, and grows with each function. */
extern void mlc_policies_note_scan(MlcRecording *recording, Oid root, int depth, bool in_subplan);

/* For a load whose own statement has these relations.  Allocates in the current context. */
extern MlcPolicies mlc_policies_find(const MlcRecording *recording, List *own, bool has_clock);

#endif							/* MLC_RECORD_POLICIES_H */
