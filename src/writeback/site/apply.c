/*-------------------------------------------------------------------------
 *
 * writeback/site/apply.c
 *	  Applies the batches of other sites.
 *
 * A write of ours counts as having seen what was applied when it was sealed.  For that to
 * be true, no write to a row may lie unsealed when another site's change reaches the
 * row.  The flusher has just sealed, in a transaction that held no row.  So the rows are
 * locked, the writes that have slipped in are sealed, and then the changes are merged.
 * A missing row cannot be locked: if somebody has inserted it meanwhile, the outbox shows
 * that afterwards, and everything is done again.
 *
 * Small batches are merged in memory, and each row is written once.  Of a large batch, part 0
 * has the rows of the small transactions.  It is locked when all other parts are written, and
 * so are those rows of the other parts that this site keeps writing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/list.h"
#include "port/pg_bitutils.h"
#include "writeback/site/apply.h"
#include "writeback/site/busy.h"
#include "writeback/site/bytes.h"
#include "writeback/site/compare_worker.h"
#include "writeback/site/contention.h"
#include "writeback/site/inbox.h"
#include "writeback/site/loss.h"
#include "writeback/site/outbox.h"
#include "writeback/site/pages.h"
#include "writeback/site/restate.h"
#include "writeback/site/seal.h"
#include "writeback/site/store.h"
#include "utils/memutils.h"

/* No further part has its busy rows set aside once these take so much memory. */
#define ASIDE_BYTES (8 * 1024 * 1024)

/* Which changes of a part to take. */
typedef enum ApplyPass
{
	APPLY_ALL,
	APPLY_DELETES,				/* which free unique values for any other part */
	APPLY_REST
} ApplyPass;

typedef struct Arrival
{
	MlcSiteChange *change;
	MlcSiteSource *source;		/* NULL: the row only gets what waited for it */
	MlcSiteRow *row;
	int			order;			/* causal */
} Arrival;

typedef struct Applying
{
	MlcSiteSelf *self;
	List	   *batches;
	List	   *arrivals;		/* of the present part, sorted by row */
	List	   *rows;			/* their rows, sorted */
	List	   *postponed;		/* changes of earlier parts that collide */
	List	   *aside;			/* changes that wait for the last part, */
	Bitmapset **places;			/* and for each part their places in it */
	int64		number;			/* our first batch to name these in its vector */
	bool		more;
	bool		wrote;
} Applying;

/*
 * An attempt has not got its last rows.  A writer may hold one of them and wait for an earlier
 * row, so the next attempt sets none aside.
 */
static bool stuck = false;

static int
compare_arrivals(const ListCell *a, const ListCell *b)
{
	Arrival    *x = lfirst(a);
	Arrival    *y = lfirst(b);
	MlcSiteRow	other = {.table = y->change->table,.key = y->change->key};
	int			order = mlc_site_row_order(x->change->table->relid, x->change->key, &other);

	return order ? order : x->order - y->order;
}

static void
arrive(Applying *work, MlcSiteChange *change, MlcSiteSource *source)
{
	Arrival    *arrival = palloc0(sizeof(Arrival));

	arrival->change = change;
	arrival->source = source;
	arrival->order = list_length(work->arrivals);
	work->arrivals = lappend(work->arrivals, arrival);
}

/* Adds rows with pending values, where the table or the row has changed since. */
static void
add_waiting_rows(Applying *work)
{
	SPITupleTable *found = mlc_site_query("SELECT relation, key FROM mlcache.site_stamp WHERE number = 0 LIMIT 2000", "");

	for (uint64 i = 0; i < found->numvals; i++)
	{
		MlcSiteChange *change = palloc0(sizeof(MlcSiteChange));

		change->table = mlc_site_table_open(DatumGetObjectId(mlc_site_field(found, i, 0)));
		change->key = mlc_bytes_of(mlc_site_field(found, i, 1));
		if (change->table)
			arrive(work, change, NULL);
		work->more |= change->table != NULL;
	}
}

static void
list_strays(const MlcSiteBatch *batch)
{
	foreach_ptr(MlcSiteChange, change, batch->wire.strays)
		mlc_loss_record_stray(change, batch->source.origin);
}

static bool
is_removal(const MlcSiteChange *change)
{
	return change->kind == MLC_SITE_DELETE || change->kind == MLC_SITE_ABSENT;
}

/* Gives the arrivals their rows, and locks these. */
static void
lock_arrivals(Applying *work)
{
	MlcSiteRow *row = NULL;
	ListCell   *lc;

	work->rows = NIL;
	list_sort(work->arrivals, compare_arrivals);
	foreach(lc, work->arrivals)
	{
		Arrival    *arrival = lfirst(lc);

		if (row == NULL || row->table != arrival->change->table || !mlc_bytes_equal(row->key, arrival->change->key))
		{
			row = mlc_site_row_make(arrival->change->table, arrival->change->key);
			row->origin = work->self->id;
			work->rows = lappend(work->rows, row);
		}
		arrival->row = row;
	}
	mlc_site_store_lock(work->rows);
}

bool
mlc_site_apply_finds_unsealed(const List *rows)
{
	SPITupleTable *unsealed = mlc_site_query("SELECT relation, key FROM " MLC_OUTBOX_IN_USE " WHERE event <> 'r'",
											 "t", mlc_pages_in_use());
	bool		found = false;

	for (uint64 i = 0; i < unsealed->numvals && !found; i++)
		found = mlc_site_row_find(rows, DatumGetObjectId(mlc_site_field(unsealed, i, 0)),
								  mlc_bytes_of(mlc_site_field(unsealed, i, 1))) != NULL;
	SPI_freetuptable(unsealed);
	return found;
}

void
mlc_site_apply_require_sealed(const List *rows)
{
	if (rows != NIL && mlc_site_apply_finds_unsealed(rows))
		mlc_seal_refuse_merge();
}

/* Seals the writes that the locked rows have got since the last seal.  These may have made rows. */
static void
seal_late_writes(Applying *work)
{
	if (work->rows != NIL && mlc_site_apply_finds_unsealed(work->rows) && mlc_seal(work->self) > 0)
		mlc_site_store_lock(work->rows);
}

void
mlc_site_apply_finish(const MlcSiteSelf *self, MlcSiteRow *row)
{
	List	   *unsure = mlc_judge_finish(row, self->id);

	for (int i = 0; i < list_length(unsure); i++)
		mlc_outbox_restate(row->table, row->key, ((MlcSiteCell *) list_nth(unsure, i))->name);
}

static void
close_row(Applying *work, MlcSiteRow *row)
{
	if (row->error == NULL)
		mlc_site_row_written(row);
	else if (row->rejection)
		mlc_site_store_salvage(row);
	mlc_loss_record(row);
	mlc_loss_record_refusal(row);
	mlc_site_row_remember(row, work->number);
}

static MlcRestating *
restating_of(Applying *work, List **known, const MlcSiteSource *source)
{
	MlcRestating *restating;

	for (int i = 0; i < list_length(*known); i++)
		if (((MlcRestating *) list_nth(*known, i))->source == source)
			return list_nth(*known, i);
	restating = palloc(sizeof(MlcRestating));
	*restating = (MlcRestating)
	{
		.self = work->self->id,.source = source,.batches = work->batches,.rows = work->rows
	};
	*known = lappend(*known, restating);
	return restating;
}

static void
merge_arrivals(Applying *work)
{
	List	   *restatings = NIL;
	ListCell   *lc;

	mlc_site_fault("site-before-write");
	work->wrote = true;
	foreach(lc, work->rows)
		mlc_site_row_recall(lfirst(lc));
	foreach(lc, work->arrivals)
	{
		Arrival    *arrival = lfirst(lc);

		if (arrival->change->kind > MLC_SITE_DELETE)
			mlc_restate_take(restating_of(work, &restatings, arrival->source), arrival->row, arrival->change);
		else if (arrival->source)
			mlc_judge_remote(arrival->row, arrival->source, arrival->change);
	}
	foreach(lc, work->rows)
		mlc_site_apply_finish(work->self, lfirst(lc));
}

/* Merges and writes the rows of the part.  Returns those that collide, which leave no trace. */
static List *
write_part(Applying *work)
{
	List	   *colliding;
	int			skipped = 0;
	ListCell   *lc;

	merge_arrivals(work);
	colliding = mlc_site_store_write(work->rows);
	mlc_site_apply_require_sealed(work->rows);
	foreach(lc, work->rows)
	{
		if (skipped < list_length(colliding) && list_nth(colliding, skipped) == lfirst(lc))
			skipped++;
		else
			close_row(work, lfirst(lc));
	}
	return colliding;
}

static void
untangle(Applying *work, List *rows)
{
	ListCell   *lc;

	list_sort(rows, mlc_site_row_compare);
	mlc_site_store_untangle(rows);
	mlc_site_apply_require_sealed(rows);
	foreach(lc, rows)
		close_row(work, lfirst(lc));
}

/* Makes these changes the arrivals, except for those at the places to skip. */
static void
take_changes(Applying *work, const List *changes, const Bitmapset *skip, ApplyPass pass)
{
	MlcSiteBatch *batch = linitial(work->batches);

	work->arrivals = NIL;
	for (int i = 0; i < list_length(changes); i++)
	{
		MlcSiteChange *change = list_nth(changes, i);

		if (!bms_is_member(i, skip) && (pass == APPLY_ALL || is_removal(change) == (pass == APPLY_DELETES)))
			arrive(work, change, &batch->source);
	}
}

/* Leaves the busy rows of a part to the last one.  Their changes stay in this context. */
static void
set_aside(Applying *work, const List *changes, int part, MemoryContext context)
{
	MemoryContext old = MemoryContextSwitchTo(context);
	int64		now = mlc_clock_ms();

	for (int i = 0; i < list_length(changes); i++)
	{
		MlcSiteChange *change = list_nth(changes, i);

		if (!mlc_busy_at(change->table->relid, change->key, now))
			continue;
		work->aside = lappend(work->aside, mlc_site_change_copy(change));
		work->places[part] = bms_add_member(work->places[part], i);
	}
	MemoryContextSwitchTo(old);
}

/* Writes the locked part.  Only the changes that collide stay in memory, in this context. */
static void
write_or_postpone(Applying *work, MemoryContext context)
{
	List	   *colliding = write_part(work);
	MemoryContext old = MemoryContextSwitchTo(context);

	foreach_ptr(Arrival, arrival, work->arrivals)
	{
		if (mlc_site_row_find(colliding, arrival->row->table->relid, arrival->row->key))
			work->postponed = lappend(work->postponed, mlc_site_change_copy(arrival->change));
	}
	MemoryContextSwitchTo(old);
}

/* Locks all parts but part 0, before any work is spent on them.  Returns those that delete rows. */
static Bitmapset *
lock_bulk(Applying *work, MlcSiteBatch *batch, MemoryContext scratch)
{
	MemoryContext aside = AllocSetContextCreate(CurrentMemoryContext, "mlcache busy rows", ALLOCSET_SMALL_SIZES);
	Bitmapset  *deleting = NULL;

	work->places = palloc0(batch->parts * sizeof(Bitmapset *));
	for (int part = 1; part < batch->parts; part++)
	{
		MemoryContext outer = MemoryContextSwitchTo(scratch);
		List	   *changes = mlc_inbox_read(batch, part);

		/* Under a former key, the next read of the part may find other rows. */
		if (!stuck && !batch->wire.rekeyed && MemoryContextMemAllocated(aside, false) < ASIDE_BYTES)
			set_aside(work, changes, part, aside);
		take_changes(work, changes, work->places[part], APPLY_ALL);
		lock_arrivals(work);
		seal_late_writes(work);
		MemoryContextSwitchTo(outer);
		foreach_ptr(Arrival, arrival, work->arrivals)
		{
			if (is_removal(arrival->change))
				deleting = bms_add_member(deleting, part);
		}
		MemoryContextReset(scratch);
	}
	return deleting;
}

static void
write_bulk(Applying *work, MlcSiteBatch *batch, int part, ApplyPass pass, MemoryContext scratch)
{
	MemoryContext outer = MemoryContextSwitchTo(scratch);

	take_changes(work, mlc_inbox_read(batch, part), work->places[part], pass);
	lock_arrivals(work);
	if (pass == APPLY_REST)
		list_strays(batch);
	write_or_postpone(work, outer);
	MemoryContextSwitchTo(outer);
	MemoryContextReset(scratch);
}

/* The changes that collide are merged again, and written together. */
static void
write_postponed(Applying *work, const List *changes)
{
	take_changes(work, changes, NULL, APPLY_ALL);
	lock_arrivals(work);
	merge_arrivals(work);
	untangle(work, work->rows);
}

/* That is slow, so it waits for the last changes only in tables where these may free a unique value. */
static void
write_postponed_before(Applying *work, const List *last)
{
	List	   *tables = NIL;
	List	   *waiting = NIL;
	List	   *ready = NIL;

	foreach_ptr(MlcSiteChange, change, work->postponed)
		tables = list_append_unique_ptr(tables, change->table);
	foreach_ptr(MlcSiteTable, table, tables)
	{
		List	  **list = mlc_site_store_may_free(table, last) ? &waiting : &ready;

		foreach_ptr(MlcSiteChange, change, work->postponed)
		{
			if (change->table == table)
				*list = lappend(*list, change);
		}
	}
	work->postponed = waiting;
	if (ready != NIL)
		write_postponed(work, ready);
}

static void
lock_last_part(void *work)
{
	mlc_contention_resume(mlc_site_store_lock);
	lock_arrivals(work);
}

/*
 * This site has been written to all the while, so that is sealed before the rows are locked.
 * Each seal leaves what was written during it, so a longer batch needs more of them.
 */
static void
write_last_part(Applying *work, MlcSiteBatch *batch, int64 began)
{
	List	   *last = list_concat(mlc_inbox_read(batch, 0), work->aside);

	list_strays(batch);
	write_postponed_before(work, last);
	mlc_site_table_become(NULL);
	mlc_site_fault("site-before-last-part");
	while (work->self->next < work->number - 1)
		mlc_seal_while_merging(work->self, &batch->source);
	take_changes(work, last, NULL, APPLY_ALL);
	stuck = true;
	mlc_contention_persist(lock_last_part, work, mlc_clock_ms() - began);
	stuck = false;
	mlc_seal_while_merging(work->self, &batch->source);
	mlc_site_store_lock(work->rows);
	write_or_postpone(work, CurrentMemoryContext);
}

static void
apply_in_parts(Applying *work, MlcSiteBatch *batch)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache site part", ALLOCSET_DEFAULT_SIZES);
	int64		began = mlc_clock_ms();
	Bitmapset  *deleting = lock_bulk(work, batch, scratch);

	/*
	 * The stamps need this number now, so it fixes how often
	 * write_last_part() seals.
	 */
	work->number = work->self->next + pg_ceil_log2_32(batch->parts) + 1;
	for (int part = -1; (part = bms_next_member(deleting, part)) >= 0;)
		write_bulk(work, batch, part, APPLY_DELETES, scratch);
	for (int part = 1; part < batch->parts; part++)
		write_bulk(work, batch, part, APPLY_REST, scratch);
	write_last_part(work, batch, began);
	Assert(work->number == work->self->next);
	write_postponed(work, work->postponed);
}

static void
apply(void *argument)
{
	Applying   *work = argument;
	int			parts = work->batches ? ((MlcSiteBatch *) linitial(work->batches))->parts : 1;

	if (parts > 1)
	{
		apply_in_parts(work, linitial(work->batches));
		return;
	}
	foreach_ptr(MlcSiteBatch, batch, work->batches)
	{
		foreach_ptr(MlcSiteChange, change, mlc_inbox_read(batch, 0))
			arrive(work, change, &batch->source);
		list_strays(batch);
	}
	add_waiting_rows(work);
	if (work->arrivals != NIL)
		mlc_site_fault("site-before-lock");
	lock_arrivals(work);
	seal_late_writes(work);
	work->number = work->self->next;
	if (work->rows)
		untangle(work, write_part(work));
}

bool
mlc_site_apply(MlcSiteSelf *self)
{
	Applying	work = {.self = self};
	ListCell   *lc;

	mlc_contention_resume(mlc_site_store_lock);
	work.batches = mlc_inbox_choose(&work.more);
	mlc_outbox_bypass(apply, &work);
	foreach(lc, work.batches)
	{
		MlcSiteBatch *batch = lfirst(lc);

		(void) mlc_site_query("SELECT mlcache.site_advance($1, $2)", "ti", batch->source.origin, batch->source.number);
		if (batch->source.number == 1)
			mlc_compare_want_all();
	}
	if (work.wrote)
		mlc_site_fault("site-applied");
	return work.more;
}
