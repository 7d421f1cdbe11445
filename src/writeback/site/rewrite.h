/*-------------------------------------------------------------------------
 *
 * writeback/site/rewrite.h
 *	  Warns of a transaction that alters a shared table and rewrites its old values.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_REWRITE_H
#define MLC_SITE_REWRITE_H

#include "postgres.h"

typedef enum MlcRewriteStep
{
	MLC_REWRITE_ALTERED = 1,
	MLC_REWRITE_UPDATED = 2		/* a value from before the transaction's DDL */
} MlcRewriteStep;

/* Notes what the transaction has done to a shared table.  Both steps, in any order, raise the warning. */
extern void mlc_rewrite_note(Oid relid, MlcRewriteStep step);

/* For the flusher: tells health() of those that have committed.  Needs SPI and mlcache.site_definition. */
extern void mlc_rewrite_report(void);

#endif							/* MLC_SITE_REWRITE_H */
