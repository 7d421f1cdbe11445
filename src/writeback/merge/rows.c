/*-------------------------------------------------------------------------
 *
 * writeback/merge/rows.c
 *	  The statements that write changes into a table.
 *
 * One SELECT locks the rows and reads their values, merge/value computes the new
 * ones, one UPDATE writes them, and one INSERT adds the rows that are missing.  Each
 * statement joins a tuplestore with the columns n (the number of the row), k0, k1...
 * (its key) and v0, v1... (its values).  Only columns that a change has are named,
 * so defaults and triggers on columns work as for any other statement.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/hash.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/probe.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/removal.h"
#include "writeback/merge/rows.h"
#include "writeback/merge/stamp.h"
#include "miscadmin.h"
#include "rule/equal.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
#include "utils/tuplestore.h"

/* What the SELECT returns before the values. */
enum
{
	FOUND_NUMBER = 1, FOUND_TABLE, FOUND_TID, FOUND_VALUES
};

typedef struct RowsWork
{
	const MlcMergeTable *table;
	const char *writer;
	List	   *rows;
	int			ncolumns;
	int		   *columns;		/* numbers among the table's merging columns */
	bool		guarded;		/* a trigger or rule may pass a row over */
	List	   *idle;			/* numbers of such rows that stay the same */
	char	   *name;			/* of the table, quoted */
	char	   *join;			/* of the table r and the tuplestore v */
	TupleDesc	desc;			/* of the tuplestore */
	NullableDatum **values;		/* of each row, old and then new; NULL: none
								 * yet */
} RowsWork;

MlcMergeRow *
mlc_rows_read(const MlcMergeTable *table, MlcChange *change)
{
	MlcMergeRow *row = palloc0(sizeof(MlcMergeRow));

	row->change = change;
	row->keys = palloc(sizeof(Datum) * table->nkeys);
	row->key = mlc_value_key(table, change->key, row->keys);
	row->values = mlc_value_fold(table, change);
	for (int i = 0; i < table->ncolumns; i++)
		if (row->values[i].present)
			row->columns = bms_add_member(row->columns, i);
	return row;
}

static const MlcMergeColumn *
column_at(const RowsWork *work, int i)
{
	return &work->table->columns[work->columns[i]];
}

static void
describe(TupleDesc desc, int attnum, const char *name, const MlcMergeColumn *column)
{
	TupleDescInitEntry(desc, attnum, name, column->type, -1, 0);
	TupleDescInitEntryCollation(desc, attnum, column->collation);
}

static bool
is_guarded(Oid relid)
{
	Relation	relation = table_open(relid, AccessShareLock);
	TriggerDesc *triggers = relation->trigdesc;
	bool		guarded = relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE || relation->rd_rules ||
	(triggers && (triggers->trig_insert_before_row || triggers->trig_update_before_row));

	table_close(relation, NoLock);
	return guarded;
}

static void
lay_out(RowsWork *work)
{
	const MlcMergeTable *table = work->table;
	MlcMergeRow *first = linitial(work->rows);
	StringInfoData join;

	work->columns = palloc(sizeof(int) * table->ncolumns);
	for (int i = 0; i < table->ncolumns; i++)
		if (first->values[i].present)
			work->columns[work->ncolumns++] = i;
	work->name = mlc_merge_table_name(table);
	work->guarded = is_guarded(table->rule->relid);
	work->values = palloc0(sizeof(NullableDatum *) * list_length(work->rows));
	work->desc = CreateTemplateTupleDesc(1 + table->nkeys + work->ncolumns);
	TupleDescInitEntry(work->desc, 1, "n", INT4OID, -1, 0);
	initStringInfo(&join);
	for (int i = 0; i < table->nkeys; i++)
	{
		describe(work->desc, 2 + i, psprintf("k%d", i), &table->keys[i]);
		appendStringInfoString(&join, i > 0 ? " AND " : "");
		mlc_equal_append(table->rule, i, psprintf("v.k%d", i), &join);
	}
	work->join = join.data;
	for (int i = 0; i < work->ncolumns; i++)
		describe(work->desc, 2 + table->nkeys + i, psprintf("v%d", i), column_at(work, i));
	TupleDescFinalize(work->desc);
}

/* Runs a statement with these rows in the tuplestore. */
static SPITupleTable *
run(const RowsWork *work, List *numbers, const char *sql)
{
	Tuplestorestate *store = tuplestore_begin_heap(false, false, work_mem);
	EphemeralNamedRelation named = palloc0(sizeof(EphemeralNamedRelationData));
	Datum	   *values = palloc(sizeof(Datum) * work->desc->natts);
	bool	   *nulls = palloc0(sizeof(bool) * work->desc->natts);
	int			offset = 1 + work->table->nkeys;
	int			result;
	ListCell   *lc;

	foreach(lc, numbers)
	{
		MlcMergeRow *row = list_nth(work->rows, lfirst_int(lc));
		NullableDatum *merged = work->values[lfirst_int(lc)];

		values[0] = Int32GetDatum(lfirst_int(lc));
		memcpy(&values[1], row->keys, sizeof(Datum) * work->table->nkeys);
		for (int i = 0; i < work->ncolumns; i++)
		{
			nulls[offset + i] = merged == NULL || merged[i].isnull;
			values[offset + i] = merged ? merged[i].value : (Datum) 0;
		}
		tuplestore_putvalues(store, work->desc, values, nulls);
	}
	named->md.name = "v";
	named->md.tupdesc = work->desc;
	named->md.enrtype = ENR_NAMED_TUPLESTORE;

	/*
	 * Told the truth, the planner hashes the whole table for each large
	 * batch.
	 */
	named->md.enrtuples = 1;
	named->reldata = store;
	if ((result = SPI_register_relation(named)) < 0 ||
		(result = SPI_execute(sql, false, 0)) < 0 ||
		(result = SPI_unregister_relation("v")) < 0)
		elog(ERROR, "could not merge into %s: %s", work->name, SPI_result_code_string(result));
	tuplestore_end(store);
	return SPI_tuptable;
}

static NullableDatum
field(SPITupleTable *found, uint64 row, int number)
{
	NullableDatum value;

	value.value = SPI_getbinval(found->vals[row], found->tupdesc, number, &value.isnull);
	return value;
}

/*
 * Locks the rows, and returns the numbers of those that it got.  Two keys may name
 * one row, as with citext.  Then only the first is returned, and the other waits.
 */
static List *
lock_rows(RowsWork *work, List *numbers, bool wait, bool *exists)
{
	HTAB	   *seen = mlc_hash_create(CurrentMemoryContext, "mlcache merged rows", list_length(numbers), sizeof(uint32[3]), sizeof(uint32[3]));
	List	   *locked = NIL;
	SPITupleTable *found;
	StringInfoData sql;

	/*
	 * A session has one row, and may lack the right to read more than it
	 * must.
	 */
	initStringInfo(&sql);
	appendStringInfo(&sql, "SELECT v.n, %s", work->writer ? "r.tableoid, r.ctid" : "NULL, NULL");
	for (int i = 0; i < work->ncolumns; i++)
		if (work->writer || column_at(work, i)->how != MLC_MERGE_LAST)
			appendStringInfo(&sql, ", r.%s", quote_identifier(column_at(work, i)->name));
		else
			appendStringInfoString(&sql, ", NULL");
	appendStringInfo(&sql, " FROM %s r, v WHERE %s FOR NO KEY UPDATE OF r%s",
					 work->name, work->join, wait ? "" : " SKIP LOCKED");
	found = run(work, numbers, sql.data);
	for (uint64 i = 0; i < found->numvals; i++)
	{
		int			n = DatumGetInt32(field(found, i, FOUND_NUMBER).value);
		bool		twice = false;

		exists[n] = true;
		if (work->writer)
		{
			ItemPointer tid = (ItemPointer) DatumGetPointer(field(found, i, FOUND_TID).value);
			uint32		place[] = {DatumGetObjectId(field(found, i, FOUND_TABLE).value),
			ItemPointerGetBlockNumber(tid), ItemPointerGetOffsetNumber(tid)};

			(void) hash_search(seen, place, HASH_ENTER, &twice);
		}
		if (twice)
			continue;
		work->values[n] = palloc(sizeof(NullableDatum) * work->ncolumns);
		for (int j = 0; j < work->ncolumns; j++)
			work->values[n][j] = field(found, i, FOUND_VALUES + j);
		locked = lappend_int(locked, n);
	}
	return locked;
}

/* Returns the numbers of those that exist, without locking them. */
static SPITupleTable *
find_rows(const RowsWork *work, List *numbers)
{
	return run(work, numbers, psprintf("SELECT v.n FROM %s r, v WHERE %s", work->name, work->join));
}

static List *
not_found(const RowsWork *work, const bool *exists)
{
	List	   *numbers = NIL;

	for (int n = 0; n < list_length(work->rows); n++)
		if (!exists[n])
			numbers = lappend_int(numbers, n);
	return numbers;
}

/*
 * Notes who holds each row that we did not get, be it one that is being inserted.
 * Returns the numbers of the rows that have a holder.
 */
static List *
find_holders(const RowsWork *work, const bool *exists)
{
	List	   *numbers = not_found(work, exists);
	List	   *held = NIL;
	MlcProbe   *probe;
	ListCell   *lc;

	if (numbers == NIL)
		return NIL;
	probe = mlc_probe_begin(work->table, true);
	foreach(lc, numbers)
	{
		MlcMergeRow *row = list_nth(work->rows, lfirst_int(lc));

		row->change->blocker = mlc_probe_holder(probe, row->keys);
		if (TransactionIdIsValid(row->change->blocker))
			held = lappend_int(held, lfirst_int(lc));
	}
	mlc_probe_end(probe);
	return held;
}

/* Locks the rows that others have inserted meanwhile, or are inserting. */
static List *
await_rows(RowsWork *work, bool *exists)
{
	List	   *numbers = not_found(work, exists);
	ListCell   *lc;

	foreach(lc, find_holders(work, exists))
		XactLockTableWait(((MlcMergeRow *) list_nth(work->rows, lfirst_int(lc)))->change->blocker, NULL, NULL, XLTW_None);
	return numbers != NIL ? lock_rows(work, numbers, true, exists) : NIL;
}

/*
 * Tells the skipped rows from the missing ones.  An insert that was not open when
 * we looked for holders is either visible afterwards, or later than the change.
 */
static void
find_skipped(const RowsWork *work, bool *exists)
{
	List	   *numbers = not_found(work, exists);
	SPITupleTable *found;
	ListCell   *lc;

	if (numbers == NIL)
		return;
	foreach(lc, find_holders(work, exists))
		exists[lfirst_int(lc)] = true;
	found = find_rows(work, numbers);
	for (uint64 i = 0; i < found->numvals; i++)
	{
		int			n = DatumGetInt32(field(found, i, FOUND_NUMBER).value);

		exists[n] = true;
		if (strcmp(work->writer, MLC_QUEUE_WRITER) != 0)
			mlc_removal_saw(((MlcMergeRow *) list_nth(work->rows, n))->change);
	}
}

/* Gives missing rows their defaults. */
static void
start_rows(RowsWork *work, List *numbers, List *settings)
{
	Size		size = sizeof(NullableDatum) * work->ncolumns;
	NullableDatum *defaults = palloc(size);
	Relation	relation = table_open(work->table->rule->relid, NoLock);
	int			nestlevel = mlc_owner_set(settings);
	ListCell   *lc;

	for (int i = 0; i < work->ncolumns; i++)
		defaults[i] = mlc_value_default(relation, column_at(work, i)->attnum, false);
	mlc_owner_unset(nestlevel);
	table_close(relation, NoLock);
	foreach(lc, numbers)
		work->values[lfirst_int(lc)] = memcpy(palloc(size), defaults, size);
}

/* Does an operand of "last" lose?  Notes the conflict if so, and its stamp if not. */
static bool
loses(const RowsWork *work, const MlcMergeRow *row, int i, NullableDatum old, bool exists)
{
	const MlcMergeColumn *column = column_at(work, i);
	const MlcMergeValue *operand = &row->values[work->columns[i]];
	MlcOperand	loser = {.column = column->name,.stamp = operand->stamp};
	MlcOperand	winner = {.column = column->name};

	if (work->writer == NULL || column->how != MLC_MERGE_LAST || operand->stamp == 0)
		return false;
	winner.stamp = exists ? mlc_stamp_beats(row->key, column, operand->stamp) : 0;
	if (winner.stamp == 0)
	{
		mlc_stamp_note(row->key, column->name, operand->stamp);
		return false;
	}
	loser.value = operand->isnull ? NULL : mlc_value_print(column, operand->datum);
	winner.value = old.isnull ? NULL : mlc_value_print(column, old.value);
	mlc_ledger_conflict(work->table, row->key, work->writer, &loser, &winner);
	return true;
}

/* Has a DELETE voided queued operands?  merge/apply keeps what came after it. */
static bool
is_voided(const RowsWork *work, const MlcMergeRow *row)
{
	return work->writer && strcmp(work->writer, MLC_QUEUE_WRITER) == 0 &&
		list_length(mlc_stamp_survivors(row->change)) < list_length(row->change->operands);
}

/* Of missing rows, returns those to insert.  The others are refused, or left to merge/apply. */
static List *
choose_inserts(const RowsWork *work, List *numbers)
{
	const char *final = mlc_removal_is_final(work->table);
	List	   *truncations = work->writer ? mlc_removal_truncations(work->table) : NIL;
	List	   *chosen = NIL;
	ListCell   *lc;

	foreach(lc, numbers)
	{
		MlcMergeRow *row = list_nth(work->rows, lfirst_int(lc));
		MlcChange  *change = row->change;

		row->missing = true;
		if (work->writer)
			row->removed = mlc_removal_time(truncations, change, row->keys);
		if (row->only_update || mlc_change_select(change, true) != NIL ||
			mlc_removal_select(change, row->removed, true) != NIL)
			continue;
		if (final)
		{
			change->outcome = MLC_CHANGE_REFUSED;
			change->sqlstate = ERRCODE_NO_DATA_FOUND;
			change->error = MemoryContextStrdup(GetMemoryChunkContext(row), final);
		}
		else if (!change->may_insert)
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("the row is missing, and the role that changed it may not insert into %s", work->name)));
		else
			chosen = lappend_int(chosen, lfirst_int(lc));
	}
	return chosen;
}

/* Computes the new values, and returns the numbers of the rows to write. */
static List *
merge_rows(RowsWork *work, List *numbers, bool exist)
{
	List	   *changed = NIL;
	ListCell   *lc;

	foreach(lc, numbers)
	{
		MlcMergeRow *row = list_nth(work->rows, lfirst_int(lc));
		NullableDatum *values = work->values[lfirst_int(lc)];
		bool		any = false;
		bool		same = exist && work->guarded;

		if (exist && is_voided(work, row))
			continue;
		for (int i = 0; i < work->ncolumns; i++)
			if (!loses(work, row, i, values[i], exist))
			{
				NullableDatum old = values[i];

				values[i] = mlc_value_merge(column_at(work, i), old, &row->values[work->columns[i]]);
				same = same && mlc_value_is_unchanged(TupleDescAttr(work->desc, 1 + work->table->nkeys + i), old, values[i]);
				any = true;
			}
		if (any && same)
			work->idle = lappend_int(work->idle, lfirst_int(lc));
		else if (any)
			changed = lappend_int(changed, lfirst_int(lc));
		row->change->outcome = MLC_CHANGE_APPLIED;
	}
	return changed;
}

/* Returns how many rows the table has taken. */
static uint64
update_rows(const RowsWork *work, List *numbers)
{
	StringInfoData set;

	initStringInfo(&set);
	for (int i = 0; i < work->ncolumns; i++)
		appendStringInfo(&set, "%s%s = v.v%d", i > 0 ? ", " : "", quote_identifier(column_at(work, i)->name), i);
	(void) run(work, numbers, psprintf("UPDATE %s r SET %s FROM v WHERE %s", work->name, set.data, work->join));
	return SPI_processed;
}

static void
insert_rows(const RowsWork *work, List *numbers)
{
	int			nkeys = work->table->nkeys;
	StringInfoData names;
	StringInfoData values;

	initStringInfo(&names);
	initStringInfo(&values);
	for (int i = 0; i < nkeys + work->ncolumns; i++)
	{
		const MlcMergeColumn *column = i < nkeys ? &work->table->keys[i] : column_at(work, i - nkeys);

		appendStringInfo(&names, "%s%s", i > 0 ? ", " : "", quote_identifier(column->name));
		appendStringInfo(&values, "%s%s", i > 0 ? ", " : "", NameStr(TupleDescAttr(work->desc, 1 + i)->attname));
	}
	(void) run(work, numbers, psprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM v",
									   work->name, names.data, values.data));
	if (work->guarded && find_rows(work, numbers)->numvals < (uint64) list_length(numbers))
		ereport(ERROR,
				(errcode(ERRCODE_NO_DATA_FOUND),
				 errmsg("the row is missing, and a trigger or rule of table %s suppresses it or gives it another key", work->name)));
}

void
mlc_rows_write(const MlcMergeTable *table, const char *writer, List *rows, List *settings, bool wait)
{
	RowsWork	work = {.table = table,.writer = writer,.rows = rows};
	MlcRemoval	never = {0};
	bool	   *exists;
	List	   *locked;
	List	   *missing;
	int			nestlevel;

	foreach_ptr(MlcMergeRow, row, rows)
	{
		row->missing = false;
		row->removed = never;
		row->change->blocker = InvalidTransactionId;
	}
	SPI_connect();
	lay_out(&work);
	exists = palloc0(sizeof(bool) * list_length(rows));
	locked = lock_rows(&work, not_found(&work, exists), wait, exists);
	if (wait)
		locked = list_concat(locked, await_rows(&work, exists));
	else
		find_skipped(&work, exists);
	missing = not_found(&work, exists);

	/* It must see the stamps of all who had these rows before us. */
	PushActiveSnapshot(GetLatestSnapshot());
	locked = merge_rows(&work, locked, true);
	if (missing != NIL)
		missing = choose_inserts(&work, missing);
	if (missing != NIL)
		start_rows(&work, missing, settings);
	missing = merge_rows(&work, missing, false);
	PopActiveSnapshot();
	nestlevel = mlc_owner_set(settings);
	if (work.idle != NIL)
		(void) update_rows(&work, work.idle);
	if (locked != NIL && update_rows(&work, locked) < (uint64) list_length(locked) && work.guarded)
		ereport(ERROR,
				(errcode(ERRCODE_TRIGGERED_ACTION_EXCEPTION),
				 errmsg("a trigger or rule of table %s has suppressed the change", work.name)));
	if (missing != NIL)
		insert_rows(&work, missing);
	mlc_owner_unset(nestlevel);
	SPI_finish();
}
