/*-------------------------------------------------------------------------
 *
 * delivery/cluster/slotless.h
 *	  Asks the nodes of a Redis Cluster that are no targets, without waiting for them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_SLOTLESS_H
#define MLC_CLUSTER_SLOTLESS_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* Begins to ask these nodes (MlcNamedNode), and forgets all others. */
extern void mlc_slotless_ask(MlcGroup *group, List *nodes);

/* Goes on as far as it can.  False: a node that is worth waiting for has yet to answer or fail. */
extern bool mlc_slotless_poll(MlcGroup *group);

/* The answers (MlcNodeStatus) of the nodes that were named with an id.  They are good until the next question. */
extern List *mlc_slotless_answers(const MlcGroup *group);

/* The answer of the node at this address, or NULL. */
extern const MlcNodeStatus *mlc_slotless_answer(const MlcGroup *group, const MlcNode *address);

#endif							/* MLC_CLUSTER_SLOTLESS_H */
