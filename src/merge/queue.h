/*-------------------------------------------------------------------------
 *
 * merge/queue.h
 *	  The queue: changes that wait in a table of ours, in the order of their positions.
 *
 * A change leaves it in the transaction that applies it, so any snapshot sees the
 * change either here or in its row.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_QUEUE_H
#define MLC_MERGE_QUEUE_H

#include "postgres.h"

#include "merge/change.h"
#include "merge/table.h"

/* The queue's name among the writers. */
#define MLC_QUEUE_WRITER "queue"

/* Which changes to take, and how far that has come. */
typedef struct MlcQueueTake
{
	int32		rule;
	MlcStamp	until;			/* leaves those that were written later */
	bool		wait;			/* for those that somebody else is taking */
	bool		(*filter) (const MlcChange *change, void *arg); /* may be NULL */
	void	   *arg;

	int64		position;		/* in: where to begin; out: where to go on */
	int64		missed;			/* the first that somebody else took; 0: none */
	bool		more;			/* the batch is full */
} MlcQueueTake;

extern uint32 mlc_queue_hash(const char *key, size_t len);

extern void mlc_queue_add(int32 rule, const MlcChange *change);

/* Removes a batch of what is committed by now, or our own, and returns it. */
extern List *mlc_queue_take(MlcQueueTake *take);

/* The changes of a key from a position on, as the active snapshot sees them. */
extern List *mlc_queue_of_key(const char *key, int64 position);

/* For the flusher: no open transaction has a change before this position. */
extern int64 mlc_queue_horizon(void);

/*
 * Gives a row from a dump a position of this server.  The rows of its table may
 * be yet to come, so the queue counts as being restored until the session ends.
 */
extern HeapTuple mlc_queue_restore(HeapTuple tuple, TupleDesc desc);
extern bool mlc_queue_is_being_restored(void);

#endif							/* MLC_MERGE_QUEUE_H */
