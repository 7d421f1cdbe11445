/*-------------------------------------------------------------------------
 *
 * delivery/cluster/rebuilt.h
 *	  Tells a Redis Cluster that was made anew from somebody else's.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_REBUILT_H
#define MLC_CLUSTER_REBUILT_H

#include "postgres.h"

#include "redis/server.h"

/*
 * For a server of which no known node answers.  If its cluster was made anew, this makes the new
 * one the known one, and returns true.  Waits.
 */
extern bool mlc_rebuilt_take_up(const MlcServer *server);

#endif							/* MLC_CLUSTER_REBUILT_H */
