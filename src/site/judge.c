/*-------------------------------------------------------------------------
 *
 * site/judge.c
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

#include "merge/value.h"
#include "site/judge.h"
#include "site/loss.h"
#include "site/state.h"
#include "site/sum.h"

typedef struct Combination
{
	MlcSiteTable *table;
	MlcSiteCell *cell;
	List	   *marks;			/* oldest first */
} Combination;

static bool
has_seen(const MlcSiteSource *source, const MlcSiteMark *mark)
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

static MlcSiteMark *
find_mark(const MlcSiteCell *cell, MlcSiteVerb verb)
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
		if (!has_seen(source, lfirst(lc)))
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
			 old->verb != MLC_SITE_SET && has_seen(source, old)))
			cell->marks = foreach_delete_current(cell->marks, lc);
	}
	cell->marks = lappend(cell->marks, mark);
}

static void
assign(MlcSiteCell *cell, const char *value)
{
	cell->assigned = true;
	cell->value = value;
	cell->added = NULL;
}

static void
rebase(MlcSiteCell *cell, const MlcSiteSource *source, MlcSiteMark *mark, const char *otherwise)
{
	MlcSiteMark *old = find_mark(cell, MLC_SITE_BASE);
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
take_step(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteStep *step, bool creates)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, step->name, step->column);
	MlcSiteMark *mark = make_mark(source, step->verb, step->stamp, step->value);
	MlcSiteMark *rival = find_mark(cell, MLC_SITE_SET);

	if (step->verb == MLC_SITE_SPELL)
		cell->spelling = step->value;
	else if (!has_seen(source, rival) && (step->verb != MLC_SITE_SET || is_later(rival, mark)))
		mlc_loss_of_value(row, cell, mark, step->value, rival, mlc_site_row_value(row, cell));
	else if (step->verb == MLC_SITE_BASE && !creates)
		rebase(cell, source, mark, cell->column == NULL ? step->value :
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
			assign(cell, step->value);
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

		assign(mlc_site_row_cell(row, step->name, step->column), step->value);
	}
	return row;
}

static void
insert_or_delete(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change)
{
	MlcSiteMark *mark = make_mark(source, MLC_SITE_SET, change->stamp, NULL);
	MlcSiteMark *rival = has_seen(source, row->mark) ? NULL : row->mark;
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
	if (row->sqlstate == ERRCODE_NO_DATA_FOUND)
		row->error = NULL;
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
	bool		creates = !row->exists && change->kind == MLC_SITE_UPSERT;
	ListCell   *lc;

	if (creates)
		row->exists = row->fresh = true;
	if (!row->exists && row->error == NULL)
	{
		row->sqlstate = ERRCODE_NO_DATA_FOUND;
		row->error = "the row does not exist at this site";
	}
	foreach(lc, change->steps)
		take_step(row, source, lfirst(lc), creates);
}

void
mlc_judge_remote(MlcSiteRow *row, const MlcSiteSource *source, const MlcSiteChange *change)
{
	mlc_site_table_become(row->table);
	row->origin = source->origin;
	if (change->kind == MLC_SITE_INSERT || change->kind == MLC_SITE_DELETE)
		insert_or_delete(row, source, change);
	else if (has_seen(source, row->mark))
		update(row, source, change);
	else
		lose_steps(row, source, change);
	if (change->garbled)
	{
		row->sqlstate = ERRCODE_UNTRANSLATABLE_CHARACTER;
		row->error = "the change has characters that the encoding of this database lacks";
	}
}

void
mlc_judge_local(MlcSiteRow *row, const MlcSiteSource *source, MlcSiteChange *change)
{
	ListCell   *lc;

	if (change->kind == MLC_SITE_INSERT || change->kind == MLC_SITE_DELETE)
	{
		if (row->mark)
			change->stamp = Max(change->stamp, row->mark->stamp + 1);
		row->mark = make_mark(source, MLC_SITE_SET, change->stamp, NULL);
		row->cells = NIL;
		return;
	}
	foreach(lc, change->steps)
	{
		MlcSiteStep *step = lfirst(lc);
		MlcSiteCell *cell = mlc_site_row_cell(row, step->name, step->column);
		MlcSiteMark *before = find_mark(cell, MLC_SITE_SET);

		if (step->verb == MLC_SITE_SPELL)
			continue;
		if (step->verb == MLC_SITE_SET && before)
			step->stamp = Max(step->stamp, before->stamp + 1);
		enter_mark(cell, source, make_mark(source, step->verb, step->stamp, step->value));

		/* A new column may be written before it has got what waited for it. */
		if (step->verb != MLC_SITE_ADD)
		{
			cell->assigned = false;
			cell->added = NULL;
		}
		else if (cell->assigned)
			cell->added = mlc_sum_add(cell->added, step->value);
	}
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

		if (mark->value == NULL)
			continue;
		operand.datum = mlc_value_parse(&column, mark->value);
		result = mlc_value_merge(&column, result, &operand);
	}
	assign(all->cell, mlc_site_table_print(all->table, all->cell->column, result));
}

static void
finish_cell(MlcSiteRow *row, MlcSiteCell *cell)
{
	Combination all = {row->table, cell, NIL};
	MlcSiteMark *latest;
	ListCell   *lc;

	foreach(lc, cell->marks)
		if (((MlcSiteMark *) lfirst(lc))->verb >= MLC_SITE_GREATEST)
		all.marks = lappend(all.marks, lfirst(lc));
	if (list_length(all.marks) < 2)
		return;
	list_sort(all.marks, compare_marks);
	mlc_site_table_become(row->table);
	if (mlc_site_attempt(combine, &all) == NULL)
		return;

	/* They cannot be combined, as a JSON object and a number cannot. */
	latest = llast(all.marks);
	assign(cell, latest->value);
	foreach(lc, all.marks)
		mlc_loss_of_value(row, cell, lfirst(lc), ((MlcSiteMark *) lfirst(lc))->value, latest, latest->value);
}

void
mlc_judge_finish(MlcSiteRow *row)
{
	ListCell   *lc;

	foreach(lc, row->cells)
	{
		MlcSiteCell *cell = lfirst(lc);

		if (cell->assigned && cell->column)
			finish_cell(row, cell);
	}
}
