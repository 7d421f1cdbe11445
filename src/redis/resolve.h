/*-------------------------------------------------------------------------
 *
 * redis/resolve.h
 *	  Finds the address of a host name without blocking.  For redis/connect.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_RESOLVE_H
#define MLC_REDIS_RESOLVE_H

#include "postgres.h"

#include "redis/conn.h"
#include "redis/hosts.h"

/* Is the host an IP address, which needs no lookup? */
extern bool mlc_resolve_is_address(const char *host);

/*
 * Starts to look a name up, unless this process is doing so already.  Returns
 * a socket that becomes readable with the answer and that the caller closes,
 * or PGINVALID_SOCKET with errno set.
 */
extern pgsocket mlc_resolve_begin(const char *host);

/*
 * Tells how the lookup stands, without waiting.  With OPENED, address is set
 * (MLC_ADDRESSES_LEN bytes).  With FAILED, *error is the resolver's reason, or
 * NULL if the lookup has been under way for timeout ms.
 */
extern MlcConnOpening mlc_resolve_go_on(const char *host, int timeout,
										char *address, const char **error);

#endif							/* MLC_REDIS_RESOLVE_H */
