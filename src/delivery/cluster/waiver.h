/*-------------------------------------------------------------------------
 *
 * delivery/cluster/waiver.h
 *	  Which masters of a Redis Cluster are told of a batch.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_WAIVER_H
#define MLC_CLUSTER_WAIVER_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "delivery/deliver/target.h"

/* Queues the publications that go before a batch, and sends those that must be waited for. */
extern void mlc_waiver_announce(List *masters, MlcBatch *batch);

/* May other masters get commands before this one has been told of them? */
extern bool mlc_waiver_stands(const MlcTarget *target);

/* The highest version that a key of this live master may have been sent, here or elsewhere. */
extern MlcVersion mlc_waiver_applying(const MlcTarget *target);

/* Once a second: ends the waivers if batches have become rare. */
extern void mlc_waiver_tick(List *masters);

#endif							/* MLC_CLUSTER_WAIVER_H */
