/*-------------------------------------------------------------------------
 *
 * delivery/remote/login.c
 *	  Connections to the primary behind a server of postgres_fdw.
 *
 * They are replication connections, which take both queries and the commands for slots.
 * A connection string holds the password, so it goes into no message.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/formats.h"
#include "base/list.h"
#include "base/timelimit.h"
#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "executor/tuptable.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/server.h"
#include "delivery/remote/login.h"
#include "delivery/remote/upstream.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define PATIENCE 30000			/* ms for an answer */
#define SENDER_TIMEOUT MLC_UPSTREAM_LIMIT(2 * PATIENCE, 20)
#define MOST_COLUMNS 16

/* These are not for libpq.  An application_name could be that of a synchronous standby. */
#define WRAPPER_OPTIONS \
	" analyze_sampling application_name async_capable batch_size extensions fdw_startup_cost fdw_tuple_cost" \
	" fetch_size keep_connections parallel_abort parallel_commit password_required truncatable updatable" \
	" use_remote_estimate use_scram_passthrough "

/* Both ends notice a dead peer, also while a new slot waits.  A dead host is passed over within PATIENCE. */
#define KEEPALIVES "keepalives_idle=15 keepalives_interval=5 keepalives_count=9 tcp_user_timeout=25000"
#define SETTINGS \
	"('tcp_keepalives_idle', '15'), ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '9')," \
	" ('client_connection_check_interval', '2s'), ('wal_sender_timeout', '%1$d'), ('idle_session_timeout', '%1$d')," \
	" ('statement_timeout', '0'), ('lock_timeout', '0'), ('transaction_timeout', '0'), ('jit', 'off')," \
	" ('max_parallel_workers_per_gather', '0'), ('synchronous_commit', 'off'), ('client_min_messages', 'error')," \
	" ('default_transaction_isolation', 'read committed'), ('quote_all_identifiers', 'off')"

typedef struct PrimaryCall
{
	WalReceiverConn *conn;
	const char *text;			/* a query, or a connection string */
	int			columns;
	List	   *rows;
	char	   *refusal;
} PrimaryCall;

const char *
mlc_login_option(List *options, const char *name, const char *otherwise)
{
	const char *value = mlc_server_option(options, name);

	return value != NULL ? value : otherwise;
}

/* Before PostgreSQL 16 we cannot see whether the password was used, as postgres_fdw demands. */
static void
check_mapping(const ForeignServer *server, const UserMapping *mapping, Oid owner)
{
	bool		required = true;

	(void) parse_bool(mlc_login_option(mapping->options, "password_required", "true"), &required);
	if (required && !superuser_arg(owner))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("role \"%s\" may not follow server \"%s\"", GetUserNameFromId(owner, false), server->servername),
				 errhint("Let a superuser own the foreign table, or add password_required 'false' to the user mapping.")));
}

char *
mlc_login_conninfo(Oid serverid, Oid owner)
{
	ForeignServer *server = GetForeignServer(serverid);
	const char *handler = get_func_name(GetForeignDataWrapper(server->fdwid)->fdwhandler);
	StringInfo	conninfo = makeStringInfo();
	UserMapping *mapping;

	if (handler == NULL || strcmp(handler, "postgres_fdw_handler") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("server \"%s\" cannot be followed", server->servername),
				 errhint("Use a server of postgres_fdw.")));
	mapping = GetUserMapping(owner, serverid);
	check_mapping(server, mapping, owner);
	appendStringInfoString(conninfo, KEEPALIVES);
	foreach_ptr(DefElem, option, list_concat(server->options, mapping->options))
	{
		if (strstr(WRAPPER_OPTIONS, psprintf(" %s ", option->defname)))
			continue;
		appendStringInfo(conninfo, " %s='", option->defname);
		for (const char *at = defGetString(option); *at; at++)
		{
			if (*at == '\'' || *at == '\\')
				appendStringInfoChar(conninfo, '\\');
			appendStringInfoChar(conninfo, *at);
		}
		appendStringInfoChar(conninfo, '\'');
	}
	return conninfo->data;
}

WalRcvExecResult *
mlc_login_try(WalReceiverConn *conn, int columns, const char *query)
{
	Oid			types[MOST_COLUMNS];

	Assert(columns <= MOST_COLUMNS);
	for (int i = 0; i < MOST_COLUMNS; i++)
		types[i] = TEXTOID;
	return walrcv_exec(conn, query, columns, types);
}

List *
mlc_login_rows(WalReceiverConn *conn, int columns, const char *query)
{
	WalRcvExecResult *result = mlc_login_try(conn, columns, query);
	List	   *rows = NIL;

	if (result->status == WALRCV_ERROR)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", result->err)));
	if (result->status == WALRCV_OK_TUPLES)
	{
		TupleTableSlot *slot = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);

		while (tuplestore_gettupleslot(result->tuplestore, true, false, slot))
		{
			List	   *row = NIL;

			slot_getallattrs(slot);
			for (int i = 0; i < columns; i++)
				row = lappend(row, slot->tts_isnull[i] ? pstrdup("") : TextDatumGetCString(slot->tts_values[i]));
			rows = lappend(rows, row);
		}
		ExecDropSingleTupleTableSlot(slot);
	}
	walrcv_clear_result(result);
	return rows;
}

static void
run_in_time(void (*work) (void *), PrimaryCall *call)
{
	MlcTimeLimit limit = {.deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), PATIENCE),.is_pure = true};
	ErrorData  *error = mlc_timelimit_catch(&limit, work, call);

	if (limit.has_expired)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("the primary has not answered within %d s", PATIENCE / 1000)));
	if (error)
		ReThrowError(error);
}

static void
run_query(void *arg)
{
	PrimaryCall *call = arg;

	call->rows = mlc_login_rows(call->conn, call->columns, call->text);
}

List *
mlc_login_ask(WalReceiverConn *conn, int columns, const char *query)
{
	PrimaryCall call = {.conn = conn,.text = query,.columns = columns};

	run_in_time(run_query, &call);
	return call.rows;
}

/* Settings that the primary's version lacks are left out. */
static char *
settings_query(void)
{
	char	   *settings = psprintf(SETTINGS, SENDER_TIMEOUT);

	foreach_format(format)
	{
		if (format->pinned && !MLC_FAULT_SKIP("remote-formats"))
			settings = psprintf("%s, ('%s', '%s')", settings, format->name, format->pinned);
	}
	return psprintf("SELECT set_config(name, value, false) FROM (VALUES %s) s(name, value)"
					" WHERE current_setting(name, true) IS NOT NULL", settings);
}

static void
open_connection(void *arg)
{
	PrimaryCall *call = arg;
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	char	   *refusal = NULL;

	call->conn = mlc_replication_connect(call->text, "mlcache reader", &refusal);
	MemoryContextSwitchTo(caller);
	if (call->conn == NULL)
	{
		call->refusal = pstrdup(refusal);
		pfree(refusal);
		return;
	}
	PG_TRY();
	{
		(void) mlc_login_rows(call->conn, 1, settings_query());
	}
	PG_CATCH();
	{
		walrcv_disconnect(call->conn);
		PG_RE_THROW();
	}
	PG_END_TRY();
}

WalReceiverConn *
mlc_login_connect(const char *conninfo, char **refusal)
{
	PrimaryCall call = {.text = conninfo};

	load_file("libpqwalreceiver", false);
	run_in_time(open_connection, &call);
	if (refusal != NULL)
		*refusal = call.refusal;
	else if (call.conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to the primary for replication: %s", call.refusal),
				 errhint("Connect past any pooler. The role needs ALTER ROLE ... REPLICATION, or on RDS GRANT rds_replication,"
						 " and the primary three free connections of max_wal_senders.")));
	return call.conn;
}
