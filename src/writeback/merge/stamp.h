/*-------------------------------------------------------------------------
 *
 * writeback/merge/stamp.h
 *	  When the "last" columns of rows were written, and when rows were deleted.
 *
 * A trigger notes what plain SQL writes, and merge/apply what it applies.  Stamps
 * are only ever added, so writers never wait for each other here.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_STAMP_H
#define MLC_MERGE_STAMP_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/table.h"

/* In place of a column's name: the row was deleted. */
#define MLC_STAMP_DELETED ""

/* When a row or all rows were removed.  0: no stamp tells. */
typedef struct MlcRemoval
{
	MlcStamp	at;				/* by the statement */
	MlcStamp	committed;		/* by its transaction */
} MlcRemoval;

/* Stamps the commit of a transaction that has removed rows with merge rules. */
extern void mlc_stamp_before_commit(bool prepare);
extern void mlc_stamp_end(void);

extern void mlc_stamp_note(const char *key, const char *column, MlcStamp stamp);

/* Stamps a removal now, and once more when the transaction commits. */
extern void mlc_stamp_note_removal(const char *key, const char *column);

/* Call it after COMMIT PREPARED, which cannot write a stamp. */
extern void mlc_stamp_note_finished(void);

/* The latest removal that the active snapshot sees. */
extern MlcRemoval mlc_stamp_removal(const char *key, const char *column);

/*
 * The stamp of the row's latest deletion, if that is ours or one that the active
 * snapshot does not see; otherwise 0.  command is InvalidCommandId unless it is ours.
 */
extern MlcStamp mlc_stamp_deleting(const char *key, CommandId *command);

/* The latest stamp that the active snapshot sees; 0: none. */
extern MlcStamp mlc_stamp_latest(const char *key, const char *column);

/* Removes the stamps before this one, and all but the latest of each column; how many. */
extern int64 mlc_stamp_prune(MlcStamp before);

/* The stamp of a later write of a "last" column; 0 if there is none. */
extern MlcStamp mlc_stamp_beats(const char *key, const MlcMergeColumn *column, MlcStamp stamp);

/* The operands of a queued change that no later DELETE has voided. */
extern List *mlc_stamp_survivors(const MlcChange *change);

#endif							/* MLC_MERGE_STAMP_H */
