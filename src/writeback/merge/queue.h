/*-------------------------------------------------------------------------
 *
 * writeback/merge/queue.h
 *	  The queue: changes that wait in a table of ours, in the order of their positions.
 *
 * A change leaves it in the transaction that applies it, so any snapshot sees the
 * change either here or in its row.  One that waits for a lock is parked: it has a
 * negative position, so that scans for new changes do not pass it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_QUEUE_H
#define MLC_MERGE_QUEUE_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/table.h"

/* The queue's name among the writers. */
#define MLC_QUEUE_WRITER "queue"

/* A parked change has this plus a stamp as its position. */
#define MLC_QUEUE_PARKED (-(INT64CONST(1) << 62))

/* Which changes to take, and how far that has come. */
typedef struct MlcQueueTake
{
	int32		rule;
	MlcStamp	until;			/* leaves those that were written later */
	bool		wait;			/* for those that somebody else is taking */
	bool		(*filter) (const MlcChange *change, void *arg); /* may be NULL */
	void	   *arg;
	const MlcFlushSweep *sweep; /* if set, it may lower the position */
	int64		resume;			/* where to go on after the parked ones */
	int64		end;			/* leaves those from here on */

	int64		position;		/* in: where to begin; out: where to go on */
	int64		missed;			/* the first that somebody else took; 0: none */
	bool		more;			/* the batch is full */
} MlcQueueTake;

extern uint32 mlc_queue_hash(const char *key, size_t len);

/* Returns the change's position. */
extern int64 mlc_queue_add(int32 rule, const MlcChange *change, bool parked);

/* Removes a batch of what is committed by now, or our own, and returns it. */
extern List *mlc_queue_take(MlcQueueTake *take);

/* How many changes of the rule are committed or ours, and when the oldest was written. */
extern int64 mlc_queue_count(int32 rule, MlcStamp *oldest);

/*
 * The changes of a key that the active snapshot sees: the parked ones from a stamp
 * on, and the others from a position on.  With 0 and 0 these are all.
 */
extern List *mlc_queue_of_key(const char *key, MlcStamp parked, int64 position);

/*
 * Gives a row from a dump a position of this server.  The rows of its table may
 * be yet to come, so the queue counts as being restored until the session ends.
 */
extern HeapTuple mlc_queue_restore(HeapTuple tuple, TupleDesc desc);
extern bool mlc_queue_is_being_restored(void);

#endif							/* MLC_MERGE_QUEUE_H */
