/*-------------------------------------------------------------------------
 *
 * ddl/ready.h
 *	  Is there what rules need, here and in Redis?
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_READY_H
#define MLC_DDL_READY_H

#include "postgres.h"

#include "redis/conn.h"
#include "redis/server.h"

/* ERROR 55000 unless logical decoding can work; the hint is the line to type. */
extern void mlc_ready_prerequisites(void);

/* Is the plugin allowed, as far as this server asks? */
extern bool mlc_ready_plugin_allowed(void);

/* The line that allows it, on a server that asks; in the current context. */
extern char *mlc_ready_plugin_fix(void);

/* The line to type after mlc_conn_open() failed, in the current context. */
extern const char *mlc_ready_connection_fix(MlcServer *server, MlcConn *conn);

/*
 * ERROR unless these servers, or all there are where n is 0, are Redis servers
 * that the caller may use; connects to each once.  key is from mlc_claim_template(), or NULL.
 */
extern void mlc_ready_servers(char **servers, int n, const char *key);

/*
 * In a test database, warns of each server where another database owns the keys of its rules.
 * Passes over a server that fails, or that the caller may not use.
 */
extern void mlc_ready_warn_test_database(void);

/* Raises 42501 unless the current role has USAGE on the server. */
extern void mlc_ready_check_usage(Oid serverid);

/* The MlcRedisOptions of a server, or of each master of a cluster. */
extern List *mlc_ready_nodes(MlcServer *server);

/* An open connection to one of those, in the current context.  Raises class 08. */
extern MlcConn *mlc_ready_connect(MlcServer *server, const MlcRedisOptions *options);

/* Raises 0A000 if the connection leads to one of several masters, and the server lacks the option "cluster". */
extern void mlc_ready_check_whole(const MlcServer *server, MlcConn *conn);

#endif							/* MLC_DDL_READY_H */
