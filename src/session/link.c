/*-------------------------------------------------------------------------
 *
 * session/link.c
 *	  This backend's own connection to each Redis that it reads from.
 *
 * One connection a server, kept for the life of the backend, made with the
 * credentials that the relay uses: who may read was decided by rights on the
 * table.  ALTER SERVER and changed user mappings close it.
 *
 * Of a Redis Cluster there is a connection for each master that is used.  The
 * map of slots is asked for when it is needed first, when a node said that a
 * key is elsewhere, after a connection failed, and when the relay has seen it change.
 *
 * A circuit breaker (Nygard, "Release It!", 2007) stands before it: open after
 * a failure, half-open once the pause is over, when a single read tries.
 * A server that was silent is not waited for again at once.  For ten times as
 * long as the failure took, a try waits only briefly and leaves the connection
 * half made for the next one to go on with.  So silence costs little, and its
 * end is noticed by the first try that follows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/hash.h"
#include "base/list.h"
#include "common/hashfn.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "redis/cluster.h"
#include "redis/endpoint.h"
#include "redis/server.h"
#include "rule/trust.h"
#include "session/link.h"
#include "session/refusal.h"
#include "shm/delivery.h"
#include "shm/grants.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define FIRST_PAUSE 50			/* ms */
#define COST_FACTOR 10			/* wariness, in times of what the failure took */
#define EXPECTED_SILENCE 1000	/* ms of wariness on the relay's word */
#define RECHECK_PAUSE 1000		/* ms that a map is kept which lacks a master */

#define MAX_LINKS (2 * MLC_MAX_NODES)

/*
 * Links to nodes are never freed: a read under way may hold on to one.  Nor
 * are they without a connection, though one of a server that is no cluster any
 * more is not opened again.
 */
struct MlcLinkCluster
{
	MlcLink    *whole;			/* the cluster itself */
	MlcRedisOptions options;
	MemoryContext map_context;	/* of map; NULL: there is none yet */
	MlcClusterMap *map;
	bool		old;			/* the map is to be asked for anew */
	uint32		generation;		/* the relay's, from before it was asked for */
	int64		recheck_at;		/* mlc_clock_ms() at which it is old; 0: never */
	TimestampTz retry_at;		/* not before; 0: no failure */
	TimestampTz wary_until;		/* until then nodes are hardly waited for */
	int			nnodes;			/* masters met so far */
	MlcLink		nodes[MAX_LINKS];
	MlcNode		places[MAX_LINKS];
};

static HTAB *links = NULL;
static List *all_servers = NIL; /* by name; in CacheMemoryContext */
static uint64 server_changes = 1;
static uint64 known_at = 0;		/* changes of servers, rights and rules by
								 * then */

void
mlc_link_invalidated(void)
{
	HASH_SEQ_STATUS status;
	MlcLink    *link;

	server_changes++;
	if (links == NULL)
		return;
	hash_seq_init(&status, links);
	while ((link = hash_seq_search(&status)) != NULL)
		link->stale = true;
}

/* All servers; the list is good until the next look at a catalog. */
static List *
know_all(void)
{
	uint64		changes = server_changes + mlc_trust_changes + mlc_rule_changes;
	List	   *all;
	MemoryContext old;

	if (likely(known_at == changes))
		return all_servers;

	/*
	 * After an error here, or a change that comes in meanwhile, the next call
	 * looks again.
	 */
	all = mlc_server_all();
	old = MemoryContextSwitchTo(CacheMemoryContext);
	all = list_copy(all);
	MemoryContextSwitchTo(old);
	list_free(all_servers);
	all_servers = all;
	known_at = changes;
	return all_servers;
}

Oid
mlc_link_default_server(void)
{
	List	   *all = know_all();

	return all != NIL ? linitial_oid(all) : InvalidOid;
}

Oid
mlc_link_rule_server(MlcRule *rule)
{
	for (int i = 0; i < rule->nservers; i++)
	{
		Oid			serverid = get_foreign_server_oid(rule->servers[i], true);

		if (list_member_oid(know_all(), serverid))
			return serverid;
	}
	if (rule->nservers > 0)
		return InvalidOid;
	return mlc_link_default_server();
}

static void
connect_node(MlcLinkCluster *cluster, int i, MemoryContext context)
{
	MlcRedisOptions options;
	char	   *node = psprintf("%s:%d", cluster->places[i].host, cluster->places[i].port);

	cluster->nodes[i].label =
		MemoryContextStrdup(context, mlc_refusal_label(cluster->whole->label, node));
	mlc_cluster_options(&cluster->options, &cluster->places[i], &options);
	cluster->nodes[i].conn = mlc_conn_create(context, &options);
	cluster->nodes[i].context = context;
	cluster->nodes[i].ns = cluster->whole->ns;
	mlc_link_good(&cluster->nodes[i]);
}

static void
load_cluster(MlcLink *link, MemoryContext context,
			 const MlcRedisOptions *options)
{
	MlcLinkCluster *cluster = link->kept;

	if (cluster == NULL)
		cluster = MemoryContextAllocZero(CacheMemoryContext,
										 sizeof(MlcLinkCluster));
	link->kept = link->cluster = cluster;
	cluster->whole = link;
	cluster->options = *options;
	cluster->map_context = NULL;
	cluster->map = NULL;
	cluster->retry_at = cluster->wary_until = 0;
	for (int i = 0; i < cluster->nnodes; i++)
		connect_node(cluster, i, context);
}

/* Makes the link what the catalogs say. */
static void
load(MlcLink *link)
{
	MemoryContext context;
	MemoryContext old;
	MlcServer  *server;

	/* a change that comes in while we load must not be lost */
	link->stale = false;
	context = AllocSetContextCreate(CurrentMemoryContext, "mlcache link",
									ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(context);
	PG_TRY();
	{
		server = mlc_server_load(link->serverid);
	}
	PG_CATCH();
	{
		link->stale = true;
		PG_RE_THROW();
	}
	PG_END_TRY();

	/* not before, since who catches that error may hold on to the link */
	if (link->context)
		MemoryContextDelete(link->context);
	link->context = NULL;
	link->conn = NULL;
	link->cluster = NULL;
	mlc_link_good(link);
	link->label = server->name;
	link->ns = server->ns;
	link->place = server->place;
	link->term = server->term;
	link->plain = mlc_endpoint_is_plain(&server->options);
	link->identity = hash_bytes_extended((const unsigned char *) server->fingerprint,
										 strlen(server->fingerprint), MyDatabaseId);
	link->served_at = 0;
	link->timeout = server->options.timeout;
	link->has_locks = server->has_locks;
	link->streams = server->stream > 0;
	link->state = psprintf("mlc:state:%s", server->ns);
	link->conn = mlc_conn_create(context, &server->options);
	if (server->options.nseeds > 0)
		load_cluster(link, context, &server->options);
	else if (link->kept)
	{
		/* no cluster any more: see mlc_link_open() */
		link->kept->options = server->options;
		link->kept->map = NULL;
		for (int i = 0; i < link->kept->nnodes; i++)
			connect_node(link->kept, i, context);
	}
	MemoryContextSwitchTo(old);
	MemoryContextSetParent(context, CacheMemoryContext);
	link->context = context;
}

static MlcLink *
find(Oid serverid)
{
	MlcLink    *link;
	bool		found;

	if (!OidIsValid(serverid))
		return NULL;
	if (links == NULL)
		links = mlc_hash_create(CacheMemoryContext, "mlcache links", 8, sizeof(Oid), sizeof(MlcLink));
	link = hash_search(links, &serverid, HASH_ENTER, &found);
	if (!found)
		memset((char *) link + sizeof(link->serverid), 0,
			   sizeof(MlcLink) - sizeof(link->serverid));
	if (link->context == NULL || link->stale)
		load(link);
	return link;
}

/* ---- clusters ---- */

/* A connection that the map can be asked for over. */
static MlcConn *
free_connection(MlcLinkCluster *cluster)
{
	for (int i = 0; i < cluster->nnodes; i++)
		if (mlc_conn_is_open(cluster->nodes[i].conn) &&
			mlc_conn_pending(cluster->nodes[i].conn) == 0 &&
			!mlc_conn_check_closed(cluster->nodes[i].conn))
			return cluster->nodes[i].conn;
	return NULL;
}

/* The masters (MlcNode) that the relay has and the session's map lacks. */
static List *
missing_masters(const MlcLinkCluster *cluster)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	List	   *missing = NIL;

	if (relay == NULL)
		return NIL;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		const MlcTargetStat *stat = &relay->targets[i];
		MlcNode    *node;
		bool		is_known = false;

		if (stat->serverid != cluster->whole->serverid || stat->port == 0)
			continue;
		node = palloc0(sizeof(MlcNode));
		node->host = pnstrdup(stat->node, stat->host_len);
		node->port = stat->port;
		for (int j = 0; cluster->map && j < cluster->map->nnodes; j++)
			is_known |= mlc_cluster_same_node(node, &cluster->map->nodes[j]);
		if (!is_known)
			missing = lappend(missing, node);
	}
	LWLockRelease(mlc_shared->lock);
	return missing;
}

/* Where nobody answers, the old map stays; the next try is after a pause. */
static void
ask_for_map(MlcLinkCluster *cluster)
{
	TimestampTz start = GetCurrentTimestamp();
	MlcRedisOptions options = cluster->options;
	bool		wary = start < cluster->wary_until;
	MemoryContext context;
	MemoryContext old;
	MlcClusterMap *map;
	char	   *error;
	MlcRedisError kind;

	if (cluster->retry_at != 0 && start < cluster->retry_at)
		return;
	if (wary)
	{
		options.connect_timeout = Max(options.connect_timeout / COST_FACTOR, 1);
		options.timeout = Max(options.timeout / COST_FACTOR, 1);
	}
	context = AllocSetContextCreate(CurrentMemoryContext, "mlcache map",
									ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(context);
	map = mlc_cluster_ask(&options, free_connection(cluster), cluster->map, &error, &kind);
	MemoryContextSwitchTo(old);
	mlc_refusal_connected(cluster->whole->label, cluster->whole->label, kind, map ? NULL : error);
	if (map == NULL)
	{
		TimestampTz now = GetCurrentTimestamp();
		int64		cost = Max(FIRST_PAUSE, (now - start) / 1000 * COST_FACTOR);

		strlcpy(cluster->whole->failure, error, MLC_ERROR_LEN);
		MemoryContextDelete(context);
		cluster->retry_at = TimestampTzPlusMilliseconds(now, Min(cost, mlc_reconnect_max));
		if (!wary)
			cluster->wary_until = TimestampTzPlusMilliseconds(now, cost);
		return;
	}
	MemoryContextSetParent(context, cluster->whole->context);
	if (cluster->map_context)
		MemoryContextDelete(cluster->map_context);
	cluster->map_context = context;
	cluster->map = map;
	cluster->old = false;
	cluster->retry_at = cluster->wary_until = 0;
	mlc_link_good(cluster->whole);

	/* The node that has answered may not have heard the news yet. */
	cluster->recheck_at = missing_masters(cluster) != NIL ? mlc_clock_ms() + RECHECK_PAUSE : 0;
}

/* An entry for a node that was not met yet, or -1. */
static int
free_entry(MlcLinkCluster *cluster)
{
	if (cluster->nnodes < MAX_LINKS)
		return cluster->nnodes++;
	for (int i = 0; i < MAX_LINKS; i++)
	{
		bool		used = false;

		for (int j = 0; j < cluster->map->nnodes; j++)
			used |= mlc_cluster_same_node(&cluster->places[i],
										  &cluster->map->nodes[j]);
		if (!used)
		{
			mlc_conn_close(cluster->nodes[i].conn);
			pfree(cluster->places[i].host);
			return i;
		}
	}
	return -1;
}

/* The link to a master, made when it is met first. */
static MlcLink *
node_link(MlcLinkCluster *cluster, const MlcNode *node)
{
	int			entry;

	for (int i = 0; i < cluster->nnodes; i++)
		if (mlc_cluster_same_node(&cluster->places[i], node))
			return &cluster->nodes[i];
	entry = free_entry(cluster);
	if (entry < 0)
		return NULL;
	cluster->places[entry].host = MemoryContextStrdup(CacheMemoryContext, node->host);
	cluster->places[entry].port = node->port;
	cluster->nodes[entry].serverid = cluster->whole->serverid;
	cluster->nodes[entry].cluster = cluster;
	connect_node(cluster, entry, cluster->whole->context);
	return &cluster->nodes[entry];
}

static MlcClusterMap *
map_of(MlcLink *link)
{
	MlcLinkCluster *cluster = link->cluster;
	uint32		generation = mlc_grants_map_generation(cluster->whole->place);

	if (generation != cluster->generation && !MLC_FAULT_SKIP("link-generation"))
		cluster->old = true;
	cluster->generation = generation;
	if (cluster->recheck_at != 0 && mlc_clock_ms() >= cluster->recheck_at)
		cluster->old = true;
	if (cluster->map == NULL || cluster->old)
		ask_for_map(cluster);
	return cluster->map;
}

MlcLink *
mlc_link_node(MlcLink *link, const char *key, uint32 keylen)
{
	MlcClusterMap *map;
	uint8		owner;

	if (link == NULL || link->cluster == NULL)
		return link;
	map = map_of(link);
	if (map == NULL)
		return NULL;
	owner = map->owner[mlc_cluster_slot(key, keylen)];
	if (owner == MLC_NO_NODE && !link->cluster->old)
	{
		/* The slot may get a master. */
		link->cluster->old = true;
		link->cluster->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), FIRST_PAUSE);
	}
	return owner == MLC_NO_NODE ? NULL :
		node_link(link->cluster, &map->nodes[owner]);
}

/* The only other master that has this port, or NULL. */
static MlcLink *
other_with_port(MlcLink *link, int port)
{
	MlcLink    *found = NULL;
	ListCell   *lc;

	foreach(lc, mlc_link_nodes(link))
	{
		MlcLink    *other = lfirst(lc);

		if (other == link || mlc_conn_port(other->conn) != port)
			continue;
		if (found)
			return NULL;
		found = other;
	}
	return found;
}

MlcLink *
mlc_link_ask(MlcLink *link, const MlcReply *answer)
{
	const char *address = strrchr(answer->str, ' ');
	const char *colon = strrchr(answer->str, ':');
	MlcNode		node;

	if (link->cluster == NULL || link->cluster->map == NULL ||
		answer->error != MLC_REDIS_ASK || address == NULL ||
		colon == NULL || colon <= address)
		return NULL;
	node.host = pnstrdup(address + 1, colon - address - 1);
	node.port = atoi(colon + 1);
	if (node.host[0] == '\0')
		node.host = pstrdup(mlc_conn_host(link->conn));
	else if (strcmp(node.host, "?") == 0)
		return other_with_port(link, node.port);
	return node_link(link->cluster, &node);
}

List *
mlc_link_nodes(MlcLink *link)
{
	MlcClusterMap *map = map_of(link);
	List	   *all = NIL;

	for (int i = 0; map && i < map->nnodes; i++)
	{
		MlcLink    *node = node_link(link->cluster, &map->nodes[i]);

		if (node)
			all = lappend(all, node);
	}
	return all;
}

List *
mlc_link_serving_nodes(MlcLink *link)
{
	List	   *all = mlc_link_nodes(link);

	foreach_ptr(MlcNode, master, all != NIL ? missing_masters(link->cluster) : NIL)
	{
		MlcLink    *node = node_link(link->cluster, master);

		if (node && !MLC_FAULT_SKIP("link-serving"))
			all = lappend(all, node);
	}
	return all;
}

bool
mlc_link_is_whole(MlcLink *link)
{
	return link->cluster != NULL && link->cluster->whole == link;
}

MlcLink *
mlc_link_whole(MlcLink *link)
{
	return link->cluster ? link->cluster->whole : link;
}

void
mlc_link_moved(MlcLink *link)
{
	if (link->cluster)
		link->cluster->old = true;
}

/* ---- looking up ---- */

MlcLink *
mlc_link_find(MlcRule *rule, const char *key, uint32 keylen)
{
	return mlc_link_node(find(mlc_link_rule_server(rule)), key, keylen);
}

MlcLink *
mlc_link_default(void)
{
	return find(mlc_link_default_server());
}

List *
mlc_link_all(int nservers, char **servers)
{
	List	   *all = NIL;
	ListCell   *lc;

	if (nservers == 0)
		foreach(lc, list_copy(know_all()))
			all = lappend(all, find(lfirst_oid(lc)));
	for (int i = 0; i < nservers; i++)
	{
		Oid			serverid = get_foreign_server_oid(servers[i], true);

		if (list_member_oid(know_all(), serverid))
			all = lappend(all, find(serverid));
	}
	return all;
}

/* ---- the circuit breaker ---- */

/* Goes on with the connection that an earlier try left half made, if any. */
static MlcConnOpening
try_connecting(MlcLink *link, TimestampTz start)
{
	int64		took;

	if (mlc_link_is_used(link))
	{
		MlcConnOpening opening = mlc_conn_open_nowait(link->conn);

		if (opening == MLC_CONN_OPENED)
			return opening;
		if (opening == MLC_CONN_FAILED)
			mlc_link_moved(link);	/* it may have been replaced */
	}
	if (start < link->wary_until)
		return mlc_conn_open_within(link->conn, link->patience);
	mlc_conn_close(link->conn);
	if (mlc_conn_open(link->conn))
		return MLC_CONN_OPENED;
	took = TimestampDifferenceMilliseconds(start, GetCurrentTimestamp());

	/* A refusal is an answer, however long it took. */
	if (took >= FIRST_PAUSE && mlc_conn_sqlstate(link->conn) !=
		ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION)
	{
		link->patience = Max(took / COST_FACTOR, FIRST_PAUSE);
		link->wary_until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(),
													   took * COST_FACTOR);
	}
	return MLC_CONN_FAILED;
}

static bool
open_link(MlcLink *link, bool despite_pause)
{
	TimestampTz start;
	MlcConnOpening opening;

	if (likely(mlc_conn_is_open(link->conn)))
	{
		if (likely(mlc_conn_is_current(link->conn)))
			return true;
		mlc_conn_close(link->conn);
	}
	if (mlc_link_is_whole(link))
		return false;			/* nobody told us the master */
	if (link->cluster && link->cluster->whole->cluster == NULL)
		return false;			/* of what is no cluster any more */
	start = GetCurrentTimestamp();
	if (start < link->retry_at && !despite_pause)
		return false;
	link->no_look = false;
	opening = try_connecting(link, start);
	if (opening == MLC_CONN_OPENED && !mlc_conn_is_current(link->conn))
	{
		/* The master was replaced while this was half made. */
		mlc_conn_close(link->conn);
		opening = try_connecting(link, start);
	}
	if (opening == MLC_CONN_FAILED)
	{
		mlc_link_fail(link);
		link->unreached = true;
	}
	mlc_refusal_connected(mlc_link_whole(link)->label, link->label, link->error_kind,
						  opening == MLC_CONN_OPENED ? NULL : mlc_link_error(link));
	return opening == MLC_CONN_OPENED;
}

bool
mlc_link_open(MlcLink *link)
{
	return open_link(link, false);
}

bool
mlc_link_insist(MlcLink *link)
{
	return open_link(link, link->unreached || link->pause <= FIRST_PAUSE);
}

bool
mlc_link_insist_within(MlcLink *link, int patience)
{
	if (patience < mlc_link_whole(link)->timeout && !mlc_conn_is_open(link->conn))
	{
		link->patience = patience;
		link->wary_until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), patience);
	}
	return mlc_link_insist(link);
}

MlcReply *
mlc_link_reply_within(MlcLink *link, int patience)
{
	int64		start;

	if (patience >= mlc_link_whole(link)->timeout)
		return mlc_conn_reply(link->conn);
	start = mlc_clock_us();
	while (mlc_conn_push(link->conn) && !mlc_conn_ready(link->conn))
	{
		int			left = patience - mlc_clock_ms_since(start);

		if (left <= 0 || !mlc_conn_wait_for(link->conn, left))
			return NULL;
	}
	return mlc_conn_reply(link->conn);
}

void
mlc_link_expect_silence(MlcLink *link)
{
	TimestampTz now = GetCurrentTimestamp();

	if (now < link->wary_until || !mlc_delivery_is_unreachable(link->serverid))
		return;

	/* A call over an old connection would wait for its whole timeout. */
	mlc_conn_close(link->conn);
	link->patience = FIRST_PAUSE;
	link->wary_until = TimestampTzPlusMilliseconds(now, EXPECTED_SILENCE);
}

bool
mlc_link_is_used(MlcLink *link)
{
	return mlc_conn_is_open(link->conn) || mlc_conn_awaits(link->conn) != 0;
}

MlcReply *
mlc_link_call(MlcLink *link, MlcCommand *cmd)
{
	for (bool again = mlc_link_is_used(link); mlc_link_insist(link); again = false)
	{
		MlcReply   *reply = mlc_command_call(cmd, link->conn);

		/* A demoted master answers, and ends the connection by that. */
		if (reply && (mlc_conn_is_open(link->conn) || !again))
		{
			mlc_link_good(link);
			return reply;
		}
		if (!again)
		{
			mlc_link_fail(link);
			break;
		}
		mlc_conn_close(link->conn);
	}
	return NULL;
}

bool
mlc_link_send_whole(MlcLink *link)
{
	if (mlc_conn_send(link->conn) && mlc_conn_unsent(link->conn) == 0)
		return true;

	/* half a command would wait for whoever uses the connection next */
	mlc_conn_close(link->conn);
	return false;
}

const char *
mlc_link_error(MlcLink *link)
{
	return link->failure[0] != '\0' ? link->failure :
		mlc_link_is_whole(link) ? "no master of the cluster has the slot" :
		"Redis is out of reach";
}

int
mlc_link_sqlstate(MlcLink *link)
{
	return link->sqlstate != 0 ? link->sqlstate : ERRCODE_CONNECTION_FAILURE;
}

void
mlc_link_fail(MlcLink *link)
{
	if (mlc_conn_error(link->conn)[0] != '\0')
	{
		strlcpy(link->failure, mlc_conn_error(link->conn), sizeof(link->failure));
		link->sqlstate = mlc_conn_sqlstate(link->conn);
		link->error_kind = mlc_conn_error_kind(link->conn);
	}
	link->unreached = false;
	mlc_conn_close(link->conn);
	mlc_link_moved(link);		/* it may have been replaced */
	link->pause = link->pause == 0 ? FIRST_PAUSE :
		Min(link->pause * 2, Max(mlc_reconnect_max, FIRST_PAUSE));
	link->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(),
												 link->pause);
}

void
mlc_link_good(MlcLink *link)
{
	link->pause = link->sqlstate = 0;
	link->error_kind = MLC_REDIS_NO_ERROR;
	link->retry_at = link->wary_until = 0;
	link->failure[0] = '\0';
}

bool
mlc_link_drain(MlcLink *link)
{
	if (mlc_conn_awaits(link->conn) != 0)
		return false;			/* these are the replies to a login */
	while (mlc_conn_pending(link->conn) > 0)
		if (mlc_conn_reply(link->conn) == NULL)
			return false;
	return true;
}
