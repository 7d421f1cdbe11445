/*-------------------------------------------------------------------------
 *
 * redis/cluster.h
 *	  Redis Cluster: which slot a key is in, and which master has the slot.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CLUSTER_H
#define MLC_REDIS_CLUSTER_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/conn.h"

#define MLC_SLOTS 16384
#define MLC_MAX_NODES 32		/* masters a cluster */
#define MLC_NO_NODE 0xff

typedef struct MlcNode
{
	char	   *host;
	int			port;
	int			nslots;
} MlcNode;

/* What one node of a cluster says of all its masters that have slots. */
typedef struct MlcClusterMap
{
	int			nnodes;
	MlcNode		nodes[MLC_MAX_NODES];
	uint8		owner[MLC_SLOTS];	/* index of a node, or MLC_NO_NODE */
	char	   *members;		/* as in redis/members.h */
	bool		url_leads_elsewhere;	/* only a known node gave it */
} MlcClusterMap;

/* The slot of a key: CRC16 of its hash tag, or of the whole of it. */
extern int	mlc_cluster_slot(const char *key, size_t len);

/* A number whose decimal digits, as a key or a hash tag, lie in the slot. */
extern uint32 mlc_cluster_tag(int slot);

/*
 * Asks a node for the map, over a connection made for this one question.  NULL with
 * *error and *kind when it does not answer, is in no cluster or another than the known one, or
 * has more masters than we can name.  All is in the current context.  Never throws for trouble with the network.
 */
extern MlcClusterMap *mlc_cluster_ask_node(const MlcRedisOptions *options,
										   const MlcNode *node, char **error, MlcRedisError *kind);

/* The same from the answer to CLUSTER SLOTS that came over a connection.  *kind is set only for another cluster. */
extern MlcClusterMap *mlc_cluster_read(const MlcRedisOptions *options, MlcConn *conn, MlcReply *reply,
									   char **error, MlcRedisError *kind);

/* Makes the cluster of this map the known one, in place of another. */
extern void mlc_cluster_adopt(const MlcRedisOptions *options, const MlcClusterMap *map);

/* Does the server run in cluster mode?  False where it does not say. */
extern bool mlc_cluster_is_one(MlcConn *conn);

/* Is it a node of a cluster that has, or may have, several masters with hash slots? */
extern bool mlc_cluster_has_others(MlcConn *conn);

/*
 * The same, from the first that answers of these: a connection (NULL: none),
 * or else new ones to nodes of an older map (NULL: none) or to the seeds.  If one of them
 * belongs to another cluster, all known nodes are tried too.  kind may be NULL.
 */
extern MlcClusterMap *mlc_cluster_ask(const MlcRedisOptions *options, MlcConn *conn,
									  MlcClusterMap *old, char **error, MlcRedisError *kind);

/* The options of a connection to a node: strings are shared. */
extern void mlc_cluster_options(const MlcRedisOptions *options,
								const MlcNode *node, MlcRedisOptions *result);

/* Is it that the key is elsewhere, or on its way?  See redis/cluster.c. */
extern bool mlc_cluster_is_redirect(const MlcReply *reply);

/*
 * May another node have the key for good?  A node that was deleted from its
 * cluster does not redirect, but says that the cluster is down.
 */
extern bool mlc_cluster_has_moved(const MlcReply *reply);

/* The same place? */
extern bool mlc_cluster_same_node(const MlcNode *a, const MlcNode *b);

/* Is it at one of these addresses (MlcSeed)? */
extern bool mlc_cluster_is_among(const MlcNode *node, List *addresses);

#endif							/* MLC_REDIS_CLUSTER_H */
