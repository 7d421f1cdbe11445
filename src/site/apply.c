/*-------------------------------------------------------------------------
 *
 * site/apply.c
 *	  Applies the batches of other sites.
 *
 * A write of ours counts as having seen what was applied when it was sealed.  For that to
 * be true, no write to a row may lie unsealed when another site's change reaches the
 * row.  So the rows are locked first, then the outbox is sealed, and then the changes
 * are merged.  A missing row cannot be locked: if somebody has inserted it meanwhile,
 * the outbox shows that afterwards, and everything is done again.
 *
 * Many batches are merged in memory, and each row is written once.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "site/apply.h"
#include "site/bytes.h"
#include "site/inbox.h"
#include "site/loss.h"
#include "site/outbox.h"
#include "site/restate.h"
#include "site/seal.h"
#include "site/store.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"

/* So many parts stay in memory because rows of theirs wait for a unique value. */
#define KEPT_PARTS 20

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
	bool		exclusive;
	List	   *batches;
	List	   *arrivals;		/* of the present part, sorted by row */
	List	   *rows;			/* their rows, sorted */
	bool		more;
} Applying;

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

/* Writers may take several tables in either order, so this takes turns. */
static void
lock_tables(List *arrivals)
{
	static bool backwards = false;
	List	   *tables = NIL;
	ListCell   *lc;

	backwards = !backwards;
	foreach(lc, arrivals)
		tables = list_append_unique_oid(tables, ((Arrival *) lfirst(lc))->change->table->relid);
	for (int i = 0, n = list_length(tables); i < n; i++)
		LockRelationOid(list_nth_oid(tables, backwards ? n - 1 - i : i), ExclusiveLock);
}

/* Reads one part of all batches, and locks its rows. */
static void
take_part(Applying *work, int part, bool with_waiting)
{
	MlcSiteRow *row = NULL;
	ListCell   *lc;

	work->arrivals = work->rows = NIL;
	for (int i = 0; i < list_length(work->batches); i++)
	{
		MlcSiteBatch *batch = list_nth(work->batches, i);

		foreach(lc, mlc_inbox_read(batch, part))
			arrive(work, lfirst(lc), &batch->source);
	}
	if (with_waiting)
		add_waiting_rows(work);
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
	if (work->exclusive)
		lock_tables(work->arrivals);
	mlc_site_store_lock(work->rows);
}

bool
mlc_site_apply_finds_unsealed(const List *rows)
{
	SPITupleTable *unsealed = mlc_site_query("SELECT relation, key FROM mlcache.site_outbox WHERE event <> 'r'", "");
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
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("a row was inserted here while a change of another site was applied to it")));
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
	mlc_site_row_remember(row, work->self->next);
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

/* Merges and writes the rows of the part.  Returns those that collide. */
static List *
write_part(Applying *work)
{
	List	   *restatings = NIL;
	List	   *colliding;
	int			skipped = 0;
	ListCell   *lc;

	mlc_site_fault("site-before-write");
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

/* Goes through a large batch twice, first only to lock its rows. */
static void
apply_in_parts(Applying *work, int parts)
{
	MemoryContext outer = CurrentMemoryContext;
	List	   *postponed = NIL;
	int			kept = 0;

	for (int i = 0; i < 2 * parts; i++)
	{
		MemoryContext context = AllocSetContextCreate(outer, "mlcache site part", ALLOCSET_DEFAULT_SIZES);
		List	   *colliding = NIL;

		MemoryContextSwitchTo(context);
		if (i == parts)
			(void) mlc_seal(work->self);
		take_part(work, i % parts, false);
		if (i >= parts)
			colliding = write_part(work);
		if (colliding && kept++ >= KEPT_PARTS)
		{
			untangle(work, colliding);
			colliding = NIL;
		}
		MemoryContextSwitchTo(outer);
		postponed = list_concat(postponed, colliding);
		if (colliding == NIL)
			MemoryContextDelete(context);
	}
	untangle(work, postponed);
}

static void
apply(void *argument)
{
	Applying   *work = argument;
	int			parts = work->batches ? ((MlcSiteBatch *) linitial(work->batches))->parts : 1;

	if (parts > 1)
	{
		apply_in_parts(work, parts);
		return;
	}
	take_part(work, 0, true);
	if (mlc_seal(work->self) > 0)
		mlc_site_store_lock(work->rows);
	if (work->rows)
		untangle(work, write_part(work));
}

bool
mlc_site_apply(MlcSiteSelf *self, bool exclusive)
{
	Applying	work = {.self = self,.exclusive = exclusive};
	ListCell   *lc;

	work.batches = mlc_inbox_choose(&work.more);
	mlc_outbox_bypass(apply, &work);
	foreach(lc, work.batches)
	{
		MlcSiteBatch *batch = lfirst(lc);

		(void) mlc_site_query("SELECT mlcache.site_advance($1, $2)", "ti", batch->source.origin, batch->source.number);
	}
	if (work.rows)
		mlc_site_fault("site-applied");
	return work.more;
}
