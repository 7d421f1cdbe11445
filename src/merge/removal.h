/*-------------------------------------------------------------------------
 *
 * merge/removal.h
 *	  Keeps a change from inserting a row that was deleted or truncated after it.
 *
 * What Redis has added up for a key bears only the time of its first part.  Later
 * parts may have come after the removal, so such operands are rejected, not dropped.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_REMOVAL_H
#define MLC_MERGE_REMOVAL_H

#include "postgres.h"

#include "merge/change.h"
#include "merge/table.h"

/* The bounds of a table or partition.  They last as long as the current context. */
typedef struct MlcRemovalBounds MlcRemovalBounds;

extern MlcRemovalBounds *mlc_removal_bounds(const MlcMergeTable *table, Oid relid);
extern bool mlc_removal_covers(const MlcRemovalBounds *bounds, const Datum *keys);

/* Stamps the truncation of the table or of one of its partitions. */
extern void mlc_removal_note_truncate(const MlcMergeTable *table, Oid relid);

/* The table's truncations that the active snapshot sees, for the next function. */
extern List *mlc_removal_truncations(const MlcMergeTable *table);

/* When the missing row of a change was last removed; 0 if no stamp tells. */
extern MlcStamp mlc_removal_time(List *truncations, const MlcChange *change, const Datum *keys);

/* The operands that may be older than that, or else the others. */
extern List *mlc_removal_select(const MlcChange *change, MlcStamp removed, bool older);

#endif							/* MLC_MERGE_REMOVAL_H */
