/*-------------------------------------------------------------------------
 *
 * writeback/site/judge.h
 *	  The rules by which every site comes to the same rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_JUDGE_H
#define MLC_SITE_JUDGE_H

#include "postgres.h"

#include "writeback/site/row.h"

/* The batch that a change belongs to. */
typedef struct MlcSiteSource
{
	const char *origin;
	int64		number;
	List	   *vector;			/* what the origin had applied */
	bool		local;			/* it is ours, and has seen everything here */
} MlcSiteSource;

/* Had the batch's origin applied the write of this mark?  True for NULL. */
extern bool mlc_judge_has_seen(const MlcSiteSource *source, const MlcSiteMark *mark);

/* The cell's mark with this verb, or NULL. */
extern MlcSiteMark *mlc_judge_mark(const MlcSiteCell *cell, MlcSiteVerb verb);

/*
 * Merges another site's change into a row whose stamps were recalled, and adds what
 * loses to its losses.  It runs as the table's owner, and writes nothing.
 */
extern void mlc_judge_remote(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change);

/*
 * Marks a change of ours, and raises its stamps above those that it overwrites.
 * False: it is not to be sent, since the row is deleted at all other sites.
 */
extern bool mlc_judge_local(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteChange *change);

/*
 * After the last change: combines concurrent values of greatest, least and union.
 * Returns the cells that the site self must restate, since others may sort otherwise.
 */
extern List *mlc_judge_finish(MlcSiteRow *row, const char *self);

#endif							/* MLC_SITE_JUDGE_H */
