/*-------------------------------------------------------------------------
 *
 * relay/lookup.c
 *	  Runs one way back in the relay.
 *
 * It runs read-only, as the document does, for mlcache.document_timeout at
 * most.  One that fails or runs out of time is reported to health(), and is left
 * alone for ten times as long as it took.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/guc.h"
#include "catalog/pg_type.h"
#include "document/source.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "relay/lookup.h"
#include "rule/access.h"
#include "rule/spi.h"
#include "shm/trouble.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#define KEY_COST 128			/* bytes that a key takes in a batch, roughly */
#define REST 10					/* times as long as a failure took */
#define SLOW_SHARE 5			/* a fifth of the timeout counts as slow */

static const MlcTroubleKind slow = {.name = "slow way back",.lifetime = 300};
static const MlcTroubleKind failed = {.name = "way back failed",.lifetime = 300,.confidential = true};

/* Columns of mlcache.document_sources; NULL if the source has gone. */
static char **
read_source(const MlcLookup *lookup, const char *columns)
{
	List	   *rows = !OidIsValid(mlc_spi_document_relid()) ? NIL :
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

/* Adds an event for each row of SPI's result, unless they take too much room. */
static bool
add_documents(MlcRelayRule *document, MlcBatch *batch, MlcVersion version, Size room)
{
	Size		limit = batch->bytes + room;
	const char *texts[MLC_KEY_MAX_COLUMNS];
	StringInfoData key;

	initStringInfo(&key);
	for (uint64 i = 0; i < SPI_processed && batch->bytes <= limit; i++)
	{
		for (int j = 0; j < document->template->ncolumns; j++)
			texts[j] = SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, j + 1);
		resetStringInfo(&key);
		if (mlc_key_render(document->template, texts, &key) == MLC_RENDER_OK)
			mlc_batch_add(batch, document, document->refresh ? MLC_OP_REFRESH : MLC_OP_INVALIDATE,
						  key.data, key.len, NULL, 0, version);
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
	bool		complete;

	if (lookup->sql == NULL)
	{
		char	  **row = read_source(lookup, "detail, depth");

		if (row == NULL)
			return false;
		lookup->depth = atoi(row[1]);
		lookup->sql = MemoryContextStrdup(GetMemoryChunkContext(lookup), row[0]);
	}
	if (!mlc_rule_exists(lookup->source) || (rule = mlc_rule_by_id(lookup->document->id)) == NULL)
		return false;

	mlc_access_put_on(&disguise, rule);
	mlc_source_pin_names();
	(void) set_config_option("jit", "off", PGC_USERSET, PGC_S_SESSION,
							 GUC_ACTION_SAVE, true, 0, false);
	PushActiveSnapshot(GetLatestSnapshot());
	SPI_connect();
	make_arguments(lookup, types, arrays);
	if (SPI_execute_with_args(lookup->sql, lookup->template->ncolumns, types, arrays, NULL,
							  true, room / KEY_COST) != SPI_OK_SELECT)
		elog(ERROR, "the way back of cache rule %d is no query", lookup->source);
	complete = SPI_processed < room / KEY_COST &&
		add_documents(lookup->document, batch, version, room);
	if (complete && lookup->stat)
		pg_atomic_fetch_add_u64(&lookup->stat->events, SPI_processed);
	SPI_finish();
	PopActiveSnapshot();
	mlc_disguise_take_off(&disguise);
	return complete;
}

/* Tells health() of a failure, or of a slow run that an index would help. */
static void
report(const MlcLookup *lookup, const ErrorData *error, long ms)
{
	bool		is_slow = error == NULL || error->sqlerrcode == ERRCODE_QUERY_CANCELED;
	char	  **row = read_source(lookup, "relation, missing_index");
	const char *advice = "SELECT * FROM mlcache.document_sources;";
	char	   *detail;

	if (row == NULL || (error == NULL && row[1] == NULL))
		return;
	if (is_slow)
		advice = row[1] ? row[1] : "Look for long locks on its tables, or raise mlcache.document_timeout.";
	detail = psprintf("Finding the documents of changed rows of %s %s.%s", row[0],
					  is_slow ? psprintf("took %ld ms", ms) : psprintf("failed: %s", error->message),
					  error ? " All documents were removed instead." : "");
	if (mlc_trouble_report(MyDatabaseId, is_slow ? &slow : &failed, lookup->document->key, detail, advice))
		ereport(LOG,
				(errmsg("mlcache: a way back of document '%s' %s", lookup->document->key,
						is_slow ? "is slow" : "failed"),
				 errdetail("%s", detail), errhint("%s", advice)));
}

/* The timer may have gone off after the last check for interrupts. */
static void
stop_timer(void)
{
	disable_timeout(STATEMENT_TIMEOUT, true);
	if (get_timeout_indicator(STATEMENT_TIMEOUT, true))
		QueryCancelPending = false;
}

static void
begin_transaction(void)
{
	StartTransactionCommand();
	XactIsoLevel = XACT_READ_COMMITTED;
	XactReadOnly = true;
}

bool
mlc_lookup_run(MlcLookup *lookup, MlcBatch *batch, MlcVersion version)
{
	MemoryContext caller = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	TimestampTz began = GetCurrentTimestamp();
	ErrorData  *volatile error = NULL;
	volatile bool complete = false;
	long		ms;

	if (lookup->overflowed || began < lookup->not_before)
		return false;
	begin_transaction();
	PG_TRY();
	{
		enable_timeout_after(STATEMENT_TIMEOUT, mlc_document_timeout);
		complete = search(lookup, batch, version);
		stop_timer();
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		stop_timer();
		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		AbortCurrentTransaction();
	}
	PG_END_TRY();

	ms = TimestampDifferenceMilliseconds(began, GetCurrentTimestamp());
	if (error)
		lookup->not_before = TimestampTzPlusMilliseconds(began, (REST + 1) * ms);
	if (error || ms > mlc_document_timeout / SLOW_SHARE)
	{
		begin_transaction();
		report(lookup, error, ms);
		CommitTransactionCommand();
	}
	MemoryContextSwitchTo(caller);
	CurrentResourceOwner = owner;
	return complete;
}
