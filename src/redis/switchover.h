/*-------------------------------------------------------------------------
 *
 * redis/switchover.h
 *	  Hears from Sentinel that a master which still answers has been replaced.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_SWITCHOVER_H
#define MLC_REDIS_SWITCHOVER_H

#include "redis/conn.h"

/*
 * Brings mlc_conn_is_current() up to date with what Sentinel has announced.  Waits for
 * a sentinel only at the first call and after an announcement.  Does nothing for a connection
 * that is closed or has no Sentinel, and never throws for trouble with the network.
 */
extern void mlc_switchover_check(MlcConn *conn);

#endif							/* MLC_REDIS_SWITCHOVER_H */
