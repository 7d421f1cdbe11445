/*-------------------------------------------------------------------------
 *
 * writeback/merge/write.h
 *	  What sessions do with changes: queue them, flush them, write them again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_WRITE_H
#define MLC_MERGE_WRITE_H

#include "postgres.h"

#include "writeback/merge/queue.h"
#include "utils/jsonb.h"

/* How many ms DDL waits for a Redis that is out of reach. */
#define MLC_WRITE_PATIENCE 3000

/* Makes a change of the row with this key, as part of the transaction. */
extern void mlc_write_merge(const char *key, Jsonb *changes);

/*
 * Both write at once, if the current role may, and remove the record.  changes may be
 * NULL, and otherwise replaces what was rejected.
 */
extern void mlc_write_retry(int64 id, Jsonb *changes);
extern void mlc_write_undo(int64 id);

/*
 * Empties the queue of what take names and was written by now, waiting for locks.
 * The changes are applied if apply is set, and otherwise dropped.
 */
extern void mlc_write_drain(MlcQueueTake *take, bool apply);

/*
 * Until the transaction ends, the flusher tells Redis to take no changes of the table.
 * After mlc_flush_await(), all that Redis has taken is in the table or the queue.
 */
extern void mlc_write_close(const MlcMergeTable *table);

/* For the flusher: has a transaction done that, or has the rule gone? */
extern bool mlc_write_is_closed(int32 rule);

/* Applies what the queue has for the table, in this transaction. */
extern void mlc_write_flush(const MlcMergeTable *table);

#endif							/* MLC_MERGE_WRITE_H */
