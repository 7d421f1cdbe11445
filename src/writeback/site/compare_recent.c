/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_recent.c
 *	  What this site has done to a table beyond a cut.
 *
 * Sites that write are never in the same state.  So a question names a cut, a vector that
 * each site has reached or passed, and each site works out what its rows were there.  It
 * reads the batches beyond the cut and its outbox.  What they have added to a sum is taken
 * back.  A value that they have assigned is unknown, but then no difference in it lasts.
 *
 * An amount did not count if it met a concurrent assignment, insert or delete (see
 * writeback/site/judge.c).  That write may lie before the cut.  So the batches which some later one
 * had not seen are read as well, and make the amounts that they meet doubtful.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/hash.h"
#include "miscadmin.h"
#include "writeback/site/bytes.h"
#include "writeback/site/compare_recent.h"
#include "writeback/site/outbox.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

/* One pass over a range of batches. */
typedef struct RecentPass
{
	MlcRecent  *recent;
	MlcSiteTable *table;
	bool		beyond;			/* the range lies beyond the cut */
	int64		batches;		/* how many were found */
} RecentPass;

typedef void (*RecentVisitor) (RecentPass *pass, SPITupleTable *result, uint64 i);

/* FNV-1a, and the finalizer of SplitMix64 to spread it over the high bits. */
uint64
mlc_recent_hash(uint64 seed, const char *bytes, size_t length)
{
	uint64		hash = seed ^ UINT64CONST(0xcbf29ce484222325);

	for (size_t i = 0; i < length; i++)
		hash = (hash ^ (uint8) bytes[i]) * UINT64CONST(0x100000001b3);
	hash = (hash ^ (hash >> 30)) * UINT64CONST(0xbf58476d1ce4e5b9);
	hash = (hash ^ (hash >> 27)) * UINT64CONST(0x94d049bb133111eb);
	return hash ^ (hash >> 31);
}

/* ---- rows and cells ---- */

static MlcRecentRow *
find_row(const MlcRecent *recent, const StringInfoData *key, bool add)
{
	uint64		hash = mlc_recent_hash(recent->seed, key->data, key->len);
	bool		found;
	MlcRecentRow *row = hash_search(recent->rows, &hash, add ? HASH_ENTER : HASH_FIND, &found);

	if (add && !found)
	{
		row->replaced = false;
		row->cells = NIL;
		row->key = MemoryContextAllocZero(recent->context, sizeof(StringInfoData));
		row->key->data = memcpy(MemoryContextAlloc(recent->context, key->len), key->data, key->len);
		row->key->len = key->len;
	}
	return row;
}

const MlcRecentRow *
mlc_recent_row(const MlcRecent *recent, const StringInfoData *key)
{
	static const MlcRecentRow unwritten = {0};
	const MlcRecentRow *row = find_row(recent, key, false);

	return row ? row : &unwritten;
}

static MlcRecentCell *
find_cell(const MlcRecentRow *row, const MlcSiteColumn *column)
{
	for (int i = 0; i < list_length(row->cells); i++)
		if (((MlcRecentCell *) list_nth(row->cells, i))->attnum == column->merge.attnum)
			return list_nth(row->cells, i);
	return NULL;
}

const MlcRecentCell *
mlc_recent_cell(const MlcRecentRow *row, const MlcSiteColumn *column)
{
	static const MlcRecentCell unwritten = {0};
	const MlcRecentCell *cell = find_cell(row, column);

	return cell ? cell : &unwritten;
}

static MlcRecentCell *
enter_cell(MlcRecent *recent, MlcRecentRow *row, const MlcSiteColumn *column)
{
	MlcRecentCell *cell = find_cell(row, column);

	if (cell == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(recent->context);

		cell = palloc0(sizeof(MlcRecentCell));
		cell->attnum = column->merge.attnum;
		row->cells = lappend(row->cells, cell);
		MemoryContextSwitchTo(old);
	}
	return cell;
}

static void
add_amount(MlcRecent *recent, MlcRecentCell *cell, const MlcSiteColumn *column, const char *amount)
{
	char	   *before = cell->added;

	if (amount == NULL || !mlc_sum_fits(column->merge.type, amount))
	{
		cell->doubtful = true;
		return;
	}
	cell->added = MemoryContextStrdup(recent->context, mlc_sum_add(before, amount));
	if (before)
		pfree(before);

	/* Each addition has rounded. */
	cell->doubtful |= column->merge.type == FLOAT4OID || column->merge.type == FLOAT8OID;
}

const char *
mlc_recent_undo(const MlcRecentCell *cell, const MlcSiteColumn *column, const char *value, bool *exact)
{
	const char *amount = mlc_sum_amount(column->merge.type, value);

	*exact = !cell->assigned && !cell->doubtful;
	if (cell->added == NULL || cell->assigned || !mlc_sum_is_finite(amount))
		return mlc_sum_trim(column->merge.type, amount);
	amount = mlc_sum_subtract(amount, cell->added);

	/* A sum that seems to have been zero may have been NULL. */
	*exact &= column->has_no_nulls || strpbrk(amount, "123456789") != NULL;
	return mlc_sum_trim(column->merge.type, amount);
}

/* ---- reading ---- */

/* Visits the rows of a query that has two texts for parameters. */
static void
visit_all(RecentPass *pass, RecentVisitor visit, const char *query, const char *first, const char *second)
{
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache recent change", ALLOCSET_DEFAULT_SIZES);
	Oid			types[] = {TEXTOID, TEXTOID};
	Datum		values[] = {CStringGetTextDatum(first), CStringGetTextDatum(second)};
	Portal		cursor = SPI_cursor_open_with_args(NULL, query, 2, types, values, NULL, true, CURSOR_OPT_NO_SCROLL);
	uint64		count;

	do
	{
		SPITupleTable *result;

		SPI_cursor_fetch(cursor, true, 100);
		result = SPI_tuptable;
		count = SPI_processed;
		for (uint64 i = 0; i < count; i++)
		{
			MemoryContextSwitchTo(context);
			visit(pass, result, i);
			MemoryContextSwitchTo(outer);
			MemoryContextReset(context);
		}
		SPI_freetuptable(result);
	} while (count > 0);
	SPI_cursor_close(cursor);
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
}

static void
take_change(MlcRecent *recent, const MlcSiteChange *change, bool doubtful)
{
	MlcRecentRow *row = find_row(recent, change->key, true);
	ListCell   *lc;

	row->replaced |= change->kind != MLC_SITE_UPDATE && change->kind != MLC_SITE_COLUMNS;
	if (row->replaced)
		return;
	foreach(lc, change->steps)
	{
		MlcSiteStep *step = lfirst(lc);
		MlcRecentCell *cell;

		if (step->column == NULL || (step->verb == MLC_SITE_SPELL && change->kind == MLC_SITE_UPDATE))
			continue;
		cell = enter_cell(recent, row, step->column);
		if (step->verb == MLC_SITE_ADD)
			add_amount(recent, cell, step->column, step->value);
		cell->doubtful |= doubtful || step->verb == MLC_SITE_BASE;
		cell->assigned |= step->verb != MLC_SITE_ADD && step->verb != MLC_SITE_BASE;
	}
}

/* A change before the cut, which some change beyond it has not seen. */
static void
take_rival(MlcRecent *recent, const MlcSiteChange *change)
{
	MlcRecentRow *row = find_row(recent, change->key, false);

	for (int i = 0; row && i < list_length(row->cells); i++)
	{
		MlcRecentCell *cell = list_nth(row->cells, i);
		ListCell   *lc;

		cell->doubtful |= change->kind == MLC_SITE_INSERT || change->kind == MLC_SITE_DELETE;
		foreach(lc, change->steps)
		{
			MlcSiteStep *step = lfirst(lc);

			cell->doubtful |= step->column && step->column->merge.attnum == cell->attnum &&
				step->verb != MLC_SITE_ADD && step->verb != MLC_SITE_SPELL && step->verb != MLC_SITE_BASE;
		}
	}
}

static void
take_part(RecentPass *pass, SPITupleTable *parts, uint64 i)
{
	MlcSiteWire wire = {.context = CurrentMemoryContext};
	const char *obstacle;
	ListCell   *lc;

	pass->batches += DatumGetInt32(mlc_site_field(parts, i, 0)) == 0;
	if ((obstacle = mlc_site_wire_open(&wire, mlc_bytes_of(mlc_site_field(parts, i, 1)))) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("recent changes of a site no longer match the definition of their table"),
				 errdetail("%s", obstacle)));
	foreach(lc, mlc_site_wire_read(&wire, mlc_bytes_of(mlc_site_field(parts, i, 2))))
	{
		MlcSiteChange *change = lfirst(lc);

		if (change->table == pass->table && pass->beyond)
			take_change(pass->recent, change, DatumGetBool(mlc_site_field(parts, i, 3)));
		else if (change->table == pass->table)
			take_rival(pass->recent, change);
	}
}

static void
read_batches(RecentPass *pass, const char *cut)
{
	/* The last column says that rivals of the batch may have been forgotten. */
	const char *parts = "SELECT DISTINCT ON (origin, number, b.part) b.part, h.directory, b.changes,"
	" EXISTS (SELECT FROM mlcache.site_self, jsonb_each_text(forgotten)"
	"  WHERE value::bigint > coalesce((h.vector ->> key)::bigint, 0))"
	" FROM mlcache.site_audit_range($1::jsonb, $2::jsonb) h JOIN mlcache.site_batch b USING (origin, number)"
	" WHERE b.part >= 0";
	const char *query = psprintf("SELECT applied, batches, seen FROM mlcache.site_audit_span(%s)", quote_literal_cstr(cut));
	MemoryContext context = CurrentMemoryContext;
	SPITupleTable *span;

	if (SPI_execute(query, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not run \"%s\"", query);
	MemoryContextSwitchTo(context);
	span = SPI_tuptable;
	pass->beyond = true;
	visit_all(pass, take_part, parts, cut, mlc_site_text(span, 0, 0));
	if (pass->batches != DatumGetInt64(mlc_site_field(span, 0, 1)))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the changes made since the audit began are no longer kept")));
	pass->beyond = false;
	visit_all(pass, take_part, parts, mlc_site_text(span, 0, 2), cut);
}

static void
take_entry(RecentPass *pass, SPITupleTable *entries, uint64 i)
{
	MlcRecent  *recent = pass->recent;
	MlcRecentRow *row = find_row(recent, mlc_bytes_of(mlc_site_field(entries, i, 0)), true);
	char		event = mlc_outbox_event(mlc_site_field(entries, i, 1));
	StringInfo	detail;

	row->replaced |= event != MLC_OUTBOX_UPDATE && event != MLC_OUTBOX_RESTATE;
	if (row->replaced)
		return;
	detail = mlc_bytes_of(mlc_site_field(entries, i, 2));
	while (detail->cursor < detail->len)
	{
		const char *name = mlc_bytes_string(detail);
		const char *amount = event == MLC_OUTBOX_UPDATE ? mlc_bytes_string(detail) : NULL;
		MlcSiteColumn *column = name ? mlc_site_table_column(pass->table, name) : NULL;

		row->replaced |= name == NULL;
		if (column && amount)
			add_amount(recent, enter_cell(recent, row, column), column, amount);
		else if (column)
			enter_cell(recent, row, column)->assigned = true;
	}
}

MlcRecent *
mlc_recent_read(MlcSiteTable *table, const char *cut, uint64 seed)
{
	RecentPass	pass = {.recent = palloc(sizeof(MlcRecent)),.table = table};

	pass.recent->context = CurrentMemoryContext;
	pass.recent->rows = mlc_hash_create(CurrentMemoryContext, "mlcache recent rows", 256, sizeof(uint64), sizeof(MlcRecentRow));
	pass.recent->seed = seed;
	read_batches(&pass, cut);

	/* A row with values that wait among its stamps counts as replaced. */
	visit_all(&pass, take_entry,
			  "SELECT key, event, detail FROM mlcache.site_outbox WHERE relation = $1::oid"
			  " UNION ALL SELECT key, $2::\"char\", NULL FROM mlcache.site_stamp WHERE number = 0 AND relation = $1::oid"
			  " UNION ALL SELECT key, $2::\"char\", NULL FROM mlcache.site_stamp WHERE number IS NULL AND relation = $1::oid",
			  psprintf("%u", table->relid), psprintf("%c", MLC_OUTBOX_INSERT));
	return pass.recent;
}
