/*-------------------------------------------------------------------------
 *
 * delivery/remote/login.h
 *	  Connections to the primary behind a server of postgres_fdw.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_LOGIN_H
#define MLC_REMOTE_LOGIN_H

#include "postgres.h"

#include "nodes/pg_list.h"

typedef struct MlcLogin
{
	struct pg_conn *pg;			/* libpq's PGconn */
	bool		is_pooled;		/* others may get the session after each
								 * transaction */
	bool		checks_client;	/* it takes client_connection_check_interval */
	bool		may_idle;		/* the primary is not to end it for that */
	bool		had_password;	/* in an earlier session */
	MemoryContextCallback closer;
} MlcLogin;

/*
 * A column for a query that reads a primary's flush position, here in bytes.  A flush that ends at a
 * page boundary may have cut a record in two, and a sender stops before that.  An xid makes the
 * query commit, which has the rest flushed.
 */
#define MLC_COMPLETE_FLUSH(bytes) \
	"CASE WHEN NOT pg_is_in_recovery() AND mod(" bytes ", current_setting('wal_block_size')::int) = 0" \
	" THEN txid_current()::text END"

/* The value of an option, or the other one. */
extern const char *mlc_login_option(List *options, const char *name, const char *otherwise);

/* The connection string of a role's user mapping.  Raises an error if that may not be used. */
extern char *mlc_login_conninfo(Oid serverid, Oid owner);

/*
 * Connects, for replication or for queries alone.  If the primary refuses, it sets *refusal and
 * returns NULL, or raises 08001 where refusal is NULL.  The caller must close the connection.
 */
extern MlcLogin *mlc_login_connect(const char *conninfo, bool replication, char **refusal);
extern void mlc_login_close(MlcLogin *conn);

/* Connects for queries that may come far apart, until the current memory context ends. */
extern MlcLogin *mlc_login_connect_in_context(const char *conninfo);

/* Replaces the session of such a connection with a new one.  Raises 08001 if the primary refuses. */
extern void mlc_login_reconnect(MlcLogin *conn);

/*
 * As mlc_login_connect_in_context(), with the current role's user mapping.
 * Returns NULL for another wrapper, or if the role must log in by a password and has not.
 */
extern MlcLogin *mlc_login_connect_as_caller(Oid serverid);

/* Returns the rows of the last statement, each a list of strings with "" for NULL.  Raises an error after 30 s. */
extern List *mlc_login_ask(MlcLogin *conn, const char *query);

/*
 * The same in steps.  The second returns whether the answer has come within timeout ms, or -1 for
 * no limit.  The third raises the primary's error with its SQLSTATE, or 08006.
 */
extern void mlc_login_send(MlcLogin *conn, const char *query);
extern bool mlc_login_await(MlcLogin *conn, int timeout);
extern List *mlc_login_rows(MlcLogin *conn);

/* Raises 08006 with the connection's last error. */
extern void mlc_login_fail(MlcLogin *conn);

/* Asks the server, since a proxy may make up the process id that PQbackendPID() gives. */
extern int	mlc_login_backend_pid(MlcLogin *conn);

#endif							/* MLC_REMOTE_LOGIN_H */
