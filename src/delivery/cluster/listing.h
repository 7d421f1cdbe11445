/*-------------------------------------------------------------------------
 *
 * delivery/cluster/listing.h
 *	  Whether the masters' listings name all indexes of a Redis Cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_LISTING_H
#define MLC_CLUSTER_LISTING_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* The token of the listings that a batch may go by, in the current context; NULL: none. */
extern char *mlc_listing_token(MlcGroup *group);

/* First thing on a new connection.  Waits.  False: the target has failed. */
extern bool mlc_listing_connect(MlcTarget *target);

/* Queues the next step of making new listings.  False: none is due, or answers are. */
extern bool mlc_listing_step(MlcGroup *group);

/* Before a batch with so many tags: takes more steps, if there are no listings.  Waits. */
extern void mlc_listing_hurry(MlcGroup *group, int ntags);

#endif							/* MLC_CLUSTER_LISTING_H */
