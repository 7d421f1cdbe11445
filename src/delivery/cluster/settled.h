/*-------------------------------------------------------------------------
 *
 * delivery/cluster/settled.h
 *	  Whether all keys of a Redis Cluster are where the map says.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_SETTLED_H
#define MLC_CLUSTER_SETTLED_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* Queues the question on all masters, which must be reached.  group->is_settled has their answer. */
extern void mlc_settled_ask(MlcGroup *group);

/* Sends what has been queued in the background, and notes that its answers are due. */
extern void mlc_settled_push(MlcTarget *target);

/* Are all masters reached, and have they answered that? */
extern bool mlc_settled_all_answered(MlcGroup *group);

#endif							/* MLC_CLUSTER_SETTLED_H */
