/*-------------------------------------------------------------------------
 *
 * delivery/relay/lookup.c
 *	  Runs one way back in the relay.
 *
 * It runs read-only, as the document does, within the time that the round gives it.
 * One that fails or runs out of time is reported to health(), and is left alone for ten
 * times as long as it took.
 *
 * It stands in the queue of a lock only for a moment, so that other changes are delivered
 * and no session deadlocks with it.  That moment is long enough for a VACUUM that truncates
 * the table, which looks for waiters every 20 ms and then gives way.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/process.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "document/source.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "model/keyparts.h"
#include "delivery/relay/lookup.h"
#include "read/rewrite.h"
#include "rule/access.h"
#include "rule/spi.h"
#include "rule/written.h"
#include "shm/trouble.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#define KEY_COST 128			/* bytes that a key takes in a batch, roughly */
#define REST 10					/* times as long as a failure took */
#define CANCEL_AGAIN 10			/* ms */
#define LOCK_WAIT 30			/* ms */
#define REREADS 3				/* of a query that names what is not there */
#define SLOW_SHARE 5			/* a fifth of the timeout counts as slow */

/* Columns of mlcache.document_sources; NULL if the source has gone. */
static char **
read_source(const MlcLookup *lookup, const char *columns)
{
	List	   *rows = !OidIsValid(mlc_rule_relid()) ? NIL :
	mlc_spi_run(psprintf("SELECT %s FROM mlcache.document_sources WHERE rule = %d",
						 columns, lookup->source));

	return rows ? linitial(rows) : NULL;
}

/* Takes the source's keys apart into one array of texts for each column. */
static void
make_arguments(const MlcLookup *lookup, Oid *types, Datum *arrays)
{
	ArrayBuildState *columns[MLC_KEY_MAX_COLUMNS] = {0};
	char	   *texts[MLC_KEY_MAX_COLUMNS];

	for (int i = 0; i < lookup->rows->nevents; i++)
	{
		MlcBatchEvent *row = &lookup->rows->events[i];

		if (!mlc_key_match(lookup->template, row->key, row->keylen, texts))
			elog(ERROR, "a key of cache rule %d does not match its template", lookup->source);
		for (int j = 0; j < lookup->template->ncolumns; j++)
			columns[j] = accumArrayResult(columns[j], CStringGetTextDatum(texts[j]), false,
										  TEXTOID, CurrentMemoryContext);
	}
	for (int j = 0; j < lookup->template->ncolumns; j++)
	{
		types[j] = TEXTARRAYOID;
		arrays[j] = makeArrayResult(columns[j], CurrentMemoryContext);
	}
}

/* SPI's result has only some of the parameters, under their names. */
static void
add_parts(MlcRelayRule *document, MlcBatch *batch, MlcVersion version)
{
	const MlcTemplate *template = document->template;
	TupleDesc	desc = SPI_tuptable->tupdesc;
	StringInfo	parts = makeStringInfo();

	for (uint64 i = 0; i < SPI_processed; i++)
	{
		const char *texts[MLC_KEY_MAX_COLUMNS] = {NULL};
		int			known = 0;

		for (int j = 0; j < template->ncolumns; j++)
		{
			int			number = SPI_fnumber(desc, template->columns[j]);

			if (number > 0)
				texts[j] = SPI_getvalue(SPI_tuptable->vals[i], desc, number);
			known += texts[j] != NULL;
		}
		if (known == desc->natts)
			mlc_keyparts_add(parts, template, texts);
	}
	if (parts->len == 0)
		return;
	document->purge_reason = "A changed row determines only a part of the key.";
	mlc_batch_purge_parts(batch, document, parts, version);
}

/* A way back must find all rows.  Where even so a policy applies, it fails, and all keys go. */
static void
lift_row_security(void)
{
	Oid			role;
	int			context;

	GetUserIdAndSecContext(&role, &context);
	SetUserIdAndSecContext(role, context | SECURITY_NOFORCE_RLS);
	mlc_guc_pin("row_security", "off");
}

/* Adds an event for each row of SPI's result, unless they take too much room.  Only the rule's template knows all spellings. */
static bool
add_documents(MlcRelayRule *document, const MlcRule *rule, MlcBatch *batch, MlcVersion version, Size room)
{
	Size		limit = batch->bytes + room;
	const char *texts[MLC_KEY_MAX_COLUMNS];
	StringInfoData key;

	if (SPI_tuptable->tupdesc->natts < document->template->ncolumns)
	{
		add_parts(document, batch, version);
		return true;
	}
	initStringInfo(&key);
	for (uint64 i = 0; i < SPI_processed && batch->bytes <= limit; i++)
	{
		for (int j = 0; j < document->template->ncolumns; j++)
			texts[j] = SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, j + 1);
		resetStringInfo(&key);
		(void) mlc_key_render_all(rule->template, texts, &key);
		for (char *at = key.data; at < key.data + key.len; at += strlen(at) + 1)
			mlc_batch_add(batch, document, document->refresh ? MLC_OP_REFRESH : MLC_OP_INVALIDATE,
						  at, strlen(at), NULL, 0, version);
	}
	return batch->bytes <= limit;
}

static bool
search(MlcLookup *lookup, MlcBatch *batch, MlcVersion version)
{
	Size		room = (Size) mlc_relay_work_mem * 1024;
	Oid			types[MLC_KEY_MAX_COLUMNS];
	Datum		arrays[MLC_KEY_MAX_COLUMNS];
	MlcDisguise disguise;
	MlcRule    *rule;
	MlcRewriteWatch watch;
	bool		complete;

	/* A source outlasts DDL on the tables of its way back. */
	if (lookup->sql == NULL || lookup->read_at != mlc_rule_changes)
	{
		uint64		changes = mlc_rule_changes;
		char	  **row = read_source(lookup, "detail, depth");

		/* After DDL that is not followed, the old way may miss documents. */
		if (row == NULL || mlc_spi_is_unfollowed(lookup->document->id))
			return false;
		if (lookup->sql)
			pfree(lookup->sql);
		lookup->read_at = changes;
		lookup->depth = atoi(row[1]);
		lookup->sql = MemoryContextStrdup(GetMemoryChunkContext(lookup), row[0]);
	}
	if (!mlc_rule_exists(lookup->source) || (rule = mlc_rule_by_id(lookup->document->id)) == NULL)
		return false;

	MLC_FAULT("relay-lookup-read");
	mlc_access_put_on(&disguise, rule);
	mlc_source_pin_names();
	if (rule->template->verbatim)
		lift_row_security();
	mlc_guc_pin("jit", "off");
	SPI_connect();
	make_arguments(lookup, types, arrays);

	/* A table that is rewritten while we wait for its lock looks empty. */
	mlc_rewrite_watch(&watch);
	do
	{
		PushActiveSnapshot(GetLatestSnapshot());
		if (SPI_execute_with_args(lookup->sql, lookup->template->ncolumns, types, arrays, NULL,
								  true, room / KEY_COST) != SPI_OK_SELECT)
			elog(ERROR, "the key lookup of cache rule %d is not a query", lookup->source);
		PopActiveSnapshot();
	} while (mlc_rewrite_missed(&watch));

	/* The output function of a key's type may need a snapshot. */
	PushActiveSnapshot(GetLatestSnapshot());
	complete = SPI_processed < room / KEY_COST && (rule = mlc_rule_by_id(lookup->document->id)) != NULL &&
		add_documents(lookup->document, rule, batch, version, room);
	if (complete && lookup->stat)
		pg_atomic_fetch_add_u64(&lookup->stat->events, SPI_processed);
	PopActiveSnapshot();
	SPI_finish();
	mlc_disguise_take_off(&disguise);
	return complete;
}

/* ---- in a transaction of its own ---- */

typedef struct LookupRun
{
	MlcLookup  *lookup;
	MlcBatch   *batch;
	MlcVersion	version;
	long		limit;			/* ms */
	bool		complete;
} LookupRun;

static void
begin_transaction(long lock_wait)
{
	StartTransactionCommand();
	XactIsoLevel = XACT_READ_COMMITTED;
	XactReadOnly = true;
	(void) set_config_option("lock_timeout", psprintf("%ld", Max(lock_wait, 1)), PGC_SUSET,
							 PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/* The timer repeats, since a function may catch the cancellation. */
static void
run_search(void *arg)
{
	LookupRun  *run = arg;
	long		lock_wait = run->lookup->locked_out ? 0 : Min(LOCK_WAIT, run->limit / 2);

	/* A fault point waits for a lock, too. */
	if (MLC_FAULT_SKIP("relay-lookup-lock-wait"))
		lock_wait = run->limit;
	begin_transaction(lock_wait);
	enable_timeout_every(STATEMENT_TIMEOUT, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), run->limit),
						 CANCEL_AGAIN);
	run->complete = search(run->lookup, run->batch, run->version);
	mlc_process_stop_timer();
	CommitTransactionCommand();
}

/* Tells health() of a failure, or of a slow run that an index would help. */
static void
report(void *arg)
{
	const MlcLookup *lookup = arg;
	const ErrorData *error = lookup->error;
	bool		is_locked = error && error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE;
	bool		is_slow = error == NULL || is_locked || error->sqlerrcode == ERRCODE_QUERY_CANCELED;
	const char *advice = "SELECT * FROM mlcache.document_sources;";
	char	  **row;
	char	   *detail;

	begin_transaction(0);
	row = read_source(lookup, "relation, missing_index");

	/*
	 * Until the monitor has followed DDL, the query may be outdated.  That
	 * has its own finding.
	 */
	if (row != NULL && (error != NULL || row[1] != NULL) && !mlc_written_is_put_off(lookup->document->id))
	{
		if (is_locked)
			advice = "End the transactions that keep the query's tables locked.";
		else if (is_slow)
			advice = row[1] ? row[1] : "Raise mlcache.document_timeout.";
		detail = psprintf("Looking up the keys of changed rows of %s %s.%s", row[0],
						  is_locked ? "met a locked table" :
						  is_slow ? psprintf("took %ld ms", lookup->took) : psprintf("failed: %s", mlc_redact_message(error)),
						  error ? " All keys of the attached query were invalidated instead." : "");
		if (mlc_trouble_report(MyDatabaseId, is_slow ? MLC_FINDING_SLOW_WAY_BACK : MLC_FINDING_WAY_BACK_FAILED, lookup->document->key, detail, advice))
			ereport(LOG,
					(errmsg("mlcache: looking up the keys of attached query '%s' %s", lookup->document->key,
							is_slow ? "is slow" : "failed"),
					 errdetail("%s", detail), errhint("%s", advice)));
	}
	CommitTransactionCommand();
}

static ErrorData *
attempt(void (*work) (void *), void *arg)
{
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *error = mlc_subxact_try_outside(work, arg);

	mlc_process_stop_timer();
	CurrentResourceOwner = owner;
	return error;
}

static bool
names_nothing(const ErrorData *error)
{
	return ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION ||
		error->sqlerrcode == ERRCODE_UNDEFINED_SCHEMA;
}

MlcLookupResult
mlc_lookup_run(MlcLookup *lookup, MlcBatch *batch, MlcVersion version, long limit)
{
	LookupRun	run = {.lookup = lookup,.batch = batch,.version = version,.limit = limit};
	TimestampTz began = GetCurrentTimestamp();

	if (lookup->overflowed || began < lookup->not_before)
		return MLC_LOOKUP_FAILED;
	lookup->error = attempt(run_search, &run);

	/* DDL may have renamed what the query names since it was read. */
	for (int i = 0; i < REREADS && lookup->error && names_nothing(lookup->error); i++)
	{
		lookup->read_at = PG_UINT64_MAX;
		lookup->error = attempt(run_search, &run);
	}
	lookup->took = TimestampDifferenceMilliseconds(began, GetCurrentTimestamp());
	if (lookup->error && lookup->error->sqlerrcode == ERRCODE_QUERY_CANCELED)
		return MLC_LOOKUP_LATE;
	if (lookup->error && lookup->error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE)
		return MLC_LOOKUP_LOCKED;
	return run.complete && lookup->error == NULL ? MLC_LOOKUP_DONE : MLC_LOOKUP_FAILED;
}

void
mlc_lookup_finish(MlcLookup *lookup, bool may_report)
{
	bool		locked = lookup->locked_since != 0;

	if (locked && !lookup->locked_out)
		may_report = false;
	if (lookup->error && !locked)
		lookup->not_before = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), REST * lookup->took);

	/* If our own tables are locked, the next failure is reported instead. */
	if (may_report && (lookup->error || lookup->took > mlc_document_timeout / SLOW_SHARE))
		(void) attempt(report, lookup);
	lookup->error = NULL;
	lookup->took = 0;
	if (locked)
		return;
	lookup->overflowed = lookup->locked_out = lookup->has_news = false;
	mlc_batch_reset(lookup->rows);
}
