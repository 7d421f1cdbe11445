/*-------------------------------------------------------------------------
 *
 * delivery/decode/large.c
 *	  Which rows of a large transaction are replaced by a purge of their rules.
 *
 * PostgreSQL replays a transaction in one call at its commit record, and all later
 * commits wait for that.  So rows are counted as they are queued.  Past the limit,
 * unless they are cheap enough, the table with the most rows is cut off: its further
 * rows are dropped, and the plugin purges its rules at the first row that it sees of it.
 *
 * Bytes are counted too.  PostgreSQL spills a transaction to disk, but then reads back 4,096
 * changes at a time, however wide, and that for all its subtransactions at once.  So only
 * the narrow rows of a top transaction are free.
 *
 * This needs no catalogs, so it also works behind DDL.  The plugin must hear of a table
 * whose rows were dropped, under the rules of that moment.  So the top transaction gets a
 * row without a tuple as a witness, for each file and after each change of the catalogs.
 * Rows of catalogs, which mlcache.rule is one of, are never dropped.
 *
 * Two decodings of one transaction may decide differently.  Either result is right,
 * and so is one on top of a part of the other.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/guc.h"
#include "base/hash.h"
#include "base/list.h"
#include "delivery/decode/large.h"
#include "utils/memutils.h"

#define FEW_ROWS 1000			/* that a transaction queues without a tally */
#define NARROW 4096				/* bytes of a row that may be free */
#define CHANGE_BYTES 192		/* that a queued row takes beside its tuples */
#define LEAST_MEMORY (16 * 1024)	/* kB, however low mlcache.relay_work_mem
									 * is */
#define MOST_EXTRA_BYTES (48 * 1024 * 1024) /* queued past the limit */
#define MOST_COST 1500000		/* 250,000 removals, or 60,000 values */

typedef struct LargeTable
{
	Oid			table;			/* hash key */
	int64		rows;
	Size		bytes;
	TransactionId cut_in;		/* invalid: its rows are queued */
} LargeTable;

typedef struct LargeFile
{
	MlcRelFile	file;			/* hash key */
	LargeTable *table;			/* that its rows count for, or NULL */
	LargeTable *owner;			/* whose TOAST it holds, or NULL */
	bool		witnessed;
	uint32		ninvalidations; /* of the top transaction, at that time */
} LargeFile;

typedef struct LargeTally
{
	TransactionId xid;
	MemoryContext context;
	HTAB	   *tables;
	HTAB	   *files;
	int64		rows;			/* of the tables that are not cut off */
	Size		bytes;			/* that a replay may read back at once */
	int			ncut;
	int64		cost;			/* of all its rows */
	Size		size;			/* of its queue in memory, at the last row */
	Size		extra_bytes;	/* by which that has grown past the limit */
	MlcRelFile	catalog;		/* the last one that it has written to */
} LargeTally;

int			mlc_large_cdn_backlog = 0;

static List *tallies = NIL;

/* The limit halves, since the rows that were queued before a cut still cost time. */
int
mlc_large_limit(int purges)
{
	int			limit = Max(mlc_purge_threshold >> Min(purges, 30), Min(mlc_purge_threshold, FEW_ROWS));

	return Max(limit, mlc_large_cdn_backlog);
}

int
mlc_large_cost(const MlcRule *rule)
{
	if (rule->tag != NULL || mlc_rule_is_indirect(rule))
		return MLC_COST_DEAREST;
	if (rule->action == MLC_OP_INVALIDATE)
		return MLC_COST_REMOVAL;
	return mlc_event_has_value(rule->action) ? MLC_COST_VALUE : MLC_COST_DEAREST;
}

/*
 * A purge loses the entries of unchanged rows, and nobody knows what those cost to load.  So the
 * default threshold gives way, up to what takes about half a second (test/bench/threshold.py).
 */
bool
mlc_large_may_go_on(int64 cost)
{
	return cost <= MOST_COST && !mlc_guc_purge_threshold_is_set();
}

Size
mlc_large_queue_limit(void)
{
	return (Size) Max(mlc_relay_work_mem, LEAST_MEMORY) * 1024 / 2;
}

Size
mlc_large_row_limit(void)
{
	return mlc_large_queue_limit() / 2;
}

static LargeTally *
find_tally(TransactionId xid)
{
	foreach_ptr(LargeTally, tally, tallies)
	{
		if (tally->xid == xid)
			return tally;
	}
	return NULL;
}

static LargeTally *
make_tally(TransactionId xid)
{
	MemoryContext old = MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "mlcache large transaction",
																	ALLOCSET_SMALL_SIZES));
	LargeTally *tally = palloc0(sizeof(LargeTally));

	tally->xid = xid;
	tally->context = CurrentMemoryContext;
	tally->tables = mlc_hash_create(CurrentMemoryContext, "mlcache tally", 16, sizeof(Oid), sizeof(LargeTable));
	tally->files = mlc_hash_create(CurrentMemoryContext, "mlcache tally", 16, sizeof(MlcRelFile), sizeof(LargeFile));
	MemoryContextSwitchTo(TopMemoryContext);
	tallies = lcons(tally, tallies);
	MemoryContextSwitchTo(old);
	return tally;
}

static LargeTally *
need_tally(TransactionId xid)
{
	LargeTally *tally = find_tally(xid);

	return tally ? tally : make_tally(xid);
}

/* What the record adds to the bytes that a replay may read back at once. */
static Size
charge_of(const MlcLargeRecord *record)
{
	if (record->xid != record->txn->xid)
		return record->bytes + record->chunk_bytes + (Size) record->rows * CHANGE_BYTES;
	return record->bytes > (Size) record->rows * NARROW ? record->bytes : 0;
}

/* NULL while the transaction is small.  Until then its private pointer is the count. */
static LargeTally *
tally_for(const MlcLargeRecord *record)
{
	uintptr_t	rows = (uintptr_t) record->txn->output_plugin_private;

	if (likely(rows < FEW_ROWS && charge_of(record) <= NARROW && !record->is_stand_in))
	{
		record->txn->output_plugin_private = DatumGetPointer(rows + record->rows);
		return NULL;
	}
	return need_tally(record->txn->xid);
}

static void
cut_off(LargeTally *tally, LargeTable *table, TransactionId xid)
{
	tally->rows -= table->rows;
	tally->ncut++;
	table->rows = 0;
	table->bytes = 0;
	table->cut_in = xid;
}

static LargeTable *
find_largest(LargeTally *tally, LargeTable *largest, bool by_bytes)
{
	HASH_SEQ_STATUS status;
	LargeTable *table;

	hash_seq_init(&status, tally->tables);
	while ((table = hash_seq_search(&status)) != NULL)
		if (by_bytes ? table->bytes > largest->bytes : table->rows > largest->rows)
			largest = table;
	return largest;
}

static bool
is_cut(const LargeTable *table)
{
	return table && TransactionIdIsValid(table->cut_in);
}

static LargeFile *
enter_file(LargeTally *tally, MlcRelFile key)
{
	bool		found;
	LargeFile  *file = hash_search(tally->files, &key, HASH_ENTER, &found);

	if (!found)
	{
		file->table = file->owner = NULL;
		file->witnessed = false;
	}
	return file;
}

/* Counts the record's cost.  Must a table be cut off now? */
static bool
is_too_large(LargeTally *tally, const MlcLargeRecord *record)
{
	Size		size_before = tally->size;

	tally->size = record->txn->total_size;
	tally->cost += (int64) record->cost * record->rows;
	if (tally->rows <= mlc_large_limit(tally->ncut))
		return false;

	/* Wide rows spill to disk, and are read back even if a purge follows. */
	if (tally->size > size_before)
		tally->extra_bytes += tally->size - size_before;
	return tally->extra_bytes > MOST_EXTRA_BYTES || !mlc_large_may_go_on(tally->cost);
}

/* What was queued before a cut stays, so each cut leaves the other tables half of a reserve. */
static bool
is_too_heavy(const LargeTally *tally, Size charge)
{
	Size		limit = mlc_large_queue_limit();

	return charge > 0 && tally->bytes + charge > limit + limit / 4 - (limit / 4 >> Min(tally->ncut, 30)) &&
		!MLC_FAULT_SKIP("large-bytes");
}

/* A file stays with its first table, or the plugin might not hear of a cut. */
static LargeFile *
count(LargeTally *tally, const MlcLargeRecord *record)
{
	LargeFile  *file = enter_file(tally, record->file);
	Size		charge = charge_of(record);

	if (file->table == NULL)
	{
		bool		found;

		file->table = hash_search(tally->tables, &record->table, HASH_ENTER, &found);
		if (!found)
		{
			file->table->rows = 0;
			file->table->bytes = 0;
			file->table->cut_in = InvalidTransactionId;
		}
	}
	if (is_cut(file->table))
		return file;
	file->table->bytes += charge;
	if (record->is_stand_in)
		cut_off(tally, file->table, record->xid);
	while (!is_cut(file->table) && is_too_heavy(tally, charge))
		cut_off(tally, find_largest(tally, file->table, true), record->xid);
	if (is_cut(file->table))
		return file;
	tally->bytes += charge;
	if (record->any_number)
		return file;
	file->table->rows += record->rows;
	tally->rows += record->rows;
	if (is_too_large(tally, record))
		cut_off(tally, find_largest(tally, file->table, false), record->xid);
	return file;
}

MlcLargeVerdict
mlc_large_judge(const MlcLargeRecord *record)
{
	LargeTally *tally = tally_for(record);
	LargeFile  *file;

	if (likely(tally == NULL) || memcmp(&tally->catalog, &record->file, sizeof(MlcRelFile)) == 0)
		return MLC_LARGE_QUEUE;
	file = count(tally, record);
	if (!is_cut(file->table))
		return MLC_LARGE_QUEUE;
	if (record->toast)
		enter_file(tally, *record->toast)->owner = file->table;
	if (file->witnessed && file->ninvalidations == record->txn->ninvalidations)
		return MLC_LARGE_DROP;
	file->witnessed = true;
	file->ninvalidations = record->txn->ninvalidations;
	return MLC_LARGE_WITNESS;
}

static LargeFile *
find_file(const ReorderBufferTXN *txn, MlcRelFile file)
{
	LargeTally *tally = find_tally(txn->xid);

	return tally ? hash_search(tally->files, &file, HASH_FIND, NULL) : NULL;
}

bool
mlc_large_drops_chunks(const ReorderBufferTXN *txn, MlcRelFile toast)
{
	LargeFile  *file = find_file(txn, toast);

	return file && is_cut(file->owner);
}

void
mlc_large_note_catalog(const ReorderBufferTXN *txn, MlcRelFile file)
{
	need_tally(txn->xid)->catalog = file;
}

bool
mlc_large_lacks_rows(const ReorderBufferTXN *txn, MlcRelFile file)
{
	LargeFile  *found = find_file(txn, file);

	return found && is_cut(found->table);
}

/*
 * Whatever was dropped since the cut is rolled back with its subtransaction, since
 * all that ran meanwhile was a part of that.
 */
static void
undo_cuts(LargeTally *tally, TransactionId aborted)
{
	HASH_SEQ_STATUS status;
	LargeTable *table;

	hash_seq_init(&status, tally->tables);
	while ((table = hash_seq_search(&status)) != NULL)
	{
		if (table->cut_in != aborted)
			continue;
		table->cut_in = InvalidTransactionId;
		tally->ncut--;
	}
}

void
mlc_large_end(TransactionId xid, bool committed)
{
	ListCell   *lc;

	foreach(lc, tallies)
	{
		LargeTally *tally = lfirst(lc);

		if (tally->xid == xid)
		{
			tallies = foreach_delete_current(tallies, lc);
			MemoryContextDelete(tally->context);
		}
		else if (!committed && tally->ncut > 0)
			undo_cuts(tally, xid);
	}
}

void
mlc_large_forget(TransactionId oldest)
{
	ListCell   *lc;

	foreach(lc, tallies)
	{
		LargeTally *tally = lfirst(lc);

		if (TransactionIdIsValid(oldest) && !TransactionIdPrecedes(tally->xid, oldest))
			continue;
		tallies = foreach_delete_current(tallies, lc);
		MemoryContextDelete(tally->context);
	}
}
