/*-------------------------------------------------------------------------
 *
 * redis/cluster.c
 *	  Redis Cluster: slots, the map of masters, redirections.
 *
 * A key's slot is CRC16 (XMODEM) modulo 16384 of what stands between its first
 * "{" and the next "}", if anything does, else of the whole key (Redis Cluster
 * Specification, "Hash tags").  A map is what one node believes; it may be
 * old, and then a node answers with a redirection instead of serving.
 *
 * A script's keys are not looked at by Redis where they are handed over as
 * arguments, so it fails inside, with a text of its own, when a key is not
 * there: that is a redirection, too.
 *
 * Locks: none.  Must not: throw for trouble with the network.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "base/utf8.h"
#include "miscadmin.h"
#include "redis/calls.h"
#include "redis/cluster.h"
#include "redis/members.h"
#include "redis/open.h"
#include "shm/trouble.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

/* ---------- slots ---------- */

static uint32
crc16(uint32 before, const char *data, size_t len)
{
	static uint16 table[256];
	static bool made = false;
	uint16		crc = before;

	if (!made)
	{
		for (int byte = 0; byte < 256; byte++)
		{
			uint16		value = byte << 8;

			for (int bit = 0; bit < 8; bit++)
				value = (value & 0x8000) ? (value << 1) ^ 0x1021 : value << 1;
			table[byte] = value;
		}
		made = true;
	}
	for (size_t i = 0; i < len; i++)
		crc = (crc << 8) ^ table[(crc >> 8) ^ (uint8) data[i]];
	return crc;
}

int
mlc_cluster_slot(const char *key, size_t len)
{
	const char *open = memchr(key, '{', len);

	if (open)
	{
		const char *close = memchr(open + 1, '}', key + len - open - 1);

		if (close && close > open + 1)
			return mlc_utf8_fold(crc16, 0, open + 1, close - open - 1) % MLC_SLOTS;
	}
	return mlc_utf8_fold(crc16, 0, key, len) % MLC_SLOTS;
}

uint32
mlc_cluster_tag(int slot)
{
	static uint32 *tags = NULL;

	if (tags == NULL)
	{
		uint32	   *made = MemoryContextAllocZero(TopMemoryContext,
												  sizeof(uint32) * MLC_SLOTS);
		int			missing = MLC_SLOTS;

		/* a backend does this once, so it should take no time */
		for (uint32 number = 1; missing > 0; number++)
		{
			char		text[16];
			int			its = crc16(0, text, pg_ultoa_n(number, text)) % MLC_SLOTS;

			if (made[its] != 0)
				continue;
			made[its] = number;
			missing--;
		}
		tags = made;
	}
	return tags[slot];
}

/* ---------- the map ---------- */

/* The place of a node in the map, which it gets if it has none; -1: no room. */
static int
find_node(MlcClusterMap *map, MlcReply *node, const char *asked)
{
	MlcNode    *found;
	const char *host;
	int			port;

	if (node->type != MLC_REPLY_ARRAY || node->nelements < 2 ||
		node->elements[1]->type != MLC_REPLY_INTEGER)
		return -1;
	host = mlc_members_host(node, asked);
	port = node->elements[1]->integer;
	for (int i = 0; i < map->nnodes; i++)
		if (map->nodes[i].port == port && strcmp(map->nodes[i].host, host) == 0)
			return i;
	if (map->nnodes == MLC_MAX_NODES)
		return -1;
	found = &map->nodes[map->nnodes];
	found->host = pstrdup(host);
	found->port = port;
	found->nslots = 0;
	return map->nnodes++;
}

/* An element of CLUSTER SLOTS: first, last, master, replicas... */
static bool
take_range(MlcClusterMap *map, MlcReply *range, const char *asked)
{
	int			node;

	if (!mlc_call_fits(range, "[ii[") || range->elements[0]->integer < 0 ||
		range->elements[1]->integer >= MLC_SLOTS)
		return false;
	node = find_node(map, range->elements[2], asked);
	if (node < 0)
		return false;
	for (int64 slot = range->elements[0]->integer;
		 slot <= range->elements[1]->integer; slot++)
	{
		map->owner[slot] = node;
		map->nodes[node].nslots++;
	}
	return true;
}

static MlcClusterMap *
ask_for_map(const MlcRedisOptions *options, MlcConn *conn, char **error, MlcRedisError *kind)
{
	MlcReply   *reply = mlc_conn_open(conn) ? mlc_command_simple(conn, "CLUSTER", "SLOTS", NULL) : NULL;

	*kind = mlc_conn_error_kind(conn);
	if (reply)
		return mlc_cluster_read(options, conn, reply, error, kind);
	*error = pstrdup(mlc_conn_error(conn));
	return NULL;
}

MlcClusterMap *
mlc_cluster_read(const MlcRedisOptions *options, MlcConn *conn, MlcReply *reply, char **error, MlcRedisError *kind)
{
	const char *asked = mlc_conn_host(conn);
	MlcClusterMap *map;

	*error = NULL;
	if (reply->error == MLC_REDIS_NO_CLUSTER)
	{
		*error = pstrdup("It does not run in cluster mode.");
		return NULL;
	}
	if (reply->type != MLC_REPLY_ARRAY)
	{
		*error = psprintf("CLUSTER SLOTS: %s", reply->type == MLC_REPLY_ERROR ?
						  reply->str : "unexpected reply");
		return NULL;
	}

	map = palloc0(sizeof(MlcClusterMap));
	memset(map->owner, MLC_NO_NODE, sizeof(map->owner));
	for (size_t i = 0; i < reply->nelements; i++)
		if (!take_range(map, reply->elements[i], asked))
		{
			*error = map->nnodes == MLC_MAX_NODES ?
				psprintf("The cluster has more than %d masters.", MLC_MAX_NODES) :
				pstrdup("CLUSTER SLOTS: unexpected reply");
			return NULL;
		}
	if (map->nnodes == 0)
	{
		*error = pstrdup("No node of the cluster has slots.");
		return NULL;
	}
	map->members = mlc_members_read(reply, asked);
	*error = mlc_members_refuse(mlc_members_known(options->members_key), map->members, asked, mlc_conn_port(conn));
	if (*error == NULL)
		return map;
	*kind = MLC_REDIS_OTHER_CLUSTER;
	return NULL;
}

void
mlc_cluster_adopt(const MlcRedisOptions *options, const MlcClusterMap *map)
{
	mlc_members_store(options->members_key, map->members);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_OTHER_CLUSTER, NULL);
}

bool
mlc_cluster_is_one(MlcConn *conn)
{
	MlcReply   *reply = mlc_command_simple(conn, "INFO", "cluster", NULL);

	return reply && reply->type == MLC_REPLY_STRING &&
		strstr(reply->str, "cluster_enabled:1") != NULL;
}

/* HELLO tells the mode whatever the ACL. */
bool
mlc_cluster_has_others(MlcConn *conn)
{
	MlcReply   *hello = mlc_command_simple(conn, "HELLO", NULL);
	const char *mode = hello ? mlc_reply_field(hello, "mode") : NULL;
	MlcReply   *info;

	if (mode == NULL || strcmp(mode, "cluster") != 0)
		return false;
	info = mlc_command_simple(conn, "CLUSTER", "INFO", NULL);
	return info == NULL || info->type != MLC_REPLY_STRING || strstr(info->str, "cluster_size:1\r") == NULL;
}

void
mlc_cluster_options(const MlcRedisOptions *options, const MlcNode *node,
					MlcRedisOptions *result)
{
	*result = *options;
	result->host = node->host;
	result->port = node->port;
	result->path = NULL;
	result->nseeds = 0;
}

bool
mlc_cluster_same_node(const MlcNode *a, const MlcNode *b)
{
	return a->port == b->port && strcmp(a->host, b->host) == 0;
}

bool
mlc_cluster_is_among(const MlcNode *node, List *addresses)
{
	foreach_ptr(MlcSeed, address, addresses)
	{
		if (address->port == node->port && strcmp(address->host, node->host) == 0)
			return true;
	}
	return false;
}

MlcClusterMap *
mlc_cluster_ask_node(const MlcRedisOptions *options, const MlcNode *node,
					 char **error, MlcRedisError *kind)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext,
												  "mlcache cluster",
												  ALLOCSET_SMALL_SIZES);
	MlcRedisOptions its;
	MlcClusterMap *map;

	mlc_cluster_options(options, node, &its);

	/* The map shows whose node it is, so the login need not ask. */
	its.members_key = 0;
	map = ask_for_map(options, mlc_conn_create(context, &its), error, kind);
	MemoryContextDelete(context);
	return map;
}

/* A search for a node that gives its map. */
typedef struct MapSearch
{
	const MlcRedisOptions *options;
	List	   *asked;			/* of MlcSeed */
	MlcClusterMap *map;
	char	   *error;
	MlcRedisError kind;
} MapSearch;

static void
try_address(MapSearch *search, char *host, int port)
{
	MlcNode		node = {host, port, 0};
	MlcSeed    *address;
	char	   *error;
	MlcRedisError kind;

	if (search->map || mlc_cluster_is_among(&node, search->asked))
		return;
	address = palloc(sizeof(MlcSeed));
	address->host = host;
	address->port = port;
	search->asked = lappend(search->asked, address);
	search->map = mlc_cluster_ask_node(search->options, &node, &error, &kind);

	/* Another cluster tells more than a node that is down. */
	if (search->map || search->kind != MLC_REDIS_OTHER_CLUSTER)
	{
		search->error = error;
		search->kind = kind;
	}
}

MlcClusterMap *
mlc_cluster_ask(const MlcRedisOptions *options, MlcConn *conn,
				MlcClusterMap *old, char **error, MlcRedisError *kind)
{
	MapSearch	search = {.options = options};
	const char *known;

	if (conn && mlc_conn_is_open(conn))
		search.map = ask_for_map(options, conn, &search.error, &search.kind);
	for (int i = 0; old && i < old->nnodes; i++)
		try_address(&search, old->nodes[i].host, old->nodes[i].port);
	for (int i = 0; i < options->nseeds; i++)
		try_address(&search, options->seeds[i].host, options->seeds[i].port);

	/* Nobody may take that cluster for ours made anew while ours is there. */
	known = search.kind == MLC_REDIS_OTHER_CLUSTER ? mlc_members_known(options->members_key) : NULL;
	if (known)
	{
		foreach_ptr(MlcSeed, member, mlc_members_addresses(known))
			try_address(&search, member->host, member->port);
		if (search.map)
			search.map->url_leads_elsewhere = true;
	}
	*error = search.error;
	if (kind)
		*kind = search.kind;
	return search.map;
}

/* ---------- redirections ---------- */

bool
mlc_cluster_is_redirect(const MlcReply *reply)
{
	return reply->error == MLC_REDIS_MOVED || reply->error == MLC_REDIS_ASK ||
		reply->error == MLC_REDIS_TRYAGAIN || reply->error == MLC_REDIS_SCRIPT_NOT_LOCAL;
}

bool
mlc_cluster_has_moved(const MlcReply *reply)
{
	return reply->error == MLC_REDIS_MOVED || reply->error == MLC_REDIS_CLUSTERDOWN ||
		reply->error == MLC_REDIS_SCRIPT_CLUSTERDOWN;
}
