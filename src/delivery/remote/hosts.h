/*-------------------------------------------------------------------------
 *
 * delivery/remote/hosts.h
 *	  The list of hosts in a connection of libpq.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REMOTE_HOSTS_H
#define MLC_REMOTE_HOSTS_H

#include "postgres.h"

#include <libpq-fe.h>

typedef struct MlcHosts
{
	int			count;
	int64		timeout;		/* connect_timeout in ms, or 0 */
} MlcHosts;

extern MlcHosts mlc_hosts_of(PGconn *pg);

/* Ends an attempt to connect, and starts one whose list has the first host last. */
extern PGconn *mlc_hosts_start_with_next(PGconn *pg);

#endif							/* MLC_REMOTE_HOSTS_H */
