/*-------------------------------------------------------------------------
 *
 * delivery/cluster/detour.h
 *	  Keys of a Redis Cluster that are on their way to another master.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_DETOUR_H
#define MLC_CLUSTER_DETOUR_H

#include "postgres.h"

#include "delivery/cluster/map.h"
#include "delivery/deliver/plan.h"

/* Notes an event of the stream that was refused.  False: the redirection names no node. */
extern bool mlc_detour_add_streamed(MlcTarget *target, MlcParcel *parcel, const MlcReply *redirection);

/* A master that connects has no record of such events, so a gap may be owed.  Waits.  False: it has failed. */
extern bool mlc_detour_check_stream(MlcMaster *master);

/* Appends those events where the stream is now, or fails their master.  Waits. */
extern void mlc_detour_stream(MlcGroup *group);

/* Closes the connection over which they went. */
extern void mlc_detour_hang_up(MlcGroup *group);

/* For a purge: removes the keys that were noted from all masters.  Waits. */
extern void mlc_detour_remove(MlcGroup *group);

/* As MlcDialect describes it. */
extern bool mlc_detour_end_index_scan(MlcTarget *target);

/* Delivers all that was noted, once all replies are in.  False: the batch must come again. */
extern bool mlc_detour_deliver(MlcGroup *group);

#endif							/* MLC_CLUSTER_DETOUR_H */
