/*-------------------------------------------------------------------------
 *
 * writeback/merge/overlay.h
 *	  Showing a row with the changes that are not in its table yet.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_OVERLAY_H
#define MLC_MERGE_OVERLAY_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/table.h"

/*
 * Must a read of this key pass the caches by?  True while the queue may hold a
 * change of it, and until the caches have heard that the change was applied.
 * It reads shared memory only, except on a standby.
 */
extern bool mlc_overlay_is_queued(const char *key, uint32 keylen);

/*
 * Returns the row's JSON (NULL: there is no row) with changes merged on top.
 * Those that the active snapshot sees in the queue are added too, so the
 * row must have been loaded with that snapshot.  Changes that the column's type
 * refuses are not shown, nor is a "last" that has lost.  Never cache the result.
 */
extern text * mlc_overlay(const MlcMergeTable *table, const char *key, uint32 keylen, text * row, List *changes);

#endif							/* MLC_MERGE_OVERLAY_H */
