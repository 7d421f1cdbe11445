/*-------------------------------------------------------------------------
 *
 * writeback/site/leftover.c
 *	  Gives the outbox's entries from before a migration the table's present key.
 *
 * The migration could seal them itself, but would then have to wait for the flusher and for
 * all other tables that have entries.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "base/list.h"
#include "writeback/merge/value.h"
#include "writeback/site/bytes.h"
#include "writeback/site/convert.h"
#include "writeback/site/leftover.h"
#include "writeback/site/loss.h"
#include "writeback/site/outbox.h"
#include "writeback/site/pages.h"
#include "writeback/site/rekey.h"
#include "writeback/site/state.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/memutils.h"

#define ENTRIES_AT_ONCE 20000

typedef struct LeftoverEntry
{
	MlcSiteChange change;		/* first, so that a list of entries is one of
								 * changes */
	char		event;
	StringInfo	detail;
} LeftoverEntry;

/* A deleted row cannot be looked up, but its entry has all its columns. */
static void
add_deleted_values(LeftoverEntry *entry)
{
	MlcSiteTable *table = entry->change.table;
	StringInfoData in = *entry->detail;
	Jsonb	   *row = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(mlc_bytes_name(&in))));

	for (int i = 0; i < table->nkeys; i++)
	{
		MlcSiteColumn *column = &table->columns[i];
		JsonbValue *value = getKeyJsonValueFromContainer(&row->root, column->merge.name, strlen(column->merge.name), NULL);
		const char *text = value ? mlc_value_from_json(TEXTOID, value) : NULL;

		mlc_site_table_become(table);
		if (text)
			text = mlc_convert_value(table, column, mlc_convert_version_at(column, entry->change.stamp), text);
		else if (column->types != NIL && ((MlcSiteType *) linitial(column->types))->since > entry->change.stamp)
			(void) mlc_convert_fill(table, column, &text);
		if (text)
			mlc_site_change_add_step(&entry->change, column, MLC_SITE_SET, 0, text);
	}
}

/* A merge under "last" has the time of its call, although its entry may have a later key. */
static bool
has_length_of(StringInfo bytes, const MlcSiteKey *key)
{
	StringInfoData in = *bytes;
	int			count = 0;

	for (; in.cursor < in.len; count++)
		(void) mlc_bytes_name(&in);
	return count == list_length(key->columns);
}

/* Each counts as a deletion, since a missing row was deleted by another entry. */
static LeftoverEntry *
read_entry(MlcSiteTable *table, const MlcSiteKey *key, SPITupleTable *found, uint64 i)
{
	LeftoverEntry *entry = palloc0(sizeof(LeftoverEntry));
	List	   *versions = NIL;

	entry->change.table = table;
	entry->change.kind = MLC_SITE_DELETE;
	entry->change.stamp = DatumGetInt64(mlc_site_field(found, i, 2));
	entry->event = mlc_outbox_event(mlc_site_field(found, i, 3));
	entry->detail = mlc_bytes_of(mlc_site_field(found, i, 4));
	foreach_ptr(MlcSiteColumn, column, key->columns)
		versions = lappend_int(versions, column ? mlc_convert_version_at(column, entry->change.stamp) : MLC_CONVERT_NONE);
	entry->change.key = mlc_convert_key(table, key->columns, versions, mlc_bytes_of(mlc_site_field(found, i, 1)));
	if (entry->event == MLC_OUTBOX_DELETE)
		add_deleted_values(entry);
	return entry;
}

static void
replace_entries(MlcSiteTable *table, const MlcSiteKey *key, SPITupleTable *found, const char *self)
{
	Relation	outbox = table_open(mlc_merge_relid("site_outbox"), RowExclusiveLock);
	List	   *entries = NIL;

	for (uint64 i = 0; i < found->numvals; i++)
	{
		if (!has_length_of(mlc_bytes_of(mlc_site_field(found, i, 1)), key))
			continue;
		entries = lappend(entries, read_entry(table, key, found, i));
		simple_heap_delete(outbox, (ItemPointer) DatumGetPointer(mlc_site_field(found, i, 0)));
	}
	table_close(outbox, NoLock);
	mlc_rekey(table, key->columns, entries);
	mlc_site_table_become(NULL);
	foreach_ptr(LeftoverEntry, entry, entries)
	{
		if (entry->change.key)
			mlc_outbox_renote(table, entry->change.key, entry->event, entry->detail, entry->change.stamp);
		else if (entry->change.former_key)
			mlc_loss_record_stray(&entry->change, self);
	}
}

static void
rekey_until(MlcSiteTable *table, const MlcSiteKey *key, int64 until, const char *self)
{
	const char *query = psprintf("SELECT ctid, key, stamp, event, detail FROM " MLC_OUTBOX_IN_USE
								 " WHERE relation = %u::oid AND stamp >= " INT64_FORMAT " AND stamp < " INT64_FORMAT,
								 table->relid, key->since, until);
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache leftover", ALLOCSET_DEFAULT_SIZES);
	Oid			type = TEXTOID;
	Datum		ranges = CStringGetTextDatum(mlc_pages_in_use());
	Portal		cursor = SPI_cursor_open_with_args(NULL, query, 1, &type, &ranges, NULL, false, CURSOR_OPT_NO_SCROLL);

	for (;;)
	{
		SPITupleTable *found;

		SPI_cursor_fetch(cursor, true, ENTRIES_AT_ONCE);
		found = SPI_tuptable;
		if (found->numvals == 0)
			break;
		MemoryContextSwitchTo(context);
		replace_entries(table, key, found, self);
		SPI_freetuptable(found);
		MemoryContextReset(context);
	}
	SPI_cursor_close(cursor);
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
}

/* When a column of the present key last got another type; 0: never. */
static int64
retyped_at(const MlcSiteTable *table)
{
	int64		latest = 0;

	for (int i = 0; i < table->nkeys; i++)
		if (list_length(table->columns[i].types) > 1)
			latest = Max(latest, ((MlcSiteType *) llast(table->columns[i].types))->since);
	return latest;
}

void
mlc_leftover_rekey(MlcSiteTable *table, const char *self)
{
	for (int i = 0; i < list_length(table->keys); i++)
	{
		const MlcSiteKey *key = list_nth(table->keys, i);
		int64		until = key == llast(table->keys) ? retyped_at(table) : ((MlcSiteKey *) list_nth(table->keys, i + 1))->since;

		if (until > key->since)
			rekey_until(table, key, until, self);
	}
}
