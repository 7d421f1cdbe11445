/*-------------------------------------------------------------------------
 *
 * writeback/merge/parked.h
 *	  The flusher's notes of parked changes: where they are, and what they wait for.
 *
 * Trying a change again means writing it again, so that is done only when it may help.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_PARKED_H
#define MLC_MERGE_PARKED_H

#include "postgres.h"

#include "writeback/merge/change.h"

/* Puts a change that has a blocker or a setback into the queue. */
extern void mlc_parked_add(int32 rule, const MlcChange *change);

/* The same for a writer's changes that the tables have refused once; see writeback/merge/reorder.h. */
extern void mlc_parked_add_refused(const MlcChange *change, const char *writer, bool delayed);

/* A change that was written at this time waits no longer, so the refused ones behind it are due. */
extern void mlc_parked_wake(MlcStamp since);

/* Replaces all notes by this: each of the rules (a List of ints) may have changes that are due. */
extern void mlc_parked_reset(List *rules);

/*
 * Removes a batch of the rule's changes that are due from the queue, and returns it.
 * more is set if others are due.  Call the second function after the transaction.
 */
extern List *mlc_parked_take(int32 rule, bool *more);
extern void mlc_parked_end(bool committed);

/*
 * Is a second try due, now that all writers have been tried up to this stamp?  The second
 * function takes its changes, of all rules, like mlc_parked_take().
 */
extern bool mlc_parked_has_refused(MlcStamp tried);
extern List *mlc_parked_take_refused(MlcStamp tried);

/* When the oldest change was written whose second try waits for nothing but that. */
extern MlcStamp mlc_parked_undecided(void);

/* A row that its changes have found locked more than once. */
typedef struct MlcBusyRow
{
	int32		rule;
	const char *key;
	int			holders;
	bool		setback;		/* the lock is one that its triggers or
								 * foreign keys need */
} MlcBusyRow;

/* Chooses the row to queue for next.  False: there is none. */
extern bool mlc_parked_busy(MlcBusyRow *row, bool with_setbacks);

/* The flusher has got that row, and with it the locks that other setbacks may have met. */
extern void mlc_parked_served(const MlcBusyRow *row);

/* Is no refused change parked, or else none that waits for a lock? */
extern bool mlc_parked_is_empty(bool refused);

/* No change of the rule was parked before this stamp. */
extern MlcStamp mlc_parked_since(int32 rule);

#endif							/* MLC_MERGE_PARKED_H */
