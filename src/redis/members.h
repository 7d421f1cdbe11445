/*-------------------------------------------------------------------------
 *
 * redis/members.h
 *	  Knows a Redis Cluster by the ids of its nodes.
 *
 * "Members" are a text with a line for each master and replica: its id, host and port.  All results
 * are in the current context.  None of the functions needs a transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_MEMBERS_H
#define MLC_REDIS_MEMBERS_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/reply.h"
#include "redis/url.h"

/* The members in a reply to CLUSTER SLOTS, which the host asked has given.  Empty if it names none. */
extern char *mlc_members_read(const MlcReply *slots, const char *asked);

/* Where a node in such a reply is reached. */
extern const char *mlc_members_host(const MlcReply *node, const char *asked);

/* Do they have an id in common? */
extern bool mlc_members_overlap(const char *a, const char *b);

/* Their addresses, as MlcSeed. */
extern List *mlc_members_addresses(const char *members);

/* The name under which a server's members are stored.  It is never 0. */
extern uint64 mlc_members_key(Oid serverid, uint64 place);

/* The stored members.  NULL: there are none, or the key is 0, so any cluster will do. */
extern char *mlc_members_known(uint64 key);

/* Stores them durably, unless they are stored already.  Not during recovery. */
extern void mlc_members_store(uint64 key, const char *members);
extern void mlc_members_forget(uint64 key);

/*
 * Does the node at this address, which names these members, belong to another than the known
 * cluster?  Then this reports it to health(), and returns the error.  Otherwise NULL.
 */
extern char *mlc_members_refuse(const char *known, const char *members, const char *host, int port);

#endif							/* MLC_REDIS_MEMBERS_H */
