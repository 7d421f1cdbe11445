/*-------------------------------------------------------------------------
 *
 * redis/connect.h
 *	  Connects to the address in a connection's options, and logs in.  For this room only.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_CONNECT_H
#define MLC_REDIS_CONNECT_H

#include "redis/conn.h"

/* Neither waits.  They return false on failure, and the caller closes the connection. */
extern bool mlc_connect_begin(MlcConn *conn);
extern bool mlc_connect_go_on(MlcConn *conn);

/* The ms that the present phase may take. */
extern int	mlc_connect_timeout(MlcConn *conn);

/* Lets the connection open while Redis loads its data, when it answers little but INFO. */
extern void mlc_connect_allow_loading(MlcConn *conn);

#endif							/* MLC_REDIS_CONNECT_H */
