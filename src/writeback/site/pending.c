/*-------------------------------------------------------------------------
 *
 * writeback/site/pending.c
 *	  Writes what the stamps hold for a table, from a user's session.
 *
 * The flusher writes what is pending whenever another change of the row comes.  A user asks
 * for it with retry(), when the cause of a refusal is gone.  And a transaction that adds a
 * column must see the values that waited for it, or its own would be counted on top.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/list.h"
#include "writeback/site/apply.h"
#include "writeback/site/bytes.h"
#include "writeback/site/convert.h"
#include "writeback/site/judge.h"
#include "writeback/site/loss.h"
#include "writeback/site/outbox.h"
#include "writeback/site/pending.h"
#include "writeback/site/seal.h"
#include "writeback/site/store.h"
#include "writeback/site/sum.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"

/* A retry writes at most so many other rows along, which may hold its unique values. */
#define MOST_COMPANIONS 10000

#define VISIT_ROWS 2000

/* Of a row of mlcache.site_stamp. */
#define IS_PENDING "(number IS NULL OR number <= 0)"

typedef struct PendingRetry
{
	MlcSiteRow *row;
	void		(*adopt) (MlcSiteRow *, void *);
	void	   *argument;
	MlcSiteSelf self;
} PendingRetry;

typedef struct PendingVisit
{
	const Bitmapset *attnums;
	MlcSiteTable *table;
	SPITupleTable *stamps;		/* key, ctid and marks; the visitor frees them */
} PendingVisit;

static List *
rows_of(MlcSiteTable *table, SPITupleTable *keys)
{
	List	   *rows = NIL;

	for (uint64 i = 0; i < keys->numvals; i++)
		rows = lappend(rows, mlc_site_row_make(table, mlc_bytes_of(mlc_site_field(keys, i, 0))));
	SPI_freetuptable(keys);
	return rows;
}

/* Reads the stamps of locked rows, when all our writes to them are in there. */
static void
recall_sealed(MlcSiteSelf *self, List *rows)
{
	if (self->takes_part && mlc_site_apply_finds_unsealed(rows))
	{
		/* An old snapshot would seal again what the flusher has sealed. */
		if (IsolationUsesXactSnapshot())
			ereport(ERROR,
					(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
					 errmsg("could not serialize access due to a change that is not yet queued for the other sites")));
		(void) mlc_seal(self);
		mlc_site_store_lock(rows);
	}
	for (int i = 0; i < list_length(rows); i++)
		mlc_site_row_recall(list_nth(rows, i));
}

/*
 * Writes a row that collides together with the table's other refused rows.  Their entries
 * stay in mlcache.rejected, since the caller's statement may be about to retry them.
 */
static void
write_with_others(MlcSiteSelf *self, MlcSiteRow *row)
{
	List	   *others = rows_of(row->table, mlc_site_query("SELECT key FROM mlcache.site_stamp WHERE number <= 0"
															" AND relation = $1::oid AND key <> $2 LIMIT $3", "ibi",
															(int64) row->table->relid, row->key, (int64) MOST_COMPANIONS));
	List	   *refused = NIL;
	ListCell   *lc;

	list_sort(others, mlc_site_row_compare);
	mlc_site_store_lock(others);
	recall_sealed(self, others);
	foreach(lc, others)
	{
		MlcSiteRow *other = lfirst(lc);

		if (other->rejection == 0)
			continue;
		mlc_site_apply_finish(self, other);
		refused = lappend(refused, other);
	}
	mlc_site_store_untangle(lappend(mlc_site_store_write(refused), row));
	if (self->takes_part)
		mlc_site_apply_require_sealed(refused);
	foreach(lc, refused)
	{
		MlcSiteRow *other = lfirst(lc);

		if (other->error)
			continue;
		mlc_site_row_written(other);
		mlc_loss_record(other);
		mlc_site_row_remember(other, self->next);
	}
}

static void
retry(void *argument)
{
	PendingRetry *work = argument;
	MlcSiteRow *row = work->row;
	List	   *rows = list_make1(row);

	/* The row comes first, so that waiting for it does not hold up the site. */
	mlc_site_store_lock(rows);
	mlc_site_lock();
	if (!mlc_site_self(&work->self) || work->self.is_copy)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the change has come from another site, and this database is not a site"),
				 errhint("Name a restored site with mlcache.site(), or delete the change from mlcache.rejected.")));
	mlc_site_store_lock(rows);
	recall_sealed(&work->self, rows);
	if (work->adopt)
		work->adopt(row, work->argument);
	mlc_site_apply_finish(&work->self, row);
	if (mlc_site_store_write(rows) != NIL)
		write_with_others(&work->self, row);
	if (row->error)
		ereport(ERROR, (errcode(row->sqlstate), errmsg("%s", row->error),
						errhint("If the value is from before a migration: " MLC_SITE_REPAIR_ADVICE ".")));
	if (work->self.takes_part)
		mlc_site_apply_require_sealed(rows);
	mlc_site_row_written(row);
	mlc_loss_record(row);

	/*
	 * The caller removes the entry that it was asked for, and may go on to
	 * the others.
	 */
	if (work->adopt == NULL)
		row->rejection = 0;
	mlc_site_row_remember(row, work->self.next);
}

void
mlc_pending_retry(MlcSiteRow *row, void (*adopt) (MlcSiteRow *, void *), void *argument)
{
	PendingRetry work = {.row = row,.adopt = adopt,.argument = argument};

	mlc_outbox_bypass(retry, &work);
}

/* Writes only the new columns, and leaves the rest to the flusher. */
static void
fill_rows(void *argument)
{
	PendingVisit *work = argument;
	List	   *found = rows_of(work->table, work->stamps);
	List	   *rows = NIL;
	List	   *parts = NIL;
	ListCell   *lc;

	mlc_site_store_lock(found);
	foreach(lc, found)
	{
		MlcSiteRow *row = lfirst(lc);
		MlcSiteRow *part = mlc_site_row_make(row->table, row->key);

		mlc_site_row_recall(row);
		if (row->stored == NULL || row->fresh)
			continue;
		(void) mlc_judge_finish(row, "");
		for (int i = 0; i < list_length(row->cells); i++)
		{
			MlcSiteCell *cell = list_nth(row->cells, i);

			if (cell->column && bms_is_member(cell->column->merge.attnum, work->attnums))
				part->cells = lappend(part->cells, cell);
		}
		part->stored = row->stored;
		part->exists = true;
		rows = lappend(rows, row);
		parts = lappend(parts, part);
	}
	(void) mlc_site_store_write(parts);
	for (int i = 0; i < list_length(rows); i++)
	{
		MlcSiteRow *row = list_nth(rows, i);
		MlcSiteRow *part = list_nth(parts, i);

		if (part->error)
			continue;
		mlc_site_row_written(part);
		mlc_loss_record(row);

		/*
		 * It takes the site's lock to know the number under which stamps are
		 * kept.
		 */
		row->due = true;
		mlc_site_row_remember(row, 0);
	}
}

/*
 * The site is not locked, since a migration may be long.  The table's lock keeps the flusher
 * from applying or sealing, and the locks on the stamps keep it from renumbering them.
 */
static void
visit_stamps(Oid relid, const char *condition, void (*visit) (void *), PendingVisit *work)
{
	const char *query = psprintf("SELECT key, ctid, marks FROM mlcache.site_stamp WHERE %s AND relation = %u::oid FOR UPDATE",
								 condition, relid);
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache site stamps", ALLOCSET_DEFAULT_SIZES);
	Portal		cursor = SPI_cursor_open_with_args(NULL, query, 0, NULL, NULL, NULL, false, CURSOR_OPT_NO_SCROLL);

	for (;;)
	{
		SPI_cursor_fetch(cursor, true, VISIT_ROWS);
		work->stamps = SPI_tuptable;
		if (SPI_processed == 0)
			break;
		if (work->table == NULL)
		{
			LockRelationOid(relid, AccessExclusiveLock);
			mlc_site_table_close_all();
			if ((work->table = mlc_site_table_open(relid)) == NULL)
				break;
		}
		MemoryContextSwitchTo(context);
		mlc_outbox_bypass(visit, work);
		MemoryContextSwitchTo(outer);
		MemoryContextReset(context);
	}
	SPI_cursor_close(cursor);
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
	if (work->table)
		mlc_site_table_close_all();
}

void
mlc_pending_fill(Oid relid, const Bitmapset *attnums)
{
	PendingVisit work = {.attnums = attnums};

	visit_stamps(relid, IS_PENDING, fill_rows, &work);
}

/*
 * False: the cell holds no value.  What is pending has the new type only if the old one could
 * read that, since its batch has waited otherwise.
 */
static bool
convert_cell(MlcSiteTable *table, MlcSiteCell *cell)
{
	MlcSiteColumn *column = cell->column;
	int			version = list_length(column->types) - 2;
	bool		converts = mlc_site_cell_is_pending(cell) && !((MlcSiteType *) llast(column->types))->readable;

	if (converts && cell->assigned)
		cell->value = mlc_convert_value(table, column, version, cell->value);
	if (converts)
		cell->added = mlc_convert_amount(table, column, version, cell->added);
	foreach_ptr(MlcSiteMark, mark, cell->marks)
	{
		if (mark->verb == MLC_SITE_SET || mark->verb == MLC_SITE_ADD)
			continue;
		mark->value = mlc_convert_value(table, column, version, mark->value);
		if (mark->verb == MLC_SITE_BASE)
			mark->value = mlc_sum_amount(column->merge.type, mark->value);
		converts = true;
	}
	return converts;
}

static void
convert_rows(void *argument)
{
	PendingVisit *work = argument;

	for (uint64 i = 0; i < work->stamps->numvals; i++)
	{
		MlcSiteRow *row = mlc_site_row_make(work->table, NULL);
		bool		converted = false;

		mlc_site_row_read_stamps(row, mlc_bytes_of(mlc_site_field(work->stamps, i, 2)));
		foreach_ptr(MlcSiteCell, cell, row->cells)
		{
			if (cell->column && bms_is_member(cell->column->merge.attnum, work->attnums))
				converted = convert_cell(work->table, cell);
		}
		mlc_site_table_become(NULL);
		if (converted)
			(void) mlc_site_query("UPDATE mlcache.site_stamp SET marks = $2, number = CASE WHEN " IS_PENDING
								  " THEN 0 ELSE number END WHERE ctid = $1::tid", "tb",
								  mlc_site_text(work->stamps, i, 1), mlc_site_row_stamps(row));
	}
	SPI_freetuptable(work->stamps);
}

void
mlc_pending_convert(Oid relid, AttrNumber attnum)
{
	PendingVisit work = {.attnums = bms_make_singleton(attnum)};
	MlcSiteTable *table;

	mlc_site_table_close_all();
	table = mlc_site_table_open(relid);
	for (int i = 0; table && i < table->ncolumns; i++)
	{
		const MlcSiteColumn *column = &table->columns[i];

		/* The marks of assignments hold no values. */
		if (column->merge.attnum == attnum && list_length(column->types) > 1)
			visit_stamps(relid, column->merge.how == MLC_MERGE_LAST ? IS_PENDING : "true", convert_rows, &work);
	}
	mlc_site_table_close_all();
}
