/*-------------------------------------------------------------------------
 *
 * audit/health/look.c
 *	  What a Redis says of itself: memory, eviction policy, clock.
 *
 * Leases, marks and ttls end by the clock of Redis alone, so it does not matter
 * how far it is from ours; but when the distance changes at once, some of them
 * have ended early or late.
 *
 * Nodes of a cluster come and go, while its url names those of the beginning.
 * The relay remembers the masters, but one that begins anew knows the url only.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/extras.h"
#include <math.h>

#include "audit/health/look.h"
#include "base/guc.h"
#include "redis/calls.h"
#include "redis/cluster.h"
#include "redis/node.h"
#include "session/refusal.h"
#include "utils/timestamp.h"

#define PATIENCE 1000			/* ms that a Redis may take */

/* ms since 1970, as TIME answers; 0: not an answer. */
static double
redis_time(MlcReply *reply)
{
	if (reply->type != MLC_REPLY_ARRAY || reply->nelements != 2 ||
		reply->elements[0]->type != MLC_REPLY_STRING ||
		reply->elements[1]->type != MLC_REPLY_STRING)
		return 0;
	return strtoll(reply->elements[0]->str, NULL, 10) * 1000.0 +
		strtoll(reply->elements[1]->str, NULL, 10) / 1000.0;
}

static double
our_time(TimestampTz at)
{
	return at / 1000.0 +
		(double) (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) * SECS_PER_DAY * 1000;
}

/*
 * A look connects as a new session would, and records how that went.  Sessions
 * may have more patience, so a timeout says nothing.
 */
static void
record_attempt(MlcServer *server, const char *node, TimestampTz began, MlcRedisError kind, const char *error)
{
	if (error == NULL || !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), PATIENCE - 1))
		mlc_refusal_connected(server->name, mlc_refusal_label(server->name, node), kind, error);
}

/* One node; false: it is out of reach. */
static bool
look_at_node(MlcServer *server, const MlcRedisOptions *node, MlcRedisLook *look)
{
	MlcRedisOptions options = *node;
	MlcConn    *conn;
	MlcReply   *info;
	MlcReply   *time;
	TimestampTz before;
	TimestampTz after;
	const char *host;
	int			port;
	const char *policy;
	const char *count;
	bool		open;

	options.connect_timeout = Min(options.connect_timeout, PATIENCE);
	options.timeout = Min(options.timeout, PATIENCE);
	conn = mlc_conn_create(CurrentMemoryContext, &options);
	before = GetCurrentTimestamp();
	open = mlc_conn_open(conn);
	record_attempt(server, server->options.nseeds > 0 ? psprintf("%s:%d", node->host, node->port) : "",
				   before, mlc_conn_error_kind(conn), open ? NULL : mlc_conn_error(conn));
	if (!open)
		return false;
	before = GetCurrentTimestamp();
	time = mlc_command_simple(conn, "TIME", NULL);
	after = GetCurrentTimestamp();
	info = time ? mlc_command_simple(conn, "INFO", NULL) : NULL;
	policy = mlc_node_info_field(info, "maxmemory_policy");

	/* some services refuse INFO to functions; this holds for three looks */
	if (strncmp(policy, "allkeys-", 8) == 0)
		(void) mlc_call_ask(conn, mlc_call_policy(policy, 15000));
	if (info)
		mlc_extras_look_at_redis(conn, server);
	host = mlc_conn_host(conn);
	port = mlc_conn_port(conn);
	mlc_conn_close(conn);
	if (info == NULL)
		return false;

	look->at = after;
	if (node->sentinel && host)
	{
		strlcpy(look->host, host, sizeof(look->host));
		look->port = port;
	}
	if (redis_time(time) != 0)
		look->clock_ms = redis_time(time) - our_time(before + (after - before) / 2);
	strlcpy(look->policy, policy, sizeof(look->policy));
	strlcpy(look->run_id, mlc_node_info_field(info, "run_id"), sizeof(look->run_id));
	look->used = mlc_node_info_number(info, "used_memory");
	look->max = mlc_node_info_number(info, "maxmemory");
	look->rss = mlc_node_info_number(info, "used_memory_rss");
	look->evicted = mlc_node_info_number(info, "evicted_keys");
	count = strchr(mlc_node_info_field(info, "errorstat_OOM"), '=');
	look->refused = count ? strtoll(count + 1, NULL, 10) : 0;

	/* Without an earlier look, any refusal may be recent. */
	look->refused_at = look->refused > 0 ? after : 0;
	return true;
}

static bool
answers(const MlcTargetStat *stat)
{
	return stat->state == MLC_TARGET_ARMED || stat->state == MLC_TARGET_CATCHUP ||
		(stat->error[0] != '\0' && stat->error_kind < MLC_REDIS_NO_CONNECTION);
}

/*
 * The masters of a cluster that the relay delivers to, all or those that answer
 * it; knows no slots.
 */
static MlcClusterMap *
known_masters(MlcRelayShared *relay, Oid serverid, bool all)
{
	MlcClusterMap *map = palloc0(sizeof(MlcClusterMap));
	MlcTargetStat stats[MLC_MAX_TARGETS];

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	memcpy(stats, relay->targets, sizeof(stats));
	LWLockRelease(mlc_shared->lock);
	for (int i = 0; i < MLC_MAX_TARGETS && map->nnodes < MLC_MAX_NODES; i++)
	{
		char	   *colon = strrchr(stats[i].node, ':');

		if (stats[i].state == MLC_TARGET_UNUSED ||
			stats[i].serverid != serverid || colon == NULL ||
			!(all || answers(&stats[i])))
			continue;
		map->nodes[map->nnodes].host = pnstrdup(stats[i].node,
												colon - stats[i].node);
		map->nodes[map->nnodes++].port = atoi(colon + 1);
	}
	return map;
}

/* Would a relay that knows this node alone find the cluster of the map? */
static bool
leads_there(const MlcRedisOptions *options, const MlcSeed *seed,
			const MlcClusterMap *map)
{
	MlcNode		node = {seed->host, seed->port, 0};
	char	   *error;
	MlcRedisError kind;
	MlcClusterMap *its = mlc_cluster_ask_node(options, &node, &error, &kind);

	for (int i = 0; its && i < its->nnodes; i++)
		for (int k = 0; k < map->nnodes; k++)
			if (mlc_cluster_same_node(&its->nodes[i], &map->nodes[k]))
				return true;
	return false;
}

static int
count_seeds(const MlcRedisOptions *options, const MlcClusterMap *map)
{
	int			n = 0;

	for (int i = 0; i < options->nseeds; i++)
		n += leads_there(options, &options->seeds[i], map);
	return n;
}

/* All nodes of a server, up to so many; returns how many answered. */
static int
look_at_server(MlcRelayShared *relay, MlcServer *server, MlcRedisLook *looks,
			   int max)
{
	MlcRedisOptions options = server->options;
	MlcClusterMap *map;
	MlcRedisError kind;
	char	   *error;
	TimestampTz began = GetCurrentTimestamp();
	int			left;
	int			n = 0;

	memset(looks, 0, sizeof(MlcRedisLook) * max);
	if (options.nseeds == 0)
	{
		looks[0].serverid = server->serverid;
		return look_at_node(server, &options, &looks[0]) ? 1 : 0;
	}
	options.connect_timeout = Min(options.connect_timeout, PATIENCE);
	options.timeout = Min(options.timeout, PATIENCE);
	map = mlc_cluster_ask(&options, NULL,
						  known_masters(relay, server->serverid, true), &error, &kind);
	record_attempt(server, "", began, kind, map ? NULL : error);
	left = map ? count_seeds(&options, map) : 0;
	for (int i = 0; map && i < map->nnodes && n < max; i++)
	{
		MlcRedisOptions node;

		looks[n].serverid = server->serverid;
		strlcpy(looks[n].host, map->nodes[i].host, sizeof(looks[n].host));
		looks[n].port = map->nodes[i].port;
		looks[n].seeds = options.nseeds;
		looks[n].seeds_left = left;
		mlc_cluster_options(&options, &map->nodes[i], &node);
		if (look_at_node(server, &node, &looks[n]))
			n++;
	}

	/* While a master is away, nobody knows which nodes are gone for good. */
	for (int i = 0; i < n && n < map->nnodes; i++)
		looks[i].seeds = 0;
	return n;
}

/*
 * Has the clock jumped since an earlier look, or has a command been refused?  A
 * Redis that was restarted is another one, and starts anew.
 */
static void
compare(const MlcRedisLook *before, MlcRedisLook *after)
{
	double		jump = after->clock_ms - before->clock_ms;

	if (before->serverid != after->serverid || before->port != after->port ||
		strcmp(before->host, after->host) != 0 ||
		strcmp(before->run_id, after->run_id) != 0)
		return;
	after->refused_at = after->refused > before->refused ? after->at : before->refused_at;
	after->jumped_at = before->jumped_at;
	after->jumped_ms = before->jumped_ms;
	if (mlc_alert_clock > 0 && fabs(jump) > mlc_alert_clock)
	{
		after->jumped_at = after->at;
		after->jumped_ms = jump;
	}
}

int
mlc_look_at_all(MlcRelayShared *relay, const MlcRedisLook *before, int nbefore,
				MlcRedisLook *looks)
{
	MlcTargetStat servers[MLC_MAX_TARGETS];
	int			n = 0;

	mlc_segment_read_servers(relay, servers);
	for (int i = 0; i < MLC_MAX_TARGETS && n < MLC_MAX_TARGETS; i++)
	{
		MlcServer  *server = NULL;

		if (servers[i].state == MLC_TARGET_ARMED ||
			servers[i].state == MLC_TARGET_CATCHUP)
			server = mlc_server_find(servers[i].serverid);
		if (server)
			n += look_at_server(relay, server, looks + n, MLC_MAX_TARGETS - n);
	}
	for (int i = 0; i < n; i++)
		for (int k = 0; k < nbefore; k++)
			compare(&before[k], &looks[i]);
	return n;
}

static char *
cli(const MlcRedisOptions *options, const char *host, int port)
{
	char	   *where;

	if (options->path)
		where = psprintf("redis-cli -s %s", options->path);
	else
		where = psprintf("redis-cli -h %s -p %d%s", host, port,
						 options->tls ? " --tls" : "");
	if (options->username)
		where = psprintf("%s --user %s --askpass", where, options->username);
	else if (options->password)
		where = psprintf("%s --askpass", where);
	return where;
}

char *
mlc_look_cli(MlcServer *server, const MlcRedisLook *look)
{
	if (look->host[0])
		return cli(&server->options, look->host, look->port);
	return cli(&server->options, server->options.host, server->options.port);
}

char *
mlc_look_ping(MlcRelayShared *relay, MlcServer *server)
{
	MlcClusterMap *alive = known_masters(relay, server->serverid, false);
	const MlcRedisOptions *options = &server->options;

	if (options->sentinel)
		return psprintf("redis-cli -h %s -p %d SENTINEL MASTER %s",
						options->sentinels[0].host, options->sentinels[0].port,
						options->sentinel);
	if (alive->nnodes > 0)
		return psprintf("%s CLUSTER NODES",
						cli(options, alive->nodes[0].host, alive->nodes[0].port));
	if (options->nseeds > 0)
		return psprintf("%s CLUSTER NODES",
						cli(options, options->seeds[0].host, options->seeds[0].port));
	return psprintf("%s PING", cli(options, options->host, options->port));
}
