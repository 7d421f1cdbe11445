/*-------------------------------------------------------------------------
 *
 * redis/outsider.c
 *	  Redirections to a master of a Redis Cluster that may be in no map yet.
 *
 * A master is in no map while it receives its first hash slot, so it gets no deliveries.  Yet it may
 * have an index whose members the giver still serves.  All members of such indexes are removed,
 * whatever the tag, since a new master is purged anyway.
 *
 * Locks: none.  Must not: throw for trouble with the network.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "redis/calls_deliver.h"
#include "redis/node.h"
#include "redis/open.h"
#include "redis/outsider.h"
#include "redis/script.h"
#include "utils/memutils.h"

#define STEP 1000				/* names or members */
#define ANY_VERSION "ffffffffffffffffffffffff"

/* Where it names no host, or "?", it is another master with that port, if possible on the same host. */
MlcNode *
mlc_outsider_redirected_to(const MlcClusterMap *map, MlcConn *from, const MlcReply *reply)
{
	const char *blank = strrchr(reply->str, ' ');
	const char *colon = blank ? strrchr(blank, ':') : NULL;
	MlcNode		asked = {pstrdup(mlc_conn_host(from)), mlc_conn_port(from), 0};
	MlcNode		named = asked;
	const MlcNode *found = &named;
	bool		has_host;

	if (colon == NULL)
		return NULL;
	has_host = colon != blank + 1 && blank[1] != '?';
	if (has_host)
		named.host = pnstrdup(blank + 1, colon - blank - 1);
	named.port = (int) strtol(colon + 1, NULL, 10);
	for (int i = 0; i < map->nnodes; i++)
	{
		const MlcNode *node = &map->nodes[i];

		if (node->port != named.port || mlc_cluster_same_node(node, &asked))
			continue;
		if (mlc_cluster_same_node(node, &named) || (!has_host && found == &named))
			found = node;
	}
	return memcpy(palloc(sizeof(MlcNode)), found, sizeof(MlcNode));
}

bool
mlc_outsider_find_moves(const MlcClusterMap *map, int node, MlcConn *conn, const Bitmapset *slots, List **moves)
{
	List	   *asked = NIL;
	ListCell   *lc;

	for (int hash_slot = -1; (hash_slot = bms_next_member(slots, hash_slot)) >= 0;)
	{
		if (map->owner[hash_slot] != node)
			continue;
		mlc_call_append(conn, mlc_node_probe_call(hash_slot));
		asked = lappend_int(asked, hash_slot);
	}
	foreach(lc, asked)
	{
		MlcReply   *reply = mlc_conn_reply(conn);
		MlcOutsideMove move = {lfirst_int(lc), NULL};

		if (reply == NULL)
			return false;
		if (reply->error == MLC_REDIS_ASK)
			move.to = mlc_outsider_redirected_to(map, conn, reply);
		if (move.to && move.to->nslots == 0)
			*moves = lappend(*moves, memcpy(palloc(sizeof(move)), &move, sizeof(move)));
	}
	return true;
}

static bool
empty_index(MlcConn *conn, const char *ns, const char *hash_tag, const char *what, List **keys)
{
	MlcCursor	cursor = {0};

	while (!cursor.done)
	{
		MlcCall    *call = mlc_call_untag_slots(ns, what, ANY_VERSION, CppAsString2(STEP), 0, &cursor, hash_tag);
		MlcStepAnswer step;

		if (mlc_command_simple(conn, "ASKING", NULL) == NULL || !mlc_call_read_step(mlc_call_ask(conn, call), &cursor, &step))
			return false;
		for (size_t i = 0; i < step.keys->nelements; i++)
			*keys = lappend(*keys, pstrdup(step.keys->elements[i]->str));
	}
	return true;
}

static bool
empty_indexes(MlcConn *conn, const char *ns, int hash_slot, List **keys)
{
	char	   *hash_tag = psprintf("%u", mlc_cluster_tag(hash_slot));
	char	   *prefix = psprintf("mlc:state:{%s}tag:%s:", hash_tag, ns);
	MlcCursor	cursor = {0};

	while (!cursor.done)
	{
		MlcReply   *reply = mlc_call_ask(conn, mlc_cursor_scan(&cursor, psprintf("%s?:*", prefix), STEP));
		MlcReply   *names;

		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			return false;
		names = mlc_cursor_advance(&cursor, reply);
		for (size_t i = 0; i < names->nelements; i++)
		{
			if (!empty_index(conn, ns, hash_tag, names->elements[i]->str + strlen(prefix), keys))
				return false;
		}
	}
	return true;
}

bool
mlc_outsider_untag(const MlcRedisOptions *options, const char *ns, const MlcOutsideMove *move, List **keys)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache outsider", ALLOCSET_SMALL_SIZES);
	MlcRedisOptions its;
	MlcConn    *conn;
	char	   *error;
	bool		is_done;

	mlc_cluster_options(options, move->to, &its);
	conn = mlc_conn_create(context, &its);
	is_done = mlc_conn_open(conn) && mlc_script_ensure(conn, &error) && empty_indexes(conn, ns, move->hash_slot, keys);
	MemoryContextDelete(context);
	return is_done;
}
