/*-------------------------------------------------------------------------
 *
 * writeback/site/rewrite.h
 *	  Warns of a transaction that alters a shared table and rewrites the old values of any.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_REWRITE_H
#define MLC_SITE_REWRITE_H

#include "postgres.h"

typedef enum MlcRewriteStep
{
	MLC_REWRITE_ALTERED = 1,
	MLC_REWRITE_UPDATED = 2,	/* a value from before the transaction's DDL */
	MLC_REWRITE_FILLED = 4,		/* a column that the transaction has added */
	MLC_REWRITE_NAME_REUSED = 8 /* a column has taken the name of another */
} MlcRewriteStep;

/* Notes what the transaction has done to a shared table, and may warn.  The order does not matter. */
extern void mlc_rewrite_note(Oid relid, MlcRewriteStep step);

/* For the flusher: tells health() of those that have committed.  Needs SPI and mlcache.site_definition. */
extern void mlc_rewrite_report(void);

#endif							/* MLC_SITE_REWRITE_H */
