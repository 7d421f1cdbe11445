/*-------------------------------------------------------------------------
 *
 * session/refusal.h
 *	  What fails for sessions on a server that still serves the relay.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SESSION_REFUSAL_H
#define MLC_SESSION_REFUSAL_H

#include "postgres.h"

#include "shm/segment.h"
#include "shm/trouble.h"

/*
 * The name of a server in findings, in the current context.  node is
 * "host:port" for a master of a cluster, and otherwise empty.
 */
extern char *mlc_refusal_label(const char *server, const char *node);

/* These record how an attempt has ended; a NULL error means well. */
extern void mlc_refusal_connected(const char *server, const char *label,
								  MlcRedisError kind, const char *error);
extern void mlc_refusal_quarantined(const char *label, int32 rule,
									const char *error);

/* The line to type for the error of a connection, or NULL if none is known. */
extern char *mlc_refusal_hint(const char *server, MlcRedisError kind);

/*
 * Is this one of the above that the relay's own view has overtaken, so that it
 * should not be shown?  In a transaction.
 */
extern bool mlc_refusal_is_outdated(const MlcTrouble *trouble);

/*
 * The latest failure that still counts on a server, or NULL.  A node that is
 * not NULL restricts it to that master.  In a transaction.
 */
extern MlcTrouble *mlc_refusal_find(Oid serverid, const char *node);

#endif							/* MLC_SESSION_REFUSAL_H */
