/*-------------------------------------------------------------------------
 *
 * writeback/site/inbox.h
 *	  Which of the batches that have arrived can be applied, and in which order.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_INBOX_H
#define MLC_SITE_INBOX_H

#include "postgres.h"

#include "writeback/site/judge.h"

typedef struct MlcSiteBatch
{
	MlcSiteSource source;
	int64		clock;
	int			parts;
	MlcSiteWire wire;
} MlcSiteBatch;

/*
 * Returns batches for one transaction, in causal order.  One with several parts comes
 * alone.  Sets *more if others may be ready after them.  Needs SPI.
 */
extern List *mlc_inbox_choose(bool *more);

/* A batch that was applied or sealed here.  NULL: it is gone, or no longer fits. */
extern MlcSiteBatch *mlc_inbox_open(const char *origin, int64 number);

/* The changes in one part of a batch. */
extern List *mlc_inbox_read(MlcSiteBatch *batch, int part);

#endif							/* MLC_SITE_INBOX_H */
