/*-------------------------------------------------------------------------
 *
 * writeback/merge/apply.h
 *	  Applying changes to their tables, many rows with each statement.
 *
 * All of it runs in the caller's transaction, which needs an active snapshot, and
 * makes that transaction's deferred constraints immediate.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_APPLY_H
#define MLC_MERGE_APPLY_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/table.h"

/* Is told of the operands of a change that are dropped because their row was deleted. */
extern void (*mlc_apply_dropped_hook) (const MlcMergeTable *table, const char *key, List *operands);

/* Whose changes are being applied, for triggers to see; otherwise NULL. */
extern const char *mlc_apply_writer;

/* Is a session writing a change itself, by mlc_apply_now()? */
extern bool mlc_apply_direct;

/*
 * Applies changes with distinct keys as the table's owner, and sets the outcome
 * of each.  What waits or is refused is left to the caller.  Unless wait is set
 * it waits for no lock longer than a moment.
 */
extern void mlc_apply_rows(const MlcMergeTable *table, const char *writer, List *changes, bool wait);

typedef struct MlcApplied
{
	int64		rows;
	int64		refused;
	List	   *deferred;		/* the keys that wait in the queue */
	List	   *doubtful;		/* refused changes, for
								 * writeback/merge/reorder.h */
} MlcApplied;

/*
 * Disposes of any changes of any tables.  Each ends up in its table, in
 * mlcache.rejected or, if its row or table is locked, in the queue.  Only those
 * that another order of writing might have let through are left to the caller.
 */
extern MlcApplied mlc_apply_changes(const char *writer, List *changes, bool wait);

/* Puts a gathered change back into the queue, which mlc_apply_rows() has left waiting. */
extern void mlc_apply_defer(const MlcMergeTable *table, MlcChange *change, bool wait);

/* How mlc_apply_now() writes. */
typedef enum MlcApplyWay
{
	MLC_APPLY_OWNER,			/* as the owner, making constraints immediate
								 * if it must */
	MLC_APPLY_GENTLY,			/* the same, but returns false instead */
	MLC_APPLY_EXISTING,			/* and also if the row is missing */
	MLC_APPLY_CALLER			/* as the current role, for row security */
} MlcApplyWay;

/*
 * Writes one change like a statement, errors included.  The caller has checked the
 * role's rights.  False: nothing was written.
 */
extern bool mlc_apply_now(const MlcMergeTable *table, MlcChange *change, MlcApplyWay way);

/*
 * Locks the table and its partitions for writing, and returns it as it is then.
 * NULL: it is locked by others, is being restored, or has lost its merge rules.
 */
extern const MlcMergeTable *mlc_apply_lock(const MlcMergeTable *table, bool wait);

/* In a trigger on the rule's table: is it our own statement that has fired it? */
extern bool mlc_apply_fired_trigger(int32 rule);

#endif							/* MLC_MERGE_APPLY_H */
