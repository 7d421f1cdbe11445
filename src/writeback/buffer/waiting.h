/*-------------------------------------------------------------------------
 *
 * writeback/buffer/waiting.h
 *	  The keys whose changes have left a buffer and wait in the queue.
 *
 * Redis cannot show these changes any more, so it must send readers to PostgreSQL.
 * It has to hear of a key before it hears that the key's batch is committed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BUFFER_WAITING_H
#define MLC_BUFFER_WAITING_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcWaiting MlcWaiting;

/* Finds such keys in the queue.  In a transaction; the result lives in a child of parent. */
extern MlcWaiting *mlc_waiting_recall(MemoryContext parent);
extern void mlc_waiting_free(MlcWaiting *waiting);

/* Adds keys, which are C strings.  In a transaction. */
extern void mlc_waiting_add(MlcWaiting *waiting, List *keys);

/*
 * Return the keys that Redis has not heard of, and those that the caches show
 * in full again, in the current context.  Each is returned once, so if telling Redis
 * fails, the buffer must be adopted anew.
 */
extern List *mlc_waiting_begun(MlcWaiting *waiting);
extern List *mlc_waiting_ended(MlcWaiting *waiting);

#endif							/* MLC_BUFFER_WAITING_H */
