/*-------------------------------------------------------------------------
 *
 * audit/keys/keyspace.h
 *	  Lists the names of the keys in a Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_KEYSPACE_H
#define MLC_AUDIT_KEYSPACE_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/conn.h"
#include "redis/server.h"

/* A connection to a server, or to one master of a cluster.  It ends with its memory context. */
typedef struct MlcKeyspace
{
	MlcServer  *server;
	MlcConn    *conn;
	bool		in_cluster;		/* so only a whole scan gives a fair sample */
	int		   *binary_names;	/* if set, scans count those that are no text */
} MlcKeyspace;

/* Gets a name that lasts for the call.  Returns false to end the scan after this page. */
typedef bool (*MlcNameVisitor) (const char *name, void *arg);

/*
 * Returns an MlcKeyspace for each master.  A patience above 0 caps the server's timeouts, in ms.
 * Checks no privilege.  Like the scan, it raises class 08 where Redis fails.
 */
extern List *mlc_keyspace_open(Oid serverid, int patience);

/*
 * Visits the names that match the glob, are text, and are not mlcache's own, for timeout ms but
 * at least for one page.  A name may come twice.  Returns true if the scan has come to its end.
 */
extern bool mlc_keyspace_scan(const MlcKeyspace *keyspace, const char *glob, int timeout,
							  MlcNameVisitor visit, void *arg);

/* Raises the error in the reply, or that of the connection if the reply is NULL. */
extern void mlc_keyspace_fail(const MlcKeyspace *keyspace, const MlcReply *reply);

/* The numbers of the other databases that have keys, as far as our Redis user may know. */
extern List *mlc_keyspace_other_databases(const MlcKeyspace *keyspace);

/* Changes to another database.  False if our Redis user may not go there. */
extern bool mlc_keyspace_select(const MlcKeyspace *keyspace, int database);

/* Tells the client that a cluster's counts are from a scan that has not come to all keys. */
extern void mlc_keyspace_tell_of_bias(Oid serverid);

/* May the current role see keys that belong to no row?  Such a key may be the token of a login. */
extern bool mlc_keyspace_shows_names(Oid serverid);

#endif							/* MLC_AUDIT_KEYSPACE_H */
