/*-------------------------------------------------------------------------
 *
 * writeback/site/row.c
 *	  A row in memory while changes are merged into it, and its stamps.
 *
 * The stamps of a row are one row of mlcache.site_stamp, whose size is bounded by
 * columns times sites.  Only the holder of mlc_site_lock() touches that table,
 * or one who holds an exclusive lock on the table of the row.
 *
 * What a table has refused stays pending in the stamps, and later changes are merged
 * on top of it.  So the stored row and its stamps always give the row that the other
 * sites hold, and to try again is to write that.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "base/list.h"
#include "catalog/indexing.h"
#include "writeback/site/bytes.h"
#include "writeback/site/row.h"
#include "writeback/site/sum.h"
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

/* Its column "number" for a row that was refused, and for one to try again. */
#define NUMBER_REFUSED	(-1)
#define NUMBER_DUE		0

/*
 * A refused row has a cell of this name.  Its value says whether the row is to be
 * inserted or deleted, and its amount is the id in mlcache.rejected.
 */
#define REFUSAL ""

#define MEGABYTE INT64CONST(1048576)

/* A batch may travel in hex, and a message of logical replication ends at 1 GB. */
#define MAX_CHANGE_MB 500

/* A value that is stored in fewer bytes is not printed to learn its size. */
#define LARGE_VALUE (16 * MEGABYTE)

MlcSiteRow *
mlc_site_row_make(MlcSiteTable *table, StringInfo key)
{
	MlcSiteRow *row = palloc0(sizeof(MlcSiteRow));

	row->table = table;
	row->key = key;
	return row;
}

int
mlc_site_row_order(Oid relid, const StringInfoData *key, const MlcSiteRow *row)
{
	if (relid != row->table->relid)
		return relid < row->table->relid ? -1 : 1;
	return key->len != row->key->len ? key->len - row->key->len : memcmp(key->data, row->key->data, key->len);
}

int
mlc_site_row_compare(const ListCell *a, const ListCell *b)
{
	MlcSiteRow *row = lfirst(a);

	return mlc_site_row_order(row->table->relid, row->key, lfirst(b));
}

MlcSiteRow *
mlc_site_row_find(const List *rows, Oid relid, const StringInfoData *key)
{
	int			low = 0;
	int			high = list_length(rows);

	while (low < high)
	{
		int			middle = (low + high) / 2;
		int			order = mlc_site_row_order(relid, key, list_nth(rows, middle));

		if (order == 0)
			return list_nth(rows, middle);
		if (order < 0)
			high = middle;
		else
			low = middle + 1;
	}
	return NULL;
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

void
mlc_site_row_written(MlcSiteRow *row)
{
	row->fresh = false;
	for (int i = 0; i < list_length(row->cells); i++)
	{
		MlcSiteCell *cell = list_nth(row->cells, i);

		if (cell->column)
			mlc_site_cell_clear(cell);
	}
}

bool
mlc_site_row_is_pending(const MlcSiteRow *row)
{
	for (int i = 0; i < list_length(row->cells); i++)
		if (mlc_site_cell_is_pending(list_nth(row->cells, i)))
			return true;
	return false;
}

char	  **
mlc_site_row_key(const MlcSiteRow *row)
{
	StringInfoData in = *row->key;
	char	  **texts = palloc0(row->table->nkeys * sizeof(char *));

	mlc_bytes_garbled = false;

	/* The table may have had a shorter key when this one was noted. */
	for (int i = 0; i < row->table->nkeys; i++)
		texts[i] = in.cursor < in.len ? mlc_bytes_name(&in) : "";
	return texts;
}

/* The size of a stored value as text.  It is exact where it is large. */
static int64
size_of(MlcSiteRow *row, MlcSiteColumn *column)
{
	Oid			type = column->merge.type;
	int64		size;
	char	   *text;

	if (row->stored == NULL || row->stored[column->number].isnull || column->attribute->attlen != -1)
		return 0;
	size = toast_raw_datum_size(row->stored[column->number].value);
	if (type == BYTEAOID)
		return 2 * size;
	if (size < LARGE_VALUE || type == TEXTOID || type == VARCHAROID || type == JSONOID)
		return size;
	text = mlc_site_table_print(row->table, column, row->stored[column->number]);
	size = strlen(text);
	pfree(text);
	return size;
}

void
mlc_site_row_require_size(MlcSiteRow *row, const Bitmapset *columns)
{
	int64		size = 0;

	for (int i = row->table->nkeys; i < row->table->ncolumns; i++)
		if (columns == NULL || bms_is_member(i, columns))
			size += size_of(row, &row->table->columns[i]);
	mlc_site_row_limit_size(row->table, size);
}

void
mlc_site_row_limit_size(const MlcSiteTable *table, int64 size)
{
	if (size > MAX_CHANGE_MB * MEGABYTE)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("row of table %s is too large to be sent to other sites", mlc_merge_table_name(table->merge)),
				 errdetail("Its new values take " INT64_FORMAT " MB as text, and the limit is %d MB.",
						   size / MEGABYTE, MAX_CHANGE_MB)));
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
	if (!cell->assigned && !row->fresh && size_of(row, column) > MAX_CHANGE_MB * MEGABYTE)
		return mlc_bytes_unknown;
	if (!cell->assigned)
		value = row->fresh ? mlc_site_table_constant(row->table, column) : mlc_site_row_stored(row, column);
	if (cell->added == NULL || !mlc_sum_fits(column->merge.type, cell->added))
		return value;
	value = mlc_sum_add(mlc_sum_amount(column->merge.type, value), cell->added);
	return cell->spelling && mlc_sum_equal(value, cell->spelling) ? cell->spelling : value;
}

static bool
fits_in_json(const StringInfoData *out, const char *value)
{
	int64		size = out->len;

	for (const char *c = value; *c && size <= MLC_SITE_MAX_KEPT; c++)
		size += (unsigned char) *c < ' ' ? 6 : *c == '"' || *c == '\\' ? 2 : 1;
	return size <= MLC_SITE_MAX_KEPT;
}

void
mlc_site_json_member(StringInfo out, const char *name, const char *value)
{
	if (value == mlc_bytes_unknown || (value && !fits_in_json(out, value)))
	{
		appendStringInfo(out, "%s\"\": null", out->len > 0 ? ", " : "");
		value = mlc_bytes_unknown;
	}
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
digest_of(const StringInfoData *key)
{
	Datum		bytes = mlc_bytes_datum(key);

	return key->len < DIGEST_SIZE ? bytes : DirectFunctionCall1(sha256_bytea, bytes);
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
read_refusal(MlcSiteRow *row, const MlcSiteCell *cell)
{
	row->rejection = pg_strtoint64(cell->added);
	row->fresh = cell->value != NULL;
	if (row->fresh)
		row->exists = strcmp(cell->value, "insert") == 0;
}

void
mlc_site_row_read_stamps(MlcSiteRow *row, StringInfo in)
{
	row->mark = read_mark(in);
	row->tombstone = mlc_bytes_string(in);
	while (in->cursor < in->len)
	{
		char	   *name = mlc_bytes_name(in);
		MlcSiteCell *cell = mlc_site_row_cell(row, name, mlc_site_table_column(row->table, name));
		int64		assigned = mlc_bytes_number(in);
		MlcSiteMark *mark;

		cell->assigned = assigned != 0;
		cell->restated = assigned == 2;
		cell->value = mlc_bytes_string(in);
		cell->added = mlc_bytes_string(in);
		while ((mark = read_mark(in)) != NULL)
			cell->marks = lappend(cell->marks, mark);
		if (strcmp(name, REFUSAL) == 0)
			read_refusal(row, cell);
		if (strcmp(name, REFUSAL) == 0 || mlc_site_table_dropped(row->table, name))
			row->cells = list_delete_ptr(row->cells, cell);
	}
}

static void
recall_under(MlcSiteRow *row, const StringInfoData *key)
{
	Relation	relation = table_open(mlc_merge_relid("site_stamp"), RowExclusiveLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		isnull;

	ScanKeyInit(&keys[0], STAMP_RELATION, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(row->table->relid));
	ScanKeyInit(&keys[1], STAMP_DIGEST, BTEqualStrategyNumber, F_BYTEAEQ, digest_of(key));
	scan = systable_beginscan(relation, mlc_merge_relid("site_stamp_pkey"), true, SnapshotSelf, 2, keys);
	if ((tuple = systable_getnext(scan)) != NULL)
	{
		row->stamps = tuple->t_self;
		mlc_site_row_read_stamps(row, mlc_bytes_of(heap_getattr(tuple, STAMP_MARKS, RelationGetDescr(relation), &isnull)));
	}
	systable_endscan(scan);
	table_close(relation, NoLock);
}

/* NULL unless the table's last key is known for this row, and cannot be taken for a present one. */
static StringInfo
former_key(MlcSiteRow *row)
{
	int			count = list_length(row->table->keys);
	const MlcSiteKey *former = count > 1 ? list_nth(row->table->keys, count - 2) : NULL;
	StringInfo	key;
	char	  **present;

	if (former == NULL || list_length(former->columns) == row->table->nkeys || list_member_ptr(former->columns, NULL))
		return NULL;
	key = makeStringInfo();
	present = mlc_site_row_key(row);
	foreach_ptr(MlcSiteColumn, column, former->columns)
		mlc_bytes_put_string(key, column->number < row->table->nkeys ? present[column->number] : mlc_site_row_stored(row, column));
	return key;
}

void
mlc_site_row_recall(MlcSiteRow *row)
{
	StringInfo	former;

	recall_under(row, row->key);

	/*
	 * A write from before the key was changed may be concurrent with one from
	 * afterwards.
	 */
	if (!ItemPointerIsValid(&row->stamps) && (former = former_key(row)) != NULL)
	{
		recall_under(row, former);
		ItemPointerSetInvalid(&row->stamps);
	}
}

static void
put_cell(StringInfo out, const MlcSiteCell *cell)
{
	if (cell->marks == NIL && !mlc_site_cell_is_pending(cell))
		return;
	mlc_bytes_put_string(out, cell->name);
	mlc_bytes_put_number(out, cell->assigned ? 1 + cell->restated : 0);
	mlc_bytes_put_string(out, cell->assigned ? cell->value : NULL);
	mlc_bytes_put_string(out, cell->added);
	for (int i = 0; i < list_length(cell->marks); i++)
		put_mark(out, list_nth(cell->marks, i));
	put_mark(out, NULL);
}

StringInfo
mlc_site_row_stamps(const MlcSiteRow *row)
{
	StringInfo	out = makeStringInfo();

	put_mark(out, row->mark);
	mlc_bytes_put_string(out, row->tombstone);
	for (int i = 0; i < list_length(row->cells); i++)
		put_cell(out, list_nth(row->cells, i));
	if (row->rejection)
	{
		MlcSiteCell refusal = {.name = REFUSAL,.assigned = row->fresh};

		refusal.value = row->exists ? "insert" : "delete";
		refusal.added = psprintf(INT64_FORMAT, row->rejection);
		put_cell(out, &refusal);
	}
	return out;
}

void
mlc_site_row_remember(MlcSiteRow *row, int64 number)
{
	Relation	relation = table_open(mlc_merge_relid("site_stamp"), RowExclusiveLock);
	StringInfo	marks = mlc_site_row_stamps(row);
	bool		unfinished = row->due || row->rejection != 0;
	bool		waits = !unfinished && mlc_site_row_is_pending(row);
	Datum		values[] = {
		Int64GetDatum(row->due ? NUMBER_DUE : row->rejection ? NUMBER_REFUSED : number),
		ObjectIdGetDatum(row->table->relid), digest_of(row->key),
		mlc_bytes_datum(row->key), mlc_bytes_datum(marks)
	};
	bool		nulls[] = {waits, false, false, !waits && !unfinished, false};
	HeapTuple	tuple = heap_form_tuple(RelationGetDescr(relation), values, nulls);

	if (ItemPointerIsValid(&row->stamps))
		CatalogTupleUpdate(relation, &row->stamps, tuple);
	else
		CatalogTupleInsert(relation, tuple);
	table_close(relation, NoLock);
	pfree(marks->data);
}
