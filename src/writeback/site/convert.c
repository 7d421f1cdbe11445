/*-------------------------------------------------------------------------
 *
 * writeback/site/convert.c
 *	  Does to a value what this site's migrations have done to the rows of its table.
 *
 * A site that has not migrated yet will convert its rows later, by the same statement.  So its
 * changes get the same treatment here: the cast or USING expression, in the time zone of the
 * migration.  The way back is not known.  There the old type reads the new text if that is
 * safe, and refuses what it cannot hold.  Otherwise the batch waits for the migration.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "base/compat.h"
#include "base/guc.h"
#include "writeback/merge/value.h"
#include "writeback/site/bytes.h"
#include "writeback/site/convert.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define READABLE '+'
#define UNREADABLE '-'

typedef struct Conversion
{
	MlcSiteTable *table;
	MlcSiteColumn *column;
	int			version;		/* -1: from before the column was added */
	bool		is_amount;
	const char *text;
} Conversion;

static MlcSiteType *
type_of(const MlcSiteColumn *column, int version)
{
	return list_nth(column->types, version);
}

/* May the type of this version read the text of the present one? */
static bool
is_readable(const MlcSiteColumn *column, int version)
{
	for (int i = version + 1; i < list_length(column->types); i++)
		if (!type_of(column, i)->readable)
			return false;
	return true;
}

/*
 * The present type comes first, and then the former ones from the latest on.  Each of these
 * begins with a character that says whether it may read the text.
 */
List *
mlc_convert_describe(const MlcSiteColumn *column)
{
	int			present = list_length(column->types) - 1;
	List	   *description = present >= 0 ? list_make1(pstrdup(type_of(column, present)->name)) : NIL;

	for (int i = present - 1; i >= 0; i--)
		description = lappend(description, psprintf("%c%s", is_readable(column, i) ? READABLE : UNREADABLE, type_of(column, i)->name));
	return description;
}

bool
mlc_convert_differs(const MlcSiteColumn *column, const List *description)
{
	return column->types != NIL && description != NIL &&
		strcmp(((MlcSiteType *) llast(column->types))->name, linitial(description)) != 0;
}

/* What the sender says of a type that it has had; 0 if it has not. */
static char
sender_had(const List *description, const char *name)
{
	for (int i = 1; i < list_length(description); i++)
	{
		const char *former = list_nth(description, i);

		if (former[0] != '\0' && strcmp(former + 1, name) == 0)
			return former[0];
	}
	return 0;
}

/* A site never waits for a type that it has had, so sites with the same migrations never wait. */
int
mlc_convert_choose(const MlcSiteColumn *column, const List *description)
{
	int			version;
	char		ours;

	/*
	 * Values are kept for a missing column, and it will get them with its
	 * first type.
	 */
	if (column == NULL)
		return list_length(description) > 1 && *(char *) llast(description) == UNREADABLE ? MLC_CONVERT_WAIT : MLC_CONVERT_NONE;
	if (!mlc_convert_differs(column, description))
		return MLC_CONVERT_NONE;
	version = list_length(column->types) - 1;
	ours = sender_had(description, type_of(column, version)->name);

	/*
	 * The sender has gone back to a former type, and our migration might
	 * round its values.
	 */
	if (ours == READABLE && list_length(description) > list_length(column->types))
		return MLC_CONVERT_NONE;
	for (; version >= 0; version--)
		if (strcmp(type_of(column, version)->name, linitial(description)) == 0)
			return version;
	return ours == UNREADABLE ? MLC_CONVERT_WAIT : MLC_CONVERT_NONE;
}

int
mlc_convert_version_at(const MlcSiteColumn *column, int64 stamp)
{
	for (int i = 1; i < list_length(column->types); i++)
		if (stamp < type_of(column, i)->since)
			return i - 1;
	return MLC_CONVERT_NONE;
}

/* Only the expression runs in the migration's time zone.  Both texts have the pinned formats. */
static char *
evaluate(const Conversion *work, int version, const char *text)
{
	MemoryContext context = CurrentMemoryContext;
	MlcSiteType *type = type_of(work->column, version);
	const char *former = version > 0 ? type_of(work->column, version - 1)->name : "text";
	Datum		value;
	int			nestlevel;
	char	   *result;

	if (type->expression == NULL)
		elog(ERROR, "the conversion of column \"%s\" cannot be repeated", work->column->merge.name);
	if (type->plan == NULL)
	{
		Oid			typid = DatumGetObjectId(DirectFunctionCall1(regtypein, CStringGetDatum(former)));

		type->plan = SPI_prepare_cursor(psprintf("SELECT %s", type->expression), 1, &typid, CURSOR_OPT_GENERIC_PLAN);
		MemoryContextSwitchTo(context);
	}
	value = text ? mlc_value_input(SPI_getargtypeid(type->plan, 0), -1, text) : (Datum) 0;
	nestlevel = NewGUCNestLevel();
	mlc_guc_pin("TimeZone", type->zone);
	if (SPI_execute_plan(type->plan, &value, text ? " " : "n", true, 1) != SPI_OK_SELECT || SPI_processed != 1)
		elog(ERROR, "could not convert a value of column \"%s\"", work->column->merge.name);
	AtEOXact_GUC(true, nestlevel);
	MemoryContextSwitchTo(context);
	result = mlc_site_text(SPI_tuptable, 0, 0);
	SPI_freetuptable(SPI_tuptable);
	return result;
}

static const char *
evaluate_all(const Conversion *work, const char *text)
{
	for (int i = work->version + 1; i < list_length(work->column->types); i++)
		text = evaluate(work, i, text);
	return text;
}

/* An amount is a difference, so an offset of the expression must not count. */
static void
run_conversion(void *argument)
{
	Conversion *work = argument;
	Oid			type = work->column->merge.type;
	const char *result = evaluate_all(work, work->text);

	if (work->is_amount)
		result = mlc_sum_subtract(mlc_sum_amount(type, result), mlc_sum_amount(type, evaluate_all(work, "0")));
	work->text = work->is_amount && result == NULL ? mlc_bytes_unknown : result;
}

static bool
try_conversion(Conversion *work)
{
	mlc_site_table_become(work->table);
	return mlc_site_attempt(run_conversion, work) == NULL;
}

const char *
mlc_convert_value(MlcSiteTable *table, MlcSiteColumn *column, int version, const char *text)
{
	Conversion	work = {table, column, version, false, text};

	if (version < 0 || text == mlc_bytes_unknown)
		return text;
	return try_conversion(&work) || is_readable(column, version) ? work.text : mlc_bytes_unknown;
}

/* A mere cast leaves an amount alone, since rounded amounts do not add up to the rounded sum. */
const char *
mlc_convert_amount(MlcSiteTable *table, MlcSiteColumn *column, int version, const char *amount)
{
	Conversion	work = {table, column, version, true, amount};

	if (version < 0 || amount == NULL || amount == mlc_bytes_unknown || is_readable(column, version))
		return amount;
	return try_conversion(&work) ? work.text : mlc_bytes_unknown;
}

StringInfo
mlc_convert_key(MlcSiteTable *table, const List *columns, const List *versions, StringInfo key)
{
	StringInfoData in = *key;
	StringInfo	out = makeStringInfo();

	for (int i = 0; i < list_length(columns) && in.cursor < in.len; i++)
	{
		int			start = in.cursor;
		const char *text = mlc_bytes_name(&in);

		/* The bytes may have characters that the text has lost. */
		if (list_nth_int(versions, i) < 0)
			appendBinaryStringInfo(out, in.data + start, in.cursor - start);
		else
		{
			text = mlc_convert_value(table, list_nth(columns, i), list_nth_int(versions, i), text);
			mlc_bytes_put_string(out, text ? text : mlc_bytes_unknown);
		}
	}
	return out;
}

/* Until a table is rewritten, PostgreSQL remembers the value itself. */
static bool
missing_value(MlcSiteTable *table, MlcSiteColumn *column, const char **text)
{
	Relation	relation = table_open(table->relid, NoLock);
	NullableDatum value;

	value.value = getmissingattr(RelationGetDescr(relation), column->merge.attnum, &value.isnull);
	*text = mlc_site_table_print(table, column, value);
	table_close(relation, NoLock);
	return *text != NULL;
}

bool
mlc_convert_fill(MlcSiteTable *table, MlcSiteColumn *column, const char **text)
{
	Conversion	work = {table, column, -1, false, NULL};

	if (column->types == NIL || type_of(column, 0)->expression == NULL)
		return missing_value(table, column, text);
	if (mlc_site_attempt(run_conversion, &work) != NULL)
		return false;
	*text = work.text;
	return work.text != NULL || !column->attribute->attnotnull;
}
