/*-------------------------------------------------------------------------
 *
 * delivery/deliver/sibling.h
 *	  Two servers of one database that have one namespace in one Redis.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SIBLING_H
#define MLC_DELIVER_SIBLING_H

#include "postgres.h"

#include "delivery/decode/rulebook.h"
#include "delivery/deliver/target.h"

/* The server that has the namespace, as the other one knows it. */
typedef struct MlcSibling
{
	Oid			serverid;
	char	   *detail;			/* for health() */
	char	   *advice;
} MlcSibling;

/*
 * As mlc_server_find(), but under its private namespace if it has one.  Then *sibling is
 * set, and otherwise NULL.
 */
extern MlcServer *mlc_sibling_find_server(Oid serverid, MlcSibling **sibling);

/* Gives the server a private namespace, from the relay's next turn on.  False: it cannot. */
extern bool mlc_sibling_yield(const MlcServer *server, Oid sibling);

/* Keeps telling health() of a private namespace. */
extern void mlc_sibling_report(const MlcTarget *target);

#endif							/* MLC_DELIVER_SIBLING_H */
