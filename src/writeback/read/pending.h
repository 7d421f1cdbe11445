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

#include "base/extras.h"
#include "writeback/merge/table.h"

/*
 * Fills in all but the keys.  Call it before the caches are asked and before the
 * snapshot is taken.  Never throws for trouble with Redis.
 */
extern void mlc_pending_ask(MlcPending *pending, int n);

/* Merges the changes into the JSON of a row that the active snapshot gave. */
extern text * mlc_pending_show(const MlcPending *pending, text * row);

#endif							/* MLC_WRITEBACK_READ_PENDING_H */
