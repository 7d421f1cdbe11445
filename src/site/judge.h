/*-------------------------------------------------------------------------
 *
 * site/judge.h
 *	  The rules by which every site comes to the same rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_JUDGE_H
#define MLC_SITE_JUDGE_H

#include "postgres.h"

#include "site/row.h"

/* The batch that a change belongs to. */
typedef struct MlcSiteSource
{
	const char *origin;
	int64		number;
	List	   *vector;			/* what the origin had applied */
	bool		local;			/* it is ours, and has seen everything here */
} MlcSiteSource;

/*
 * Merges another site's change into a row whose stamps were recalled, and adds what
 * loses to its losses.  It runs as the table's owner, and writes nothing.
 */
extern void mlc_judge_remote(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change);

/* Marks a change of ours, and raises its stamps above those that it overwrites. */
extern void mlc_judge_local(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteChange *change);

/* After the last change: combines concurrent values of greatest, least and union. */
extern void mlc_judge_finish(MlcSiteRow *row);

#endif							/* MLC_SITE_JUDGE_H */
