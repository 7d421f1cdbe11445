/*-------------------------------------------------------------------------
 *
 * delivery/remote/login.c
 *	  Connections to the primary behind a server of postgres_fdw.
 *
 * They are libpq's, since before PostgreSQL 17 libpqwalreceiver makes none without a WAL sender.
 * Waits for the primary go through the latch, so they can be cancelled.
 * A connection string holds the password, so it goes into no message.
 *
 * A pooler hands a session on to the application.  So behind one, each query brings its settings
 * with it, and they end with its transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <libpq-fe.h>

#include "base/clock.h"
#include "base/compat.h"
#include "base/formats.h"
#include "base/list.h"
#include "commands/defrem.h"
#include "foreign/foreign.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "redis/server.h"
#include "delivery/remote/login.h"
#include "delivery/remote/upstream.h"
#include "storage/latch.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#define PATIENCE 30000			/* ms for an answer */
#define LEAST_TIMEOUT 2			/* s to connect, as in libpq before version 17 */
#define SENDER_TIMEOUT MLC_UPSTREAM_LIMIT(2 * PATIENCE, 20)

/* These are not for libpq.  An application_name could be that of a synchronous standby. */
#define WRAPPER_OPTIONS \
	" analyze_sampling application_name async_capable batch_size extensions fdw_startup_cost fdw_tuple_cost" \
	" fetch_size keep_connections parallel_abort parallel_commit password_required truncatable updatable" \
	" use_remote_estimate use_scram_passthrough "

/* Both ends notice a dead peer, also while a new slot waits.  A dead host is passed over within PATIENCE. */
#define KEEPALIVES "keepalives_idle=15 keepalives_interval=5 keepalives_count=9 tcp_user_timeout=25000"
#define SETTINGS \
	"('tcp_keepalives_idle', '15'), ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '9')," \
	" ('wal_sender_timeout', '%1$d'), ('idle_session_timeout', '%1$d')," \
	" ('idle_in_transaction_session_timeout', '%1$d')," \
	" ('statement_timeout', '0'), ('lock_timeout', '0'), ('transaction_timeout', '0'), ('jit', 'off')," \
	" ('max_parallel_workers_per_gather', '0'), ('synchronous_commit', 'off'), ('client_min_messages', 'error')," \
	" ('default_transaction_isolation', 'read committed'), ('quote_all_identifiers', 'off')"

/* PostgreSQL refuses this where it cannot see that a socket was closed, as on Windows. */
#define CLIENT_CHECK "'client_connection_check_interval', '2s'"

const char *
mlc_login_option(List *options, const char *name, const char *otherwise)
{
	const char *value = mlc_server_option(options, name);

	return value != NULL ? value : otherwise;
}

static bool
is_of_postgres_fdw(const ForeignServer *server)
{
	const char *handler = get_func_name(GetForeignDataWrapper(server->fdwid)->fdwhandler);

	return handler != NULL && strcmp(handler, "postgres_fdw_handler") == 0;
}

/* Otherwise a role could log in as the server's own user, by trust or a file. */
static bool
needs_password(const UserMapping *mapping, Oid role)
{
	bool		required = true;

	(void) parse_bool(mlc_login_option(mapping->options, "password_required", "true"), &required);
	return required && !superuser_arg(role);
}

static char *
make_conninfo(const ForeignServer *server, const UserMapping *mapping)
{
	StringInfo	conninfo = makeStringInfo();

	appendStringInfoString(conninfo, KEEPALIVES);
	foreach_ptr(DefElem, option, list_concat_copy(server->options, mapping->options))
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

char *
mlc_login_conninfo(Oid serverid, Oid owner)
{
	ForeignServer *server = GetForeignServer(serverid);
	UserMapping *mapping;

	if (!is_of_postgres_fdw(server))
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("server \"%s\" cannot be followed", server->servername),
				 errhint("Use a server of postgres_fdw.")));
	mapping = GetUserMapping(owner, serverid);
	if (needs_password(mapping, owner))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("role \"%s\" may not follow server \"%s\"", GetUserNameFromId(owner, false), server->servername),
				 errhint("Let a superuser own the foreign table, or add password_required 'false' to the user mapping.")));
	return make_conninfo(server, mapping);
}

void
mlc_login_fail(MlcLogin *conn)
{
	ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", pchomp(PQerrorMessage(conn->pg)))));
}

static void
raise_timeout(void)
{
	ereport(ERROR,
			(errcode(ERRCODE_CONNECTION_FAILURE),
			 errmsg("the primary has not answered within %d s", PATIENCE / 1000)));
}

/* Returns whether the event has come before the deadline, which is a time of mlc_clock_ms(). */
static bool
await_socket(MlcLogin *conn, int event, int64 deadline)
{
	do
	{
		int			events = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH | event, PQsocket(conn->pg),
											   Min(Max(deadline - mlc_clock_ms(), 0), PATIENCE), PG_WAIT_EXTENSION);

		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if (events & event)
			return true;
	} while (mlc_clock_ms() < deadline);
	return false;
}

/* Settings that the primary's version lacks are left out. */
static char *
settings_query(const MlcLogin *conn)
{
	char	   *settings = psprintf(SETTINGS, conn->may_idle ? 0 : SENDER_TIMEOUT);

	if (conn->checks_client)
		settings = psprintf("%s, (" CLIENT_CHECK ")", settings);
	foreach_format(format)
	{
		if (format->pinned && !MLC_FAULT_SKIP("remote-formats"))
			settings = psprintf("%s, ('%s', '%s')", settings, format->name, format->pinned);
	}
	return psprintf("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET %s search_path = pg_catalog, pg_temp;"
					" SELECT set_config(name, value, %s) FROM (VALUES %s) s(name, value) WHERE current_setting(name, true) IS NOT NULL",
					conn->is_pooled ? "LOCAL" : "SESSION", conn->is_pooled ? "true" : "false", settings);
}

void
mlc_login_send(MlcLogin *conn, const char *query)
{
	if (conn->is_pooled)
		query = psprintf("%s; %s", settings_query(conn), query);
	if (!PQsendQuery(conn->pg, query))
		mlc_login_fail(conn);
}

bool
mlc_login_await(MlcLogin *conn, int timeout)
{
	int64		deadline = timeout < 0 ? PG_INT64_MAX : mlc_clock_ms() + timeout;

	while (PQisBusy(conn->pg))
	{
		if (!await_socket(conn, WL_SOCKET_READABLE, deadline))
			return false;
		if (!PQconsumeInput(conn->pg))
			mlc_login_fail(conn);
	}
	return true;
}

static PGresult *
next_result(MlcLogin *conn)
{
	if (!mlc_login_await(conn, PATIENCE))
		raise_timeout();
	return PQgetResult(conn->pg);
}

/* A cancellation there must not pass for one of ours. */
static void
raise_failure(MlcLogin *conn, PGresult *result)
{
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
	const char *text = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	char	   *message = pchomp(text != NULL ? text : PQerrorMessage(conn->pg));
	int			code = ERRCODE_CONNECTION_FAILURE;

	if (state != NULL && strlen(state) == 5 && strncmp(state, "57", 2) != 0)
		code = MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4]);
	PQclear(result);
	ereport(ERROR, (errcode(code), errmsg("%s", message)));
}

static List *
rows_of(const PGresult *result)
{
	List	   *rows = NIL;

	for (int r = 0; r < PQntuples(result); r++)
	{
		List	   *row = NIL;

		for (int i = 0; i < PQnfields(result); i++)
			row = lappend(row, pstrdup(PQgetvalue(result, r, i)));
		rows = lappend(rows, row);
	}
	return rows;
}

List *
mlc_login_rows(MlcLogin *conn)
{
	List	   *rows = NIL;
	PGresult   *result;

	while ((result = next_result(conn)) != NULL)
	{
		ExecStatusType status = PQresultStatus(result);

		if (status != PGRES_TUPLES_OK && status != PGRES_COMMAND_OK && status != PGRES_COPY_BOTH)
			raise_failure(conn, result);
		rows = rows_of(result);
		PQclear(result);
		if (status == PGRES_COPY_BOTH)
			break;
	}
	return rows;
}

List *
mlc_login_ask(MlcLogin *conn, const char *query)
{
	mlc_login_send(conn, query);
	return mlc_login_rows(conn);
}

int
mlc_login_backend_pid(MlcLogin *conn)
{
	List	   *row = linitial(mlc_login_ask(conn, "SELECT pg_catalog.pg_backend_pid()"));

	return pg_strtoint32(linitial(row));
}

/* Returns false if the primary refuses the query. */
static bool
answers(MlcLogin *conn, const char *query)
{
	PGresult   *result;
	bool		has_answered = false;

	if (!PQsendQuery(conn->pg, query))
		mlc_login_fail(conn);
	while ((result = next_result(conn)) != NULL)
	{
		has_answered |= PQresultStatus(result) == PGRES_TUPLES_OK;
		PQclear(result);
	}
	return has_answered;
}

/* Returns false if the attempt has neither succeeded nor failed within timeout ms. */
static bool
await_connection(MlcLogin *conn, int64 timeout)
{
	int64		deadline = mlc_clock_ms() + timeout;
	PostgresPollingStatusType status = PQstatus(conn->pg) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;

	for (; status != PGRES_POLLING_OK && status != PGRES_POLLING_FAILED; status = PQconnectPoll(conn->pg))
	{
		if (!await_socket(conn, status == PGRES_POLLING_READING ? WL_SOCKET_READABLE : WL_SOCKET_WRITEABLE, deadline))
			return false;
	}
	return true;
}

/* The list of hosts in a connection of libpq. */
typedef struct MlcHosts
{
	int			count;
	int64		timeout;		/* connect_timeout in ms, or 0 */
} MlcHosts;

static bool
is_host_list(const PQconninfoOption *option)
{
	if (option->val == NULL || strchr(option->val, ',') == NULL)
		return false;
	return strcmp(option->keyword, "host") == 0 || strcmp(option->keyword, "hostaddr") == 0 || strcmp(option->keyword, "port") == 0;
}

static MlcHosts
hosts_of(PGconn *pg)
{
	PQconninfoOption *options = PQconninfo(pg);
	MlcHosts	hosts = {.count = 1};

	for (const PQconninfoOption *option = options; option && option->keyword; option++)
	{
		if (is_host_list(option))
		{
			hosts.count = 1;
			for (const char *at = option->val; *at; at++)
				hosts.count += *at == ',';
		}
		else if (option->val && strcmp(option->keyword, "connect_timeout") == 0 && atoi(option->val) > 0)
			hosts.timeout = INT64CONST(1000) * Max(atoi(option->val), LEAST_TIMEOUT);
	}
	PQconninfoFree(options);
	return hosts;
}

/* Ends an attempt to connect, and starts one whose list has the first host last. */
static PGconn *
start_with_next_host(PGconn *pg)
{
	PQconninfoOption *options = PQconninfo(pg);
	const char **names;
	const char **values;
	int			count = 0;

	if (options == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
	while (options[count].keyword)
		count++;
	names = palloc0(sizeof(char *) * (count + 1));
	values = palloc0(sizeof(char *) * (count + 1));
	for (int i = 0; i < count; i++)
	{
		const char *value = options[i].val;

		if (is_host_list(&options[i]))
			value = psprintf("%s,%.*s", strchr(value, ',') + 1, (int) strcspn(value, ","), value);
		names[i] = options[i].keyword;
		values[i] = value;
	}
	PQfinish(pg);
	pg = PQconnectStartParams(names, values, false);
	PQconninfoFree(options);
	return pg;
}

/* Returns NULL, or why the primary refuses. */
static char *
log_in(MlcLogin *conn, bool replication)
{
	MlcHosts	hosts = hosts_of(conn->pg);

	/*
	 * PQconnectPoll() ignores connect_timeout, so each host gets a turn as
	 * the first.
	 */
	bool		takes_turns = hosts.count > 1 && hosts.timeout > 0;

	for (int turn = 1; !await_connection(conn, takes_turns ? Min(hosts.timeout, PATIENCE) : PATIENCE); turn++)
	{
		if (!takes_turns)
			raise_timeout();
		if (turn == hosts.count)
			return "no host has accepted the connection within connect_timeout";
		conn->pg = start_with_next_host(conn->pg);
	}
	if (PQstatus(conn->pg) != CONNECTION_OK)
		return pchomp(PQerrorMessage(conn->pg));

	/* A pooler may ignore the request for replication. */
	if (replication && !answers(conn, "IDENTIFY_SYSTEM"))
		return "the connection leads to no WAL sender";
	conn->checks_client = answers(conn, "SELECT pg_catalog.set_config(" CLIENT_CHECK ", true)"
								  " WHERE pg_catalog.current_setting('client_connection_check_interval', true) IS NOT NULL");

	/*
	 * A pooler makes up the process id at login.  A WAL sender is never
	 * shared.
	 */
	conn->is_pooled = !replication && mlc_login_backend_pid(conn) != PQbackendPID(conn->pg);
	if (!conn->is_pooled)
		(void) mlc_login_ask(conn, settings_query(conn));
	return NULL;
}

static MlcLogin *
connect_to(const char *conninfo, bool replication, bool may_idle, char **refusal)
{
	const char *const names[] = {"dbname", "replication", "fallback_application_name", "client_encoding", NULL};
	const char *const values[] = {conninfo, replication ? "database" : NULL, "mlcache reader", GetDatabaseEncodingName(), NULL};
	MlcLogin   *conn = MemoryContextAllocZero(TopMemoryContext, sizeof(MlcLogin));
	char	   *volatile reason = NULL;

	conn->may_idle = may_idle;
	conn->pg = PQconnectStartParams(names, values, true);
	PG_TRY();
	{
		reason = log_in(conn, replication);
	}
	PG_CATCH();
	{
		mlc_login_close(conn);
		PG_RE_THROW();
	}
	PG_END_TRY();
	if (reason == NULL)
		return conn;
	mlc_login_close(conn);
	if (refusal == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to the primary%s: %s", replication ? " for replication" : "", reason),
				 errhint("%s", !replication ? "Check the address, the password, and that the primary admits this host." :
						 "Connect past any pooler. The role needs ALTER ROLE ... REPLICATION, or on RDS GRANT rds_replication,"
						 " and the primary a free connection of max_wal_senders.")));
	*refusal = reason;
	return NULL;
}

MlcLogin *
mlc_login_connect(const char *conninfo, bool replication, char **refusal)
{
	return connect_to(conninfo, replication, false, refusal);
}

void
mlc_login_close(MlcLogin *conn)
{
	PQfinish(conn->pg);
	pfree(conn);
}

static void
close_callback(void *conn)
{
	mlc_login_close(conn);
}

MlcLogin *
mlc_login_connect_in_context(const char *conninfo)
{
	MlcLogin   *conn = connect_to(conninfo, false, true, NULL);

	conn->closer.func = close_callback;
	conn->closer.arg = conn;
	MemoryContextRegisterResetCallback(CurrentMemoryContext, &conn->closer);
	return conn;
}

MlcLogin *
mlc_login_connect_as_caller(Oid serverid)
{
	ForeignServer *server = GetForeignServer(serverid);
	UserMapping *mapping;
	MlcLogin   *conn;
	bool		is_checked;

	if (!is_of_postgres_fdw(server))
		return NULL;
	mapping = GetUserMapping(GetUserId(), serverid);
	is_checked = needs_password(mapping, GetUserId());
	if (is_checked && mlc_login_option(mapping->options, "password", "")[0] == '\0')
		return NULL;
	conn = mlc_login_connect_in_context(make_conninfo(server, mapping));
	return is_checked && !PQconnectionUsedPassword(conn->pg) ? NULL : conn;
}

void
mlc_login_reconnect(MlcLogin *conn)
{
	char	   *reason;

	conn->had_password |= PQconnectionUsedPassword(conn->pg) != 0;
	(void) PQresetStart(conn->pg);
	reason = log_in(conn, false);
	if (reason == NULL && conn->had_password && !PQconnectionUsedPassword(conn->pg))
		reason = "it no longer asks for the password";
	if (reason)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to the primary again: %s", reason)));
}
