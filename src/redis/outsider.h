/*-------------------------------------------------------------------------
 *
 * redis/outsider.h
 *	  Redirections to a master of a Redis Cluster that may be in no map yet.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_OUTSIDER_H
#define MLC_REDIS_OUTSIDER_H

#include "postgres.h"

#include "nodes/bitmapset.h"
#include "nodes/pg_list.h"
#include "redis/cluster.h"

/* A hash slot that is on its way to such a master. */
typedef struct MlcOutsideMove
{
	int			hash_slot;
	MlcNode    *to;
} MlcOutsideMove;

/* The node that a redirection over this connection names, or NULL.  One that is in no map has no slots. */
extern MlcNode *mlc_outsider_redirected_to(const MlcClusterMap *map, MlcConn *from, const MlcReply *reply);

/* Asks a node of the map which of these slots it is giving to an outsider.  False: the connection has failed. */
extern bool mlc_outsider_find_moves(const MlcClusterMap *map, int node, MlcConn *conn, const Bitmapset *slots, List **moves);

/*
 * Removes the members of all tags whose indexes have arrived, and adds those to *keys that may still
 * be with the giver.  False: the outsider does not answer, or refuses.
 */
extern bool mlc_outsider_untag(const MlcRedisOptions *options, const char *ns, const MlcOutsideMove *move, List **keys);

#endif							/* MLC_REDIS_OUTSIDER_H */
