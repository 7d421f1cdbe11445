/*-------------------------------------------------------------------------
 *
 * delivery/remote/stream.c
 *	  A temporary slot on the primary, and the messages that come through it.
 *
 * The slot ends with its connection.  Nothing is read from it after a failure, so whatever
 * has arrived may be confirmed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <libpq-fe.h>

#include "base/compat.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/process.h"
#include "base/subxact.h"
#include "common/pg_prng.h"
#include "libpq/pqformat.h"
#include "mb/pg_wchar.h"
#include "delivery/remote/stream.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
#include "utils/timestamp.h"

#define OLDEST_PRIMARY 14
#define HANDOVER_TRIES 20
#define HANDOVER_PAUSE 20		/* ms */

#define STATE \
	"SELECT lsn, current_setting('wal_level'), current_setting('synchronous_standby_names'), getdatabaseencoding()," \
	" EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '%s' AND database = current_database())," \
	MLC_COMPLETE_FLUSH("lsn") \
	" FROM (SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() - '0/0' END lsn) wal"

/* No logical message is wanted, but an empty list would stand for all.  TRUNCATE changes the fingerprint. */
#define START \
	"START_REPLICATION SLOT %s LOGICAL 0/0 (\"format-version\" '2', \"include-xids\" '1', \"include-transaction\" '0'," \
	" \"include-types\" '0', actions 'insert,update,delete', \"add-msg-prefixes\" '%s', \"add-tables\" '%s')"

/* A prepared transaction has the pid 0.  pg_locks is read only while the sender waits for a lock. */
#define HINDRANCE \
	"SELECT wait_event, array_to_string(pids, ', '), t.oid, t.oid::regclass," \
	" (SELECT string_agg(backend_xid::text, ' ') FROM pg_stat_activity WHERE pid = ANY (pids))" \
	" FROM (SELECT wait_event, CASE wait_event_type WHEN 'Lock' THEN pg_blocking_pids(pid) END pids," \
	"  CASE wait_event WHEN 'relation' THEN (SELECT relation FROM pg_locks l WHERE l.pid = a.pid AND NOT granted) END relation" \
	"  FROM pg_stat_activity a WHERE pid = %d OFFSET 0) sender" \
	" LEFT JOIN pg_index ON indexrelid = relation, LATERAL (SELECT coalesce(indrelid, relation) oid) t"

#define OPEN_WRITERS \
	"On the primary: SELECT pid, xact_start, query FROM pg_stat_activity WHERE backend_xid IS NOT NULL;" \
	" SELECT * FROM pg_prepared_xacts;"

static void
refuse_primary(const char *reason, const char *fix)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the primary cannot be followed: %s", reason),
			 errhint("%s", fix)));
}

MlcPrimaryState
mlc_walstream_inspect(MlcLogin *asker, const char *slot)
{
	MlcPrimaryState state;
	List	   *row;

	if (PQserverVersion(asker->pg) < OLDEST_PRIMARY * 10000)
		refuse_primary("it is too old", "Upgrade it to PostgreSQL " CppAsString2(OLDEST_PRIMARY) " or later.");
	row = linitial(mlc_login_ask(asker, psprintf(STATE, slot)));
	state.end_of_wal = strtou64(linitial(row), NULL, 10);
	state.encoding = pg_char_to_encoding(lfourth(row));
	state.has_slot = strcmp(list_nth(row, 4), "t") == 0;
	if (state.end_of_wal == InvalidXLogRecPtr)
		refuse_primary("the server is a standby", "Connect to the address that takes writes.");
	if (strcmp(lsecond(row), "logical") != 0)
		refuse_primary("its wal_level is not logical",
					   "Set wal_level = logical there (on RDS rds.logical_replication = 1, on Cloud SQL"
					   " cloudsql.logical_decoding = on), and restart it.");
	if (strchr(lthird(row), '*') && !MLC_FAULT_SKIP("remote-star"))
		refuse_primary("it would take mlcache for a synchronous standby",
					   "Replace the * in its synchronous_standby_names by the names of its standbys.");
	return state;
}

/* No other server has a slot of this name. */
static void
name_slot(MlcWalStream *stream)
{
	snprintf(stream->slot, sizeof(stream->slot), "mlcache_sidecar_%016llx",
			 (unsigned long long) pg_prng_uint64(&pg_global_prng_state));
}

static void
connect_sender(MlcWalStream *stream, MlcLogin *conn)
{
	stream->conn = conn;
	stream->socket = PQsocket(conn->pg);
	stream->sender = mlc_login_backend_pid(conn);
	name_slot(stream);
}

/*
 * Unlike the SQL function, the command holds no snapshot, for which CREATE INDEX CONCURRENTLY would
 * wait.  But only SQL starts the timer of client_connection_check_interval, so a query must come just before.
 * connect_sender() ends with one.
 */
void
mlc_walstream_open(MlcWalStream *stream, const char *conninfo)
{
	connect_sender(stream, mlc_login_connect(conninfo, true, NULL));
	mlc_login_send(stream->conn, psprintf("CREATE_REPLICATION_SLOT %s TEMPORARY LOGICAL wal2json NOEXPORT_SNAPSHOT", stream->slot));
}

/* The answer has the slot's name and position. */
static void
read_slot(void *arg)
{
	MlcWalStream *stream = arg;
	List	   *row = linitial(mlc_login_rows(stream->conn));

	stream->received = DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(lsecond(row))));
}

bool
mlc_walstream_await_slot(MlcWalStream *stream, int timeout)
{
	ErrorData  *error;

	if (!mlc_login_await(stream->conn, timeout))
		return false;
	error = mlc_subxact_try_pure(read_slot, stream);
	if (error == NULL)
		return true;
	if (error->sqlerrcode == ERRCODE_CONFIGURATION_LIMIT_EXCEEDED)
		refuse_primary(error->message, "Raise its max_replication_slots, so that each sidecar finds two free slots.");
	if (ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_CONNECTION_EXCEPTION && error->sqlerrcode != ERRCODE_QUERY_CANCELED)
		refuse_primary(error->message, "It needs the plugin wal2json, which output_plugin_libraries must list if it has that setting.");
	ReThrowError(error);
}

static void
copy_slot(MlcLogin *conn, const char *from, const char *to)
{
	(void) mlc_login_ask(conn, psprintf("SELECT pg_copy_logical_replication_slot('%s', '%s', true)", from, to));
}

/* A sender that waits for a lock does not notice that we have gone. */
static void
end_sender(const MlcWalStream *stream, MlcLogin *asker)
{
	char	   *slot = psprintf("FROM pg_replication_slots WHERE slot_name = '%s'", stream->slot);

	mlc_login_close(stream->conn);
	for (int i = 0; i < HANDOVER_TRIES; i++)
	{
		if (mlc_login_ask(asker, psprintf("SELECT active_pid %s", slot)) == NIL)
			return;
		mlc_process_nap(HANDOVER_PAUSE);
	}
	(void) mlc_login_ask(asker, psprintf("SELECT pg_terminate_backend(active_pid, 3000) %s", slot));
}

/* A sender gives up its slot a moment before its place among max_wal_senders. */
static MlcLogin *
connect_again(const char *conninfo)
{
	MlcLogin   *conn = NULL;
	char	   *refusal;
	int			tries = mlc_deadline_applies("sender-handover") ? HANDOVER_TRIES : PG_INT32_MAX;

	for (int i = tries; (conn = mlc_login_connect(conninfo, true, i > 0 ? &refusal : NULL)) == NULL; i--)
		mlc_process_nap(HANDOVER_PAUSE);
	return conn;
}

/*
 * wal2json takes its tables at the start, and a sender streams only once.  A copy of the slot goes on
 * where that stands, and waits for nobody.  The asker holds one while there is no sender,
 * inside a transaction, so that a pooler gives its session to nobody else.
 */
static void
replace_sender(MlcWalStream *stream, MlcLogin *asker, const char *conninfo)
{
	char	   *parked = psprintf("%s_next", stream->slot);

	MLC_FAULT("remote-next-slot");
	(void) mlc_login_ask(asker, "BEGIN");
	copy_slot(asker, stream->slot, parked);
	end_sender(stream, asker);
	if (MLC_FAULT_SKIP("remote-copy"))
	{
		mlc_walstream_open(stream, conninfo);
		(void) mlc_walstream_await_slot(stream, -1);
	}
	else
	{
		connect_sender(stream, connect_again(conninfo));
		copy_slot(stream->conn, parked, stream->slot);
	}
	(void) mlc_login_ask(asker, psprintf("SELECT pg_drop_replication_slot('%s'); COMMIT", parked));
}

void
mlc_walstream_select(MlcWalStream *stream, MlcLogin *asker, const char *conninfo, const char *tables)
{
	if (stream->tables != NULL && strcmp(stream->tables, tables) == 0)
		return;
	if (stream->tables != NULL)
	{
		replace_sender(stream, asker, conninfo);
		pfree(stream->tables);
	}
	stream->tables = MemoryContextStrdup(TopMemoryContext, tables);
	(void) mlc_login_ask(stream->conn, psprintf(START, stream->slot, stream->slot, tables));
}

MlcHindrance
mlc_walstream_hindrance(const MlcWalStream *stream, MlcLogin *asker)
{
	MlcHindrance hindrance = {.reason = "The primary has no WAL sender for mlcache's connection.",.advice = OPEN_WRITERS};

	foreach_ptr(List, row, mlc_login_ask(asker, psprintf(HINDRANCE, stream->sender)))
	{
		const char *event = linitial(row);
		char	   *xids = llast(row);

		hindrance.table = atooid(lthird(row));
		while (*xids != '\0')
			hindrance.holders = lappend_oid(hindrance.holders, (Oid) strtoul(xids, &xids, 10));
		if (OidIsValid(hindrance.table))
			hindrance.reason = psprintf("The stream waits for a lock on %s, which process %s of the primary holds.",
										(char *) lfourth(row), (char *) lsecond(row));
		else if (strcmp(lsecond(row), "") != 0)
			hindrance.reason = psprintf("The %s waits for the transactions that are writing on the primary, now for process %s.",
										stream->tables ? "stream" : "new slot", (char *) lsecond(row));
		else
		{
			hindrance.reason = psprintf("The primary answers, but the stream is behind. Its WAL sender, process %d, %s%s.",
										stream->sender, event[0] ? "waits for " : "is decoding", event);
			hindrance.advice = "It catches up after a large transaction. If it does not, look at the load of both servers.";
		}
	}
	return hindrance;
}

/* Returns the length of the next message, which it puts into the buffer, or 0 if none has come. */
static int
receive(MlcWalStream *stream)
{
	int			len;

	PQfreemem(stream->buffer);
	stream->buffer = NULL;
	len = PQgetCopyData(stream->conn->pg, &stream->buffer, true);
	if (len == 0)
		len = PQconsumeInput(stream->conn->pg) ? PQgetCopyData(stream->conn->pg, &stream->buffer, true) : -2;
	if (len == -2)
		mlc_login_fail(stream->conn);
	if (len == -1)
	{
		/* This raises the sender's error, if it has had one. */
		(void) mlc_login_rows(stream->conn);
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("the primary has ended the stream")));
	}
	return len;
}

bool
mlc_walstream_next(MlcWalStream *stream, char **message, int *len)
{
	StringInfoData in = {0};

	while ((in.len = receive(stream)) > 0)
	{
		int			kind;
		XLogRecPtr	position;

		in.data = stream->buffer;
		in.cursor = 0;
		kind = pq_getmsgbyte(&in);

		/*
		 * That of a change lies before its commit, so a copy of the slot
		 * sends its transaction again.
		 */
		position = pq_getmsgint64(&in);
		stream->received = Max(stream->received, position);
		if (kind == 'w')
		{
			(void) pq_getmsgbytes(&in, 2 * sizeof(int64));	/* end of WAL, and time */
			*message = in.data + in.cursor;
			*len = in.len - in.cursor;
			return true;
		}

		/* A keepalive ends with whether it wants a reply. */
		if (kind == 'k' && in.data[in.len - 1])
			mlc_walstream_confirm(stream, false);
	}
	return false;
}

void
mlc_walstream_confirm(MlcWalStream *stream, bool ping)
{
	StringInfoData out;

	initStringInfo(&out);
	pq_sendbyte(&out, 'r');
	pq_sendint64(&out, stream->received);	/* written */
	pq_sendint64(&out, stream->received);	/* flushed */
	pq_sendint64(&out, stream->received);	/* applied */
	pq_sendint64(&out, GetCurrentTimestamp());
	pq_sendbyte(&out, ping);
	if (PQputCopyData(stream->conn->pg, out.data, out.len) <= 0 || PQflush(stream->conn->pg) != 0)
		mlc_login_fail(stream->conn);
	pfree(out.data);
}

List *
mlc_walstream_unfinished(MlcLogin *asker, List *xids)
{
	List	   *running = NIL;
	List	   *unfinished = NIL;
	char	   *at;
	TransactionId xmax;
	ListCell   *lc;

	if (xids == NIL)
		return NIL;

	/* It reads xmin:xmax:running,running. */
	at = linitial((List *) linitial(mlc_login_ask(asker, "SELECT pg_current_snapshot()")));
	(void) strtou64(at, &at, 10);
	xmax = (TransactionId) strtou64(at + 1, &at, 10);
	while (at[0] != '\0' && at[1] != '\0')
		running = lappend_oid(running, (TransactionId) strtou64(at + 1, &at, 10));
	foreach(lc, xids)
	{
		if (!TransactionIdPrecedes(lfirst_oid(lc), xmax) || list_member_oid(running, lfirst_oid(lc)))
			unfinished = lappend_oid(unfinished, lfirst_oid(lc));
	}
	return unfinished;
}
