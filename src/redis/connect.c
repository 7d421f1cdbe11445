/*-------------------------------------------------------------------------
 *
 * redis/connect.c
 *	  Connects to one address and logs in.
 *
 * That goes in phases: the address of a host name, connect, TLS, login.
 *
 * What the server answers to AUTH is never quoted, since a server that does
 * not know the command quotes its arguments.
 *
 * Locks: none.  Must not: touch catalogs, need a transaction, or block.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "redis/connect.h"
#include "redis/members.h"
#include "redis/resolve.h"
#include "redis/tls.h"
#include "redis/wire.h"
#include "storage/fd.h"

#define UNREACHABLE ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION

/* Idle seconds between keepalives; load balancers forget after a few minutes. */
#define KEEPALIVE_IDLE 60

/*
 * What may be quoted of the answer to AUTH: the texts that we know, or else
 * the first word.
 */
static const char *
auth_error(const MlcReply *reply)
{
	static const char *const known[] = {
		"ERR AUTH <password> called without any password configured",
		"WRONGPASS invalid username-password pair or user is disabled."
	};

	if (reply->type != MLC_REPLY_ERROR)
		return "no status";
	for (size_t i = 0; i < lengthof(known); i++)
	{
		if (strncmp(reply->str, known[i], strlen(known[i])) == 0)
			return known[i];
	}
	return pnstrdup(reply->str, Min(strspn(reply->str, "ABCDEFGHIJKLMNOPQRSTUVWXYZ"), 31));
}

static void
keep_alive(pgsocket socket)
{
	int			value = 1;

	(void) setsockopt(socket, SOL_SOCKET, SO_KEEPALIVE, &value, sizeof(value));
#ifdef TCP_KEEPIDLE
	value = KEEPALIVE_IDLE;
	(void) setsockopt(socket, IPPROTO_TCP, TCP_KEEPIDLE, &value, sizeof(value));
#endif
}

static bool
fail_connecting(MlcConn *conn, MlcRedisError kind, int sqlstate, const char *reason)
{
	mlc_wire_set_error(conn, kind, sqlstate, "could not connect to Redis at %s: %s", conn->where, reason);
	return false;
}

/* The address is numeric, or NULL for a unix socket. */
static bool
start_connecting(MlcConn *conn, const char *address)
{
	const MlcRedisOptions *options = &conn->options;

	if (!AcquireExternalFD())
		return fail_connecting(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_INSUFFICIENT_RESOURCES, "too many open files");
	if (options->path != NULL)
		conn->redis = redisConnectUnixNonBlock(options->path);
	else
		conn->redis = redisConnectNonBlock(address, options->port);
	if (conn->redis == NULL)
	{
		ReleaseExternalFD();
		return fail_connecting(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_OUT_OF_MEMORY, "out of memory");
	}
	if (conn->redis->err != 0)
		return fail_connecting(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE, conn->redis->errstr);
	mlc_reply_install(conn->redis->reader);
	(void) fcntl(conn->redis->fd, F_SETFD, FD_CLOEXEC);
	if (options->path == NULL)
		keep_alive(conn->redis->fd);
	return true;
}

static bool
begin_phase(MlcConn *conn, MlcConnPhase phase, uint32 awaits)
{
	/* connecting and the TLS handshake share a timeout */
	if (phase != MLC_PHASE_TLS)
		conn->since = mlc_clock_us();
	conn->phase = phase;
	conn->awaits = awaits;
	return true;
}

int
mlc_connect_timeout(MlcConn *conn)
{
	return conn->phase == MLC_PHASE_LOGIN ? conn->options.timeout :
		conn->options.connect_timeout;
}

/* A NULL reason means that the time is up. */
static bool
fail_resolving(MlcConn *conn, const char *reason)
{
	if (reason)
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE, "could not resolve the name of Redis at %s: %s",
						   conn->where, reason);
	else
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE, "could not resolve the name of Redis at %s within %d ms",
						   conn->where, conn->options.connect_timeout);
	return false;
}

bool
mlc_connect_begin(MlcConn *conn)
{
	const char *host = conn->options.host;

	conn->untried[0] = '\0';
	if (conn->options.path != NULL || mlc_resolve_is_address(host))
		return start_connecting(conn, host) &&
			begin_phase(conn, MLC_PHASE_CONNECT, WL_SOCKET_WRITEABLE);
	conn->resolver = mlc_resolve_begin(host);
	if (conn->resolver == PGINVALID_SOCKET)
		return fail_resolving(conn, strerror(errno));
	return begin_phase(conn, MLC_PHASE_RESOLVE, WL_SOCKET_READABLE);
}

/*
 * Names the connection for CLIENT LIST, as in "mlcache:relay:db5:4711".  HELLO
 * does what CLIENT SETNAME does, and every user may call it whatever the ACL.
 */
static void
append_name(MlcConn *conn)
{
	char		name[BGW_MAXLEN + 40];
	const char *argv[] = {"HELLO", "2", "SETNAME", name};
	const char *role = "session";

	if (conn->role != NULL)
		role = conn->role;
	else if (MyBgworkerEntry && strncmp(MyBgworkerEntry->bgw_type, "mlcache ", 8) == 0)
		role = strrchr(MyBgworkerEntry->bgw_type, ' ') + 1;
	snprintf(name, sizeof(name), "mlcache:%s:db%u:%d", role, MyDatabaseId, MyProcPid);
	mlc_conn_append(conn, lengthof(argv), argv, NULL);
}

/*
 * AUTH, SELECT and PING in one round trip.  PING tells a server that wants a
 * password from us, is loading, or has no room, before anybody counts on it.
 */
static bool
begin_login(MlcConn *conn)
{
	const MlcRedisOptions *options = &conn->options;
	const MlcRedisOptions *login = options->login ? options->login : options;
	const char *argv[3];
	int			argc = 0;

	MLC_FAULT("conn-before-login");
	(void) begin_phase(conn, MLC_PHASE_LOGIN, WL_SOCKET_READABLE);
	if (login->password != NULL)
	{
		argv[argc++] = "AUTH";
		if (login->username != NULL)
			argv[argc++] = login->username;
		argv[argc++] = login->password;
		mlc_conn_append(conn, argc, argv, NULL);
	}
	if (options->database != 0)
	{
		char		number[16];

		snprintf(number, sizeof(number), "%d", options->database);
		argv[0] = "SELECT";
		argv[1] = number;
		mlc_conn_append(conn, 2, argv, NULL);
	}
	argv[0] = "PING";
	mlc_conn_append(conn, 1, argv, NULL);
	append_name(conn);
	if (options->sentinel != NULL)
	{
		argv[0] = "ROLE";
		mlc_conn_append(conn, 1, argv, NULL);
	}
	else if (options->members_key != 0)
	{
		argv[0] = "CLUSTER";
		argv[1] = "SLOTS";
		mlc_conn_append(conn, 2, argv, NULL);
	}

	conn->login = login->password != NULL ? MLC_LOGIN_AUTH :
		options->database != 0 ? MLC_LOGIN_SELECT : MLC_LOGIN_PING;
	return true;
}

/* Sentinel may be behind: the server itself must say that it is a master. */
static bool
accept_role(MlcConn *conn, const MlcReply *reply)
{
	if (reply->type == MLC_REPLY_ARRAY && reply->nelements > 0 &&
		reply->elements[0]->str &&
		strcmp(reply->elements[0]->str, "master") == 0)
		return true;
	if (reply->type == MLC_REPLY_ERROR)
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE,
						   "Redis at %s does not say whether it is the master: %s",
						   conn->where, reply->str);
	else
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE,
						   "Redis at %s is not the master", conn->where);
	return false;
}

/* The address may have passed to a node of another cluster. */
static bool
accept_slots(MlcConn *conn, const MlcReply *reply)
{
	const MlcRedisOptions *options = &conn->options;
	const char *known = mlc_members_known(options->members_key);
	const char *refusal;

	if (known == NULL)
		return true;
	if (reply->nelements == 0)
	{
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE, "Redis at %s does not name the masters of a cluster: %s",
						   conn->where, reply->type == MLC_REPLY_ERROR ? reply->str : "it knows of none");
		return false;
	}
	refusal = mlc_members_refuse(known, mlc_members_read(reply, options->host), options->host, options->port);
	if (refusal)
		mlc_wire_set_error(conn, MLC_REDIS_OTHER_CLUSTER, UNREACHABLE, "%s", refusal);
	return refusal == NULL;
}

void
mlc_connect_allow_loading(MlcConn *conn)
{
	conn->may_be_loading = true;
}

/* Is the answer to a part of the login good? */
static bool
accept_login(MlcConn *conn, const MlcReply *reply)
{
	const int	refused = ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION;

	/* This comes unasked, whatever the first command was. */
	if (reply->error == MLC_REDIS_FULL)
	{
		mlc_wire_set_error(conn, MLC_REDIS_FULL, refused, "Redis at %s does not serve: ERR max number of clients reached",
						   conn->where);
		return false;
	}
	switch (conn->login)
	{
		case MLC_LOGIN_AUTH:
			if (reply->type != MLC_REPLY_STATUS)
			{
				mlc_wire_set_error(conn, reply->error == MLC_REDIS_PASSWORD_UNWANTED ? reply->error : MLC_REDIS_PASSWORD_WRONG,
								   refused, "Redis at %s refused to log in: %s", conn->where, auth_error(reply));
				return false;
			}
			conn->login = conn->options.database != 0 ? MLC_LOGIN_SELECT : MLC_LOGIN_PING;
			return true;

		case MLC_LOGIN_SELECT:
			if (reply->type == MLC_REPLY_ERROR && reply->error != MLC_REDIS_NOAUTH)
			{
				mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, refused, "Redis at %s refused database %d: %s",
								   conn->where, conn->options.database, reply->str);
				return false;
			}
			conn->login = MLC_LOGIN_PING;
			return true;

		case MLC_LOGIN_NAME:
			/* A connection serves without a name, too. */
			if (conn->options.sentinel != NULL)
				conn->login = MLC_LOGIN_ROLE;
			else
				conn->login = conn->options.members_key != 0 ? MLC_LOGIN_SLOTS : MLC_LOGIN_DONE;
			return true;

		case MLC_LOGIN_SLOTS:
			conn->login = MLC_LOGIN_DONE;
			return accept_slots(conn, reply);

		case MLC_LOGIN_ROLE:
			conn->login = MLC_LOGIN_DONE;
			return accept_role(conn, reply);

		case MLC_LOGIN_PING:
		case MLC_LOGIN_DONE:
			break;
	}
	conn->login = MLC_LOGIN_NAME;

	/* A Redis that cannot save refuses PING, but answers reads. */
	if (reply->type != MLC_REPLY_ERROR || reply->error == MLC_REDIS_NOPERM || reply->error == MLC_REDIS_MISCONF)
		return true;
	if (conn->may_be_loading && strncmp(reply->str, "LOADING ", strlen("LOADING ")) == 0)
		return true;
	if (reply->error == MLC_REDIS_NOAUTH)
		mlc_wire_set_error(conn, MLC_REDIS_PASSWORD_MISSING, refused, "Redis at %s asks for a password and none is given",
						   conn->where);
	else
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, refused, "Redis at %s does not serve: %s", conn->where,
						   reply->str);
	return false;
}

static bool
begin_tls(MlcConn *conn)
{
	MlcTlsError error;
	int64		before = mlc_clock_us();

	conn->tls = mlc_tls_start(conn->redis->fd, &conn->options, &error);

	/*
	 * Reading the system's certificates takes long, which is no fault of
	 * Redis.
	 */
	conn->since += mlc_clock_us() - before;
	if (conn->tls != NULL)
		return begin_phase(conn, MLC_PHASE_TLS, 0);
	return fail_connecting(conn, error.kind, UNREACHABLE, error.text);
}

/* Starts with the next address of the host's name that is not refused at once.  False: none. */
static bool
try_next_address(MlcConn *conn)
{
	bool		started = false;
	char	   *blank;

	while (!started && (blank = strchr(conn->untried, ' ')) != NULL)
	{
		redisContext *failed = conn->redis;

		conn->redis = NULL;
		conn->error[0] = '\0';
		conn->error_kind = MLC_REDIS_NO_ERROR;
		conn->sqlstate = 0;
		*blank = '\0';

		/* In this order the relay sees by its number that the socket is new. */
		started = start_connecting(conn, conn->untried);
		mlc_wire_forget_waits(conn);
		if (failed != NULL)
		{
			redisFree(failed);
			ReleaseExternalFD();
		}
		memmove(conn->untried, blank + 1, strlen(blank + 1) + 1);
	}
	return started && begin_phase(conn, MLC_PHASE_CONNECT, WL_SOCKET_WRITEABLE);
}

/*
 * The phases.  Each goes as far as it can without waiting, and begins the next
 * one when it is over.  False: failed.
 */
static bool
go_on_resolving(MlcConn *conn)
{
	const char *reason;

	switch (mlc_resolve_go_on(conn->options.host, conn->options.connect_timeout,
							  conn->untried, &reason))
	{
		case MLC_CONN_OPENING:
			return true;
		case MLC_CONN_FAILED:
			return fail_resolving(conn, reason);
		case MLC_CONN_OPENED:
			break;
	}

	if (!try_next_address(conn))
		return false;
	close(conn->resolver);
	return true;
}

static bool
go_on_connecting(MlcConn *conn)
{
	struct pollfd poll_fd = {.fd = conn->redis->fd,.events = POLLOUT};
	int			err = 0;
	socklen_t	len = sizeof(err);

	if (poll(&poll_fd, 1, 0) <= 0)
		return true;
	if (getsockopt(conn->redis->fd, SOL_SOCKET, SO_ERROR, &err, &len) != 0)
		err = errno;
	if (err == 0)
		return conn->options.tls ? begin_tls(conn) : begin_login(conn);
	return try_next_address(conn) || fail_connecting(conn, MLC_REDIS_NO_CONNECTION, UNREACHABLE, strerror(err));
}

static bool
go_on_shaking_hands(MlcConn *conn)
{
	MlcTlsError error;
	int			events = mlc_tls_handshake(conn->tls, &error);

	if (events == 0)
		return begin_login(conn);
	conn->awaits = events;
	if (events > 0)
		return true;
	return fail_connecting(conn, error.kind, UNREACHABLE, error.text);
}

static bool
go_on_logging_in(MlcConn *conn)
{
	if (!conn->dead)
	{
		(void) mlc_wire_write(conn);
		(void) mlc_wire_read(conn);
	}

	/* What a server said before it hung up tells more than a broken pipe. */
	if (conn->dead && mlc_conn_ready(conn) &&
		conn->redis->reader->buf[conn->redis->reader->pos] == '-')
		conn->error[0] = '\0';
	while (conn->login != MLC_LOGIN_DONE && mlc_conn_ready(conn))
	{
		MlcReply   *reply = mlc_conn_reply(conn);

		if (reply == NULL || !accept_login(conn, reply))
			return false;
		conn->since = mlc_clock_us();
	}
	if (conn->login == MLC_LOGIN_DONE)
		return begin_phase(conn, MLC_PHASE_OPEN, 0);
	conn->awaits = WL_SOCKET_READABLE |
		(mlc_conn_unsent(conn) > 0 ? WL_SOCKET_WRITEABLE : 0);
	if (conn->dead)
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_CONNECTION_FAILURE,
						   "Redis at %s closed the connection during the login", conn->where);
	return !conn->dead;
}

/* What it allocates is left in the current context. */
bool
mlc_connect_go_on(MlcConn *conn)
{
	MlcConnPhase before;

	do
	{
		bool		good = true;

		before = conn->phase;
		if (before == MLC_PHASE_RESOLVE)
			good = go_on_resolving(conn);
		else if (before == MLC_PHASE_CONNECT)
			good = go_on_connecting(conn);
		else if (before == MLC_PHASE_TLS)
			good = go_on_shaking_hands(conn);
		else if (before == MLC_PHASE_LOGIN)
			good = go_on_logging_in(conn);
		if (!good)
			return false;
	} while (conn->phase != before);

	/* a lookup keeps its own time */
	if (conn->phase == MLC_PHASE_OPEN || conn->phase == MLC_PHASE_RESOLVE ||
		mlc_clock_ms_since(conn->since) < mlc_connect_timeout(conn))
		return true;
	if (conn->phase == MLC_PHASE_CONNECT && try_next_address(conn))
		return true;
	if (conn->phase == MLC_PHASE_LOGIN)
		mlc_wire_set_error(conn, MLC_REDIS_NO_CONNECTION, ERRCODE_CONNECTION_FAILURE,
						   "Redis at %s did not answer within %d ms", conn->where,
						   conn->options.timeout);
	else
		mlc_wire_set_error(conn, conn->phase == MLC_PHASE_TLS ? MLC_REDIS_TLS_NOT_SPOKEN : MLC_REDIS_NO_CONNECTION,
						   UNREACHABLE, conn->phase == MLC_PHASE_TLS ?
						   "Redis at %s did not finish the TLS handshake within %d ms" :
						   "could not connect to Redis at %s within %d ms",
						   conn->where, conn->options.connect_timeout);
	return false;
}
