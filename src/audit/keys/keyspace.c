/*-------------------------------------------------------------------------
 *
 * audit/keys/keyspace.c
 *	  Lists the names of the keys in a Redis.
 *
 * It makes connections of its own, since it selects other databases, and needs neither
 * the function library nor a relay.
 *
 * In one Redis, SCAN goes by hash, so its first pages are a fair sample.  In a cluster they are
 * not: masters hold unequal shares, and since Redis 7.4 each returns its keys by hash slot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/keys/keyspace.h"
#include "base/clock.h"
#include "base/deadline.h"
#include "base/list.h"
#include "ddl/ready.h"
#include "foreign/foreign.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "redis/cluster.h"
#include "redis/cursor.h"
#include "utils/acl.h"

#define OWN_PREFIX "mlc:"

List *
mlc_keyspace_open(Oid serverid, int patience)
{
	MlcServer  *server = mlc_server_load(serverid);
	List	   *keyspaces = NIL;

	if (patience > 0 && mlc_deadline_applies("sample-scan"))
	{
		server->options.connect_timeout = Min(server->options.connect_timeout, patience);
		server->options.timeout = Min(server->options.timeout, patience);
	}
	foreach_ptr(MlcRedisOptions, options, mlc_ready_nodes(server))
	{
		MlcKeyspace *keyspace = palloc0(sizeof(MlcKeyspace));

		keyspace->server = server;
		keyspace->conn = mlc_ready_connect(server, options);
		mlc_ready_check_whole(server, keyspace->conn);
		keyspace->in_cluster = server->options.nseeds > 0 || mlc_cluster_is_one(keyspace->conn);
		keyspaces = lappend(keyspaces, keyspace);
	}
	return keyspaces;
}

void
mlc_keyspace_fail(const MlcKeyspace *keyspace, const MlcReply *reply)
{
	ereport(ERROR,
			(errcode(ERRCODE_CONNECTION_FAILURE),
			 errmsg("could not read from Redis server \"%s\"", keyspace->server->name),
			 errdetail("%s", reply ? reply->str : mlc_conn_error(keyspace->conn))));
}

bool
mlc_keyspace_scan(const MlcKeyspace *keyspace, const char *glob, int timeout, MlcNameVisitor visit, void *arg)
{
	int64		deadline = mlc_clock_ms() + timeout;
	MlcScan		walk = {0};
	bool		go_on = true;

	while (mlc_cursor_loop(&walk, go_on))
	{
		MlcCall    *call = mlc_cursor_scan(&walk.cursor, glob, MLC_SCAN_COUNT);
		MlcReply   *reply = mlc_call_ask(keyspace->conn, call);
		MlcReply   *names;

		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			mlc_keyspace_fail(keyspace, reply);
		names = mlc_cursor_advance(&walk.cursor, reply);
		MemoryContextSwitchTo(walk.caller);
		for (size_t i = 0; i < names->nelements; i++)
		{
			const MlcReply *name = names->elements[i];

			if (strncmp(name->str, OWN_PREFIX, strlen(OWN_PREFIX)) == 0)
				continue;
			if (pg_verifymbstr(name->str, (int) name->len, true))
				go_on &= visit(name->str, arg);
			else if (keyspace->binary_names)
				(*keyspace->binary_names)++;
		}
		MemoryContextSwitchTo(walk.context);
		go_on &= timeout > 0 && !mlc_deadline_passed("sample-scan", deadline);
	}
	return walk.cursor.done;
}

List *
mlc_keyspace_other_databases(const MlcKeyspace *keyspace)
{
	MlcReply   *info = mlc_command_simple(keyspace->conn, "INFO", "keyspace", NULL);
	List	   *numbers = NIL;

	if (info == NULL || info->type != MLC_REPLY_STRING)
		return NIL;
	for (const char *line = strstr(info->str, "\ndb"); line; line = strstr(line + 1, "\ndb"))
		numbers = lappend_int(numbers, (int) strtol(line + strlen("\ndb"), NULL, 10));
	return list_delete_int(numbers, keyspace->server->options.database);
}

bool
mlc_keyspace_select(const MlcKeyspace *keyspace, int database)
{
	MlcReply   *reply = mlc_command_simple(keyspace->conn, "SELECT", psprintf("%d", database), NULL);

	if (reply == NULL)
		mlc_keyspace_fail(keyspace, reply);
	return reply && reply->type != MLC_REPLY_ERROR;
}

void
mlc_keyspace_tell_of_bias(Oid serverid)
{
	ereport(NOTICE,
			(errmsg("the counts for server \"%s\" cover only some of its hash slots", GetForeignServer(serverid)->servername),
			 errdetail("Keys with one hash tag lie in one hash slot, so the rest of the cluster may have quite different keys.")));
}

bool
mlc_keyspace_shows_names(Oid serverid)
{
	return has_privs_of_role(GetUserId(), GetForeignServer(serverid)->owner) ||
		has_privs_of_role(GetUserId(), get_role_oid("mlcache_admin", false));
}
