/*-------------------------------------------------------------------------
 *
 * delivery/decode/savepoints.h
 *	  Keeps subtransactions out of the reorder buffer once it has too many.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_SAVEPOINTS_H
#define MLC_DECODE_SAVEPOINTS_H

#include "postgres.h"

#include "replication/logical.h"

/*
 * Called before the reader's record is decoded.  True: it now looks like one of its top
 * transaction, and no row of it may be queued, since it may yet be rolled back.
 */
extern bool mlc_savepoints_fold(LogicalDecodingContext *ctx);

/* The bytes that the buffer must be allowed for subtransactions, above its usual limit. */
extern Size mlc_savepoints_room(const ReorderBuffer *buffer);

/* Forgets the transactions before this one, or all if it is invalid. */
extern void mlc_savepoints_forget(TransactionId oldest);

#endif							/* MLC_DECODE_SAVEPOINTS_H */
