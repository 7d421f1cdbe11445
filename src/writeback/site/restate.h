/*-------------------------------------------------------------------------
 *
 * writeback/site/restate.h
 *	  Takes over what another site says that a row holds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_RESTATE_H
#define MLC_SITE_RESTATE_H

#include "postgres.h"

#include "writeback/site/judge.h"

/* What the restatements of one batch share.  It begins zeroed but for the first four. */
typedef struct MlcRestating
{
	const char *self;
	const MlcSiteSource *source;
	List	   *batches;		/* of this transaction, as MlcSiteBatch */
	List	   *rows;			/* that it changes, sorted */

	bool		searched;
	bool		incomplete;		/* a batch that the search needed is gone */
} MlcRestating;

/* As mlc_judge_remote(), for the kinds after MLC_SITE_DELETE.  Needs SPI. */
extern void mlc_restate_take(MlcRestating *restating, MlcSiteRow *row, const MlcSiteChange *change);

#endif							/* MLC_SITE_RESTATE_H */
