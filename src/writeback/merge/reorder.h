/*-------------------------------------------------------------------------
 *
 * writeback/merge/reorder.h
 *	  Gives refused changes a second try, in the order in which they were written.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_REORDER_H
#define MLC_MERGE_REORDER_H

#include "postgres.h"

#include "writeback/merge/apply.h"

/*
 * For the flusher: as mlc_apply_changes().  What is doubtful waits in the queue until
 * all writers have had a turn.
 */
extern MlcApplied mlc_reorder_first_try(const char *writer, List *changes, bool wait);

/*
 * Disposes of doubtful changes of any tables.  A session sets wait, and then none is put
 * off because of other changes.
 */
extern void mlc_reorder_second_try(List *changes, bool wait);

/* The rules, as ints, whose changes may remove the cause for which this one was refused. */
extern List *mlc_reorder_prerequisites(const MlcChange *change);

#endif							/* MLC_MERGE_REORDER_H */
