/*-------------------------------------------------------------------------
 *
 * writeback/merge/removal.h
 *	  Keeps a change from inserting a row that was removed, or that is not its to make.
 *
 * What Redis has added up for a key bears only the time of its first part.  Later
 * parts may have come after the removal, so such operands are rejected, not dropped.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_REMOVAL_H
#define MLC_MERGE_REMOVAL_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "writeback/merge/change.h"
#include "writeback/merge/stamp.h"
#include "writeback/merge/table.h"
#include "utils/snapshot.h"

/* The bounds of a table or partition.  They last as long as the current context. */
typedef struct MlcRemovalBounds MlcRemovalBounds;

extern MlcRemovalBounds *mlc_removal_bounds(const MlcMergeTable *table, Oid relid);
extern bool mlc_removal_covers(const MlcRemovalBounds *bounds, const Datum *keys);

/* Stamps the truncation of the table or of one of its partitions. */
extern void mlc_removal_note_truncate(const MlcMergeTable *table, Oid relid);

/* The table's truncations that the active snapshot sees, for the next function. */
extern List *mlc_removal_truncations(const MlcMergeTable *table);

/* When the missing row of a change was last removed. */
extern MlcRemoval mlc_removal_time(List *truncations, const MlcChange *change, const Datum *keys);

/* The operands that may be older than that, or else the others. */
extern List *mlc_removal_select(const MlcChange *change, MlcRemoval removed, bool older);

/* A column of the rule's key whose values the table generates, or NULL. */
extern const char *mlc_removal_generated_column(const MlcRule *rule);

/* Why changes never insert rows of this table; NULL if they do. */
extern const char *mlc_removal_is_final(const MlcMergeTable *table);

/* What a deletion means for a change that a session makes now. */
typedef enum MlcSight
{
	MLC_SIGHT_CLEAR,
	MLC_SIGHT_DOOMED,			/* it sees a row that another is deleting, or
								 * has deleted */
	MLC_SIGHT_GONE				/* a trigger makes it, and our DELETE is the
								 * cause */
} MlcSight;

/* Call it after the change has got its stamp. */
extern MlcSight mlc_removal_sight(const MlcMergeTable *table, const char *key, const Datum *keys);

/* Notes that a change from Redis has found its row, held by somebody who may delete it. */
extern void mlc_removal_saw(MlcChange *change);

/* Does the snapshot see the row? */
extern bool mlc_removal_sees(const MlcMergeTable *table, const Datum *keys, Snapshot snapshot);

/* The outermost statement that is firing its AFTER triggers, or NULL. */
extern QueryDesc *mlc_removal_finishing;

#endif							/* MLC_MERGE_REMOVAL_H */
