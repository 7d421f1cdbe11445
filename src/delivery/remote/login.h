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
#include "replication/walreceiver.h"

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
 * Connects, in TopMemoryContext.  If the primary refuses, it sets *refusal and returns NULL,
 * or raises 08001 where refusal is NULL.  All of these need a transaction.
 */
extern WalReceiverConn *mlc_login_connect(const char *conninfo, char **refusal);

/* Rows, each a list of strings with "" for NULL.  Raises 08006 on a failure or after 30 s. */
extern List *mlc_login_ask(WalReceiverConn *conn, int columns, const char *query);

/* The same without a time limit. */
extern List *mlc_login_rows(WalReceiverConn *conn, int columns, const char *query);

/* The same, but the caller judges the result. */
extern WalRcvExecResult *mlc_login_try(WalReceiverConn *conn, int columns, const char *query);

#endif							/* MLC_REMOTE_LOGIN_H */
