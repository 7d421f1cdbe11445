/*-------------------------------------------------------------------------
 *
 * writeback/site/rewrite.h
 *	  Refuses a transaction that alters a shared table and rewrites the old values of any.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_REWRITE_H
#define MLC_SITE_REWRITE_H

#include "postgres.h"

typedef enum MlcRewriteStep
{
	MLC_REWRITE_ALTERED,
	MLC_REWRITE_UPDATED,		/* a value from before the transaction's DDL */
	MLC_REWRITE_FILLED,			/* a column that the transaction has added */
	MLC_REWRITE_NAME_REUSED		/* a column has taken the name of another */
} MlcRewriteStep;

/* Notes what the transaction has done to a shared table, and may raise ERROR 25000.  The order does not matter. */
extern void mlc_rewrite_note(Oid relid, MlcRewriteStep step);

#endif							/* MLC_SITE_REWRITE_H */
