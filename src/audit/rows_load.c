/*-------------------------------------------------------------------------
 *
 * audit/rows_load.c
 *	  Takes a page of keys apart into values, and finds their rows.
 *
 * A key is told apart by the text that its types write: one that they would
 * write otherwise, or cannot read at all, is of no row.  Where equal values
 * have several texts, the row found must render the very key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "audit/rows.h"
#include "audit/rows_state.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/spellings.h"
#include "read/load.h"
#include "rule/access.h"
#include "rule/hint.h"
#include "shm/trouble.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define MOST_READINGS 64		/* of one key */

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
	List	   *of_nulls;		/* copies whose keys may spell a NULL */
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
		const MlcTemplate *template = keys->rows->rule->template;
		const char *boolean = mlc_spellings_boolean(template, i, values[i], lens[i]);

		if (mlc_spellings_is_null(template, i, values[i], lens[i]))
			keys->of_nulls = lappend(keys->of_nulls, keys->copy);

		/* Adjacent texts may be cut inside a character. */
		if (!pg_verifymbstr(values[i], (int) lens[i], true))
			return false;
		reading->texts[i] = boolean ? pstrdup(boolean) : pnstrdup(values[i], lens[i]);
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
	else if (rows->is_prefix || (rows->ncolumns == 0 && rows->rule->loader == NULL))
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
			MlcKeyColumn *column = &keys->rows->columns[i];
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

void
mlc_rows_read_tuple(HeapTuple tuple, TupleDesc desc, MlcRow *row)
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
		mlc_rows_read_tuple(tuple, desc, &copy->row);
	else
		copy->row.state = MLC_ROW_MANY;
	if (copy->row.state == MLC_ROW_FOUND && rows->as_texts)
	{
		copy->row.parsed = DatumGetJsonbP(SPI_getbinval(tuple, desc, ATT_PAYLOAD, &isnull));
		copy->row.is_abridged = DatumGetBool(SPI_getbinval(tuple, desc, desc->natts, &isnull));
	}
}

static void
join(MlcRows *rows, MlcCopy **copies, int n, Datum **values)
{
	Datum		arrays[MLC_KEY_MAX_COLUMNS];
	int			rc;

	for (int i = 0; i < rows->ncolumns; i++)
	{
		MlcKeyColumn *column = &rows->columns[i];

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
	MemoryContextSwitchTo(rows->batch);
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
			row->is_abridged = strstr(row->payload, "\"" MLC_ROWS_LARGE "\"") != NULL;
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
											"The rule's loader raises an error for some cached keys, so they were not compared.",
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
				 is_auditor && mlc_rows_keys_may_be_secret(rule) ? 0 :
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

	mlc_rows_switch_role(&disguise, rows);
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

	/* A row that a policy hides is not known to be gone. */
	if (rows->as_texts && mlc_access_hides_rows(rows->rule, GetUserId()))
	{
		for (int i = 0; i < keys->nkeys; i++)
		{
			if (keys->wanted[i]->row.state == MLC_ROW_NONE)
				keys->wanted[i]->row.state = MLC_ROW_UNKNOWN;
		}
	}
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

	/* Any number of rows may have a NULL, and the lookup finds none of them. */
	foreach_ptr(MlcCopy, copy, keys.of_nulls)
	{
		if (mlc_row_is_absent(&copy->row))
			copy->row.state = MLC_ROW_UNKNOWN;
		else if (copy->row.state == MLC_ROW_FOUND)
			copy->row.state = MLC_ROW_MANY;
	}
	MemoryContextSwitchTo(old);
}
