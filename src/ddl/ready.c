/*-------------------------------------------------------------------------
 *
 * ddl/ready.c
 *	  Is there what rules need: a server that can decode, and Redis servers that
 *	  answer?  One clear error each, with the line to type.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/patroni.h"
#include "base/subxact.h"
#include "ddl/ready.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/claim.h"
#include "redis/cluster.h"
#include "redis/lineage.h"
#include "redis/script.h"
#include "session/refusal.h"
#include "shm/segment.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/varlena.h"

/* ---- this server ---- */

bool
mlc_ready_plugin_allowed(void)
{
	const char *setting = GetConfigOption("output_plugin_libraries", true, false);
	List	   *names;
	ListCell   *lc;

	/* older minors have no such setting, and allow every plugin */
	if (setting == NULL)
		return true;
	if (!SplitIdentifierString(pstrdup(setting), ',', &names))
		return false;
	foreach(lc, names)
		if (strcmp(lfirst(lc), "mlcache") == 0)
		return true;
	return false;
}

char *
mlc_ready_plugin_fix(void)
{
	char	   *setting = pstrdup(GetConfigOption("output_plugin_libraries", false, false));
	StringInfoData fix;
	List	   *names;
	ListCell   *lc;

	initStringInfo(&fix);
	appendStringInfoString(&fix, "ALTER SYSTEM SET output_plugin_libraries = ");
	if (!SplitDirectoriesString(setting, ',', &names))
		names = NIL;
	foreach(lc, names)
	{
		char	   *name = lfirst(lc);

		if (name[0] != '\0')
			appendStringInfo(&fix, "%s, ", quote_identifier(name) == name ? name : quote_literal_cstr(name));
	}
	appendStringInfoString(&fix, "mlcache; SELECT pg_reload_conf();");
	/* Patroni 3.0 leaves out of postgresql.conf what it does not know. */
	if (mlc_patroni_runs())
		appendStringInfoString(&fix, " -- on every member");
	return fix.data;
}

void
mlc_ready_prerequisites(void)
{
	mlc_segment_require();
	if (wal_level < WAL_LEVEL_LOGICAL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("mlcache requires wal_level = logical"),
				 errdetail("Committed changes reach Redis through logical decoding."),
				 errhint("%s", mlc_patroni_setting_fix("wal_level", "logical"))));
	if (strcmp(GetConfigOption("max_replication_slots", false, false), "0") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("mlcache requires a replication slot"),
				 errdetail("max_replication_slots is 0."),
				 errhint("ALTER SYSTEM SET max_replication_slots = 10; then restart the server.")));
	if (!mlc_ready_plugin_allowed())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("mlcache is not an approved output plugin"),
				 errdetail("output_plugin_libraries does not list it."),
				 errhint("%s", mlc_ready_plugin_fix())));
}

/* ---- servers of Redis ---- */

/* Redis does not say that it wants TLS, or none: it hangs up or stays silent. */
static const char *
guess_tls_fix(const MlcRedisOptions *options, const char *name, MlcRedisError kind)
{
	if (kind == MLC_REDIS_TLS_NOT_SPOKEN)
		return psprintf("If Redis does not use TLS on that port: ALTER SERVER %s OPTIONS (SET url 'redis://...');", name);
	if (kind != MLC_REDIS_HUNG_UP || options->path)
		return NULL;
	if (!options->tls)
		return psprintf("If Redis uses TLS on that port: ALTER SERVER %s OPTIONS (SET url 'rediss://...');", name);
	if (options->cert_file == NULL)
		return psprintf("If Redis asks for a certificate, set tls_cert_file and tls_key_file in the user mapping of the server %s.",
						name);
	return NULL;
}

const char *
mlc_ready_connection_fix(MlcServer *server, MlcConn *conn)
{
	const char *name = quote_identifier(server->name);
	const char *cure = mlc_refusal_hint(server->name, mlc_conn_error_kind(conn));
	bool		answers = mlc_conn_sqlstate(conn) == ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION;

	if (cure == NULL)
		cure = guess_tls_fix(&server->options, name, mlc_conn_error_kind(conn));
	return cure ? cure : psprintf("%sALTER SERVER %s OPTIONS (SET url '...');", answers ? "" : "Start Redis there, or ", name);
}

MlcConn *
mlc_ready_connect(MlcServer *server, const MlcRedisOptions *options)
{
	MlcConn    *conn = mlc_conn_create(CurrentMemoryContext, options);

	if (!mlc_conn_open(conn))
		ereport(ERROR,
				(errcode(mlc_conn_sqlstate(conn)),
				 errmsg("could not connect to Redis server \"%s\"", server->name),
				 errdetail("%s", mlc_conn_error(conn)),
				 errhint("%s", mlc_ready_connection_fix(server, conn))));
	return conn;
}

static void
refuse_cluster_node(const MlcServer *server)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("Redis server \"%s\" runs in cluster mode", server->name),
			 errhint("ALTER SERVER %s OPTIONS (%s cluster 'true');",
					 quote_identifier(server->name),
					 mlc_server_option(server->settings, "cluster") ? "SET" : "ADD")));
}

void
mlc_ready_check_whole(const MlcServer *server, MlcConn *conn)
{
	if (server->options.nseeds == 0 && mlc_cluster_has_others(conn))
		refuse_cluster_node(server);
}

/* A server, or one master of a cluster.  False: it has warned of another database. */
static bool
check_node(MlcServer *server, const MlcRedisOptions *options, List *templates)
{
	MlcConn    *conn = mlc_ready_connect(server, options);
	char	   *error = NULL;
	MlcClaimVerdict claim;
	const char *effect = "Meanwhile this database caches nothing in that Redis, and reads go to the tables. Rules with the action \"delete\" still delete the keys of changed rows.";

	if (!mlc_script_ensure(conn, &error))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("Redis server \"%s\" cannot be used", server->name),
				 errdetail("%s", error),
				 mlc_conn_error_kind(conn) == MLC_REDIS_TOO_OLD ?
				 errhint("ALTER SERVER %s OPTIONS (SET url '...');",
						 quote_identifier(server->name)) : 0));
	if (server->options.nseeds == 0 && mlc_cluster_is_one(conn))
		refuse_cluster_node(server);
	claim = mlc_claim_glance(conn, server, templates);
	mlc_conn_close(conn);
	if (claim.outcome != MLC_CLAIM_TAKEN)
		return true;
	if (mlc_lineage_is_for_tests() && !OidIsValid(claim.sibling))
	{
		effect = "This test database deletes no keys there, so values that the tests cache can go stale.";
		claim.advice = psprintf("Give the tests a Redis database number of their own, in the application and here: "
								"ALTER SERVER %s OPTIONS (SET url 'redis://host:port/1'); If you have set a namespace, change that too.",
								quote_identifier(server->name));
	}

	/*
	 * No error, since a test database is made by the migrations of its
	 * original.
	 */
	ereport(WARNING,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 OidIsValid(claim.sibling) ?
			 errmsg("Redis server \"%s\" shares its namespace with another server", server->name) :
			 errmsg("Redis server \"%s\" is used by another database", server->name),
			 errdetail("%s %s", claim.detail, effect),
			 errhint("%s", claim.advice)));
	return false;
}

void
mlc_ready_check_usage(Oid serverid)
{
	char	   *name = GetForeignServer(serverid)->servername;

	if (mlc_server_aclcheck(serverid, GetUserId(), ACL_USAGE) != ACLCHECK_OK)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for foreign server %s", name),
				 errdetail("A rule uses all servers, unless you list some in the argument \"servers\"."),
				 errhint("GRANT USAGE ON FOREIGN SERVER %s TO %s;", quote_identifier(name),
						 quote_identifier(GetUserNameFromId(GetUserId(), false)))));
}

List *
mlc_ready_nodes(MlcServer *server)
{
	List	   *nodes = NIL;
	MlcClusterMap *map;
	char	   *error;

	if (server->options.nseeds == 0)
		return list_make1(&server->options);
	map = mlc_cluster_ask(&server->options, NULL, NULL, &error, NULL);
	if (map == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not find the masters of Redis Cluster \"%s\"",
						server->name),
				 errdetail("%s", error),
				 errhint("ALTER SERVER %s OPTIONS (SET url 'redis://host:port,host:port'); or, if this Redis is not a cluster, OPTIONS (DROP cluster);",
						 quote_identifier(server->name))));
	for (int i = 0; i < map->nnodes; i++)
	{
		nodes = lappend(nodes, palloc(sizeof(MlcRedisOptions)));
		mlc_cluster_options(&server->options, &map->nodes[i], llast(nodes));
	}
	return nodes;
}

/* Talks to a server once: an error now is better than silence later. */
static void
check_server(Oid serverid, List *templates)
{
	MlcServer  *server = mlc_server_load(serverid);

	mlc_ready_check_usage(serverid);
	foreach_ptr(MlcRedisOptions, options, mlc_ready_nodes(server))
	{
		if (!check_node(server, options, templates))
			break;
	}
}

static void
check_stored_rules(void *serverid)
{
	List	   *templates = mlc_claim_templates(mlc_server_load(*(Oid *) serverid));

	if (templates != NIL)
		check_server(*(Oid *) serverid, templates);
}

void
mlc_ready_warn_test_database(void)
{
	ListCell   *lc;

	mlc_lineage_load();
	if (mlc_shared == NULL || !mlc_lineage_is_for_tests())
		return;

	/*
	 * Deploying an unchanged file needs no Redis, so an error only costs the
	 * warning.
	 */
	foreach(lc, mlc_server_all())
	{
		Oid			serverid = lfirst_oid(lc);

		(void) mlc_subxact_try_ddl(check_stored_rules, &serverid);
	}
}

void
mlc_ready_servers(char **servers, int n, const char *key)
{
	List	   *templates = key ? list_make1(pstrdup(key)) : NIL;
	List	   *all = mlc_server_all();
	ListCell   *lc;

	for (int i = 0; i < n; i++)
	{
		Oid			serverid = get_foreign_server_oid(servers[i], false);

		if (list_member_oid(mlc_server_all_http(), serverid))
		{
			mlc_ready_check_usage(serverid);
			continue;
		}
		if (!list_member_oid(all, serverid))
			ereport(ERROR,
					(errcode(ERRCODE_WRONG_OBJECT_TYPE),
					 errmsg("server \"%s\" is not a Redis server of mlcache",
							servers[i])));
		check_server(serverid, templates);
	}
	if (n > 0)
		return;
	foreach(lc, mlc_server_all_http())
		mlc_ready_check_usage(lfirst_oid(lc));
	foreach(lc, all)
		check_server(lfirst_oid(lc), templates);
}
