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

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "common/pg_prng.h"
#include "libpq/pqformat.h"
#include "mb/pg_wchar.h"
#include "delivery/remote/stream.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define OLDEST_PRIMARY 14

#define STATE \
	"SELECT lsn, current_setting('wal_level'), current_setting('synchronous_standby_names'), getdatabaseencoding()," \
	" EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '%s' AND database = current_database())," \
	MLC_COMPLETE_FLUSH("lsn") \
	" FROM (SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() - '0/0' END lsn) wal"

/* No logical message is wanted, but an empty list would stand for all.  TRUNCATE changes the fingerprint. */
#define START \
	"START_REPLICATION SLOT %s LOGICAL 0/0 (\"format-version\" '2', \"include-xids\" '1', \"include-transaction\" '0'," \
	" \"include-types\" '0', actions 'insert,update,delete', \"add-msg-prefixes\" '%s', \"add-tables\" '%s')"

static void
refuse_primary(const char *reason, const char *fix)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the primary cannot be followed: %s", reason),
			 errhint("%s", fix)));
}

MlcPrimaryState
mlc_walstream_inspect(WalReceiverConn *conn, const char *slot)
{
	MlcPrimaryState state;
	List	   *row;

	if (walrcv_server_version(conn) < OLDEST_PRIMARY * 10000)
		refuse_primary("it is too old", "Upgrade it to PostgreSQL " CppAsString2(OLDEST_PRIMARY) " or later.");
	row = linitial(mlc_login_ask(conn, 6, psprintf(STATE, slot)));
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

/*
 * False: lock_timeout has passed.  Unlike the SQL function, the command holds no snapshot, for
 * which CREATE INDEX CONCURRENTLY would wait.  But only SQL starts the timer of
 * client_connection_check_interval, so the SET must come just before.
 */
static bool
create_slot(MlcWalStream *stream, int lock_timeout)
{
	WalRcvExecResult *result;

	name_slot(stream);
	(void) mlc_login_ask(stream->conn, 0, psprintf("SET lock_timeout = %d", lock_timeout));
	result = mlc_login_try(stream->conn, 4,
						   psprintf("CREATE_REPLICATION_SLOT %s TEMPORARY LOGICAL wal2json NOEXPORT_SNAPSHOT", stream->slot));

	/* A timeout that comes with the lock is reported as a cancellation. */
	if (lock_timeout > 0 && (result->sqlstate == ERRCODE_LOCK_NOT_AVAILABLE || result->sqlstate == ERRCODE_QUERY_CANCELED))
		return false;
	if (result->sqlstate == ERRCODE_CONFIGURATION_LIMIT_EXCEEDED)
		refuse_primary(result->err, "Raise its max_replication_slots, so that each sidecar finds two free slots.");
	if (result->status == WALRCV_ERROR)
		refuse_primary(result->err, "It needs the plugin wal2json, which output_plugin_libraries must list if it has that setting.");
	walrcv_clear_result(result);
	return true;
}

void
mlc_walstream_try_slot(WalReceiverConn *conn)
{
	MlcWalStream trial = {.conn = conn};

	if (create_slot(&trial, 100))
		(void) mlc_login_ask(conn, 0, psprintf("DROP_REPLICATION_SLOT %s", trial.slot));
}

void
mlc_walstream_make_slot(MlcWalStream *stream)
{
	const char *query = "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE active_pid = pg_backend_pid()";

	(void) create_slot(stream, 0);
	foreach_ptr(List, row, mlc_login_ask(stream->conn, 1, query))
		stream->received = strtou64(linitial(row), NULL, 10);
}

/* wal2json takes its tables at the start.  A copy of the slot goes on where that stands, and waits for nobody. */
static void
copy_slot(MlcWalStream *stream, const char *conninfo)
{
	MlcWalStream old = *stream;

	MLC_FAULT("remote-next-slot");
	stream->conn = mlc_login_connect(conninfo, NULL);
	name_slot(stream);
	if (MLC_FAULT_SKIP("remote-copy"))
		mlc_walstream_make_slot(stream);
	else
		(void) mlc_login_ask(stream->conn, 1,
							 psprintf("SELECT pg_copy_logical_replication_slot('%s', '%s', true)", old.slot, stream->slot));
	walrcv_disconnect(old.conn);
	pfree(old.tables);
}

void
mlc_walstream_select(MlcWalStream *stream, const char *conninfo, const char *tables)
{
	if (stream->tables != NULL && strcmp(stream->tables, tables) == 0)
		return;
	if (stream->tables != NULL)
		copy_slot(stream, conninfo);
	stream->tables = MemoryContextStrdup(TopMemoryContext, tables);
	(void) mlc_login_ask(stream->conn, 0, psprintf(START, stream->slot, stream->slot, tables));
}

bool
mlc_walstream_next(MlcWalStream *stream, char **message, int *len)
{
	StringInfoData in = {0};

	while ((in.len = walrcv_receive(stream->conn, &in.data, &stream->socket)) > 0)
	{
		int			kind;
		XLogRecPtr	position;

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
	if (in.len < 0)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("the primary has ended the stream")));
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
	walrcv_send(stream->conn, out.data, out.len);
	pfree(out.data);
}

List *
mlc_walstream_unfinished(WalReceiverConn *conn, List *xids)
{
	List	   *running = NIL;
	List	   *unfinished = NIL;
	char	   *at;
	TransactionId xmax;
	ListCell   *lc;

	if (xids == NIL)
		return NIL;

	/* It reads xmin:xmax:running,running. */
	at = linitial((List *) linitial(mlc_login_ask(conn, 1, "SELECT pg_current_snapshot()")));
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
