/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_worker.c
 *	  The workers "mlcache site auditor", and who starts them.
 *
 * A question must be committed before it is answered, and the flusher must not scan
 * tables.  So all of it is done by workers, which run only while there is work: one for
 * each call of site_audit(), one for the table that is due in the background, and one that
 * answers the other sites.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/guc.h"
#include "base/process.h"
#include "base/redact.h"
#include "base/subxact.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "shm/trouble.h"
#include "writeback/site/bytes.h"
#include "writeback/site/compare_digest.h"
#include "writeback/site/compare_worker.h"
#include "writeback/site/state.h"
#include "storage/dsm.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "storage/shm_mq.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define WORKER "mlcache site auditor"
#define NOT_COMPARED "This site is not compared with the others."
#define UNFINISHED "The audit is running, or has failed as the log tells."
#define QUEUE_SIZE 65536
#define POLL 20					/* ms */
#define LINGER 2000				/* ms for which the next question is awaited */
#define LOGGED_MAX 10			/* differences of a background audit */

/* The beginning of a call's shared memory.  The queue follows. */
typedef struct CompareCall
{
	Oid			dbid;
	Oid			relid;
	bool		repair;
	int			timeout;
} CompareCall;

/* What a message in the queue begins with. */
typedef enum CompareNews
{
	COMPARE_DIFFERENCE,
	COMPARE_ERROR,
	COMPARE_END
} CompareNews;

typedef struct CompareReply
{
	MlcQuestion question;
	StringInfo	body;
	StringInfo	answer;
} CompareReply;

static void
compare(void *comparison)
{
	mlc_compare(comparison);
}

/* ---- a call ---- */

static shm_mq *
queue_of(dsm_segment *segment)
{
	return (shm_mq *) ((char *) dsm_segment_address(segment) + MAXALIGN(sizeof(CompareCall)));
}

static StringInfo
begin_news(CompareNews news)
{
	StringInfo	out = makeStringInfo();

	mlc_bytes_put_number(out, news);
	return out;
}

static void
send_news(shm_mq_handle *queue, StringInfo news)
{
	if (shm_mq_send(queue, news->len, news->data, false, true) != SHM_MQ_SUCCESS)
		proc_exit(0);
	pfree(news->data);
}

static void
send_difference(const MlcDifference *difference, void *queue)
{
	StringInfo	out = begin_news(COMPARE_DIFFERENCE);

	mlc_bytes_put_string(out, difference->site);
	mlc_bytes_put_string(out, difference->class);
	mlc_bytes_put_string(out, difference->key);
	mlc_bytes_put_number(out, difference->mended);
	mlc_bytes_put_string(out, difference->detail);
	for (int i = 0; i < list_length(difference->columns); i++)
		mlc_bytes_put_string(out, list_nth(difference->columns, i));
	send_news(queue, out);
}

void
mlc_compare_call_main(Datum arg)
{
	dsm_segment *segment = dsm_attach(DatumGetUInt32(arg));
	MlcComparison comparison = {.report = send_difference};
	CompareCall *call;
	ErrorData  *error;
	StringInfo	out;

	if (segment == NULL)
		return;					/* the call was canceled */
	call = dsm_segment_address(segment);
	shm_mq_set_sender(queue_of(segment), MyProc);
	comparison.argument = shm_mq_attach(queue_of(segment), segment, NULL);
	comparison.relid = call->relid;
	comparison.repair = call->repair;
	comparison.timeout = call->timeout;
	mlc_message_connect(call->dbid);
	MemoryContextSwitchTo(TopMemoryContext);
	error = mlc_subxact_try_outside(compare, &comparison);
	out = begin_news(error ? COMPARE_ERROR : COMPARE_END);
	if (error)
	{
		mlc_bytes_put_number(out, error->sqlerrcode);
		mlc_bytes_put_string(out, error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE ?
							 "a transaction here has kept a lock that the audit needs" : error->message);
		mlc_bytes_put_string(out, error->detail);
	}
	else
	{
		mlc_bytes_put_number(out, comparison.rows);
		mlc_bytes_put_number(out, comparison.sites);
		mlc_bytes_put_number(out, comparison.unsettled);
	}
	send_news(comparison.argument, out);
	dsm_detach(segment);
}

static void
take_difference(MlcComparison *comparison, StringInfo in)
{
	MlcDifference difference = {0};

	difference.site = mlc_bytes_name(in);
	difference.class = mlc_bytes_name(in);
	difference.key = mlc_bytes_string(in);
	difference.mended = mlc_bytes_number(in) != 0;
	difference.detail = mlc_bytes_string(in);
	while (in->cursor < in->len)
		difference.columns = lappend(difference.columns, mlc_bytes_name(in));
	comparison->report(&difference, comparison->argument);
}

/* False: it was the last. */
static bool
take_news(MlcComparison *comparison, shm_mq_handle *queue)
{
	StringInfoData in = {0};
	CompareNews news;
	Size		length;
	void	   *data;

	if (shm_mq_receive(queue, &length, &data, false) != SHM_MQ_SUCCESS)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the worker that compares the sites has ended early"),
				 errhint("See the server's log.")));
	in.data = data;
	in.len = (int) length;
	news = mlc_bytes_index(&in, COMPARE_END + 1);
	if (news == COMPARE_DIFFERENCE)
		take_difference(comparison, &in);
	else if (news == COMPARE_ERROR)
	{
		int			code = (int) mlc_bytes_number(&in);
		char	   *message = mlc_bytes_name(&in);
		char	   *detail = mlc_bytes_string(&in);

		ereport(ERROR,
				(errcode(code),
				 errmsg("could not compare the sites: %s", message),
				 detail ? errdetail("%s", detail) : 0));
	}
	else
	{
		comparison->rows = mlc_bytes_number(&in);
		comparison->sites = (int) mlc_bytes_number(&in);
		comparison->unsettled = mlc_bytes_number(&in);
	}
	return news == COMPARE_DIFFERENCE;
}

static void
end_worker(dsm_segment *segment, Datum handle)
{
	TerminateBackgroundWorker((BackgroundWorkerHandle *) DatumGetPointer(handle));
}

void
mlc_compare_in_worker(MlcComparison *comparison)
{
	dsm_segment *segment = dsm_create(MAXALIGN(sizeof(CompareCall)) + QUEUE_SIZE, 0);
	CompareCall call = {MyDatabaseId, comparison->relid, comparison->repair, comparison->timeout};
	MemoryContext outer = CurrentMemoryContext;
	MemoryContext context = AllocSetContextCreate(outer, "mlcache difference", ALLOCSET_DEFAULT_SIZES);
	BackgroundWorkerHandle *handle;
	shm_mq_handle *queue;

	memcpy(dsm_segment_address(segment), &call, sizeof(call));
	shm_mq_set_receiver(shm_mq_create(queue_of(segment), QUEUE_SIZE), MyProc);
	if (!mlc_process_start(WORKER, "mlc_compare_call_main", MyDatabaseId, UInt32GetDatum(dsm_segment_handle(segment)), &handle))
		mlc_process_report_lack(ERROR, WORKER, MyDatabaseId, NOT_COMPARED, mlc_process_advice(0));
	on_dsm_detach(segment, end_worker, PointerGetDatum(handle));
	queue = shm_mq_attach(queue_of(segment), segment, handle);
	MemoryContextSwitchTo(context);
	while (take_news(comparison, queue))
		MemoryContextReset(context);
	MemoryContextSwitchTo(outer);
	MemoryContextDelete(context);
	cancel_on_dsm_detach(segment, end_worker, PointerGetDatum(handle));
	dsm_detach(segment);
	pfree(handle);
}

/* ---- in the background ---- */

static void
log_difference(const MlcDifference *difference, void *logged)
{
	if (difference->key && (*(int64 *) logged)++ < LOGGED_MAX)
		ereport(LOG,
				(errmsg("mlcache: row \"%s\" is not the same at site \"%s\" (%s)",
						difference->key, difference->site, difference->class)));
}

/* A new note could come after that of a migration which is yet to commit, so this marks the old ones. */
void
mlc_compare_want_all(void)
{
	(void) mlc_spi_run("UPDATE mlcache.site_definition SET to_audit = true, seen_at = clock_timestamp()"
					   " WHERE attnum = 0 AND EXISTS (SELECT FROM mlcache.site_self WHERE state = 'member')");
}

/* The attempt is recorded first, so that a table which fails is not due again. */
static void
take_due(void *argument)
{
	MlcComparison *comparison = argument;
	SPITupleTable *due = mlc_site_query("SELECT relation::oid FROM mlcache.site_audit_due($1) relation LIMIT 1",
										"i", (int64) mlc_site_audit_interval);

	comparison->after_migration = due->numvals == 0;
	if (comparison->after_migration)
		due = mlc_site_query("SELECT relation::oid FROM mlcache.site_unverified WHERE due_at < now() ORDER BY due_at LIMIT 1", "");
	comparison->relid = due->numvals > 0 ? DatumGetObjectId(mlc_site_field(due, 0, 0)) : InvalidOid;
	if (due->numvals > 0)
		(void) mlc_site_query("SELECT mlcache.site_audit_record($1::oid, name, 0, coalesce(problem, $2))"
							  " FROM mlcache.sites LEFT JOIN mlcache.site_audits ON relation = $1::oid AND site = name"
							  " WHERE NOT local AND state IN ('member', 'expected')",
							  "it", (int64) comparison->relid, UNFINISHED);
}

void
mlc_compare_due_main(Datum arg)
{
	int64		logged = 0;
	MlcComparison comparison = {.report = log_difference,.argument = &logged};

	mlc_message_connect(DatumGetObjectId(arg));
	MemoryContextSwitchTo(TopMemoryContext);
	comparison.timeout = mlc_audit_timeout;
	mlc_message_run(take_due, &comparison, comparison.timeout);
	if (OidIsValid(comparison.relid))
		mlc_compare(&comparison);
}

/* ---- answering ---- */

static void
work_out(void *argument)
{
	CompareReply *reply = argument;

	mlc_message_parse(&reply->question, reply->body);
	reply->answer = mlc_digest_answer(&reply->question);
}

static const char *
reason_of(ErrorData *error)
{
	if (error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE)
		return "A transaction there has kept a lock that the audit needs.";
	mlc_redact_error(error);
	return psprintf("Error there: %s.%s%s", error->message, error->detail ? " " : "", error->detail ? error->detail : "");
}

void
mlc_compare_answer_main(Datum arg)
{
	TimestampTz busy_at;

	mlc_message_connect(DatumGetObjectId(arg));
	busy_at = GetCurrentTimestamp();
	while (!TimestampDifferenceExceeds(busy_at, GetCurrentTimestamp(), LINGER))
	{
		CompareReply reply = {0};
		ErrorData  *error;

		(void) mlc_process_next_turn();
		if (!mlc_message_take(&reply.question, &reply.body))
		{
			mlc_message_pause(POLL);
			continue;
		}
		error = mlc_subxact_try_outside(work_out, &reply);
		mlc_message_answer(&reply.question, reply.answer, error ? reason_of(error) : NULL);
		busy_at = GetCurrentTimestamp();
	}
}

/* ---- in the flusher ---- */

static void
start(const char *function, BackgroundWorkerHandle **handle)
{
	if (mlc_process_runs(handle))
		return;
	if (mlc_process_start(WORKER, function, MyDatabaseId, ObjectIdGetDatum(MyDatabaseId), handle))
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_NO_WORKER_FOR_SITE_AUDIT, NULL);
	else
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_NO_WORKER_FOR_SITE_AUDIT, WORKER, MLC_NO_WORKER NOT_COMPARED, mlc_process_advice(0));
}

/* Tells of the sites that the audit after a migration has left out.  True: such an audit is due. */
static bool
follow_migrations(bool auditing)
{
	SPITupleTable *found;

	found = mlc_site_query("SELECT format('%s at %s', relation, site), problem, format('Migrate and attach it at all sites, or remove the cause."
						   " Then: SELECT * FROM mlcache.site_audit(%L);', relation) FROM mlcache.site_audits"
						   " WHERE differing = 0 AND problem <> $1 AND relation IN (SELECT relation FROM mlcache.site_unverified)",
						   "t", auditing ? UNFINISHED : "");
	for (uint64 i = 0; i < found->numvals; i++)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SITES_NOT_COMPARED, mlc_site_text(found, i, 0),
								  psprintf("The table was altered or newly shared, or a site is new, and the audit could not compare it with that site. %s",
										   mlc_site_text(found, i, 1)), mlc_site_text(found, i, 2));
	return DatumGetBool(mlc_site_field(mlc_site_query("SELECT mlcache.site_follow_migrations()", ""), 0, 0));
}

int
mlc_compare_tend(void)
{
	static BackgroundWorkerHandle *answering = NULL;
	static BackgroundWorkerHandle *auditing = NULL;
	SPITupleTable *state;
	SPITupleTable *found;
	bool		migrated;

	state = mlc_site_query("SELECT keep, asked, due FROM mlcache.site_audit_tend($1)", "i", (int64) mlc_site_audit_interval);
	if (DatumGetBool(mlc_site_field(state, 0, 1)))
		start("mlc_compare_answer_main", &answering);
	migrated = follow_migrations(mlc_process_runs(&auditing));
	if (migrated || DatumGetBool(mlc_site_field(state, 0, 2)))
		start("mlc_compare_due_main", &auditing);
	found = mlc_site_query("SELECT * FROM mlcache.site_audit_findings()", "");
	for (uint64 i = 0; i < found->numvals; i++)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SITES_DIFFER, mlc_site_text(found, i, 0),
								  mlc_site_text(found, i, 1), mlc_site_text(found, i, 2));
	return DatumGetInt32(mlc_site_field(state, 0, 0));
}
