/*-------------------------------------------------------------------------
 *
 * delivery/decode/reorder.h
 *	  What the sieve does to the reorder buffer beside dropping records.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_REORDER_H
#define MLC_DECODE_REORDER_H

#include "postgres.h"

#include "base/compat.h"
#include "replication/logical.h"

/* The transaction or subtransaction with this xid; NULL if the buffer has none. */
extern ReorderBufferTXN *mlc_reorder_find(ReorderBuffer *buffer, TransactionId xid);

/* Spares a new buffer the making of a block of memory for each small transaction. */
extern void mlc_reorder_keep_block(LogicalDecodingContext *ctx);

/* PostgreSQL gives this number to no replication origin, so it can mark a change. */
#define MLC_MARK_ORIGIN PG_UINT16_MAX

/*
 * Queues a witness: a deletion without a key, as a table without a replica identity has them.
 * So every PostgreSQL replays it.
 */
extern void mlc_reorder_queue_witness(LogicalDecodingContext *ctx, TransactionId xid, MlcRelFile file);

static inline bool
mlc_reorder_is_witness(const ReorderBufferChange *change)
{
	return change->action == REORDER_BUFFER_CHANGE_DELETE && change->data.tp.oldtuple == NULL &&
		change->origin_id == MLC_MARK_ORIGIN;
}

/* Has the replay forget the TOAST chunks that the transaction has queued before the present record. */
extern void mlc_reorder_discard_chunks(LogicalDecodingContext *ctx, TransactionId xid);

/* Marks the new row that is about to be queued: any value that it lacks is unchanged. */
extern void mlc_reorder_note_all_chunks(XLogReaderState *record);
extern bool mlc_reorder_has_all_chunks(const ReorderBufferChange *change);

/* Has the replay kept chunks that it should have forgotten?  Then the row's values may be cut short. */
extern bool mlc_reorder_has_stray_chunks(const ReorderBufferTXN *txn, const ReorderBufferChange *change);

/* The id of the value that the record's TOAST chunk belongs to. */
extern Oid	mlc_reorder_chunk_value(XLogReaderState *record);

/* The uncompressed size of the values with these ids that the record's new rows point to, or more. */
extern Size mlc_reorder_raw_size(XLogReaderState *record, Oid first, Oid last);

#endif							/* MLC_DECODE_REORDER_H */
