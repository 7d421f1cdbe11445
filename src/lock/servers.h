/*-------------------------------------------------------------------------
 *
 * lock/servers.h
 *	  Which Redis keeps the locks of a database, and which get copies.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_SERVERS_H
#define MLC_LOCK_SERVERS_H

#include "postgres.h"

#include "session/link.h"

typedef struct MlcLockServers
{
	MlcLink    *own;			/* the lock server; NULL: there is none */
	List	   *others;			/* of MlcLink: where else programs may lock */
	const char *ns;				/* of the locks, in all of them */
	int			patience;		/* ms for an answer, if less than a server's
								 * timeout */
} MlcLockServers;

/* In the current context.  Of a cluster, the link is that of the master with the locks. */
extern MlcLockServers mlc_servers_find(void);
extern MlcLink *mlc_servers_own(void);

/* Looks the master with this namespace's locks up anew. */
extern MlcLink *mlc_servers_node(MlcLink *link, const char *ns);

/* Is the server, or each of its masters, armed or catching up?  Then it must know every new lock. */
extern bool mlc_servers_is_live(Oid serverid);

/* Of a live server, a bit for each of the relay's targets that is catching up. */
extern uint64 mlc_servers_catching_up(Oid serverid);

/*
 * Around DDL, which must not move the locks by adding or renaming a server.  The
 * second takes what the first has returned.  ERROR 42710 if two servers claim them.
 */
extern Oid	mlc_servers_before_ddl(Node *statement);
extern void mlc_servers_after_ddl(Node *statement, Oid former);

#endif							/* MLC_LOCK_SERVERS_H */
