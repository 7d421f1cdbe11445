/*-------------------------------------------------------------------------
 *
 * delivery/cluster/master.h
 *	  The dialect of a master of a Redis Cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_MASTER_H
#define MLC_CLUSTER_MASTER_H

#include "postgres.h"

#include "delivery/deliver/dialect.h"

extern const MlcDialect mlc_master_dialect;

#endif							/* MLC_CLUSTER_MASTER_H */
