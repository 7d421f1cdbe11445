/*-------------------------------------------------------------------------
 *
 * site/row.c
 *	  A row in memory while changes are merged into it, and its stamps.
 *
 * The stamps of a row are one row of mlcache.site_stamp, whose size is bounded by
 * columns times sites.  Only the holder of mlc_site_lock() touches that table.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "site/bytes.h"
#include "site/row.h"
#include "site/state.h"
#include "site/sum.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* The columns of mlcache.site_stamp that are read here. */
#define STAMP_RELATION	2
#define STAMP_DIGEST	3
#define STAMP_MARKS		5

#define DIGEST_SIZE 32

MlcSiteRow *
mlc_site_row_make(MlcSiteTable *table, StringInfo key)
{
	MlcSiteRow *row = palloc0(sizeof(MlcSiteRow));

	row->table = table;
	row->key = key;
	return row;
}

MlcSiteCell *
mlc_site_row_cell(MlcSiteRow *row, const char *name, MlcSiteColumn *column)
{
	MlcSiteCell *cell;
	ListCell   *lc;

	foreach(lc, row->cells)
	{
		cell = lfirst(lc);
		if (column ? cell->column == column : strcmp(cell->name, name) == 0)
			return cell;
	}
	cell = palloc0(sizeof(MlcSiteCell));
	cell->name = column ? column->merge.name : name;
	cell->column = column;
	row->cells = lappend(row->cells, cell);
	return cell;
}

char	  **
mlc_site_row_key(const MlcSiteRow *row)
{
	StringInfoData in = *row->key;
	char	  **texts = palloc0(row->table->nkeys * sizeof(char *));

	for (int i = 0; i < row->table->nkeys && in.cursor < in.len; i++)
		texts[i] = mlc_bytes_name(&in);
	return texts;
}

const char *
mlc_site_row_stored(MlcSiteRow *row, MlcSiteColumn *column)
{
	return row->stored ? mlc_site_table_print(row->table, column, row->stored[column->number]) : NULL;
}

const char *
mlc_site_row_value(MlcSiteRow *row, MlcSiteCell *cell)
{
	MlcSiteColumn *column = cell->column;
	const char *value = cell->value;

	if (column == NULL)
		return cell->assigned ? value : cell->added;
	if (!cell->assigned)
		value = row->fresh ? mlc_site_table_constant(row->table, column) : mlc_site_row_stored(row, column);
	if (cell->added == NULL || !mlc_sum_fits(column->merge.type, cell->added))
		return value;
	value = mlc_sum_add(mlc_sum_amount(column->merge.type, value), cell->added);
	return cell->spelling && mlc_sum_equal(value, cell->spelling) ? cell->spelling : value;
}

void
mlc_site_json_member(StringInfo out, const char *name, const char *value)
{
	if (out->len > 0)
		appendStringInfoString(out, ", ");
	escape_json(out, name);
	appendStringInfoString(out, value ? ": " : ": null");
	if (value)
		escape_json(out, value);
}

char *
mlc_site_row_json(MlcSiteRow *row)
{
	StringInfo	members = makeStringInfo();
	char	   *json;

	for (int i = row->table->nkeys; i < row->table->ncolumns; i++)
	{
		MlcSiteCell *cell = mlc_site_row_cell(row, NULL, &row->table->columns[i]);

		if (!row->fresh || mlc_site_cell_is_pending(cell))
			mlc_site_json_member(members, cell->name, mlc_site_row_value(row, cell));
	}
	json = psprintf("{%s}", members->data);
	pfree(members->data);
	return json;
}

/* ---- stamps ---- */

/* A key may be too long for an index. */
static Datum
digest_of(const MlcSiteRow *row)
{
	Datum		key = mlc_bytes_datum(row->key);

	return row->key->len < DIGEST_SIZE ? key : DirectFunctionCall1(sha256_bytea, key);
}

static void
put_mark(StringInfo out, const MlcSiteMark *mark)
{
	mlc_bytes_put_string(out, mark ? mark->origin : NULL);
	if (mark == NULL)
		return;
	mlc_bytes_put_number(out, mark->number);
	mlc_bytes_put_number(out, mark->stamp);
	mlc_bytes_put_number(out, mark->verb);
	mlc_bytes_put_string(out, mark->value);
}

static MlcSiteMark *
read_mark(StringInfo in)
{
	char	   *origin = mlc_bytes_string(in);
	MlcSiteMark *mark;

	if (origin == NULL)
		return NULL;
	mark = palloc(sizeof(MlcSiteMark));
	mark->origin = origin;
	mark->number = mlc_bytes_number(in);
	mark->stamp = mlc_bytes_number(in);
	mark->verb = mlc_bytes_index(in, MLC_SITE_UNION + 1);
	mark->value = mlc_bytes_string(in);
	return mark;
}

static void
read_stamps(MlcSiteRow *row, StringInfo in)
{
	row->mark = read_mark(in);
	row->tombstone = mlc_bytes_string(in);
	while (in->cursor < in->len)
	{
		char	   *name = mlc_bytes_name(in);
		MlcSiteCell *cell = mlc_site_row_cell(row, name, mlc_site_table_column(row->table, name));
		MlcSiteMark *mark;

		cell->assigned = mlc_bytes_number(in) != 0;
		cell->value = mlc_bytes_string(in);
		cell->added = mlc_bytes_string(in);
		while ((mark = read_mark(in)) != NULL)
			cell->marks = lappend(cell->marks, mark);
		if (mlc_site_table_dropped(row->table, name))
			row->cells = list_delete_ptr(row->cells, cell);
	}
}

void
mlc_site_row_recall(MlcSiteRow *row)
{
	Relation	relation = table_open(mlc_merge_relid("site_stamp"), RowExclusiveLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		isnull;

	ScanKeyInit(&keys[0], STAMP_RELATION, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(row->table->relid));
	ScanKeyInit(&keys[1], STAMP_DIGEST, BTEqualStrategyNumber, F_BYTEAEQ, digest_of(row));
	scan = systable_beginscan(relation, mlc_merge_relid("site_stamp_pkey"), true, SnapshotSelf, 2, keys);
	if ((tuple = systable_getnext(scan)) != NULL)
	{
		row->stamps = tuple->t_self;
		read_stamps(row, mlc_bytes_of(heap_getattr(tuple, STAMP_MARKS, RelationGetDescr(relation), &isnull)));
	}
	systable_endscan(scan);
	table_close(relation, NoLock);
}

/* Returns true if they hold something that the table has yet to get. */
static bool
put_stamps(StringInfo out, const MlcSiteRow *row)
{
	bool		pending = false;
	ListCell   *lc;

	put_mark(out, row->mark);
	mlc_bytes_put_string(out, row->tombstone);
	foreach(lc, row->cells)
	{
		MlcSiteCell *cell = lfirst(lc);

		if (cell->marks == NIL && !mlc_site_cell_is_pending(cell))
			continue;
		pending |= mlc_site_cell_is_pending(cell);
		mlc_bytes_put_string(out, cell->name);
		mlc_bytes_put_number(out, cell->assigned);
		mlc_bytes_put_string(out, cell->assigned ? cell->value : NULL);
		mlc_bytes_put_string(out, cell->added);
		for (int i = 0; i < list_length(cell->marks); i++)
			put_mark(out, list_nth(cell->marks, i));
		put_mark(out, NULL);
	}
	return pending;
}

void
mlc_site_row_remember(MlcSiteRow *row, int64 number)
{
	Relation	relation = table_open(mlc_merge_relid("site_stamp"), RowExclusiveLock);
	StringInfo	marks = makeStringInfo();
	bool		pending = put_stamps(marks, row);
	Datum		values[] = {
		Int64GetDatum(number), ObjectIdGetDatum(row->table->relid), digest_of(row),
		mlc_bytes_datum(row->key), mlc_bytes_datum(marks)
	};
	bool		nulls[] = {pending, false, false, !pending, false};
	HeapTuple	tuple = heap_form_tuple(RelationGetDescr(relation), values, nulls);

	if (ItemPointerIsValid(&row->stamps))
		CatalogTupleUpdate(relation, &row->stamps, tuple);
	else
		CatalogTupleInsert(relation, tuple);
	table_close(relation, NoLock);
	pfree(marks->data);
}
