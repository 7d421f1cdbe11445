/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_message.c
 *	  The questions and answers by which sites compare a table.
 *
 * A message is a row of mlcache.site_batch with a negative part, beside an empty batch.
 * So it reaches every site that batches reach, in causal order, and is forgotten with its
 * batch.  All text of users is in the column of bytes, where no conversion of encodings can
 * fail and stop a subscription.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/compat.h"
#include "base/process.h"
#include "catalog/pg_inherits.h"
#include "libpq/pqformat.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/transaction.h"
#include "miscadmin.h"
#include "rule/disguise.h"
#include "writeback/site/bytes.h"
#include "writeback/site/compare_message.h"
#include "writeback/site/state.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

#define FORMAT 1
#define RETRY_PAUSE 20			/* ms */

typedef struct MessageWork
{
	void		(*work) (void *);
	void	   *argument;
} MessageWork;

/* A message on its way in or out. */
typedef struct MessageTransfer
{
	MlcQuestion question;
	const char *sites;
	StringInfo	body;
	MemoryContext context;		/* of the caller */
} MessageTransfer;

static const char *const settings[][2] = {
	{"search_path", "pg_catalog, pg_temp"},
	{"jit", "off"},
	{"max_parallel_workers_per_gather", "0"},

	/* Our tables grow and shrink faster than their statistics. */
	{"enable_seqscan", "off"},
	{"enable_bitmapscan", "off"},

	/* The worker gives way, so that nobody queues behind it for long. */
	{"lock_timeout", "100"},

	/* It waits for the disk only after it has released its locks. */
	{"synchronous_commit", "off"},
};

/* ---- the worker's transactions ---- */

void
mlc_message_connect(Oid dbid)
{
	mlc_process_connect(dbid);
	mlc_disguise_pin_formats_for_process();
	for (size_t i = 0; i < lengthof(settings); i++)
		SetConfigOption(settings[i][0], settings[i][1], PGC_SUSET, PGC_S_SESSION);
}

void
mlc_message_pause(long ms)
{
	if (ms > 0)
		mlc_process_nap(ms);
	if (mlc_process_is_unwelcome(MyDatabaseId))
		proc_exit(0);
}

static void
transact(void *argument)
{
	MessageWork *inner = argument;
	MlcSiteSelf self;

	SPI_connect();
	if (!mlc_site_self(&self) || self.is_copy || !self.takes_part)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not one of the sites")));
	inner->work(inner->argument);
	SPI_finish();
	inner->work = NULL;
}

void
mlc_message_run(void (*work) (void *), void *argument, int64 patience)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), patience);

	for (;;)
	{
		MessageWork inner = {work, argument};
		ErrorData  *error;

		(void) mlc_process_reload();
		error = mlc_transaction_try(transact, &inner);
		if (error == NULL && inner.work != NULL)
			proc_exit(0);		/* the extension was dropped */
		XLogFlush(XactLastCommitEnd);
		if (error == NULL)
			return;
		if (GetCurrentTimestamp() >= deadline ||
			(error->sqlerrcode != ERRCODE_LOCK_NOT_AVAILABLE &&
			 ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_TRANSACTION_ROLLBACK))
			ReThrowError(error);
		FreeErrorData(error);
		mlc_message_pause(RETRY_PAUSE);
	}
}

/* ---- the subject ---- */

/* It travels as a change with every column, so that earlier names are understood. */
void
mlc_message_set_subject(MlcQuestion *question, MlcSiteTable *table, bool after_migration)
{
	MlcSiteWire wire = {.context = CurrentMemoryContext,.strict = after_migration};
	MlcSiteChange change = {.table = table,.key = makeStringInfo(),.kind = MLC_SITE_INSERT};

	for (int i = 0; i < table->ncolumns; i++)
	{
		MlcSiteColumn *column = &table->columns[i];

		if (i < table->nkeys)
			mlc_bytes_put_string(change.key, "");
		else
			mlc_site_change_add_step(&change, column, column->merge.how == MLC_MERGE_SUM ? MLC_SITE_ADD : MLC_SITE_SET, 0, NULL);
	}

	/* The reader leaves out columns that it has dropped, so it must count. */
	change.stamp = list_length(change.steps);
	mlc_site_wire_put(&wire, &change);
	question->directory = mlc_site_wire_directory(&wire);
	question->sample = mlc_site_wire_end_part(&wire);
}

static void
require_fit(bool fits, const char *reason)
{
	if (!fits)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the table is not the same at both sites"),
				 errdetail("%s", reason)));
}

MlcSubject
mlc_message_subject(const MlcQuestion *question)
{
	MlcSiteWire wire = {.context = CurrentMemoryContext};
	StringInfoData directory = *question->directory;
	StringInfoData part = *question->sample;
	const char *obstacle = mlc_site_wire_open(&wire, &directory);
	MlcSubject	subject = {0};
	List	   *changes;
	MlcSiteChange *first;
	ListCell   *lc;

	require_fit(obstacle == NULL, obstacle);
	require_fit(!wire.rekeyed, "Its key has other columns, or another order.");
	require_fit(!wire.strict || !wire.retyped, "One of its columns has another type.");
	subject.after_migration = wire.strict;
	changes = mlc_site_wire_read(&wire, &part);
	require_fit(changes != NIL, "It was dropped or detached.");
	first = linitial(changes);
	subject.table = first->table;
	subject.columns = first->steps;
	require_fit(list_length(subject.columns) == first->stamp, "One of its columns was dropped.");
	foreach(lc, subject.columns)
	{
		MlcSiteStep *step = lfirst(lc);

		require_fit(step->column != NULL, psprintf("Column \"%s\" is missing.", step->name));
	}
	(void) find_all_inheritors(subject.table->relid, AccessShareLock, NULL);
	return subject;
}

/* ---- sending and receiving ---- */

void
mlc_message_put_bytes(StringInfo out, const StringInfoData *bytes)
{
	mlc_bytes_put_number(out, bytes->len);
	appendBinaryStringInfo(out, bytes->data, bytes->len);
}

StringInfo
mlc_message_bytes(StringInfo in)
{
	StringInfo	bytes = palloc0(sizeof(StringInfoData));

	bytes->len = mlc_bytes_index(in, in->len);
	bytes->data = unconstify(char *, pq_getmsgbytes(in, bytes->len));
	return bytes;
}

/* Completes the batch that carries a message. */
static void
publish(void)
{
	MlcSiteWire wire = {.context = CurrentMemoryContext};

	(void) mlc_site_query("SELECT mlcache.site_publish($1, 1, 0, $2, $3)", "ibb", mlc_flush_stamp(),
						  mlc_site_wire_directory(&wire), mlc_site_wire_end_part(&wire));
}

/* Keeps origin, number and cut, the first columns of a result. */
static void
keep_heading(MessageTransfer *transfer, SPITupleTable *result)
{
	transfer->question.origin = MemoryContextStrdup(transfer->context, mlc_site_text(result, 0, 0));
	transfer->question.number = DatumGetInt64(mlc_site_field(result, 0, 1));
	transfer->question.cut = MemoryContextStrdup(transfer->context, mlc_site_text(result, 0, 2));
}

static void
keep_body(MessageTransfer *transfer, Datum body)
{
	MemoryContext old = MemoryContextSwitchTo(transfer->context);

	transfer->body = mlc_bytes_of(body);
	MemoryContextSwitchTo(old);
}

static void
send_question(void *argument)
{
	MessageTransfer *transfer = argument;
	SPITupleTable *sent;

	if (transfer->question.kind == MLC_QUESTION_ROWS)
		mlc_site_fault("site-audit-ask");
	mlc_site_lock();
	sent = mlc_site_query("SELECT origin, number, notes -> 'cut' FROM mlcache.site_audit_send(-1,"
						  " jsonb_build_object('to', $1::jsonb, 'patience', $2, 'cut', mlcache.site_audit_cut()), $3)",
						  "tib", transfer->sites, transfer->question.patience, transfer->body);
	publish();
	keep_heading(transfer, sent);
}

void
mlc_message_ask(MlcQuestion *question, const char *sites)
{
	MessageTransfer transfer = {*question, sites, makeStringInfo(), CurrentMemoryContext};
	MlcBuckets *buckets = &question->buckets;

	mlc_bytes_put_number(transfer.body, FORMAT);
	mlc_bytes_put_number(transfer.body, question->kind);
	mlc_bytes_put_number(transfer.body, (int64) question->seed);
	mlc_bytes_put_number(transfer.body, question->split);
	mlc_bytes_put_number(transfer.body, buckets->bits);
	mlc_bytes_put_number(transfer.body, buckets->count);
	for (int i = 0; i < buckets->count; i++)
		mlc_bytes_put_number(transfer.body, (int64) (buckets->prefixes[i] - (i ? buckets->prefixes[i - 1] : 0)));
	mlc_message_put_bytes(transfer.body, question->directory);
	mlc_message_put_bytes(transfer.body, question->sample);
	mlc_message_run(send_question, &transfer, question->patience);
	*question = transfer.question;
}

void
mlc_message_parse(MlcQuestion *question, StringInfo body)
{
	MlcBuckets *buckets = &question->buckets;

	if (mlc_bytes_number(body) != FORMAT)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("unknown format of audit request from another site"),
				 errdetail("That site runs a later version of mlcache."),
				 errhint("Upgrade mlcache at this site.")));
	question->kind = mlc_bytes_index(body, MLC_QUESTION_MENDED + 1);
	question->seed = (uint64) mlc_bytes_number(body);
	question->split = mlc_bytes_index(body, 9);
	buckets->bits = mlc_bytes_index(body, 64 - question->split);
	buckets->count = mlc_bytes_index(body, body->len);
	buckets->prefixes = palloc(buckets->count * sizeof(uint64));
	for (int i = 0; i < buckets->count; i++)
		buckets->prefixes[i] = (uint64) mlc_bytes_number(body) + (i ? buckets->prefixes[i - 1] : 0);
	question->directory = mlc_message_bytes(body);
	question->sample = mlc_message_bytes(body);
}

static void
take_question(void *argument)
{
	MessageTransfer *transfer = argument;
	SPITupleTable *found = mlc_site_query("SELECT origin, number, notes -> 'cut', (notes -> 'patience')::bigint, changes"
										  " FROM mlcache.site_audit_take()", "");

	transfer->body = NULL;
	if (found->numvals == 0)
		return;
	keep_heading(transfer, found);
	transfer->question.patience = DatumGetInt64(mlc_site_field(found, 0, 3));
	keep_body(transfer, mlc_site_field(found, 0, 4));
}

bool
mlc_message_take(MlcQuestion *question, StringInfo *body)
{
	MessageTransfer transfer = {.context = CurrentMemoryContext};

	mlc_message_run(take_question, &transfer, 1000);
	*question = transfer.question;
	*body = transfer.body;
	return transfer.body != NULL;
}

static void
send_answer(void *argument)
{
	MessageTransfer *transfer = argument;

	mlc_site_lock();
	(void) mlc_site_query("SELECT FROM mlcache.site_audit_send(-2, jsonb_build_object('for', $1, 'number', $2), $3)",
						  "tib", transfer->question.origin, transfer->question.number, transfer->body);
	publish();
}

void
mlc_message_answer(const MlcQuestion *question, StringInfo answer, const char *reason)
{
	MessageTransfer transfer = {.question = *question,.body = makeStringInfo()};

	mlc_bytes_put_string(transfer.body, reason);
	if (reason == NULL)
		appendBinaryStringInfo(transfer.body, answer->data, answer->len);
	mlc_message_run(send_answer, &transfer, question->patience);
}

/* It counts once its batch is applied, so that the next cut is no older. */
static void
find_answer(void *argument)
{
	MessageTransfer *transfer = argument;
	MlcQuestion *question = &transfer->question;
	SPITupleTable *found = mlc_site_query("SELECT changes FROM mlcache.site_batch WHERE origin = $1 AND part = -2"
										  " AND number > coalesce(($4::jsonb ->> $1)::bigint, 0)"
										  " AND number <= (SELECT number FROM mlcache.site_peer WHERE id = $1)"
										  " AND notes = jsonb_build_object('for', $2, 'number', $3) LIMIT 1",
										  "ttit", transfer->sites, question->origin, question->number, question->cut);

	if (found->numvals > 0)
		keep_body(transfer, mlc_site_field(found, 0, 0));
}

StringInfo
mlc_message_collect(const MlcQuestion *question, const char *site, char **reason)
{
	MessageTransfer transfer = {*question, site, NULL, CurrentMemoryContext};

	mlc_message_run(find_answer, &transfer, question->patience);
	*reason = transfer.body ? mlc_bytes_string(transfer.body) : NULL;
	return *reason ? NULL : transfer.body;
}
