/*-------------------------------------------------------------------------
 *
 * delivery/cluster/place.h
 *	  Where the state of a master of a Redis Cluster lies.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_PLACE_H
#define MLC_CLUSTER_PLACE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/*
 * Tells the function library in which hash slot the state is, or is to be.  *replaced:
 * the old state has left with its hash slot, and a new one goes on where it stood.
 */
extern bool mlc_place_state(MlcTarget *target, bool *replaced);

/*
 * Queues the removal of states that have come to an armed master with their hash slots.
 * Its replica might go by such a state after a promotion, and be purged.
 */
extern void mlc_place_tidy(MlcTarget *target);

/* Only tells it of a state that exists, if it has forgotten that. */
extern bool mlc_place_recall(MlcTarget *target);

/* Queues a question that fails the target if its state is gone, as after FLUSHALL. */
extern void mlc_place_check(MlcTarget *target);

#endif							/* MLC_CLUSTER_PLACE_H */
