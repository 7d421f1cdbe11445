/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/policies.h
 *	  Which of a load's reads decide what row security shows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DEPEND_POLICIES_H
#define MLC_DEPEND_POLICIES_H

#include "queries/recording/depend/observations.h"

typedef struct MlcPolicies
{
	bool		hide_rows;		/* a policy or a security barrier applies */
	bool		unknown;		/* a policy may depend on anything */
	bool		read_clock;		/* a policy may read the clock */
	List	   *tags;			/* MlcReadTags of the columns that they test */
	List	   *tables;			/* Oids of the roots that they may have read */
} MlcPolicies;

/*
 * Returns what the policies of a load's relations depend on, in the current context.  The load
 * must have run to its end.  Waits for no lock.
 */
extern MlcPolicies mlc_policies_find(const MlcObservations *observed);

#endif							/* MLC_DEPEND_POLICIES_H */
