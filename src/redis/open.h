/*-------------------------------------------------------------------------
 *
 * redis/open.h
 *	  Opens a connection, with or without waiting.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_OPEN_H
#define MLC_REDIS_OPEN_H

#include "redis/conn.h"

/*
 * Connects, authenticates, selects.  False on failure.  Already open: true.
 * With Sentinel it asks first who is the master, and whether that one agrees.
 */
extern bool mlc_conn_open(MlcConn *conn);

/*
 * The same without waiting: begins to open, or goes on.  While it is OPENING
 * call again when the socket has one of the events that it awaits
 * (WL_SOCKET_...), and once in a while, for the timeouts.
 */
extern MlcConnOpening mlc_conn_open_nowait(MlcConn *conn);
extern uint32 mlc_conn_awaits(MlcConn *conn);

/*
 * The same, but waits until the server has been silent for patience ms.  That
 * time is counted across calls, so a later call may return OPENING at once.
 */
extern MlcConnOpening mlc_conn_open_within(MlcConn *conn, int patience);

#endif							/* MLC_REDIS_OPEN_H */
