/*-------------------------------------------------------------------------
 *
 * writeback/site/seal.c
 *	  Turns the outbox into this site's next batch.
 *
 * The outbox and the rows are read with one snapshot, so a batch holds whole
 * transactions.  Entries are sorted by row, and those of a row become one change.  A
 * large batch goes out in parts, so that neither end holds it in memory.
 *
 * Part 0 gets the rows of small transactions.  The other sites lock it last, so the
 * writers of those rows do not wait for a large one (writeback/site/apply.c).  Batches of
 * their own would break causal order: a row is read only in its last state, which ties the
 * transactions before the large one to those after it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "writeback/merge/flush.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "writeback/site/busy.h"
#include "writeback/site/bytes.h"
#include "writeback/site/convert.h"
#include "writeback/site/judge.h"
#include "writeback/site/leftover.h"
#include "writeback/site/loss.h"
#include "writeback/site/outbox.h"
#include "writeback/site/pages.h"
#include "writeback/site/seal.h"
#include "writeback/site/store.h"
#include "writeback/site/sum.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define PART_ROWS 5000
#define PART_BYTES (1024 * 1024)

/* See modest_transactions(). */
#define MODEST_ENTRIES 500

/* A site that only confirms seals once a second, so this outlasts mlcache.site_grace. */
#define SKIPPED_BATCHES 1000

typedef struct ColumnSummary
{
	int64		assigned_at;	/* 0: it was not */
	char	   *added;
	char	   *filled;			/* the part of that which a migration added */
	int64		filled_at;
	bool		restated;
} ColumnSummary;

/* All entries of one row. */
typedef struct RowSummary
{
	MlcSiteRow *row;
	bool		changed;		/* there is more than restatements */
	bool		restated;		/* as a whole */
	int64		small;			/* entries of small transactions */
	int			balance;		/* inserts less deletes */
	char		arrival;		/* the event by which it came, or 0 */
	int64		arrived_at;
	int64		deleted_at;
	char	   *tombstone;
	ColumnSummary *columns;
} RowSummary;

/* A part that is being filled. */
typedef struct SealPart
{
	MlcSiteWire wire;
	int			rows;
} SealPart;

typedef struct Sealing
{
	MlcSiteSource source;
	const MlcSiteSource *incoming;	/* see mlc_seal_while_merging() */
	List	   *modest;			/* large transactions that count as small */
	SealPart	last;			/* part 0, whose directory is the batch's */
	SealPart	other;
	SealPart   *part;			/* the one that takes the present row */
	int64		rows;
	int64		parts;
	bool		careful;		/* each row is read in a subtransaction */
} Sealing;

typedef void (*RowVisitor) (RowSummary *summary, Sealing *sealing);

/* A change in the making. */
typedef struct SealDraft
{
	RowSummary *summary;
	MlcSiteChange change;
} SealDraft;

int64		mlc_seal_taken = 0;

/* ---- reading the outbox ---- */

/* Replaces a string of a summary, so that a hot row takes no more memory than others. */
static void
keep(RowSummary *summary, char **place, const char *string)
{
	char	   *copy = MemoryContextStrdup(GetMemoryChunkContext(summary), string);

	if (*place)
		pfree(*place);
	*place = copy;
}

static void
add_update(RowSummary *summary, bool fills, int64 stamp, StringInfo detail)
{
	while (detail->cursor < detail->len)
	{
		MlcSiteColumn *column = mlc_site_table_column(summary->row->table, mlc_bytes_name(detail));
		const char *amount = mlc_bytes_string(detail);
		ColumnSummary *written;

		if (column == NULL)
			continue;
		written = &summary->columns[column->number];
		amount = mlc_convert_amount(summary->row->table, column, mlc_convert_version_at(column, stamp), amount);
		if (amount == NULL || !mlc_sum_fits(column->merge.type, amount) ||
			(fills && column->merge.how != MLC_MERGE_SUM))
		{
			written->assigned_at = Max(written->assigned_at, stamp);
			continue;
		}
		keep(summary, &written->added, mlc_sum_add(written->added, amount));
		if (fills)
		{
			keep(summary, &written->filled, mlc_sum_add(written->filled, amount));
			written->filled_at = Max(written->filled_at, stamp);
		}
	}
}

static void
add_restatement(RowSummary *summary, const char *name)
{
	MlcSiteColumn *column = name ? mlc_site_table_column(summary->row->table, name) : NULL;

	summary->restated |= name == NULL;
	if (column)
		summary->columns[column->number].restated = true;
}

static void
add_entry(RowSummary *summary, char event, int64 stamp, StringInfo detail)
{
	summary->changed |= event != MLC_OUTBOX_RESTATE;
	if (event == MLC_OUTBOX_RESTATE)
		add_restatement(summary, mlc_bytes_string(detail));
	else if (event == MLC_OUTBOX_UPDATE || event == MLC_OUTBOX_FILL)
		add_update(summary, event == MLC_OUTBOX_FILL, stamp, detail);
	else if (event == MLC_OUTBOX_DELETE)
	{
		summary->balance--;
		if (stamp > summary->deleted_at)
			keep(summary, &summary->tombstone, mlc_bytes_name(detail));
		summary->deleted_at = Max(summary->deleted_at, stamp);
	}
	else
	{
		summary->balance += event != MLC_OUTBOX_SEND;
		summary->arrival = summary->arrival || event == MLC_OUTBOX_SEND ? MLC_OUTBOX_INSERT : event;
		summary->arrived_at = Max(summary->arrived_at, stamp);
	}
}

static void
lock_table(Oid relid, const Sealing *sealing)
{
	MlcSiteTable *table = mlc_merge_table_committed(0, relid) ? mlc_site_table_open(relid) : NULL;
	const char *name = get_rel_name(relid);

	if (table)
		(void) find_all_inheritors(relid, AccessShareLock, NULL);
	if (table && sealing)
		mlc_leftover_rekey(table, sealing->source.origin);
	else if (name && sealing)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_CHANGE_NOT_SENT, name, "The table was detached before one of its changes had been queued for the other sites.",
								  "If it is to stay shared, attach it again. It is then compared with the other sites.");
}

/*
 * Pushes a snapshot that was taken while the tables of all its entries were locked.
 * An earlier one would find a table empty that has been rewritten or truncated.
 */
static void
push_snapshot(const Sealing *sealing)
{
	List	   *locked = NIL;

	for (;;)
	{
		int			before = list_length(locked);
		SPITupleTable *tables;

		CommandCounterIncrement();
		PushCopiedSnapshot(GetLatestSnapshot());
		tables = mlc_site_query("SELECT DISTINCT relation FROM " MLC_OUTBOX_IN_USE, "t", mlc_pages_in_use());
		for (uint64 i = 0; i < tables->numvals; i++)
			locked = list_append_unique_oid(locked, DatumGetObjectId(mlc_site_field(tables, i, 0)));
		if (list_length(locked) == before)
			return;
		for (int i = before; i < list_length(locked); i++)
			lock_table(list_nth_oid(locked, i), sealing);
		PopActiveSnapshot();
	}
}

typedef struct OutboxWalk
{
	RowVisitor	visit;
	Sealing    *sealing;
	MemoryContext row_context;
	RowSummary *summary;		/* of the row whose entries are being read */
} OutboxWalk;

static void
end_row(OutboxWalk *walk)
{
	MemoryContext old = MemoryContextSwitchTo(walk->row_context);

	if (walk->summary)
		walk->visit(walk->summary, walk->sealing);
	walk->summary = NULL;
	MemoryContextSwitchTo(old);
	MemoryContextReset(walk->row_context);
}

static void
take_entry(OutboxWalk *walk, SPITupleTable *entries, uint64 i)
{
	MlcSiteTable *table = mlc_site_table_open(DatumGetObjectId(mlc_site_field(entries, i, 1)));
	Datum		key = mlc_site_field(entries, i, 2);
	Datum		event = mlc_site_field(entries, i, 3);

	if (table == NULL)
		return;
	if (walk->summary == NULL || walk->summary->row->table != table ||
		!mlc_bytes_equal(walk->summary->row->key, mlc_bytes_of(key)))
	{
		MemoryContext old;

		end_row(walk);
		old = MemoryContextSwitchTo(walk->row_context);
		walk->summary = palloc0(sizeof(RowSummary));
		walk->summary->row = mlc_site_row_make(table, mlc_bytes_of(key));
		walk->summary->columns = palloc0(table->ncolumns * sizeof(ColumnSummary));
		MemoryContextSwitchTo(old);
	}
	walk->summary->small += mlc_outbox_event(event) == DatumGetChar(event) ||
		(walk->sealing && list_member_int(walk->sealing->modest, DatumGetInt32(mlc_site_field(entries, i, 6))));
	add_entry(walk->summary, mlc_outbox_event(event),
			  DatumGetInt64(mlc_site_field(entries, i, 4)), mlc_bytes_of(mlc_site_field(entries, i, 5)));
}

/* Removes the entries that meet a condition, and visits each of their rows.  Pops push_snapshot()'s. */
static void
drain(const char *condition, RowVisitor visit, Sealing *sealing)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache outbox entry", ALLOCSET_DEFAULT_SIZES);
	OutboxWalk	walk = {.visit = visit,.sealing = sealing};
	Relation	outbox = table_open(mlc_merge_relid("site_outbox"), RowExclusiveLock);
	Oid			type = TEXTOID;
	Datum		ranges;
	Portal		cursor;
	uint64		count;

	walk.row_context = AllocSetContextCreate(outer, "mlcache outbox row", ALLOCSET_DEFAULT_SIZES);
	ranges = CStringGetTextDatum(mlc_pages_in_use());
	cursor = SPI_cursor_open_with_args(NULL, psprintf("SELECT ctid, relation, key, event, stamp, detail, xmin"
													  " FROM " MLC_OUTBOX_IN_USE " WHERE %s ORDER BY 2, 3", condition),
									   1, &type, &ranges, NULL, true, CURSOR_OPT_NO_SCROLL);
	do
	{
		SPITupleTable *entries;

		SPI_cursor_fetch(cursor, true, 1000);
		entries = SPI_tuptable;
		count = SPI_processed;
		mlc_seal_taken += count;
		MemoryContextSwitchTo(context);
		for (uint64 i = 0; i < count; i++)
		{
			take_entry(&walk, entries, i);
			simple_heap_delete(outbox, (ItemPointer) DatumGetPointer(mlc_site_field(entries, i, 0)));
			MemoryContextReset(context);
		}
		SPI_freetuptable(entries);
	} while (count > 0);
	MemoryContextSwitchTo(outer);
	end_row(&walk);
	mlc_site_table_become(NULL);
	SPI_cursor_close(cursor);
	PopActiveSnapshot();
	table_close(outbox, NoLock);
}

/* ---- making changes ---- */

static MlcSiteVerb
verb_of(const MlcSiteColumn *column)
{
	MlcMergeHow how = column->merge.how;

	return how == MLC_MERGE_GREATEST ? MLC_SITE_GREATEST : how == MLC_MERGE_LEAST ? MLC_SITE_LEAST :
		how == MLC_MERGE_UNION ? MLC_SITE_UNION : MLC_SITE_SET;
}

static void
add_amount(MlcSiteChange *change, MlcSiteRow *row, MlcSiteColumn *column, const char *amount)
{
	if (amount == NULL)
		return;
	mlc_site_change_add_step(change, column, MLC_SITE_ADD, 0, amount);

	/* 1.50 and 0.50 make 2.00, but 2 may have been written. */
	if (column->merge.type == NUMERICOID && column->merge.typmod < 0 && strchr(amount, '.'))
		mlc_site_change_add_step(change, column, MLC_SITE_SPELL, 0, mlc_site_row_stored(row, column));
}

static void
add_upserted(MlcSiteChange *change, RowSummary *summary, MlcSiteColumn *column)
{
	const char *value = mlc_site_row_stored(summary->row, column);
	const char *usual = mlc_site_table_constant(change->table, column);
	const char *added = summary->columns[column->number].added;
	bool		is_usual = mlc_site_same(value, usual);
	const char *base;

	if (column->merge.how != MLC_MERGE_SUM || !mlc_sum_is_finite(value) || !mlc_sum_is_finite(usual))
	{
		mlc_site_change_add_step(change, column, verb_of(column), is_usual ? 0 : summary->arrived_at, value);
		return;
	}
	value = mlc_sum_amount(column->merge.type, value);
	if (summary->arrival == MLC_OUTBOX_UPSERT && value)
	{
		base = mlc_sum_amount(column->merge.type, usual);
		added = is_usual ? NULL : mlc_sum_subtract(value, base);
	}
	else
		base = mlc_sum_subtract(value, added);
	mlc_site_change_add_step(change, column, MLC_SITE_BASE,
							 summary->arrival == MLC_OUTBOX_UPSERT || is_usual ? 0 : summary->arrived_at, base);
	add_amount(change, summary->row, column, added);
}

static bool
is_unwritten(const MlcSiteCell *cell)
{
	return cell->marks == NIL && !mlc_site_cell_is_pending(cell);
}

/*
 * A migration has filled a new sum, and no write of another site to it is known.  They
 * may run the same migration, so the amount goes as a base, of which only one counts.
 * The first step says what that is measured from.
 */
static void
add_filled(MlcSiteChange *change, MlcSiteRow *row, MlcSiteColumn *column, const ColumnSummary *written)
{
	const char *usual = mlc_sum_amount(column->merge.type, mlc_site_table_constant(row->table, column));

	if (!mlc_sum_is_finite(usual))
		usual = NULL;
	mlc_site_change_add_step(change, column, MLC_SITE_BASE, 0, usual);
	mlc_site_change_add_step(change, column, MLC_SITE_BASE, written->filled_at, mlc_sum_add(usual, written->filled));
	add_amount(change, row, column, mlc_sum_subtract(written->added, written->filled));
}

/*
 * Has the migration written just what it wrote at another site?  Then it is not meant to
 * undo what was added there since.  A filling that left the default has no mark.
 */
static bool
repeats_filling(MlcSiteRow *row, MlcSiteColumn *column, const ColumnSummary *written)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, NULL, column);
	MlcSiteMark *base = mlc_judge_mark(cell, MLC_SITE_BASE);
	const char *stored = mlc_sum_amount(column->merge.type, mlc_site_row_stored(row, column));
	const char *ours = mlc_sum_subtract(stored, mlc_sum_subtract(written->added, written->filled));
	const char *theirs = base ? base->value : mlc_sum_amount(column->merge.type, mlc_site_table_constant(row->table, column));

	return !row->fresh && !mlc_site_cell_is_pending(cell) && mlc_judge_mark(cell, MLC_SITE_SET) == NULL &&
		mlc_sum_equal(ours, theirs);
}

/* Sends the rest, and has the flusher take the filling back here. */
static void
drop_filled(MlcSiteChange *change, MlcSiteRow *row, MlcSiteColumn *column, const ColumnSummary *written)
{
	mlc_site_row_cell(row, NULL, column)->added = mlc_sum_subtract(NULL, written->filled);
	row->due = true;
	add_amount(change, row, column, mlc_sum_subtract(written->added, written->filled));
}

static void
add_steps(MlcSiteChange *change, RowSummary *summary)
{
	for (int i = change->table->nkeys; i < change->table->ncolumns; i++)
	{
		MlcSiteColumn *column = &change->table->columns[i];
		ColumnSummary *written = &summary->columns[i];

		if (change->kind == MLC_SITE_INSERT)
			mlc_site_change_add_step(change, column, MLC_SITE_SET, 0, mlc_site_row_stored(summary->row, column));
		else if (written->assigned_at)
			mlc_site_change_add_step(change, column, verb_of(column), written->assigned_at,
									 mlc_site_row_stored(summary->row, column));
		else if (change->kind == MLC_SITE_UPSERT)
			add_upserted(change, summary, column);
		else if (written->filled && is_unwritten(mlc_site_row_cell(summary->row, NULL, column)))
			add_filled(change, summary->row, column, written);
		else if (written->filled && repeats_filling(summary->row, column, written))
			drop_filled(change, summary->row, column, written);
		else
			add_amount(change, summary->row, column, written->added);
	}
}

static void
read_row(void *row)
{
	mlc_site_store_read(row);
}

/*
 * False: DDL has made the key invalid since it was noted.  That stops no other row.  After any
 * other error the change is good, so it is sent or stays in the outbox.
 */
static bool
find_row(MlcSiteRow *row, bool careful)
{
	ErrorData  *error = NULL;

	mlc_site_table_become(row->table);
	if (careful)
		error = mlc_site_attempt(read_row, row);
	else
		read_row(row);
	if (error == NULL)
		return true;
	if (!mlc_site_store_is_bad_key(error->sqlerrcode))
		ReThrowError(error);
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_CHANGE_NOT_SENT, row->table->name,
							  "The table's key was altered before one of its changes had been queued for the other sites.",
							  "Compare the table with the other sites. mlcache.site_send() sends all of its rows.");
	return false;
}

static void
add_values(MlcSiteChange *change, MlcSiteRow *row, const Bitmapset *columns)
{
	for (int i = -1; (i = bms_next_member(columns, i)) >= 0;)
	{
		MlcSiteColumn *column = &row->table->columns[i];
		const char *value = mlc_site_row_value(row, mlc_site_row_cell(row, NULL, column));

		if (value != mlc_bytes_unknown)
			mlc_site_change_add_step(change, column, MLC_SITE_SPELL, 0, value);
	}
}

/* A small value can have a huge text, which shows only now. */
static void
require_sendable(const MlcSiteChange *change)
{
	int64		size = 0;

	for (int i = 0; i < list_length(change->steps); i++)
	{
		MlcSiteStep *step = list_nth(change->steps, i);

		if (step->value == mlc_bytes_unknown)
			ereport(ERROR,
					(errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
					 errmsg("the changes of column \"%s\" cannot be added up", step->name)));
		size += step->value ? strlen(step->value) : 0;
	}
	mlc_site_row_limit_size(change->table, size);
}

/* Gives the change its steps, or raises an error if they cannot be sent. */
static void
draft_steps(void *argument)
{
	SealDraft  *draft = argument;
	MlcSiteChange *change = &draft->change;
	MlcSiteRow *row = draft->summary->row;
	Bitmapset  *columns = NULL;

	for (int i = row->table->nkeys; i < row->table->ncolumns; i++)
	{
		ColumnSummary *written = &draft->summary->columns[i];

		if (change->kind == MLC_SITE_UPDATE ? written->assigned_at != 0 :
			change->kind != MLC_SITE_COLUMNS || written->restated)
			columns = bms_add_member(columns, i);
	}
	if (columns)
		mlc_site_row_require_size(row, columns);
	if (change->kind < MLC_SITE_DELETE)
		add_steps(change, draft->summary);
	else
		add_values(change, row, columns);
	require_sendable(change);
}

/* False: the values cannot be sent.  That is listed, and stops no other row. */
static bool
complete(SealDraft *draft, const Sealing *sealing)
{
	MlcSiteRow *row = draft->summary->row;
	ErrorData  *error = NULL;

	mlc_site_table_become(row->table);
	if (sealing->careful)
		error = mlc_site_attempt(draft_steps, draft);
	else
		draft_steps(draft);
	if (error == NULL)
		return true;
	row->origin = sealing->source.origin;
	row->sqlstate = error->sqlerrcode;
	row->error = error->message;
	mlc_loss_record_unsent(row);
	return false;
}

static void
put_change(const MlcSiteChange *change, Sealing *sealing)
{
	SealPart   *part = sealing->part;

	part->wire.directory = sealing->last.wire.directory;
	mlc_site_wire_put(&part->wire, change);
	sealing->last.wire.directory = part->wire.directory;
	part->rows++;
	sealing->rows++;
}

static void
seal_change(RowSummary *summary, Sealing *sealing)
{
	MlcSiteRow *row = summary->row;
	SealDraft	draft = {summary, {.table = row->table,.key = row->key}};
	MlcSiteChange *change = &draft.change;

	if (row->stored == NULL && summary->balance >= 0)
		return;					/* it came and went */
	if (summary->deleted_at || summary->arrival == MLC_OUTBOX_INSERT)
	{
		change->kind = row->stored ? MLC_SITE_INSERT : MLC_SITE_DELETE;
		change->stamp = Max(summary->arrived_at, summary->deleted_at);
	}
	else
		change->kind = summary->arrival ? MLC_SITE_UPSERT : MLC_SITE_UPDATE;
	if (row->stored && !complete(&draft, sealing))
		return;
	if (mlc_judge_local(row, &sealing->source, change))
	{
		row->tombstone = row->stored ? NULL : summary->tombstone;
		put_change(change, sealing);
	}
	mlc_loss_record(row);
	mlc_site_row_remember(row, sealing->source.number);
}

static void
seal_restatement(RowSummary *summary, Sealing *sealing)
{
	MlcSiteRow *row = summary->row;
	SealDraft	draft = {summary, {.table = row->table,.key = row->key}};
	bool		wanted = summary->restated;

	for (int i = 0; row->exists && i < row->table->ncolumns; i++)
		wanted |= summary->columns[i].restated;
	draft.change.kind = !summary->restated ? MLC_SITE_COLUMNS : row->exists ? MLC_SITE_PRESENT : MLC_SITE_ABSENT;
	if (wanted && (!row->exists || complete(&draft, sealing)))
		put_change(&draft.change, sealing);
}

/* Half of part 0 is kept for rows with several entries, which other sites most likely write too. */
static bool
belongs_in_last_part(const RowSummary *summary, const SealPart *last)
{
	if (summary->small == 0)
		return false;
	if (summary->small == 1)
		return last->rows < PART_ROWS / 2 && last->wire.part.len < PART_BYTES / 2;
	return last->rows < PART_ROWS && last->wire.part.len < PART_BYTES;
}

static void
end_other_part(Sealing *sealing)
{
	mlc_site_table_become(NULL);
	(void) mlc_site_query("INSERT INTO mlcache.site_batch (origin, number, part, changes) VALUES ($1, $2, $3, $4)",
						  "tiib", sealing->source.origin, sealing->source.number, sealing->parts++,
						  mlc_site_wire_end_part(&sealing->other.wire));
	sealing->other.rows = 0;
}

static bool
is_mark_of(const MlcSiteMark *mark, const MlcSiteSource *batch)
{
	return mark && mark->number == batch->number && strcmp(mark->origin, batch->origin) == 0;
}

/* A missing row has no lock, so it can be inserted here after the batch was merged into its stamps. */
static void
require_unmerged(const MlcSiteRow *row, const MlcSiteSource *incoming)
{
	bool		merged = is_mark_of(row->mark, incoming);

	foreach_ptr(MlcSiteCell, cell, row->cells)
	{
		for (int i = 0; i < list_length(cell->marks); i++)
			merged |= is_mark_of(list_nth(cell->marks, i), incoming);
	}
	if (merged)
		mlc_seal_refuse_merge();
}

static void
seal_row(RowSummary *summary, Sealing *sealing)
{
	if (!find_row(summary->row, sealing->careful))
		return;
	mlc_site_row_recall(summary->row);
	if (sealing->incoming)
		require_unmerged(summary->row, sealing->incoming);
	if (summary->changed && summary->small > 0)
		mlc_busy_note(summary->row->table->relid, summary->row->key, summary->small);
	sealing->part = belongs_in_last_part(summary, &sealing->last) ? &sealing->last : &sealing->other;
	if (summary->changed)
		seal_change(summary, sealing);
	if (summary->row->error == NULL)
		seal_restatement(summary, sealing);
	if (sealing->other.rows >= PART_ROWS || sealing->other.wire.part.len > PART_BYTES)
		end_other_part(sealing);
}

void
mlc_seal_refuse_merge(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("a row was written here while a change of another site was applied to it")));
}

static bool
has_entries(bool with_restatements)
{
	return mlc_site_query("SELECT FROM " MLC_OUTBOX_IN_USE " WHERE event <> 'r' OR $2 = 1 LIMIT 1",
						  "ti", mlc_pages_in_use(), (int64) with_restatements)->numvals > 0;
}

/*
 * The smallest of the large transactions, as far as they have MODEST_ENTRIES together.  Each has
 * letters of both cases, unlike the later subtransactions of an import.
 */
static List *
modest_transactions(void)
{
	SPITupleTable *found = mlc_site_query("SELECT xmin FROM (SELECT xmin, sum(count(*)) OVER (ORDER BY count(*) ROWS UNBOUNDED PRECEDING)"
										  " FROM " MLC_OUTBOX_IN_USE " GROUP BY xmin"
										  " HAVING bool_or(event < 'a') AND bool_or(event >= 'a')) t WHERE sum <= $2",
										  "ti", mlc_pages_in_use(), (int64) MODEST_ENTRIES);
	List	   *xids = NIL;

	for (uint64 i = 0; i < found->numvals; i++)
		xids = lappend_int(xids, DatumGetInt32(mlc_site_field(found, i, 0)));
	return xids;
}

static int64
seal(MlcSiteSelf *self, const MlcSiteSource *incoming)
{
	static bool failed = false; /* an error leaves it true */
	Sealing		sealing = {.source = {self->id, self->next, NIL, true},.incoming = incoming,.parts = 1,.careful = failed};

	/* A restatement would tell of changes that the vector does not name yet. */
	bool		restates = incoming == NULL;

	sealing.last.wire.context = sealing.other.wire.context = CurrentMemoryContext;
	if (has_entries(restates))
	{
		push_snapshot(&sealing);
		sealing.modest = modest_transactions();
		failed = true;
		drain(restates ? "true" : "event <> 'r'", seal_row, &sealing);
	}
	failed = false;
	if (sealing.rows == 0 && !self->must_speak)
		return 0;
	if (sealing.other.rows > 0)
		end_other_part(&sealing);
	(void) mlc_site_query("SELECT mlcache.site_publish($1, $2, $3, $4, $5)", "iiibb",
						  mlc_flush_stamp(), sealing.parts, sealing.rows,
						  mlc_site_wire_directory(&sealing.last.wire), mlc_site_wire_end_part(&sealing.last.wire));
	if (sealing.rows > 0)
		mlc_site_fault("site-sealed");
	self->next++;
	self->must_speak = false;
	return sealing.rows;
}

int64
mlc_seal(MlcSiteSelf *self)
{
	return seal(self, NULL);
}

void
mlc_seal_while_merging(MlcSiteSelf *self, const MlcSiteSource *incoming)
{
	self->must_speak = true;
	(void) seal(self, incoming);
}

void
mlc_seal_skip(MlcSiteSelf *self)
{
	MlcSiteWire wire = {.context = CurrentMemoryContext};

	if (self->next == 1 || mlc_site_query("SELECT FROM mlcache.site_peer WHERE state = 'member'", "")->numvals < 2)
		return;
	(void) mlc_site_query("INSERT INTO mlcache.site_batch"
						  " (origin, number, part, changes, parts, rows, directory, vector, clock, previous, sealed_at, urge)"
						  " SELECT id, number + i, 0, $3, 1, 0, $4,"
						  " (SELECT jsonb_object_agg(id, number) FROM mlcache.site_peer WHERE number > 0), clock, clock, now(), 0"
						  " FROM mlcache.site_peer, generate_series(1, $2) i WHERE id = $1", "tibb",
						  self->id, (int64) SKIPPED_BATCHES, mlc_site_wire_end_part(&wire), mlc_site_wire_directory(&wire));
	(void) mlc_site_query("UPDATE mlcache.site_peer SET number = number + $2 WHERE id = $1", "ti",
						  self->id, (int64) SKIPPED_BATCHES);
	self->next += SKIPPED_BATCHES;
}

static void
disown_row(RowSummary *summary, Sealing *unused)
{
	MlcSiteRow *row = summary->row;

	mlc_site_store_lock(list_make1(row));
	if (summary->balance > 0)
		row->exists = false;
	for (int i = 0; !summary->deleted_at && i < row->table->ncolumns; i++)
		if (!summary->columns[i].assigned_at)
			mlc_site_row_cell(row, NULL, &row->table->columns[i])->added =
				mlc_sum_subtract(NULL, summary->columns[i].added);
	(void) mlc_site_store_write(list_make1(row));
	if (row->error)
		ereport(ERROR,
				(errcode(row->sqlstate),
				 errmsg("could not undo an unsent change of table %s: %s", row->table->name, row->error),
				 errhint("Restore this site from a newer copy.")));
}

static void
disown(void *unused)
{
	push_snapshot(NULL);
	drain("place <> mlcache.site_place()", disown_row, NULL);
}

void
mlc_seal_disown(void)
{
	mlc_outbox_bypass(disown, NULL);
}
