/*-------------------------------------------------------------------------
 *
 * delivery/cluster/settled.h
 *	  Whether all keys of a Redis Cluster are where the map says, and have stayed there.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_SETTLED_H
#define MLC_CLUSTER_SETTLED_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/*
 * Queues the question on all masters, which must be reached.  group->is_settled has their answer.
 * If that was true before and moves are counted, it stays so only if nothing has moved since.
 */
extern void mlc_settled_ask(MlcGroup *group);

/* The same question to one idle master: is each of its hash slots wholly there?  Waits. */
extern bool mlc_settled_has_all(MlcTarget *target);

/* Have all masters told the last survey their count of moves? */
extern bool mlc_settled_is_counted(const MlcGroup *group);

/* Sends what has been queued in the background, and notes that its answers are due. */
extern void mlc_settled_push(MlcTarget *target);

/* Are all masters reached, and have they answered that? */
extern bool mlc_settled_all_answered(MlcGroup *group);

#endif							/* MLC_CLUSTER_SETTLED_H */
