/*-------------------------------------------------------------------------
 *
 * follow/recheck_quals.h
 *	  Keeps the conditions of a load's scans, for rechecks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_RECHECK_QUALS_H
#define MLC_FOLLOW_RECHECK_QUALS_H

#include "postgres.h"

#include "follow/join.h"
#include "recheck/filter.h"

/* Of one load.  It lives in its recording's memory. */
typedef struct MlcRecheckQuals
{
	MemoryContext context;
	List	   *statements;		/* MlcStatementConditions */
	StringInfoData heap;		/* see recheck/filter.h */
	int			runs;			/* of statements that were looked at */
	bool		is_slow;		/* the client's is among them */
} MlcRecheckQuals;

/* A statement whose executor has just returned. */
typedef struct MlcRecheckQualsRun
{
	PlanState  *root;
	List	   *scans;			/* MlcReadScans */
	MlcScanLookup lookup;
	int64		started_ns;
	bool		is_clients;
	bool		has_workers;
	bool		finished;		/* it has given its last row */
	int			returns;		/* 0 at first, and not for the caller */
	struct MlcStatementConditions *kept;	/* likewise */
} MlcRecheckQualsRun;

/* NULL where nothing is rechecked. */
extern MlcRecheckQuals *mlc_recheck_quals_create(MemoryContext context);

/*
 * Makes the conditions cover all that the statement has read so far.  False if its tags must
 * answer for that instead.  May call functions that the statement has called.
 */
extern bool mlc_recheck_quals_keep(MlcRecheckQuals *conditions, MlcRecheckQualsRun *run);

/* Completes the heap, and returns the filters sorted by table.  None if a recheck would not pay. */
extern MlcFilter *mlc_recheck_quals_finish(MlcRecheckQuals *conditions, int64 running_ns, int *count);

#endif							/* MLC_FOLLOW_RECHECK_QUALS_H */
