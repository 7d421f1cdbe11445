/*-------------------------------------------------------------------------
 *
 * decode/sieve.c
 *	  Passing over rows of tables without rules before they are queued.
 *
 * PostgreSQL copies every changed row into the reorder buffer, spills it to
 * disk, and shows it to the plugin only at the commit.  Just before it queues a
 * row it asks the plugin's origin filter, and that is where we say no.  All
 * else (snapshots, subtransactions, commits, TRUNCATE) goes its usual way.
 *
 * No event is lost.  At the commit, a change would be looked at with the
 * catalogs as they were committed at its own position in WAL, plus what its
 * transaction had changed in them.  The first part is the snapshot builder's
 * present snapshot, and we ask the plugin's own question with it.  Where there
 * is a second part (DDL, attach, a rewrite), the row is queued.  Answers are
 * kept until the next relcache invalidation, as the rules are.
 *
 * The reorder buffer must not get half of a change, should the answer turn in
 * the middle.  So the first TOAST chunk of a row decides for the others, a row
 * whose chunks were queued is queued, and so is every speculative insertion.
 * A row that is queued without its chunks looks like one with unchanged TOAST.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/heapam_xlog.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/pg_depend.h"
#include "decode/sieve.h"
#include "decode/slot.h"
#include "miscadmin.h"
#include "replication/snapbuild.h"
#include "storage/standbydefs.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

typedef struct SieveFile
{
	MlcRelFile	file;			/* hash key */
	bool		unwanted;
} SieveFile;

/* A row of which only TOAST chunks have come so far. */
typedef struct SieveRow
{
	TransactionId xid;			/* hash key */
	SieveFile	chunks;
} SieveRow;

static HTAB *files = NULL;
static HTAB *open_rows = NULL;
static bool files_are_stale = true;

static HTAB *
renew(HTAB *table, Size keysize, Size entrysize)
{
	HASHCTL		ctl = {.keysize = keysize,.entrysize = entrysize};

	if (table)
		hash_destroy(table);
	return hash_create("mlcache sieve", 16, &ctl, HASH_ELEM | HASH_BLOBS);
}

static void
relation_changed(Datum arg, Oid relid)
{
	files_are_stale = true;
}

static Oid
owner_of_toast(Oid toast)
{
	Relation	depend = table_open(DependRelationId, AccessShareLock);
	Oid			owner = InvalidOid;
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&keys[0], Anum_pg_depend_classid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(RelationRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_objid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(toast));
	scan = systable_beginscan(depend, DependDependerIndexId, true, NULL, 2, keys);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_depend form = (Form_pg_depend) GETSTRUCT(tuple);

		if (form->refclassid == RelationRelationId)
			owner = form->refobjid;
	}
	systable_endscan(scan);
	table_close(depend, AccessShareLock);
	return owner;
}

/* Whatever is not known for certain is wanted. */
static bool
ask_catalogs(MlcRelFile file)
{
	Oid			relid = MLC_REL_FILE_RELID(file);
	Relation	relation;
	bool		unwanted;

	if (OidIsValid(relid) && get_rel_relkind(relid) == RELKIND_TOASTVALUE &&
		!MLC_FAULT_SKIP("sieve-toast"))
		relid = owner_of_toast(relid);
	if (!OidIsValid(relid) || !OidIsValid(mlc_rule_relid()))
		return false;
	relation = RelationIdGetRelation(relid);
	if (!RelationIsValid(relation))
		return false;
	unwanted = !mlc_decode_wants(relation);
	RelationClose(relation);
	return unwanted;
}

static bool
ask_history(LogicalDecodingContext *ctx, MlcRelFile file)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile bool unwanted = false;

	SetupHistoricSnapshot(MLC_BUILDER_SNAPSHOT(ctx->snapshot_builder), NULL);
	PG_TRY();
	{
		StartTransactionCommand();
		unwanted = ask_catalogs(file);
	}
	PG_FINALLY();
	{
		TeardownHistoricSnapshot(false);
	}
	PG_END_TRY();
	AbortCurrentTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return unwanted;
}

/* Has the transaction, or any of its subtransactions, changed catalogs so far? */
static bool
has_own_catalogs(ReorderBuffer *buffer, TransactionId xid)
{
	ReorderBufferTXN *txn;

	if (ReorderBufferXidHasCatalogChanges(buffer, xid))
		return true;

	/* That call has left the transaction in the buffer's cache of one. */
	txn = buffer->by_txn_last_txn;
	return txn == NULL || txn->xid != xid ||
		(txn->toptxn != NULL && rbtxn_has_catalog_changes(txn->toptxn));
}

static bool
is_unwanted(LogicalDecodingContext *ctx, TransactionId xid, MlcRelFile file)
{
	SieveFile  *entry;

	/* Catalogs from before the confirmed position may have been vacuumed. */
	if (SnapBuildCurrentState(ctx->snapshot_builder) != SNAPBUILD_CONSISTENT ||
		ctx->reader->ReadRecPtr < mlc_slot_confirmed() ||
		(has_own_catalogs(ctx->reorder, xid) && !MLC_FAULT_SKIP("sieve-own-catalogs")))
		return false;
	if (files_are_stale)
		files = renew(files, sizeof(MlcRelFile), sizeof(SieveFile));
	files_are_stale = false;
	entry = hash_search(files, &file, HASH_FIND, NULL);
	if (entry == NULL)
	{
		bool		unwanted = ask_history(ctx, file);

		entry = hash_search(files, &file, HASH_ENTER, NULL);
		entry->unwanted = unwanted;
	}
	return entry->unwanted;
}

static bool
drops_chunk(LogicalDecodingContext *ctx, TransactionId xid, MlcRelFile file)
{
	bool		found;
	SieveRow   *row = hash_search(open_rows, &xid, HASH_ENTER, &found);

	if (!found || memcmp(&row->chunks.file, &file, sizeof(file)) != 0)
	{
		row->chunks.file = file;
		row->chunks.unwanted = is_unwanted(ctx, xid, file);
	}
	return row->chunks.unwanted;
}

/* last: no more records belong to the chunks that came before. */
static bool
drops_row(LogicalDecodingContext *ctx, TransactionId xid, MlcRelFile file, bool last)
{
	SieveRow   *row = hash_get_num_entries(open_rows) == 0 ? NULL :
	hash_search(open_rows, &xid, HASH_FIND, NULL);
	bool		has_chunks = row != NULL && !row->chunks.unwanted;

	if (row && last)
		hash_search(open_rows, &xid, HASH_REMOVE, NULL);
	return !has_chunks && is_unwanted(ctx, xid, file);
}

/* PostgreSQL asks this for commits and messages, too.  True drops the record. */
static bool
drops_record(LogicalDecodingContext *ctx, RepOriginId origin)
{
	XLogReaderState *record = ctx->reader;
	TransactionId xid = XLogRecGetXid(record);
	RmgrId		manager = XLogRecGetRmid(record);
	uint8		op = XLogRecGetInfo(record) & XLOG_HEAP_OPMASK;
	void	   *data = XLogRecGetData(record);
	MlcRelFile	file;

	if ((manager != RM_HEAP_ID && manager != RM_HEAP2_ID) ||
		!XLogRecHasBlockRef(record, 0) || MLC_FAULT_SKIP("relay-sieve"))
		return false;
	XLogRecGetBlockTag(record, 0, &file, NULL, NULL);
	if (manager == RM_HEAP2_ID)
		return op == XLOG_HEAP2_MULTI_INSERT &&
			drops_row(ctx, xid, file,
					  ((xl_heap_multi_insert *) data)->flags & XLH_INSERT_LAST_IN_MULTI);
	switch (op)
	{
		case XLOG_HEAP_INSERT:
			if (((xl_heap_insert *) data)->flags & XLH_INSERT_ON_TOAST_RELATION)
				return drops_chunk(ctx, xid, file);
			return drops_row(ctx, xid, file, true) &&
				!(((xl_heap_insert *) data)->flags & XLH_INSERT_IS_SPECULATIVE);
		case XLOG_HEAP_UPDATE:
		case XLOG_HEAP_HOT_UPDATE:
			return drops_row(ctx, xid, file, true);
		case XLOG_HEAP_DELETE:
			return !(((xl_heap_delete *) data)->flags & XLH_DELETE_IS_SUPER) &&
				is_unwanted(ctx, xid, file);
		default:
			return false;
	}
}

void
mlc_sieve_begin(LogicalDecodingContext *ctx)
{
	if (open_rows == NULL)
		CacheRegisterRelcacheCallback(relation_changed, (Datum) 0);
	open_rows = renew(open_rows, sizeof(TransactionId), sizeof(SieveRow));
	files_are_stale = true;
	ctx->callbacks.filter_by_origin_cb = drops_record;
}

/* Forgets the rows of transactions that failed between a chunk and its row. */
void
mlc_sieve_seen(XLogReaderState *record)
{
	HASH_SEQ_STATUS status;
	SieveRow   *row;
	TransactionId oldest;

	if (XLogRecGetRmid(record) != RM_STANDBY_ID ||
		(XLogRecGetInfo(record) & ~XLR_INFO_MASK) != XLOG_RUNNING_XACTS)
		return;
	oldest = ((xl_running_xacts *) XLogRecGetData(record))->oldestRunningXid;
	hash_seq_init(&status, open_rows);
	while ((row = hash_seq_search(&status)) != NULL)
		if (TransactionIdPrecedes(row->xid, oldest))
			hash_search(open_rows, &row->xid, HASH_REMOVE, NULL);
}
