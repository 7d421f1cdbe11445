/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/recheck_quals.h
 *	  Keeps the quals of a load's scans, for rechecks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_RECHECK_QUALS_H
#define MLC_FOLLOW_RECHECK_QUALS_H

#include "postgres.h"

#include "queries/recording/follow/join.h"
#include "queries/recording/recheck/filter.h"

/* The quals of one load. */
typedef struct MlcRecheckQuals
{
	MemoryContext context;		/* the recording's, which holds all of this */
	List	   *statements;		/* MlcStatementConditions */
	StringInfoData heap;		/* see queries/recording/recheck/filter.h */
	int			runs;			/* statements with scans that were examined */
	bool		is_slow;		/* the client's statement has proved slow */
} MlcRecheckQuals;

/* A statement whose executor has just returned. */
typedef struct MlcRecheckQualsRun
{
	PlanState  *root;
	List	   *scans;			/* MlcReadScans */
	MlcScanLookup lookup;
	int64		started_ns;		/* by mlc_clock_ns() */
	bool		is_top_level;	/* the client's statement, not a function's */
	bool		has_workers;	/* a Gather has launched workers */
	bool		finished;		/* the plan has given its last row */

	/* The caller zeroes these fields, and then leaves them alone. */
	int			returns;		/* calls of mlc_recheck_quals_keep() */
	struct MlcStatementConditions *kept;	/* the quals so far, or NULL */
} MlcRecheckQualsRun;

/* Makes an empty set of quals.  Returns NULL if a test has turned rechecks off. */
extern MlcRecheckQuals *mlc_recheck_quals_create(MemoryContext context);

/*
 * Makes the load's quals cover all that the statement has read so far.
 * Returns false if no recheck may overrule the statement's tags, for lack of
 * quals.  May call functions that the statement has called.
 */
extern bool mlc_recheck_quals_keep(MlcRecheckQuals *conditions, MlcRecheckQualsRun *run);

/*
 * Completes the heap of a load that took running_ns, and returns *count
 * filters sorted by table, in the current context.  Returns none if
 * "conditions" is NULL or a recheck would not pay.
 */
extern MlcFilter *mlc_recheck_quals_finish(MlcRecheckQuals *conditions, int64 running_ns,
										   int *count);

#endif							/* MLC_FOLLOW_RECHECK_QUALS_H */
