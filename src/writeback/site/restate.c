/*-------------------------------------------------------------------------
 *
 * writeback/site/restate.c
 *	  Takes over what another site says that a row holds.
 *
 * A restatement is no write: it leaves no mark and wins against nothing.  It tells the row
 * as its origin had it after all that the batch's vector names.  A write that the origin had
 * not seen will be merged there on top of that, so the same is done here.  If it replaced the
 * row or a value, that stands.  If it added to a sum, the amount is added again.
 *
 * Stamps hold no amounts, so these are read from the batches that the origin lacked.  Those
 * are kept until it has confirmed them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "writeback/merge/flush.h"
#include "writeback/site/inbox.h"
#include "writeback/site/loss.h"
#include "writeback/site/restate.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"
#include "utils/memutils.h"

/* An addition that the origin of the restatement had not seen. */
typedef struct RestateAmount
{
	const MlcRestating *restating;
	List	   *vector;			/* of its batch */
	const char *amount;
} RestateAmount;

/* Its vector leaves out the batch itself, whose change of the row comes first. */
static bool
knows(const MlcRestating *restating, const MlcSiteMark *mark)
{
	return mlc_judge_has_seen(restating->source, mark) || strcmp(mark->origin, restating->source->origin) == 0;
}

static void
keep_amounts(const MlcRestating *restating, const MlcSiteChange *change, List *vector)
{
	MlcSiteRow *row = mlc_site_row_find(restating->rows, change->table->relid, change->key);

	for (int i = 0; row && i < list_length(change->steps); i++)
	{
		MlcSiteStep *step = list_nth(change->steps, i);
		MlcSiteCell *cell;
		RestateAmount *kept;

		if (step->verb != MLC_SITE_ADD)
			continue;
		cell = mlc_site_row_cell(row, step->name, step->column);
		kept = palloc(sizeof(RestateAmount));
		*kept = (RestateAmount)
		{
			restating, vector, pstrdup(step->value)
		};
		cell->unseen = lappend(cell->unseen, kept);
	}
}

static void
search_batch(MlcRestating *restating, const char *origin, int64 number, MemoryContext scratch)
{
	MlcSiteBatch *batch = mlc_inbox_open(origin, number);

	restating->incomplete |= batch == NULL;
	for (int part = 0; batch && part < batch->parts; part++)
	{
		MemoryContext old = MemoryContextSwitchTo(scratch);
		List	   *changes = mlc_inbox_read(batch, part);

		MemoryContextSwitchTo(old);
		for (int i = 0; i < list_length(changes); i++)
			keep_amounts(restating, list_nth(changes, i), batch->source.vector);
		MemoryContextReset(scratch);
	}
}

/* Goes through all batches that are merged here, and that the origin lacked. */
static void
search(MlcRestating *restating)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache restate", ALLOCSET_DEFAULT_SIZES);
	SPITupleTable *sites = mlc_site_query("SELECT id, number FROM mlcache.site_peer", "");
	List	   *vector = restating->source->vector;
	ListCell   *lc;

	for (uint64 i = 0; i < sites->numvals; i++)
	{
		char	   *origin = mlc_site_text(sites, i, 0);

		for (int64 n = mlc_site_count(vector, origin) + 1; n <= DatumGetInt64(mlc_site_field(sites, i, 1)); n++)
			search_batch(restating, origin, n, scratch);
	}
	foreach(lc, restating->batches)
	{
		const MlcSiteSource *earlier = &((MlcSiteBatch *) lfirst(lc))->source;

		if (earlier == restating->source)
			break;
		if (earlier->number > mlc_site_count(vector, earlier->origin))
			search_batch(restating, earlier->origin, earlier->number, scratch);
	}
	MemoryContextDelete(scratch);
	restating->searched = true;
}

/* Sets *amount to what the origin had yet to add.  False: the cell stays as it is. */
static bool
find_amount(MlcRestating *restating, MlcSiteRow *row, MlcSiteCell *cell, const char **amount)
{
	bool		added = false;
	ListCell   *lc;

	foreach(lc, cell->marks)
	{
		MlcSiteMark *mark = lfirst(lc);

		if (knows(restating, mark))
			continue;
		if (mark->verb != MLC_SITE_ADD)
			return false;
		added = true;
	}
	if (!added)
		return true;
	if (!restating->searched)
	{
		mlc_site_table_become(NULL);
		search(restating);
		mlc_site_table_become(row->table);
	}
	foreach(lc, cell->unseen)
	{
		RestateAmount *kept = lfirst(lc);
		MlcSiteSource adder = {.vector = kept->vector};

		/*
		 * An addition counts only if it has seen the row and its last
		 * assignment.
		 */
		if (kept->restating == restating && mlc_judge_has_seen(&adder, row->mark) &&
			mlc_judge_has_seen(&adder, mlc_judge_mark(cell, MLC_SITE_SET)))
			*amount = mlc_sum_add(*amount, kept->amount);
	}
	return !restating->incomplete;
}

static bool
knows_cells(const MlcRestating *restating, const MlcSiteRow *row)
{
	for (int i = 0; i < list_length(row->cells); i++)
	{
		MlcSiteCell *cell = list_nth(row->cells, i);

		for (int j = 0; j < list_length(cell->marks); j++)
			if (!knows(restating, list_nth(cell->marks, j)))
				return false;
	}
	return true;
}

/* With a mark for ours, it lists the value that it replaces. */
static void
take_value(MlcRestating *restating, MlcSiteRow *row, const MlcSiteStep *step, const MlcSiteMark *ours)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, step->name, step->column);
	const char *before = mlc_site_row_value(row, cell);
	const char *amount = NULL;
	bool		pending = row->fresh || mlc_site_cell_is_pending(cell);
	const char *after;

	if (!find_amount(restating, row, cell, &amount))
		return;
	mlc_site_cell_assign(cell, step->value);
	cell->added = amount;
	cell->restated = cell->touched = true;
	if (cell->column == NULL)
		return;
	after = mlc_site_row_value(row, cell);
	if (!pending && mlc_site_same(before, after))
		mlc_site_cell_clear(cell);
	if (ours)
		mlc_loss_of_value(row, cell, ours, before, ours, after);
}

void
mlc_restate_take(MlcRestating *restating, MlcSiteRow *row, const MlcSiteChange *change)
{
	MlcSiteMark ours = {.origin = restating->self,.stamp = mlc_flush_stamp(),.verb = MLC_SITE_SET};
	bool		lists = row->exists && change->kind == MLC_SITE_PRESENT;

	if (row->error || !knows(restating, row->mark) || (change->kind == MLC_SITE_COLUMNS && !row->exists))
		return;
	mlc_site_table_become(row->table);
	row->origin = restating->source->origin;
	if (change->kind == MLC_SITE_ABSENT)
	{
		if (!knows_cells(restating, row))
			return;
		mlc_loss_of_row(row, &ours, row, &ours, mlc_site_row_make(row->table, row->key));
		row->cells = NIL;
		row->exists = false;
		row->fresh = true;
		return;
	}
	if (!row->exists)
	{
		row->exists = row->fresh = true;
		row->tombstone = NULL;
	}
	for (int i = 0; i < list_length(change->steps); i++)
		take_value(restating, row, list_nth(change->steps, i), lists ? &ours : NULL);
}
