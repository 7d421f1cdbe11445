/*-------------------------------------------------------------------------
 *
 * writeback/read/pending.h
 *	  Changes that are not in their tables yet, for reads from SQL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_WRITEBACK_READ_PENDING_H
#define MLC_WRITEBACK_READ_PENDING_H

#include "postgres.h"

#include "writeback/merge/table.h"

/* What is on its way to the row of one key. */
typedef struct MlcPending
{
	const char *key;			/* the caller's; NULL: no key */
	uint32		keylen;
	MlcMergeTable *table;		/* NULL: the key has no merge rules */
	List	   *operands;		/* of MlcPendingOperand, from Redis */
	bool		any;			/* a cached copy may lack a change */
} MlcPending;

/*
 * Fills in all but the keys.  Call it before the caches are asked and before the
 * snapshot is taken.  Never throws for trouble with Redis.
 */
extern void mlc_pending_ask(MlcPending *pending, int n);

/* Merges the changes into the JSON of a row that the active snapshot gave. */
extern text * mlc_pending_show(const MlcPending *pending, text * row);

#endif							/* MLC_WRITEBACK_READ_PENDING_H */
