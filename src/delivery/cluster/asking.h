/*-------------------------------------------------------------------------
 *
 * delivery/cluster/asking.h
 *	  Calls that also reach the keys which a master is receiving.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_ASKING_H
#define MLC_CLUSTER_ASKING_H

#include "postgres.h"

#include "delivery/deliver/pipeline.h"

/* Sends ASKING, for the next command, and waits.  False: the target has failed. */
extern bool mlc_asking_send(MlcTarget *target);

/* As mlc_pipeline_ask() and mlc_target_call(), behind ASKING. */
extern void mlc_asking_ask(MlcTarget *target, MlcCall *call, MlcReader reader, void *arg);
extern MlcReply *mlc_asking_call(MlcTarget *target, MlcCall *call);

#endif							/* MLC_CLUSTER_ASKING_H */
