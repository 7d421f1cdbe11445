/*-------------------------------------------------------------------------
 *
 * delivery/cluster/detour.h
 *	  Keys of a Redis Cluster that were not where the map says.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_DETOUR_H
#define MLC_CLUSTER_DETOUR_H

#include "postgres.h"

#include "delivery/cluster/map.h"
#include "delivery/deliver/bulk.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/plan.h"

/*
 * These note what a master did not have: the key of an event in flight, an array of
 * keys to remove, or the indexes in an array of hash tags.  The master must not be set
 * aside, for its batch is over then, and will be sent again anyway.
 */
extern void mlc_detour_add_event(MlcTarget *target, MlcBatchEvent *event);
extern void mlc_detour_add_keys(MlcTarget *target, const MlcReply *keys);
extern void mlc_detour_add_indexes(MlcTarget *target, const MlcBulk *bulk, const MlcReply *tags);

/* The same for an event of the stream.  False: the redirection names no node. */
extern bool mlc_detour_add_streamed(MlcTarget *target, MlcParcel *parcel, const MlcReply *redirection);

/* Appends those events where the stream is now, or fails their master.  Waits. */
extern void mlc_detour_stream(MlcGroup *group);

/*
 * Returns the group's side connection, pointed at the node that a redirection names, or NULL
 * if it names none.  That node need not be in the map.  The caller opens the connection.
 */
extern MlcConn *mlc_detour_follow(MlcTarget *from, const MlcReply *redirection);
extern void mlc_detour_hang_up(MlcGroup *group);

/* As mlc_pipeline_ask() and mlc_target_call(), but they reach keys that the master is receiving, too. */
extern void mlc_detour_ask(MlcTarget *target, MlcCall *call, MlcReader reader, void *arg);
extern MlcReply *mlc_detour_call(MlcTarget *target, MlcCall *call);

/* Removes what one index leads to at this master, and notes what is there only in part. */
extern bool mlc_detour_untag(MlcTarget *target, const MlcBulk *bulk, const char *tag);

/* For a purge: removes the keys that were noted from all masters.  Waits. */
extern void mlc_detour_remove(MlcGroup *group);

/* Delivers all that was noted, once all replies are in.  False: the batch must come again. */
extern bool mlc_detour_deliver(MlcGroup *group);

#endif							/* MLC_CLUSTER_DETOUR_H */
