/*-------------------------------------------------------------------------
 *
 * writeback/site/judge.c
 *	  The rules by which every site comes to the same rows.
 *
 * Changes arrive in causal order, and each knows by its vector which marks it has seen.
 * The result must not depend on the order of those that have not seen each other:
 *
 * 1. Of the inserts and deletes of a key the latest wins.  Any other change counts only
 * if it has seen that one.
 *
 * 2. Of the assignments to a column the latest wins.  Any other step counts only if it
 * has seen that one.
 *
 * 3. Amounts add up.  Of the bases of concurrent upserts only the latest counts.
 *
 * 4. A greatest, least or union is the combination of the values that no later write
 * has seen.  A single one stands as it was written, so plain SQL can lower it.
 * Sites may sort text differently, so the origin of the latest value restates its result.
 *
 * A stamp is the time of writing, raised above the stamp that it overwrites.  So each
 * value has a hybrid clock of its own, and a site whose clock is wrong does not
 * disturb the order among the others.
 *
 * A mark that all future changes have seen decides nothing, and can be forgotten.
 * test/model/sites.py has the same rules.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "writeback/merge/value.h"
#include "writeback/site/bytes.h"
#include "writeback/site/judge.h"
#include "writeback/site/loss.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"

typedef struct Combination
{
	MlcSiteTable *table;
	MlcSiteCell *cell;
	List	   *marks;			/* oldest first */
} Combination;

bool
mlc_judge_has_seen(const MlcSiteSource *source, const MlcSiteMark *mark)
{
	return mark == NULL || source->local || mlc_site_count(source->vector, mark->origin) >= mark->number;
}

static bool
is_later(const MlcSiteMark *a, const MlcSiteMark *b)
{
	return a->stamp != b->stamp ? a->stamp > b->stamp : strcmp(a->origin, b->origin) > 0;
}

static MlcSiteMark *
make_mark(const MlcSiteSource *source, MlcSiteVerb verb, int64 stamp, const char *value)
{
	MlcSiteMark mark = {source->origin, source->number, stamp, verb,
	verb == MLC_SITE_SET || verb == MLC_SITE_ADD ? NULL : value};

	return memcpy(palloc(sizeof(mark)), &mark, sizeof(mark));
}

MlcSiteMark *
mlc_judge_mark(const MlcSiteCell *cell, MlcSiteVerb verb)
{
	ListCell   *lc;

	foreach(lc, cell->marks)
		if (((MlcSiteMark *) lfirst(lc))->verb == verb)
		return lfirst(lc);
	return NULL;
}

static MlcSiteMark *
find_unseen(const MlcSiteCell *cell, const MlcSiteSource *source)
{
	ListCell   *lc;

	foreach(lc, cell->marks)
		if (!mlc_judge_has_seen(source, lfirst(lc)))
		return lfirst(lc);
	return NULL;
}

/* Adds the mark of a step that counts, in place of those that it makes needless. */
static void
enter_mark(MlcSiteCell *cell, const MlcSiteSource *source, MlcSiteMark *mark)
{
	ListCell   *lc;

	foreach(lc, cell->marks)
	{
		MlcSiteMark *old = lfirst(lc);

		if (mark->verb == MLC_SITE_SET ||
			(old->verb == MLC_SITE_BASE ? mark->verb == MLC_SITE_BASE :
			 old->verb != MLC_SITE_SET && mlc_judge_has_seen(source, old)))
			cell->marks = foreach_delete_current(cell->marks, lc);
	}
	cell->marks = lappend(cell->marks, mark);
}

static void
rebase(MlcSiteCell *cell, const MlcSiteSource *source, MlcSiteMark *mark, const char *otherwise)
{
	MlcSiteMark *old = mlc_judge_mark(cell, MLC_SITE_BASE);
	const char *needless = mark->value;

	if (old == NULL || is_later(mark, old))
	{
		needless = old ? old->value : otherwise;
		enter_mark(cell, source, mark);
	}

	/* A base that loses adds zero, since it turns NULL into zero elsewhere. */
	cell->added = mlc_sum_add(cell->added, mlc_sum_subtract(mark->value, needless));
}

static void
take_step(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteKind kind, const MlcSiteStep *step, bool creates)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, step->name, step->column);
	MlcSiteMark *mark = make_mark(source, step->verb, step->stamp, step->value);
	MlcSiteMark *rival = mlc_judge_mark(cell, MLC_SITE_SET);

	cell->touched = true;
	if (step->verb == MLC_SITE_SPELL)
		cell->spelling = step->value;
	else if (!mlc_judge_has_seen(source, rival) && (step->verb != MLC_SITE_SET || is_later(rival, mark)))
		mlc_loss_of_value(row, cell, mark, step->value, rival, mlc_site_row_value(row, cell));
	else if (step->verb == MLC_SITE_BASE && !creates)
		rebase(cell, source, mark, cell->column == NULL || kind == MLC_SITE_UPDATE ? step->value :
			   mlc_sum_amount(cell->column->merge.type, mlc_site_table_constant(row->table, cell->column)));
	else
	{
		if (step->verb == MLC_SITE_SET && (rival = find_unseen(cell, source)) != NULL)
		{
			MlcSiteMark whole = *rival;

			/* What is lost here is the whole value, not an amount. */
			whole.verb = MLC_SITE_SET;
			if (rival->verb != MLC_SITE_SET && rival->stamp == 0)
				whole.stamp = mark->stamp;
			mlc_loss_of_value(row, cell, &whole, mlc_site_row_value(row, cell), mark, step->value);
		}
		enter_mark(cell, source, mark);
		if (step->verb == MLC_SITE_ADD)
			cell->added = mlc_sum_add(cell->added, step->value);
		else
			mlc_site_cell_assign(cell, step->value);
	}
}

/* The row that a change describes on its own. */
static MlcSiteRow *
row_of(const MlcSiteChange *change)
{
	MlcSiteRow *row = mlc_site_row_make(change->table, change->key);
	ListCell   *lc;

	row->exists = change->kind != MLC_SITE_DELETE;
	row->fresh = true;
	foreach(lc, change->steps)
	{
		MlcSiteStep *step = lfirst(lc);

		mlc_site_cell_assign(mlc_site_row_cell(row, step->name, step->column), step->value);
	}
	return row;
}

static void
insert_or_delete(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change)
{
	MlcSiteMark *mark = make_mark(source, MLC_SITE_SET, change->stamp, NULL);
	MlcSiteMark *rival = mlc_judge_has_seen(source, row->mark) ? NULL : row->mark;
	MlcSiteRow *new = row_of(change);

	if (rival && is_later(rival, mark))
	{
		mlc_loss_of_row(row, mark, new, rival, row);
		return;
	}
	for (int i = 0; rival == NULL && i < list_length(row->cells); i++)
		rival = find_unseen(list_nth(row->cells, i), source);
	if (rival)
		mlc_loss_of_row(row, rival, row, mark, new);
	if (new->exists || row->exists)
		row->tombstone = new->exists ? NULL : mlc_site_row_json(row);
	row->mark = mark;
	row->cells = new->cells;
	row->exists = new->exists;
	row->fresh = true;
}

/* The change was made to a row that has since been deleted or replaced. */
static void
lose_steps(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change)
{
	ListCell   *lc;

	foreach(lc, change->steps)
	{
		MlcSiteStep *step = lfirst(lc);
		MlcSiteCell *cell = mlc_site_row_cell(row, step->name, step->column);

		if (step->verb != MLC_SITE_SPELL)
			mlc_loss_of_value(row, cell, make_mark(source, step->verb, step->stamp, NULL), step->value,
							  row->mark, row->exists ? mlc_site_row_value(row, cell) : NULL);
	}
}

static void
update(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change)
{
	/*
	 * A row that could not be read may be there, and one that was updated
	 * should be.
	 */
	bool		creates = !row->exists && change->kind == MLC_SITE_UPSERT &&
	row->error == NULL && !mlc_site_row_is_pending(row);
	ListCell   *lc;

	if (creates)
		row->exists = row->fresh = true;
	foreach(lc, change->steps)
		take_step(row, source, change->kind, lfirst(lc), creates);
}

void
mlc_judge_remote(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change)
{
	mlc_site_table_become(row->table);
	row->origin = source->origin;
	if (change->kind == MLC_SITE_INSERT || change->kind == MLC_SITE_DELETE)
		insert_or_delete(row, source, change);
	else if (mlc_judge_has_seen(source, row->mark))
		update(row, source, change);
	else
		lose_steps(row, source, change);
}

/* Lists what a write of ours replaces of the changes that the table has refused. */
static void
lose_refused(MlcSiteRow *row, MlcSiteCell *cell, const MlcSiteMark *mark, const char *value)
{
	MlcSiteMark whole;

	if (cell->marks == NIL || !mlc_site_cell_is_pending(cell) || cell->column == NULL)
		return;
	whole = *(MlcSiteMark *) llast(cell->marks);
	if (strcmp(whole.origin, mark->origin) == 0)
		return;
	whole.verb = cell->assigned ? MLC_SITE_SET : MLC_SITE_ADD;
	mlc_loss_of_value(row, cell, &whole, cell->assigned ? mlc_site_row_value(row, cell) : cell->added, mark, value);
}

static void
replace_row(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteChange *change)
{
	MlcSiteMark *mark;

	if (row->mark)
		change->stamp = Max(change->stamp, row->mark->stamp + 1);
	mark = make_mark(source, MLC_SITE_SET, change->stamp, NULL);
	if (row->fresh && row->mark)
		mlc_loss_of_row(row, row->mark, row, mark, row_of(change));
	row->mark = mark;
	row->cells = NIL;
	row->fresh = false;
	row->exists = row->stored != NULL;
}

static void
take_own_step(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteStep *step)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, step->name, step->column);
	MlcSiteMark *before = mlc_judge_mark(cell, MLC_SITE_SET);
	MlcSiteMark *mark;

	if (step->verb == MLC_SITE_SET && before)
		step->stamp = Max(step->stamp, before->stamp + 1);
	mark = make_mark(source, step->verb, step->stamp, step->value);
	if (step->verb != MLC_SITE_ADD && row->rejection)
		lose_refused(row, cell, mark, step->value);
	enter_mark(cell, source, mark);

	/* Something may be pending, for a new column or because it was refused. */
	if (step->verb == MLC_SITE_ADD)
	{
		if (cell->assigned || row->fresh)
			cell->added = mlc_sum_add(cell->added, step->value);
	}
	else if (row->fresh)
		mlc_site_cell_assign(cell, step->value);
	else
		mlc_site_cell_clear(cell);
}

bool
mlc_judge_local(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteChange *change)
{
	ListCell   *lc;

	row->due |= row->rejection != 0;
	if (change->kind == MLC_SITE_INSERT || change->kind == MLC_SITE_DELETE)
	{
		replace_row(row, source, change);
		return true;
	}
	if (!row->exists)
	{
		if (row->mark)
			lose_steps(row, source, change);
		return false;
	}
	foreach(lc, change->steps)
	{
		MlcSiteStep *step = lfirst(lc);

		if (step->verb == MLC_SITE_SPELL)
			continue;

		/*
		 * The others have the row that was refused here, and need no
		 * defaults.
		 */
		if (row->rejection && change->kind == MLC_SITE_UPSERT && step->verb != MLC_SITE_ADD &&
			(step->stamp == 0 || step->verb == MLC_SITE_BASE))
			change->steps = foreach_delete_current(change->steps, lc);
		else
			take_own_step(row, source, step);
	}
	return true;
}

static int
compare_marks(const ListCell *a, const ListCell *b)
{
	return is_later(lfirst(a), lfirst(b)) - is_later(lfirst(b), lfirst(a));
}

static void
combine(void *argument)
{
	Combination *all = argument;
	MlcMergeColumn column = all->cell->column->merge;
	MlcSiteVerb verb = ((MlcSiteMark *) llast(all->marks))->verb;
	NullableDatum result = {.isnull = true};
	ListCell   *lc;

	column.how = verb == MLC_SITE_UNION ? MLC_MERGE_UNION :
		verb == MLC_SITE_LEAST ? MLC_MERGE_LEAST : MLC_MERGE_GREATEST;
	if (!mlc_value_fits(&column))
		ereport(ERROR,
				(errcode(ERRCODE_DATATYPE_MISMATCH),
				 errmsg("column \"%s\" has another type at another site", column.name)));
	foreach(lc, all->marks)
	{
		MlcSiteMark *mark = lfirst(lc);
		MlcMergeValue operand = {.present = true};

		if (mark->value == mlc_bytes_unknown)
		{
			mlc_site_cell_assign(all->cell, mark->value);
			return;
		}
		if (mark->value == NULL)
			continue;
		operand.datum = mlc_value_parse(&column, mark->value);
		result = mlc_value_merge(&column, result, &operand);
	}
	mlc_site_cell_assign(all->cell, mlc_site_table_print(all->table, all->cell->column, result));
}

/* Returns the latest of the marks that it has combined, or NULL. */
static MlcSiteMark *
finish_cell(MlcSiteRow *row, MlcSiteCell *cell)
{
	Combination all = {row->table, cell, NIL};
	MlcSiteMark *latest;
	ListCell   *lc;

	foreach(lc, cell->marks)
		if (((MlcSiteMark *) lfirst(lc))->verb >= MLC_SITE_GREATEST)
		all.marks = lappend(all.marks, lfirst(lc));
	if (list_length(all.marks) < 2)
		return NULL;
	list_sort(all.marks, compare_marks);
	latest = llast(all.marks);
	mlc_site_table_become(row->table);
	if (mlc_site_attempt(combine, &all) == NULL)
		return latest;

	/* They cannot be combined, as a JSON object and a number cannot. */
	mlc_site_cell_assign(cell, latest->value);
	foreach(lc, all.marks)
		mlc_loss_of_value(row, cell, lfirst(lc), ((MlcSiteMark *) lfirst(lc))->value, latest, latest->value);
	return NULL;
}

List *
mlc_judge_finish(MlcSiteRow *row, const char *self)
{
	List	   *unsure = NIL;
	ListCell   *lc;

	foreach(lc, row->cells)
	{
		MlcSiteCell *cell = lfirst(lc);
		MlcSiteMark *latest = cell->assigned && cell->column && !cell->restated ? finish_cell(row, cell) : NULL;

		if (latest && cell->touched && strcmp(latest->origin, self) == 0 &&
			(OidIsValid(cell->column->merge.collation) || cell->column->merge.type == JSONBOID ||
			 cell->column->merge.type >= FirstNormalObjectId))
			unsure = lappend(unsure, cell);
	}
	if (!row->exists && row->error == NULL && mlc_site_row_is_pending(row))
	{
		row->sqlstate = ERRCODE_NO_DATA_FOUND;
		row->error = "the row does not exist at this site";
	}
	return unsure;
}
