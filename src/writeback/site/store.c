/*-------------------------------------------------------------------------
 *
 * writeback/site/store.c
 *	  Reads and writes the rows of shared tables, as their owners.
 *
 * Each row takes one prepared statement.  Many run in one subtransaction, and if that
 * fails each half is tried on its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/list.h"
#include "base/subxact.h"
#include "commands/trigger.h"
#include "writeback/merge/change.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/probe.h"
#include "miscadmin.h"
#include "rule/equal.h"
#include "writeback/site/bytes.h"
#include "writeback/site/contention.h"
#include "writeback/site/convert.h"
#include "writeback/site/state.h"
#include "writeback/site/store.h"
#include "writeback/site/sum.h"
#include "writeback/site/unique.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#define MAX_PLANS 64			/* for each table */
#define UNTANGLE_ROUNDS 8

typedef enum StoreStatement
{
	STORE_READ,
	STORE_LOCK,
	STORE_DELETE,
	STORE_UPDATE,
	STORE_SWAP,					/* an UPDATE whose unique checks are put off */
	STORE_INSERT
} StoreStatement;

typedef struct StorePlan
{
	StoreStatement statement;
	Bitmapset  *columns;		/* that an UPDATE names */
	SPIPlanPtr	plan;
} StorePlan;

typedef struct StoreRun
{
	List	   *rows;
	int			from;
	int			to;
	void		(*act) (MlcSiteRow *row);
} StoreRun;

/* A row that is written together with others. */
typedef struct StoreSwap
{
	MlcSiteRow *row;
	List	   *checks;
	bool		missing;		/* it is yet to be inserted */
} StoreSwap;

/* Parameter n is column n of the table's description. */
static char *
text_of(const MlcSiteTable *table, StoreStatement statement, const Bitmapset *columns)
{
	const char *only = get_rel_relkind(table->relid) == RELKIND_RELATION ? "ONLY " : "";
	StringInfo	names = makeStringInfo();
	StringInfo	values = makeStringInfo();
	StringInfo	where = makeStringInfo();

	for (int i = 0; i < table->ncolumns; i++)
	{
		MlcSiteColumn *column = &table->columns[i];
		const char *name = quote_identifier(column->merge.name);

		if (i < table->nkeys)
		{
			appendStringInfoString(where, i ? " AND " : "");
			mlc_equal_append(table->merge->rule, i, psprintf("$%d", i + 1), where);
		}
		if (((statement == STORE_UPDATE || statement == STORE_SWAP) && !bms_is_member(i, columns)) ||
			(statement == STORE_INSERT && column->attribute->attgenerated))
			continue;
		appendStringInfo(names, "%s%s", names->len ? ", " : "", name);
		appendStringInfo(values, "%s$%d", values->len ? ", " : "", i + 1);
	}
	if (statement == STORE_INSERT)
		return psprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE VALUES (%s)", table->name, names->data, values->data);
	if (statement == STORE_UPDATE || statement == STORE_SWAP)
		return psprintf("UPDATE %s%s r SET (%s) = ROW(%s) WHERE %s", only, table->name, names->data, values->data, where->data);
	if (statement == STORE_DELETE)
		return psprintf("DELETE FROM %s%s r WHERE %s", only, table->name, where->data);
	return psprintf("SELECT %s FROM %s%s r WHERE %s%s", names->data, only, table->name, where->data,
					statement == STORE_LOCK ? " FOR NO KEY UPDATE" : "");
}

/* The plan lasts as long as the connection to SPI. */
static SPIPlanPtr
plan_of(MlcSiteTable *table, StoreStatement statement, const Bitmapset *columns, int n)
{
	MemoryContext old = CurrentMemoryContext;
	StorePlan  *entry;
	SPIPlanPtr	plan;
	Oid		   *types;
	ListCell   *lc;

	foreach(lc, table->plans)
	{
		entry = lfirst(lc);
		if (entry->statement == statement && bms_equal(entry->columns, columns))
			return entry->plan;
	}
	types = palloc(n * sizeof(Oid));
	for (int i = 0; i < n; i++)
		types[i] = table->columns[i].attribute->atttypid;
	plan = SPI_prepare_cursor(text_of(table, statement, columns), n, types, CURSOR_OPT_GENERIC_PLAN);
	MemoryContextSwitchTo(table->context);
	if (list_length(table->plans) == MAX_PLANS)
	{
		SPI_freeplan(((StorePlan *) linitial(table->plans))->plan);
		table->plans = list_delete_first(table->plans);
	}
	entry = palloc(sizeof(StorePlan));
	entry->statement = statement;
	entry->columns = bms_copy(columns);
	entry->plan = plan;
	table->plans = lappend(table->plans, entry);
	MemoryContextSwitchTo(old);
	return plan;
}

static void
refuse_characters(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNTRANSLATABLE_CHARACTER),
			 errmsg("the change has characters that the encoding of this database lacks")));
}

static NullableDatum
new_value(MlcSiteRow *row, MlcSiteColumn *column)
{
	MlcSiteCell *cell = mlc_site_row_cell(row, NULL, column);
	MlcSiteCell filled = *cell;
	const char *text;

	/*
	 * The row was made without the column, and its origin's migration will
	 * fill it as ours did.
	 */
	if (row->fresh && !cell->assigned && mlc_convert_fill(row->table, column, &filled.value))
	{
		filled.assigned = true;
		cell = &filled;
	}
	if (cell->assigned && cell->value == mlc_bytes_unknown && list_length(column->types) > 1)
		ereport(ERROR,
				(errcode(ERRCODE_UNTRANSLATABLE_CHARACTER),
				 errmsg("could not convert a value to the type or encoding of column \"%s\"; " MLC_SITE_REPAIR_ADVICE, cell->name)));
	if (cell->added && !mlc_sum_fits(column->merge.type, cell->added))
		ereport(ERROR,
				(errcode(ERRCODE_DATATYPE_MISMATCH),
				 errmsg("cannot add to column \"%s\" of type %s", cell->name, format_type_be(column->merge.type))));
	if (cell->assigned && cell->value == mlc_bytes_unknown)
		refuse_characters();
	if (!mlc_site_cell_is_pending(cell))
		return row->fresh ? mlc_site_table_default(row->table, column) : row->stored[column->number];
	if ((text = mlc_site_row_value(row, cell)) == mlc_bytes_unknown)
		ereport(ERROR,
				(errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
				 errmsg("the changes of column \"%s\" cannot be added up", cell->name)));

	/* An integer does not read the 10.00 of a site that has another type. */
	if (column->merge.type == INT2OID || column->merge.type == INT4OID || column->merge.type == INT8OID)
		text = mlc_sum_trim(column->merge.type, text);
	return mlc_site_table_parse_exactly(row->table, column, text);
}

/* Returns the number of rows. */
static uint64
run_statement(MlcSiteTable *table, StoreStatement statement, const Bitmapset *columns, ParamListInfo params)
{
	SPIPlanPtr	plan = statement == STORE_SWAP ? NULL : plan_of(table, statement, columns, params->numParams);
	char	   *sql = plan ? NULL : text_of(table, statement, columns);
	bool		runs_code = statement >= STORE_DELETE && table->has_code;
	int			role = SessionReplicationRole;
	int			nestlevel = 0;
	uint64		processed;

	/*
	 * Checks and triggers must find the settings under which the origin's
	 * have run.
	 */
	if (runs_code)
		nestlevel = mlc_site_table_set(table);
	SessionReplicationRole = role;
	if (plan && SPI_execute_plan_with_paramlist(plan, params, statement == STORE_READ, 0) < 0)
		elog(ERROR, "could not run a statement on table %s", table->name);
	processed = plan ? SPI_processed : mlc_unique_update(sql, params);
	if (runs_code)
		mlc_owner_unset(nestlevel);
	SessionReplicationRole = role;
	return processed;
}

static void
execute(MlcSiteRow *row, StoreStatement statement, const Bitmapset *columns)
{
	MemoryContext context = CurrentMemoryContext;
	MlcSiteTable *table = row->table;
	int			n = statement >= STORE_UPDATE ? table->ncolumns : table->nkeys;
	ParamListInfo params = makeParamList(n);
	char	  **key = mlc_site_row_key(row);
	uint64		processed;

	if (mlc_bytes_garbled)
		refuse_characters();
	CHECK_FOR_INTERRUPTS();
	for (int i = 0; i < n; i++)
	{
		NullableDatum value = {.isnull = true};

		if (i < table->nkeys)
			value = mlc_site_table_parse_exactly(table, &table->columns[i], key[i]);
		else if (statement == STORE_INSERT || bms_is_member(i, columns))
			value = new_value(row, &table->columns[i]);
		params->params[i].value = value.value;
		params->params[i].isnull = value.isnull;
		params->params[i].pflags = PARAM_FLAG_CONST;
		params->params[i].ptype = table->columns[i].attribute->atttypid;
	}
	processed = run_statement(table, statement, columns, params);
	MemoryContextSwitchTo(context);
	if (statement >= STORE_DELETE && processed != 1)
		ereport(ERROR,
				(errcode(ERRCODE_TRIGGERED_ACTION_EXCEPTION),
				 errmsg("a trigger or rule of table %s has suppressed the change", table->name)));
}

/* Is it the row's own key?  An equal one may be spelled otherwise, as 1.0 and 1.00. */
static bool
has_key(MlcSiteRow *row)
{
	char	  **key = mlc_site_row_key(row);

	for (int i = 0; i < row->table->nkeys; i++)
		if (strcmp(key[i], mlc_site_row_stored(row, &row->table->columns[i])) != 0)
			return false;
	return true;
}

/* Unless by_name is set, the tuple has the columns in the order of the description. */
static void
take_stored(MlcSiteRow *row, HeapTuple tuple, TupleDesc desc, bool by_name)
{
	row->stored = NULL;
	if (tuple)
	{
		row->stored = palloc(row->table->ncolumns * sizeof(NullableDatum));
		for (int i = 0; i < row->table->ncolumns; i++)
		{
			int			number = by_name ? SPI_fnumber(desc, row->table->columns[i].merge.name) : i + 1;

			row->stored[i].value = heap_getattr(tuple, number, desc, &row->stored[i].isnull);
		}
		if (!has_key(row))
			row->stored = NULL;
	}
	row->exists = row->stored != NULL;
}

static void
fetch(MlcSiteRow *row, StoreStatement statement)
{
	execute(row, statement, NULL);
	take_stored(row, SPI_processed > 0 ? heap_copytuple(SPI_tuptable->vals[0]) : NULL, SPI_tuptable->tupdesc, false);
	SPI_freetuptable(SPI_tuptable);
}

/* Needs no privilege, but looks into every partition.  False: the key has no index. */
static bool
fetch_by_index(MlcSiteRow *row, Snapshot snapshot)
{
	MlcSiteTable *table = row->table;
	char	  **texts = mlc_site_row_key(row);
	Datum		keys[MLC_KEY_MAX_COLUMNS];
	MlcProbe   *probe = mlc_probe_begin(table->merge, false);
	bool		complete = mlc_probe_is_complete(probe);
	TupleTableSlot *slot;

	for (int i = 0; i < table->nkeys; i++)
		keys[i] = mlc_site_table_parse_exactly(table, &table->columns[i], texts[i]).value;
	slot = mlc_probe_fetch(probe, keys, snapshot);
	mlc_probe_end(probe);
	take_stored(row, slot ? ExecCopySlotHeapTuple(slot) : NULL, slot ? slot->tts_tupleDescriptor : NULL, true);
	return complete;
}

/* What the application has committed must be sent, even while the owner may not read it. */
void
mlc_site_store_read(MlcSiteRow *row)
{
	if (row->table->readable || !fetch_by_index(row, GetActiveSnapshot()))
		fetch(row, STORE_READ);
}

bool
mlc_site_store_is_bad_key(int sqlstate)
{
	return ERRCODE_TO_CATEGORY(sqlstate) == ERRCODE_DATA_EXCEPTION || sqlstate == ERRCODE_CHECK_VIOLATION;
}

static void
act_on_all(void *argument)
{
	StoreRun   *run = argument;

	for (int i = run->from; i < run->to; i++)
		run->act(list_nth(run->rows, i));
}

static void
act_and_check(void *run)
{
	mlc_unique_check(mlc_unique_defer(act_on_all, run));
}

static ErrorData *
try_range(void *argument, int from, int to)
{
	StoreRun	run = *(StoreRun *) argument;
	ErrorData  *error;

	run.from = from;
	run.to = to;
	error = mlc_site_attempt(act_and_check, &run);
	if (error && to - from == 1)
	{
		MlcSiteRow *row = list_nth(run.rows, from);

		row->sqlstate = error->sqlerrcode;
		row->error = error->message;
	}
	return error;
}

/* Moves on to the rows of the next table, and becomes its owner. */
static bool
next_table(StoreRun *run)
{
	MlcSiteRow *first;

	if ((run->from = run->to) == list_length(run->rows))
		return false;
	first = list_nth(run->rows, run->from);
	while (run->to < list_length(run->rows) &&
		   ((MlcSiteRow *) list_nth(run->rows, run->to))->table == first->table)
		run->to++;
	mlc_site_table_become(first->table);
	return true;
}

static void
act_on_each(List *rows, void (*act) (MlcSiteRow *row))
{
	StoreRun	run = {.rows = rows,.act = act};

	while (next_table(&run))
		mlc_subxact_bisect(try_range, &run, run.from, run.to);
	mlc_site_table_become(NULL);
}

void
mlc_site_store_lock_one(MlcSiteRow *row)
{
	mlc_contention_locking(row);
	fetch(row, STORE_LOCK);
}

/* A missing row needs no lock, and an upsert must know that it is to make one. */
static void
excuse_if_missing(MlcSiteRow *row)
{
	MlcSiteRow	seen = {.table = row->table,.key = row->key};

	if (fetch_by_index(&seen, SnapshotSelf) && !seen.exists)
		row->error = NULL;
}

void
mlc_site_store_lock(List *rows)
{
	List	   *missing = NIL;
	List	   *unread = NIL;
	ListCell   *lc;

	foreach(lc, rows)
		if (((MlcSiteRow *) lfirst(lc))->stored == NULL)
		missing = lappend(missing, lfirst(lc));
	act_on_each(missing, mlc_site_store_lock_one);
	mlc_contention_locking(NULL);

	/* If the table cannot hold the key, it has no such row. */
	foreach(lc, missing)
	{
		MlcSiteRow *row = lfirst(lc);

		if (mlc_site_store_is_bad_key(row->sqlstate))
			row->error = NULL;
		else if (row->error)
			unread = lappend(unread, row);
	}
	act_on_each(unread, excuse_if_missing);
}

static void
delete_row(MlcSiteRow *row)
{
	if (row->stored)
		execute(row, STORE_DELETE, NULL);
}

static void
insert_row(MlcSiteRow *row)
{
	execute(row, STORE_INSERT, NULL);
}

/* Updates the row, or else deletes it.  True if it is yet to be inserted. */
static bool
update_row(MlcSiteRow *row, StoreStatement update)
{
	Bitmapset  *columns = NULL;
	bool		in_place = row->stored != NULL;

	for (int i = row->table->nkeys; row->exists && in_place && i < row->table->ncolumns; i++)
	{
		MlcSiteColumn *column = &row->table->columns[i];
		MlcSiteCell *cell = mlc_site_row_cell(row, NULL, column);

		if (!row->fresh && !mlc_site_cell_is_pending(cell))
			continue;
		if (column->attribute->attidentity == ATTRIBUTE_IDENTITY_ALWAYS)
			in_place = mlc_site_same(cell->value, mlc_site_row_stored(row, column));
		else
			columns = bms_add_member(columns, i);
	}
	if (!row->exists || !in_place)
		delete_row(row);
	else if (columns)
		execute(row, update, columns);
	return row->exists && !in_place;
}

void
mlc_site_store_write_one(MlcSiteRow *row)
{
	if (update_row(row, STORE_UPDATE))
		insert_row(row);
}

static List *
colliding(List *rows)
{
	List	   *found = NIL;
	ListCell   *lc;

	foreach(lc, rows)
	{
		MlcSiteRow *row = lfirst(lc);

		if (row->error && mlc_change_collides(row->sqlstate))
			found = lappend(found, row);
	}
	return found;
}

List *
mlc_site_store_write(List *rows)
{
	List	   *going = NIL;
	List	   *staying = NIL;
	ListCell   *lc;

	foreach(lc, rows)
	{
		MlcSiteRow *row = lfirst(lc);

		if (row->error == NULL && row->exists)
			staying = lappend(staying, row);
		else if (row->error == NULL)
			going = lappend(going, row);
	}
	act_on_each(going, delete_row);
	act_on_each(staying, mlc_site_store_write_one);
	return colliding(staying);
}

static void
begin_swap(void *argument)
{
	StoreSwap  *swap = argument;

	swap->missing = update_row(swap->row, STORE_SWAP);
}

static void
end_swap(void *argument)
{
	StoreSwap  *swap = argument;
	StoreRun	run = {.rows = list_make1(swap->row),.to = 1,.act = insert_row};

	mlc_unique_check(swap->checks);
	if (swap->missing)
		act_and_check(&run);
}

/*
 * Has all rows give up their values before it checks or inserts any.  Sets the error of
 * each that still collides.
 */
static void
write_together(void *argument)
{
	List	   *rows = argument;
	StoreSwap  *swaps = palloc(list_length(rows) * sizeof(StoreSwap));
	ErrorData  *last = NULL;

	for (int i = 0; i < list_length(rows); i++)
	{
		swaps[i].row = list_nth(rows, i);
		swaps[i].checks = mlc_unique_defer(begin_swap, &swaps[i]);
	}
	for (int i = 0; i < list_length(rows); i++)
	{
		ErrorData  *error = mlc_site_attempt(end_swap, &swaps[i]);

		if (error)
		{
			swaps[i].row->error = error->message;
			last = error;
		}
	}
	if (last)
		ReThrowError(last);
}

/* Leaves out the rows that collide, until the others pass.  Returns those not written. */
static List *
swap_values(List *rows)
{
	List	   *left = NIL;
	ListCell   *lc;

	for (int round = 0; round < UNTANGLE_ROUNDS && list_length(rows) > 1; round++)
	{
		List	   *passing = NIL;

		if (mlc_site_attempt(write_together, rows) == NULL)
			return left;
		foreach(lc, rows)
		{
			if (((MlcSiteRow *) lfirst(lc))->error)
				left = lappend(left, lfirst(lc));
			else
				passing = lappend(passing, lfirst(lc));
		}
		rows = passing;
	}
	return list_concat(left, rows);
}

static void
forget_errors(List *rows)
{
	for (int i = 0; i < list_length(rows); i++)
		((MlcSiteRow *) list_nth(rows, i))->error = NULL;
}

void
mlc_site_store_untangle(List *rows)
{
	StoreRun	run = {.rows = rows};
	List	   *left = NIL;

	forget_errors(rows);
	while (next_table(&run))
		left = list_concat(left, swap_values(list_truncate(list_copy_tail(rows, run.from), run.to - run.from)));
	forget_errors(left);
	act_on_each(left, mlc_site_store_write_one);
}

static void
look_up(MlcSiteRow *row)
{
	if (!fetch_by_index(row, SnapshotSelf))
		row->exists = true;
}

bool
mlc_site_store_may_free(MlcSiteTable *table, const List *changes)
{
	Bitmapset  *unique;

	mlc_site_table_become(NULL);
	unique = mlc_unique_columns(table);
	foreach_ptr(MlcSiteChange, change, changes)
	{
		MlcSiteRow	row = {.table = table,.key = change->key};
		bool		replaces = change->kind > MLC_SITE_UPSERT && change->kind != MLC_SITE_COLUMNS;

		if (change->table != table)
			continue;
		foreach_ptr(MlcSiteStep, step, change->steps)
			replaces |= step->column && bms_is_member(step->column->number, unique);
		if (replaces)
			act_on_each(list_make1(&row), look_up);
		if (row.exists || row.error)
			return true;
	}
	return false;
}

void
mlc_site_store_salvage(MlcSiteRow *row)
{
	ListCell   *lc;

	if (row->fresh || row->stored == NULL)
		return;
	foreach(lc, row->cells)
	{
		MlcSiteCell *cell = lfirst(lc);
		MlcSiteRow	part = {.table = row->table,.key = row->key,.stored = row->stored,.exists = true};

		if (!cell->touched || cell->column == NULL)
			continue;
		part.cells = list_make1(cell);
		act_on_each(list_make1(&part), mlc_site_store_write_one);
		if (part.error == NULL)
			mlc_site_cell_clear(cell);
	}
}
