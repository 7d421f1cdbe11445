/*-------------------------------------------------------------------------
 *
 * delivery/decode/savepoints.c
 *	  Keeps subtransactions out of the reorder buffer once it has too many.
 *
 * PostgreSQL keeps some hundred bytes for each subtransaction until the commit, whatever it has
 * written, and never spills those.  Past a limit, new ones are folded into their top transaction,
 * and take one bit here.  Their rows cut their tables off (large.c).  A commit or abort may name
 * subtransactions that the buffer does not know.
 *
 * Nor may many small ones be spilled.  Each gets a file of its own, and before version 17 PostgreSQL
 * scans all transactions to choose it.  So they get room beside that of the top transactions,
 * and folding also begins when it is full.  A spill then finds a large transaction.
 *
 * One that writes anything else which decoding needs, such as DDL or a message, gets its
 * place in the buffer then.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam_xlog.h"
#include "access/xact.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/decode/large.h"
#include "delivery/decode/reorder.h"
#include "delivery/decode/savepoints.h"
#include "nodes/bitmapset.h"
#include "utils/memutils.h"

#define SUBTRANSACTION_BYTES 512	/* in the buffer and in a replay, roughly */
#define FEW_SUBTRANSACTIONS 64	/* that any transaction may have there */
#define MANY_TRANSACTIONS 1024	/* in the buffer, that make a spill slow */

typedef struct Folded
{
	TransactionId top;
	Bitmapset  *members;		/* their xids, less that one */
} Folded;

static List *transactions = NIL;	/* of Folded */

/* Negative for an xid that cannot be a member. */
static int
member_of(const Folded *folded, TransactionId xid)
{
	return (int32) (xid - folded->top);
}

Size
mlc_savepoints_room(const ReorderBuffer *buffer)
{
	return hash_get_num_entries(buffer->by_txn) >= MANY_TRANSACTIONS ? mlc_large_queue_limit() : 0;
}

/* Have the subtransactions of all open transactions together filled their room? */
static bool
is_room_full(ReorderBuffer *buffer)
{
	Size		room = mlc_savepoints_room(buffer);
	Size		bytes = buffer->size;
	dlist_iter	iter;

	if (room == 0 || bytes < room)
		return false;
	dlist_foreach(iter, &buffer->toplevel_by_lsn)
		bytes -= dlist_container(ReorderBufferTXN, node, iter.cur)->size;
	return bytes >= room;
}

static bool
is_crowded(ReorderBuffer *buffer, TransactionId top)
{
	ReorderBufferTXN *txn = mlc_reorder_find(buffer, top);

	if (txn == NULL || txn->nsubtxns < FEW_SUBTRANSACTIONS || MLC_FAULT_SKIP("large-savepoints"))
		return false;
	return (Size) hash_get_num_entries(buffer->by_txn) >= mlc_large_queue_limit() / SUBTRANSACTION_BYTES ||
		is_room_full(buffer);
}

static void
add_member(TransactionId top, TransactionId xid)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	Folded	   *found = NULL;

	foreach_ptr(Folded, folded, transactions)
	{
		if (folded->top == top)
			found = folded;
	}
	if (found == NULL)
	{
		found = palloc0(sizeof(Folded));
		found->top = top;
		transactions = lappend(transactions, found);
	}
	found->members = bms_add_member(found->members, member_of(found, xid));
	MemoryContextSwitchTo(old);
}

static Folded *
find_by_member(TransactionId xid)
{
	foreach_ptr(Folded, folded, transactions)
	{
		if (member_of(folded, xid) > 0 && bms_is_member(member_of(folded, xid), folded->members))
			return folded;
	}
	return NULL;
}

static bool
needs_own_transaction(XLogReaderState *record)
{
	uint8		info = XLogRecGetInfo(record);

	switch (XLogRecGetRmid(record))
	{
		case RM_XACT_ID:
			return (info & XLOG_XACT_OPMASK) != XLOG_XACT_ASSIGNMENT;
		case RM_HEAP_ID:
			return (info & XLOG_HEAP_OPMASK) == XLOG_HEAP_TRUNCATE || (info & XLOG_HEAP_OPMASK) == XLOG_HEAP_INPLACE;
		case RM_HEAP2_ID:
			return (info & XLOG_HEAP_OPMASK) == XLOG_HEAP2_NEW_CID;
		default:
			return XLogRecGetRmid(record) == RM_LOGICALMSG_ID;
	}
}

bool
mlc_savepoints_fold(LogicalDecodingContext *ctx)
{
	XLogReaderState *record = ctx->reader;
	TransactionId xid = XLogRecGetXid(record);
	TransactionId top = XLogRecGetTopXid(record);
	Folded	   *folded;

	/* The first record of a subtransaction names its top transaction. */
	if (TransactionIdIsValid(top) && is_crowded(ctx->reorder, top))
		add_member(top, xid);
	if (likely(transactions == NIL) || !TransactionIdIsValid(xid) || (folded = find_by_member(xid)) == NULL)
		return false;
	if (needs_own_transaction(record))
	{
		folded->members = bms_del_member(folded->members, member_of(folded, xid));
		XLogRecGetTopXid(record) = folded->top;
		return false;
	}
	XLogRecGetXid(record) = folded->top;
	XLogRecGetTopXid(record) = InvalidTransactionId;
	return true;
}

void
mlc_savepoints_forget(TransactionId oldest)
{
	ListCell   *lc;

	foreach(lc, transactions)
	{
		Folded	   *folded = lfirst(lc);

		if (TransactionIdIsValid(oldest) && !TransactionIdPrecedes(folded->top, oldest))
			continue;
		transactions = foreach_delete_current(transactions, lc);
		bms_free(folded->members);
		pfree(folded);
	}
}
