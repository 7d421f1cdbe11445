/*-------------------------------------------------------------------------
 *
 * delivery/decode/reorder.c
 *	  What the sieve does to the reorder buffer beside dropping records.
 *
 * A replay collects TOAST chunks until their row comes, and puts the values together before
 * the plugin is asked.  It forgets them also when a speculative insertion fails, so chunks are
 * discarded by queuing such a failure.  See ReorderBufferProcessTXN() in PostgreSQL.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/heapam_xlog.h"
#include "access/htup_details.h"
#include "base/fault.h"
#include "delivery/decode/reorder.h"

ReorderBufferTXN *
mlc_reorder_find(ReorderBuffer *buffer, TransactionId xid)
{
	ReorderBufferTXN *txn;

	/* This call leaves the transaction in the buffer's cache of one. */
	(void) ReorderBufferXidHasCatalogChanges(buffer, xid);
	txn = buffer->by_txn_last_txn;
	return buffer->by_txn_last_xid == xid && txn != NULL && txn->xid == xid ? txn : NULL;
}

static ReorderBufferChange *
make_change(LogicalDecodingContext *ctx, ReorderBufferChangeType action)
{
	ReorderBufferChange *change = MemoryContextAllocZero(ctx->reorder->change_context, sizeof(ReorderBufferChange));

	change->action = action;
	change->data.tp.clear_toast_afterwards = true;
	return change;
}

/* The slab allocator of PostgreSQL 15 frees a block as soon as it is empty. */
void
mlc_reorder_keep_block(LogicalDecodingContext *ctx)
{
	(void) make_change(ctx, REORDER_BUFFER_CHANGE_INSERT);
}

void
mlc_reorder_queue_witness(LogicalDecodingContext *ctx, TransactionId xid, MlcRelFile file)
{
	ReorderBufferChange *change = make_change(ctx, REORDER_BUFFER_CHANGE_DELETE);

	change->origin_id = MLC_MARK_ORIGIN;
	MLC_CHANGE_FILE(change) = file;
	ReorderBufferQueueChange(ctx->reorder, xid, ctx->reader->ReadRecPtr, change, false);
}

/* A witness must not meet chunks, and is ordered against a subtransaction's changes by its position. */
void
mlc_reorder_discard_chunks(LogicalDecodingContext *ctx, TransactionId xid)
{
	XLogRecPtr	before = ctx->reader->ReadRecPtr - 1;

	if (MLC_FAULT_SKIP("reorder-discard"))
		return;
	ReorderBufferQueueChange(ctx->reorder, xid, before, make_change(ctx, REORDER_BUFFER_CHANGE_INTERNAL_SPEC_INSERT), false);
	ReorderBufferQueueChange(ctx->reorder, xid, before, make_change(ctx, REORDER_BUFFER_CHANGE_INTERNAL_SPEC_ABORT), false);
}

/* PostgreSQL copies the record's origin into the change, and keeps it through a spill to disk. */
void
mlc_reorder_note_all_chunks(XLogReaderState *record)
{
	XLogRecGetOrigin(record) = MLC_MARK_ORIGIN;
}

bool
mlc_reorder_has_all_chunks(const ReorderBufferChange *change)
{
	return change->origin_id == MLC_MARK_ORIGIN;
}

bool
mlc_reorder_has_stray_chunks(const ReorderBufferTXN *txn, const ReorderBufferChange *change)
{
	return txn->toast_hash != NULL && change->data.tp.newtuple != NULL && !mlc_reorder_has_all_chunks(change);
}

/* It is the first column. */
Oid
mlc_reorder_chunk_value(XLogReaderState *record)
{
	const char *data = XLogRecGetBlockData(record, 0, NULL);
	xl_heap_header header;
	Oid			value;

	memcpy(&header, data, SizeOfHeapHeader);
	memcpy(&value, data + SizeOfHeapHeader + header.t_hoff - SizeofHeapTupleHeader, sizeof(Oid));
	return value;
}

/* Without the catalogs a tuple cannot be taken apart, so whatever looks like such a pointer counts. */
Size
mlc_reorder_raw_size(XLogReaderState *record, Oid first, Oid last)
{
	Size		len;
	char	   *data = XLogRecGetBlockData(record, 0, &len);
	Size		size = 0;

	for (Size at = 0; at + TOAST_POINTER_SIZE <= len; at++)
	{
		struct varatt_external pointer;

		if (!VARATT_IS_EXTERNAL_ONDISK(data + at))
			continue;
		memcpy(&pointer, VARDATA_EXTERNAL(data + at), sizeof(pointer));
		if (pointer.va_valueid >= first && pointer.va_valueid <= last)
			size += (uint32) pointer.va_rawsize;
	}
	return size;
}
