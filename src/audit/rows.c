/*-------------------------------------------------------------------------
 *
 * audit/rows.c
 *	  Rows of many keys at once, as the rule's loader gives them.
 *
 * A rule that caches the row is read by one join of the keys, as an array of
 * each column, with the table; a rule with a loader of its own key by key.
 * The primary of a foreign table is asked over a connection of our own.
 *
 * A key is told apart by the text that its types write: one that they would
 * write otherwise, or cannot read at all, is of no row.  Where equal values
 * have several texts, the row found must render the very key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "audit/rows.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "ddl/unique.h"
#include "delivery/remote/probe.h"
#include "delivery/remote/tables.h"
#include "executor/spi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "parser/parse_coerce.h"
#include "read/load.h"
#include "rule/access.h"
#include "rule/disguise.h"
#include "rule/equal.h"
#include "rule/hint.h"
#include "rule/rule.h"
#include "shm/trouble.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define MOST_READINGS 64		/* of one key */
#define LARGEST_OPAQUE 2000		/* stored bytes of a bytea or the like that is
								 * read */

/* A column of the key. */
typedef struct Column
{
	Oid			type;
	int32		typmod;
	Oid			array_type;
	int16		len;
	bool		byval;
	char		align;
	Oid			ioparam;
	FmgrInfo	input;
	FmgrInfo	output;
} Column;

struct MlcRows
{
	MlcRule    *rule;
	Relation	relation;
	MemoryContext context;		/* of all this */
	MemoryContext batch;		/* of one call */
	int			ncolumns;
	Column		columns[MLC_KEY_MAX_COLUMNS];
	bool		exact;			/* equal keys have equal texts */
	bool		unique;			/* an index gives a key one row at most */
	bool		comparable;
	bool		has_failed;		/* the loader, and that has been said */
	bool		probes;			/* it only asks whether there are rows */
	bool		is_sample;		/* no audit: its keys may be anybody's */
	bool		as_caller;		/* not as the owner */
	bool		as_texts;		/* payloads have the columns' texts */
	bool		by_id;			/* its template is the primary key, and gives
								 * no keys */
	bool		hidden;			/* row security applies even to the owner */
	SPIPlanPtr	plan;			/* of the join; NULL: key by key */
	MlcRemoteProbe *remote;		/* takes the place of the join */
	MlcRemoteTable *primary;	/* of a foreign table that is compared */
	MlcRemoteLookup *lookup;	/* there, it takes the place of the join */
	SPITupleTable *table;		/* of the last join: payloads lie in it */
	Portal		portal;			/* of the walk */
};

/* What the join and the walk give before the key's columns. */
#define ATT_XMIN 1
#define ATT_TID 2
#define ATT_TABLEOID 3
#define ATT_PAYLOAD 4
#define JOIN_NUMBER 5

/*
 * Planning takes the square of the partitions, so their join is planned once.  That plan knows
 * no keys, so it must be one that suits any: a lookup in the unique index for each.
 */
static bool
plans_once(MlcRows *rows)
{
	if (rows->relation->rd_rel->relkind != RELKIND_PARTITIONED_TABLE || !rows->unique || rows->probes)
		return false;

	/* A policy may keep the join from using the index. */
	return !rows->as_caller || !mlc_access_hides_rows(rows->rule, GetUserId());
}

/* Usually as the owner; and the few keys of a page are looked up, whatever it costs. */
static void
put_on(MlcDisguise *disguise, MlcRows *rows)
{
	if (rows->as_caller)
	{
		GetUserIdAndSecContext(&disguise->userid, &disguise->sec_context);
		disguise->nestlevel = mlc_disguise_pin_formats();
	}
	else
		mlc_disguise_put_on(disguise, rows->rule->relid);

	/*
	 * The planner counts all partitions for each key, and would have each
	 * page compiled.
	 */
	(void) set_config_option("jit", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	if (rows->probes || (rows->as_caller && !plans_once(rows)))
		return;					/* there may be no index */
	(void) set_config_option("enable_hashjoin", "off", PGC_USERSET,
							 PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("enable_mergejoin", "off", PGC_USERSET,
							 PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

static bool
may_read(const MlcRows *rows, AttrNumber attnum)
{
	if (rows->primary && !bms_is_member(attnum, rows->primary->readable))
		return false;
	return pg_class_aclcheck(rows->rule->relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK ||
		pg_attribute_aclcheck(rows->rule->relid, attnum, GetUserId(), ACL_SELECT) == ACLCHECK_OK;
}

/* Of a type such as bytea or geometry, whose large values no comparison can use, only small ones are read. */
static void
append_text(const MlcRows *rows, Form_pg_attribute attribute, StringInfo query)
{
	const char *local = NameStr(attribute->attname);
	const char *name = quote_identifier(rows->primary ? mlc_followed_column(rows->rule->relid, local) : local);
	Oid			type = getBaseType(attribute->atttypid);

	appendStringInfoString(query, "CASE ");
	if (TypeCategory(type) == TYPCATEGORY_USER && type != JSONOID && type != JSONBOID)
		appendStringInfo(query, "WHEN pg_catalog.pg_column_size(r.%s) OPERATOR(pg_catalog.>) %d THEN '(large)' ", name, LARGEST_OPAQUE);

	/* IS NOT NULL would look at the fields of a composite value. */
	appendStringInfo(query, "WHEN r.%s IS DISTINCT FROM NULL THEN pg_catalog.concat(r.%s) END AS %s", name, name, quote_identifier(local));
}

/* An expression that gives the row r as JSON.  Columns come as text, so that no cast to json is run. */
static char *
texts_of_row(const MlcRows *rows)
{
	StringInfo	query = makeStringInfo();

	appendStringInfoString(query, "(SELECT pg_catalog.row_to_json(t.*)::pg_catalog.text FROM (SELECT ");
	for (int i = 0, n = 0; i < RelationGetNumberOfAttributes(rows->relation); i++)
	{
		Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(rows->relation), i);

		if (attribute->attisdropped || !may_read(rows, attribute->attnum))
			continue;
		appendStringInfoString(query, n++ > 0 ? ", " : "");
		append_text(rows, attribute, query);
	}
	appendStringInfoString(query, ") t)");
	return query->data;
}

/*
 * The select list for a join that gives texts, which groups by key since no index need be unique.
 * A key with several rows gets a null.
 */
static void
append_text_targets(MlcRows *rows, StringInfo query)
{
	MlcRule    *rule = rows->rule;
	bool		has_xmin = rows->relation->rd_rel->relkind != RELKIND_FOREIGN_TABLE &&
	pg_class_aclcheck(rule->relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK;

	appendStringInfo(query, "SELECT %s::pg_catalog.xid, '(0,1)'::pg_catalog.tid, 0::pg_catalog.oid,"
					 " CASE WHEN pg_catalog.count(*) OPERATOR(pg_catalog.=) 1"
					 " THEN pg_catalog.min(%s) END, k.n",
					 has_xmin ? "pg_catalog.min(r.xmin::pg_catalog.text)" : "'0'", texts_of_row(rows));
	for (int i = 0; i < rows->ncolumns && !rows->exact; i++)
		appendStringInfo(query, ", pg_catalog.min(pg_catalog.concat(r.%s))", quote_identifier(rule->template->columns[i]));
}

static char *
join_query(MlcRows *rows)
{
	MlcRule    *rule = rows->rule;
	bool		any_row = rows->probes && rows->exact;
	StringInfoData query;

	initStringInfo(&query);
	if (rows->probes)
	{
		/* concat() gives the text of the type's output function. */
		appendStringInfoString(&query, "SELECT DISTINCT k.n");
		for (int i = 0; i < rows->ncolumns && !rows->exact; i++)
			appendStringInfo(&query, ", pg_catalog.concat(r.%s) COLLATE pg_catalog.\"C\"",
							 quote_identifier(rule->template->columns[i]));
	}
	else if (rows->as_texts)
		append_text_targets(rows, &query);
	else
	{
		appendStringInfoString(&query, "SELECT r.xmin, r.ctid, r.tableoid, ");
		mlc_load_payload(rule, &query);
		appendStringInfoString(&query, ", k.n");
		for (int i = 0; i < rows->ncolumns && !rows->exact; i++)
			appendStringInfo(&query, ", r.%s",
							 quote_identifier(rule->template->columns[i]));
	}

	/* In FROM, unnest() would spread a composite value over several columns. */
	appendStringInfoString(&query, " FROM (SELECT ");
	for (int i = 0; i < rows->ncolumns; i++)
		appendStringInfo(&query, "pg_catalog.unnest($%d) AS c%d, ", i + 1, i + 1);
	appendStringInfoString(&query, "pg_catalog.generate_series(1, pg_catalog.cardinality($1)::pg_catalog.int8) AS n) k");
	appendStringInfoString(&query, any_row ? " WHERE EXISTS (SELECT FROM " : " JOIN ");
	mlc_load_table(rule, &query);
	appendStringInfoString(&query, any_row ? " WHERE " : " ON (");
	for (int i = 0; i < rows->ncolumns; i++)
	{
		appendStringInfoString(&query, i > 0 ? " AND " : "");
		mlc_equal_append(rule, i, psprintf("k.c%d", i + 1), &query);

		/* postgres_fdw sends this to the primary, but not the join. */
		if (rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
			appendStringInfo(&query, " AND r.%s OPERATOR(pg_catalog.=) ANY ($%d)",
							 quote_identifier(rule->template->columns[i]), i + 1);
	}
	appendStringInfoString(&query, rows->as_texts ? ") GROUP BY k.n" : ")");
	return query.data;
}

static SPIPlanPtr
check_plan(MlcRows *rows, SPIPlanPtr plan)
{
	if (plan == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not prepare the audit of cache rule %d: %s",
						rows->rule->id, SPI_result_code_string(SPI_result))));
	return plan;
}

static void
prepare_join(MlcRows *rows)
{
	Oid			types[MLC_KEY_MAX_COLUMNS];

	for (int i = 0; i < rows->ncolumns; i++)
	{
		types[i] = rows->columns[i].array_type;
		if (!OidIsValid(types[i]))
			return;				/* key by key, then */
	}
	rows->plan = check_plan(rows, SPI_prepare_cursor(join_query(rows), rows->ncolumns, types,
													 plans_once(rows) ? CURSOR_OPT_GENERIC_PLAN : 0));
}

static void
look_at_columns(MlcRows *rows)
{
	MlcBinding	binding;
	const char *missing;

	if (!mlc_bind_rule(rows->rule, rows->relation, &binding, &missing))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("column \"%s\" of cache rule %d does not exist",
						missing, rows->rule->id)));
	rows->ncolumns = rows->rule->template->ncolumns;
	rows->exact = true;
	for (int i = 0; i < rows->ncolumns; i++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rows->relation),
											  binding.attnums[i] - 1);
		Column	   *column = &rows->columns[i];
		Oid			function;
		bool		varlena;

		column->type = att->atttypid;
		column->typmod = att->atttypmod;

		/* A SELECT would not run the checks of a domain as the caller. */
		if (rows->as_texts)
			column->type = getBaseTypeAndTypmod(column->type, &column->typmod);
		column->array_type = get_array_type(column->type);
		get_typlenbyvalalign(att->atttypid, &column->len, &column->byval,
							 &column->align);
		getTypeInputInfo(column->type, &function, &column->ioparam);
		fmgr_info_cxt(function, &column->input, rows->context);
		getTypeOutputInfo(att->atttypid, &function, &varlena);
		fmgr_info_cxt(function, &column->output, rows->context);
		rows->exact = rows->exact &&
			mlc_equal_is_exact(att->atttypid, att->attcollation);
	}
	rows->unique = mlc_unique_covers(rows->relation, binding.attnums, rows->ncolumns);
	rows->comparable = rows->as_caller || rows->rule->loader != NULL || rows->unique;
}

static MlcRows *
open_rows(MlcRule *rule, bool probes, bool as_caller)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache audit rows",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcRows    *rows = palloc0(sizeof(MlcRows));
	MlcDisguise disguise;

	rows->rule = rule;
	rows->as_caller = rows->as_texts = as_caller;
	rows->context = context;
	rows->batch = AllocSetContextCreate(context, "mlcache audit batch",
										ALLOCSET_DEFAULT_SIZES);
	(void) mlc_access_lock(rule, true);
	rows->relation = table_open(rule->relid, NoLock);
	look_at_columns(rows);
	rows->is_sample = probes;
	rows->probes = probes || (rule->template->verbatim && !rows->comparable);
	put_on(&disguise, rows);
	SPI_connect();
	rows->hidden = !as_caller && rule->template->verbatim && mlc_access_hides_rows(rule, GetUserId());
	if (rule->loader == NULL && rows->ncolumns > 0 && !rows->hidden)
		prepare_join(rows);
	if (rows->plan && rows->probes && rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
	{
		MemoryContextSwitchTo(context);
		rows->remote = mlc_remote_probe_open(rule, rows->exact);
	}
	mlc_disguise_take_off(&disguise);
	MemoryContextSwitchTo(old);
	return rows;
}

MlcRows *
mlc_rows_open(MlcRule *rule)
{
	return open_rows(rule, false, false);
}

MlcRows *
mlc_rows_open_probe(MlcRule *rule)
{
	return open_rows(rule, true, false);
}

MlcRows *
mlc_rows_open_as_caller(MlcRule *rule)
{
	return open_rows(rule, false, true);
}

static void
open_lookup(MlcRows *rows)
{
	if (rows->primary && rows->plan)
		rows->lookup = mlc_remote_lookup_open(rows->primary, rows->rule, texts_of_row(rows), rows->exact);
}

MlcRows *
mlc_rows_open_by_id(MlcRows *parent, List *names)
{
	MemoryContext old = MemoryContextSwitchTo(parent->context);
	MlcRows    *rows = palloc0(sizeof(MlcRows));
	MlcTemplate *template = palloc0(sizeof(MlcTemplate));
	bool		is_readable = true;
	MlcDisguise disguise;

	foreach_ptr(char, name, names)
		template->columns[template->ncolumns++] = name;
	rows->rule = palloc0(sizeof(MlcRule));
	rows->rule->id = parent->rule->id;
	rows->rule->relid = parent->rule->relid;
	rows->rule->template = template;
	rows->relation = parent->relation;
	rows->context = parent->context;
	rows->batch = AllocSetContextCreate(rows->context, "mlcache audit batch", ALLOCSET_DEFAULT_SIZES);
	rows->as_caller = parent->as_caller;
	rows->as_texts = rows->by_id = true;
	look_at_columns(rows);

	/* Any spelling of an id will do. */
	rows->exact = true;
	put_on(&disguise, rows);
	rows->hidden = mlc_access_hides_rows(rows->rule, GetUserId());
	foreach_ptr(char, name, names)
		is_readable &= may_read(rows, get_attnum(rows->rule->relid, name));
	if (is_readable)
		prepare_join(rows);
	mlc_disguise_take_off(&disguise);
	rows->primary = parent->primary;
	open_lookup(rows);
	MemoryContextSwitchTo(old);
	return rows->plan ? rows : NULL;
}

MlcRemoteTable *
mlc_rows_use_primary(MlcRows *rows, bool is_restrained)
{
	MemoryContext old = MemoryContextSwitchTo(rows->context);

	Assert(rows->as_caller);
	if (rows->relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
		rows->primary = mlc_remote_table_open(rows->rule, is_restrained);
	if (rows->primary)
		rows->unique = rows->primary->is_key_unique;
	open_lookup(rows);
	MemoryContextSwitchTo(old);
	return rows->primary;
}

Bitmapset *
mlc_rows_primary_key(MlcRows *rows)
{
	return rows->primary ? rows->primary->key : RelationGetIndexAttrBitmap(rows->relation, INDEX_ATTR_BITMAP_PRIMARY_KEY);
}

void
mlc_rows_close(MlcRows *rows)
{
	MemoryContext old = CurrentMemoryContext;

	SPI_finish();
	MemoryContextSwitchTo(old);
	table_close(rows->relation, NoLock);
	MemoryContextDelete(rows->context);
}

bool
mlc_rows_are_comparable(MlcRows *rows)
{
	return rows->comparable;
}

bool
mlc_rows_are_unique(MlcRows *rows)
{
	return rows->unique;
}

bool
mlc_rows_have_exact_keys(MlcRows *rows)
{
	return rows->exact;
}

/* ---- from keys to values ---- */

/* Is the key what rendering makes of these values? */
static bool
renders_again(MlcRows *rows, char **texts, const MlcCopy *copy)
{
	return mlc_key_renders(rows->rule->template, (const char *const *) texts, copy->key, copy->keylen);
}

/* One way to take a key apart.  Only the key of an application can have several. */
typedef struct KeyReading
{
	MlcCopy    *copy;
	char	   *texts[MLC_KEY_MAX_COLUMNS];
} KeyReading;

/* The keys of a batch, as far as they have been read. */
typedef struct KeyBatch
{
	MlcRows    *rows;
	MlcCopy    *copy;			/* that is being taken apart */
	int			room;			/* for its readings */
	List	   *readings;
	int			next;			/* the one to convert next */
	int			nkeys;			/* that a row can have */
	MlcCopy   **wanted;			/* their copies */
	Datum	   *values[MLC_KEY_MAX_COLUMNS];	/* [column][key] */
	List	   *texts;			/* of these values, an array for each key */
} KeyBatch;

static bool
add_reading(const char *const *values, const size_t *lens, void *arg)
{
	KeyBatch   *keys = arg;
	KeyReading *reading = palloc(sizeof(KeyReading));

	reading->copy = keys->copy;
	for (int i = 0; i < keys->rows->ncolumns; i++)
	{
		/* Adjacent texts may be cut inside a character. */
		if (!pg_verifymbstr(values[i], (int) lens[i], true))
			return false;
		reading->texts[i] = pnstrdup(values[i], lens[i]);
	}
	keys->readings = lappend(keys->readings, reading);
	return --keys->room == 0;
}

static void
take_apart(KeyBatch *keys, MlcCopy *copy)
{
	MlcRows    *rows = keys->rows;
	const MlcTemplate *template = rows->rule->template;

	if (!rows->probes && !template->verbatim && !mlc_copy_needs_row(copy))
		return;
	copy->row.state = MLC_ROW_FOREIGN;
	keys->copy = copy;
	keys->room = MOST_READINGS;
	if (!template->verbatim)
	{
		KeyReading *reading = palloc(sizeof(KeyReading));

		reading->copy = copy;
		if (mlc_key_match(template, copy->key, copy->keylen, reading->texts))
			keys->readings = lappend(keys->readings, reading);
	}
	else if (rows->ncolumns == 0 && rows->rule->loader == NULL)
		copy->row.state = MLC_ROW_MANY;
	else if (rows->hidden || (rows->plan == NULL && mlc_key_is_ambiguous(template, copy->key, copy->keylen)) ||
			 mlc_key_any_reading(template, copy->key, copy->keylen, add_reading, keys))
		copy->row.state = MLC_ROW_UNKNOWN;
}

/* If an input function raises, the next reading is to blame. */
static void
read_keys(void *arg)
{
	KeyBatch   *keys = arg;

	for (; keys->next < list_length(keys->readings); keys->next++)
	{
		KeyReading *reading = list_nth(keys->readings, keys->next);

		for (int i = 0; i < keys->rows->ncolumns; i++)
		{
			Column	   *column = &keys->rows->columns[i];
			Datum		value = InputFunctionCall(&column->input, reading->texts[i], column->ioparam,
												  column->typmod);

			reading->texts[i] = OutputFunctionCall(&column->output, value);
			keys->values[i][keys->nkeys] = value;
		}
		if (!keys->rows->by_id && !renders_again(keys->rows, reading->texts, reading->copy))
			continue;
		if (reading->copy->row.state == MLC_ROW_FOREIGN)
			reading->copy->row.state = MLC_ROW_NONE;
		keys->wanted[keys->nkeys++] = reading->copy;
		keys->texts = lappend(keys->texts, reading->texts);
	}
}

/* ---- from values to rows ---- */

/* The texts of the key's columns, which begin with attribute first. */
static void
column_texts(MlcRows *rows, HeapTuple tuple, TupleDesc desc, int first,
			 char **texts)
{
	for (int i = 0; i < rows->ncolumns; i++)
	{
		bool		isnull;
		Datum		value = SPI_getbinval(tuple, desc, first + i, &isnull);

		texts[i] = isnull ? NULL :
			OutputFunctionCall(&rows->columns[i].output, value);
	}
}

/* The payload may point into the tuple. */
static void
read_row(HeapTuple tuple, TupleDesc desc, MlcRow *row)
{
	bool		isnull;
	text	   *payload = DatumGetTextPP(SPI_getbinval(tuple, desc, ATT_PAYLOAD, &isnull));

	row->state = MLC_ROW_FOUND;
	row->xmin = DatumGetTransactionId(SPI_getbinval(tuple, desc, ATT_XMIN, &isnull));
	row->tid = *(ItemPointer) DatumGetPointer(SPI_getbinval(tuple, desc, ATT_TID, &isnull));
	row->tableoid = DatumGetObjectId(SPI_getbinval(tuple, desc, ATT_TABLEOID, &isnull));
	row->payload = VARDATA_ANY(payload);
	row->len = VARSIZE_ANY_EXHDR(payload);
}

static void
take_row(MlcRows *rows, HeapTuple tuple, MlcCopy **copies)
{
	TupleDesc	desc = rows->table->tupdesc;
	bool		isnull;
	int64		number = DatumGetInt64(SPI_getbinval(tuple, desc, rows->probes ? 1 : JOIN_NUMBER, &isnull));
	MlcCopy    *copy = copies[number - 1];
	bool		has_many = rows->as_texts && heap_attisnull(tuple, ATT_PAYLOAD, desc);

	if (!rows->exact && !has_many)
	{
		char	   *texts[MLC_KEY_MAX_COLUMNS];

		for (int i = 0; i < rows->ncolumns; i++)
			texts[i] = SPI_getvalue(tuple, desc, (rows->probes ? 1 : JOIN_NUMBER) + 1 + i);
		copy->row.misspelled = !renders_again(rows, texts, copy);
		if (copy->row.misspelled)
			return;
	}
	if (copy->row.state == MLC_ROW_NONE && !rows->probes && !has_many)
		read_row(tuple, desc, &copy->row);
	else
		copy->row.state = MLC_ROW_MANY;
}

static void
join(MlcRows *rows, MlcCopy **copies, int n, Datum **values)
{
	Datum		arrays[MLC_KEY_MAX_COLUMNS];
	int			rc;

	for (int i = 0; i < rows->ncolumns; i++)
	{
		Column	   *column = &rows->columns[i];

		arrays[i] = PointerGetDatum(construct_array(values[i], n, column->type,
													column->len, column->byval,
													column->align));
	}
	rc = SPI_execute_snapshot(rows->plan, arrays, NULL, GetActiveSnapshot(),
							  InvalidSnapshot, true, false, 0);
	if (rc != SPI_OK_SELECT)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("the audit of cache rule %d failed: %s", rows->rule->id,
						SPI_result_code_string(rc))));
	rows->table = SPI_tuptable;
	for (uint64 i = 0; i < SPI_processed; i++)
		take_row(rows, rows->table->vals[i], copies);
}

static void
ask_primary(MlcRows *rows, const KeyBatch *keys)
{
	ListCell   *lc;

	foreach(lc, mlc_remote_probe_ask(rows->remote, keys->texts))
		keys->wanted[lfirst_int(lc)]->row.state = MLC_ROW_MANY;
}

static void
read_from_primary(MlcRows *rows, const KeyBatch *keys)
{
	MlcRemoteRow *found = mlc_remote_lookup_rows(rows->lookup, keys->texts);

	for (int i = 0; i < keys->nkeys; i++)
	{
		MlcRow	   *row = &keys->wanted[i]->row;

		if (found[i].count == 1 && row->state == MLC_ROW_NONE)
		{
			row->state = MLC_ROW_FOUND;
			row->xmin = found[i].xmin;
			row->payload = found[i].payload;
			row->len = strlen(found[i].payload);
		}
		else if (found[i].count != 0)
			row->state = found[i].count > 0 ? MLC_ROW_MANY : MLC_ROW_UNKNOWN;
	}
}

static void
load_one(MlcRows *rows, MlcCopy *copy)
{
	char	   *payload;
	uint32		len;
	bool		own;
	MlcLoad		found = mlc_load_row(rows->rule, copy->key, copy->keylen, NULL,
									 &payload, &len, &own);

	if (found == MLC_LOAD_FOUND)
	{
		copy->row.state = MLC_ROW_FOUND;
		copy->row.payload = payload;
		copy->row.len = len;
	}
	else if (!own)
		copy->row.state = MLC_ROW_MANY;
}

/* Loads key by key, from the next one on. */
static void
load_keys(void *arg)
{
	KeyBatch   *keys = arg;

	for (; keys->next < keys->nkeys; keys->next++)
	{
		/* A key with an array has no join, and a loader needs a stored rule. */
		if ((keys->rows->probes || keys->rows->as_caller) && keys->rows->rule->loader == NULL)
			keys->wanted[keys->next]->row.state = MLC_ROW_UNKNOWN;
		else
			load_one(keys->rows, keys->wanted[keys->next]);
	}
}

/* The auditor meets the same failure each second, so it logs only the first. */
static void
report_failure(const MlcRule *rule, const MlcCopy *copy, const ErrorData *error)
{
	bool		is_new = mlc_trouble_report(MyDatabaseId, MLC_FINDING_KEYS_NOT_AUDITED, rule->key,
											"Its loader fails for keys that are cached, so they were not compared.",
											psprintf("SELECT * FROM mlcache.audit(%s); -- warns of the error", mlc_hint_regclass(rule->relid)));
	bool		is_auditor = MyBackendType == B_BG_WORKER;

	/*
	 * A key of the application may be a secret.  The caller of audit() may
	 * read the rows, but those who read the log may not.
	 */
	if ((is_new && !rule->template->verbatim) || !is_auditor)
		ereport(is_auditor ? WARNING : WARNING_CLIENT_ONLY,
				(errcode(error->sqlerrcode),
				 errmsg("keys of cache rule '%s' could not be audited: %s", rule->key,
						is_auditor ? mlc_redact_message(error) : error->message),
				 errdetail("The first is \"%.*s\".", (int) copy->keylen, copy->key)));
}

/* Frees the last batch.  Switches to the context of the next, and returns the former one. */
static MemoryContext
begin_batch(MlcRows *rows)
{
	if (rows->table)
		SPI_freetuptable(rows->table);
	rows->table = NULL;
	MemoryContextReset(rows->batch);
	return MemoryContextSwitchTo(rows->batch);
}

/* Converts the readings to values, and asks for their rows if that takes one query. */
static void
look_up(KeyBatch *keys)
{
	MlcRows    *rows = keys->rows;
	ErrorData  *error;
	MlcDisguise disguise;

	keys->wanted = palloc(sizeof(MlcCopy *) * list_length(keys->readings));
	for (int i = 0; i < rows->ncolumns; i++)
		keys->values[i] = palloc(sizeof(Datum) * list_length(keys->readings));

	put_on(&disguise, rows);
	for (; (error = mlc_subxact_try(read_keys, keys)) != NULL; keys->next++)
	{
		int			class = ERRCODE_TO_CATEGORY(error->sqlerrcode);

		if (class != ERRCODE_DATA_EXCEPTION && class != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION)
			ReThrowError(error);
	}
	if (rows->remote && keys->nkeys > 0)
		ask_primary(rows, keys);
	else if (rows->lookup && keys->nkeys > 0)
		read_from_primary(rows, keys);
	else if (rows->plan && keys->nkeys > 0)
		join(rows, keys->wanted, keys->nkeys, keys->values);
	mlc_disguise_take_off(&disguise);
}

void
mlc_rows_load_by_id(MlcRows *rows, char **const *ids, MlcCopy *copies, int n)
{
	KeyBatch	keys = {.rows = rows};
	MemoryContext old = begin_batch(rows);

	for (int i = 0; i < n; i++)
	{
		KeyReading *reading = palloc(sizeof(KeyReading));

		copies[i].row = (MlcRow)
		{
			.state = MLC_ROW_FOREIGN
		};
		reading->copy = &copies[i];
		memcpy(reading->texts, ids[i], sizeof(char *) * rows->ncolumns);
		keys.readings = lappend(keys.readings, reading);
	}
	look_up(&keys);
	for (int i = 0; i < n && rows->hidden; i++)
	{
		if (copies[i].row.state == MLC_ROW_NONE)
			copies[i].row.state = MLC_ROW_UNKNOWN;
	}
	MemoryContextSwitchTo(old);
}

void
mlc_rows_load(MlcRows *rows, MlcCopy *copies, int n)
{
	KeyBatch	keys = {.rows = rows};
	ErrorData  *error;
	MemoryContext old;

	if (!rows->comparable && !rows->probes)
		return;
	old = begin_batch(rows);
	for (int i = 0; i < n; i++)
		take_apart(&keys, &copies[i]);
	look_up(&keys);
	for (keys.next = 0; !rows->plan && (error = mlc_subxact_try(load_keys, &keys)) != NULL; keys.next++)
	{
		/* The next key would wait for the same lock. */
		if (mlc_subxact_is_transient(error))
			ReThrowError(error);
		keys.wanted[keys.next]->row.state = MLC_ROW_UNKNOWN;
		if (!rows->has_failed && !rows->is_sample)
			report_failure(rows->rule, keys.wanted[keys.next], error);
		rows->has_failed = true;
	}
	MemoryContextSwitchTo(old);
}

/* ---- the walk ---- */

bool
mlc_rows_can_walk(MlcRows *rows)
{
	return rows->comparable && rows->plan != NULL;
}

int64
mlc_rows_estimate(MlcRows *rows)
{
	List	   *relids = list_make1_oid(rows->rule->relid);
	double		total = 0;
	ListCell   *lc;

	if (rows->relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
		relids = find_all_inheritors(rows->rule->relid, AccessShareLock, NULL);
	foreach(lc, relids)
	{
		Relation	relation = table_open(lfirst_oid(lc), AccessShareLock);

		if (RELKIND_HAS_TABLE_AM(relation->rd_rel->relkind))
		{
			BlockNumber pages;
			double		tuples;
			double		visible;

			table_relation_estimate_size(relation, NULL, &pages, &tuples, &visible);
			total += tuples;
		}
		table_close(relation, NoLock);
	}
	return (int64) total;
}

static void
open_walk(MlcRows *rows)
{
	MlcRule    *rule = rows->rule;
	StringInfoData query;
	SPIPlanPtr	plan;

	initStringInfo(&query);
	appendStringInfoString(&query, "SELECT r.xmin, r.ctid, r.tableoid, ");
	mlc_load_payload(rule, &query);
	for (int i = 0; i < rows->ncolumns; i++)
		appendStringInfo(&query, ", r.%s",
						 quote_identifier(rule->template->columns[i]));
	appendStringInfoString(&query, " FROM ");
	mlc_load_table(rule, &query);
	plan = SPI_prepare(query.data, 0, NULL);
	rows->portal = SPI_cursor_open(NULL, check_plan(rows, plan), NULL, NULL, true);
}

int
mlc_rows_next(MlcRows *rows, MlcCopy *copies, int max, bool *more)
{
	MemoryContext context = CurrentMemoryContext;
	MlcDisguise disguise;
	StringInfoData key;
	int			n = 0;

	put_on(&disguise, rows);
	if (rows->portal == NULL)
		open_walk(rows);
	SPI_cursor_fetch(rows->portal, true, max);
	*more = SPI_processed > 0;
	MemoryContextSwitchTo(context);
	initStringInfo(&key);
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	tuple = SPI_tuptable->vals[i];
		TupleDesc	desc = SPI_tuptable->tupdesc;
		char	   *texts[MLC_KEY_MAX_COLUMNS];
		MlcCopy    *copy = &copies[n];

		column_texts(rows, tuple, desc, ATT_PAYLOAD + 1, texts);
		resetStringInfo(&key);
		if (mlc_key_render(rows->rule->template, (const char *const *) texts,
						   &key) != MLC_RENDER_OK)
			continue;
		mlc_copy_key(copy, pnstrdup(key.data, key.len), key.len);
		read_row(tuple, desc, &copy->row);
		copy->row.payload = pnstrdup(copy->row.payload, copy->row.len);
		n++;
	}
	SPI_freetuptable(SPI_tuptable);
	if (!*more)
	{
		SPI_cursor_close(rows->portal);
		rows->portal = NULL;
	}
	mlc_disguise_take_off(&disguise);
	return n;
}
