/*-------------------------------------------------------------------------
 *
 * delivery/cluster/group.h
 *	  A destination that is a Redis Cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_GROUP_H
#define MLC_CLUSTER_GROUP_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

extern const MlcDestinationKind mlc_group_kind;

#endif							/* MLC_CLUSTER_GROUP_H */
