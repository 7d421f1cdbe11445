/*-------------------------------------------------------------------------
 *
 * writeback/site/rekey.c
 *	  Finds the rows of changes that were made under a table's former key.
 *
 * A new row brings all of its columns.  For other changes the table is asked, once for all of
 * them, since the former key may have lost its index.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "catalog/pg_class.h"
#include "rule/spi.h"
#include "writeback/site/bytes.h"
#include "writeback/site/convert.h"
#include "writeback/site/rekey.h"
#include "writeback/site/state.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

typedef struct RekeyedChange
{
	MlcSiteChange *change;
	const char *former[MLC_KEY_MAX_COLUMNS];
	const char *present[MLC_KEY_MAX_COLUMNS];	/* NULL: not known */
	int			rows;			/* that have the former key; -1: not known */
} RekeyedChange;

typedef struct Rekeying
{
	MlcSiteTable *table;
	const List *former;
	List	   *sought;			/* RekeyedChange */
} Rekeying;

static bool
brings_row(const MlcSiteChange *change)
{
	return change->kind == MLC_SITE_INSERT || change->kind == MLC_SITE_UPSERT || change->kind == MLC_SITE_PRESENT;
}

static bool
is_key(const Rekeying *work, const MlcSiteColumn *column)
{
	return column && column->number < work->table->nkeys;
}

static bool
is_complete(const Rekeying *work, const RekeyedChange *item)
{
	for (int i = 0; i < work->table->nkeys; i++)
		if (item->present[i] == NULL || item->present[i] == mlc_bytes_unknown)
			return false;
	return true;
}

/* Takes as much of the present key as the change itself has. */
static RekeyedChange *
examine(const Rekeying *work, MlcSiteChange *change)
{
	RekeyedChange *item = palloc0(sizeof(RekeyedChange));
	StringInfoData key = *change->key;

	item->change = change;
	item->rows = -1;
	for (int i = 0; i < list_length(work->former); i++)
	{
		const MlcSiteColumn *column = list_nth(work->former, i);

		item->former[i] = mlc_bytes_name(&key);
		if (is_key(work, column))
			item->present[column->number] = item->former[i];
	}
	foreach_ptr(MlcSiteStep, step, brings_row(change) || change->kind == MLC_SITE_DELETE ? change->steps : NIL)
	{
		if (is_key(work, step->column))
			item->present[step->column->number] = step->value;
	}
	return item;
}

/* The query returns a place in sought, counted from 1, and the present key. */
static char *
lookup_query(const Rekeying *work)
{
	const MlcSiteTable *table = work->table;
	StringInfo	query = makeStringInfo();
	StringInfo	names = makeStringInfo();
	StringInfo	join = makeStringInfo();

	appendStringInfoString(query, "SELECT v.n");
	for (int i = 0; i < table->nkeys; i++)
		appendStringInfo(query, ", r.%s", quote_identifier(table->columns[i].merge.name));
	appendStringInfo(query, " FROM %s%s r, unnest(", get_rel_relkind(table->relid) == RELKIND_RELATION ? "ONLY " : "", table->name);
	for (int i = 0; i < list_length(work->former); i++)
	{
		const MlcSiteColumn *column = list_nth(work->former, i);
		List	   *texts = NIL;

		foreach_ptr(RekeyedChange, item, work->sought)
			texts = lappend(texts, unconstify(char *, item->former[i]));
		appendStringInfo(query, "%s%s", i ? ", " : "", mlc_spi_texts(texts));
		appendStringInfo(names, "k%d, ", i);
		appendStringInfo(join, "%sr.%s = v.k%d::%s", i ? " AND " : "", quote_identifier(column->merge.name), i,
						 format_type_with_typemod(column->merge.type, -1));
	}
	appendStringInfo(query, ") WITH ORDINALITY v (%sn) WHERE %s", names->data, join->data);
	return query->data;
}

static void
look_up(void *argument)
{
	const Rekeying *work = argument;
	MemoryContext context = CurrentMemoryContext;

	if (SPI_execute(lookup_query(work), false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not look up former keys of table %s", work->table->name);
	MemoryContextSwitchTo(context);
	foreach_ptr(RekeyedChange, item, work->sought)
		item->rows = 0;
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		RekeyedChange *item = list_nth(work->sought, (int) DatumGetInt64(mlc_site_field(SPI_tuptable, i, 0)) - 1);

		item->rows++;
		for (int j = 0; j < work->table->nkeys; j++)
			item->present[j] = item->rows == 1 ? mlc_site_text(SPI_tuptable, i, j + 1) : NULL;
	}
	SPI_freetuptable(SPI_tuptable);
}

/* An update of what is now a column of the key would have to move the row. */
static bool
moves_row(const Rekeying *work, const RekeyedChange *item)
{
	foreach_ptr(MlcSiteStep, step, item->change->steps)
	{
		if (is_key(work, step->column) && !mlc_site_same(step->value, item->present[step->column->number]))
			return true;
	}
	return false;
}

static void
give_up(const Rekeying *work, const RekeyedChange *item)
{
	MlcSiteChange *change = item->change;
	StringInfo	text = makeStringInfo();

	change->key = NULL;
	if (item->rows == 0 && (change->kind == MLC_SITE_DELETE || change->kind == MLC_SITE_ABSENT))
		return;
	for (int i = 0; i < list_length(work->former); i++)
		appendStringInfo(text, "%s%s", i ? ", " : "", item->former[i]);
	change->former_key = text->data;
}

/* Columns that have entered the key leave the steps, and a new row gets those that have left it. */
static void
rewrite(const Rekeying *work, const RekeyedChange *item)
{
	MlcSiteChange *change = item->change;
	List	   *steps = NIL;

	change->key = makeStringInfo();
	for (int i = 0; i < work->table->nkeys; i++)
		mlc_bytes_put_string(change->key, item->present[i]);
	foreach_ptr(MlcSiteStep, step, change->steps)
	{
		if (!is_key(work, step->column))
			steps = lappend(steps, step);
	}
	change->steps = steps;
	for (int i = 0; brings_row(change) && i < list_length(work->former); i++)
	{
		MlcSiteColumn *column = list_nth(work->former, i);

		if (column && !is_key(work, column))
			mlc_site_change_add_step(change, column, MLC_SITE_SET, 0, item->former[i]);
	}
}

void
mlc_rekey(MlcSiteTable *table, const List *former, List *changes)
{
	Rekeying	work = {table, former, NIL};
	List	   *items = NIL;
	ErrorData  *error = NULL;

	mlc_site_table_become(table);
	foreach_ptr(MlcSiteChange, change, changes)
	{
		items = lappend(items, examine(&work, change));
		if (!is_complete(&work, llast(items)))
			work.sought = lappend(work.sought, llast(items));
	}
	if (work.sought != NIL && !list_member_ptr(former, NULL))
		error = mlc_site_attempt(look_up, &work);

	/* A privilege may come back, but a key that cannot be read stays so. */
	if (error && error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE)
		ReThrowError(error);
	foreach_ptr(RekeyedChange, item, items)
	{
		for (int i = 0; item->rows == 0 && brings_row(item->change) && i < table->nkeys; i++)
			if (item->present[i] == NULL)
				(void) mlc_convert_fill(table, &table->columns[i], &item->present[i]);
		if (is_complete(&work, item) && !moves_row(&work, item))
			rewrite(&work, item);
		else
			give_up(&work, item);
	}
}
