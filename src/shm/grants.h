/*-------------------------------------------------------------------------
 *
 * shm/grants.h
 *	  What sessions must know of the relay's dealings with each Redis: until when
 *	  it may serve, and until when it is certainly this database's.
 *
 * Times are milliseconds of mlc_clock_ms().
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SHM_GRANTS_H
#define MLC_SHM_GRANTS_H

#include "postgres.h"

/* One Redis process whose arming runs out.  All fields are under the lock. */
typedef struct MlcGrant
{
	Oid			dbid;
	Oid			serverid;
	uint64		node;			/* see mlc_server_node() */
	char		host[256];		/* "": it has no address of its own */
	int			port;
	int64		until;			/* it serves no longer than this */
	bool		current;		/* the relay takes it for a master */
	bool		revoked;		/* a strong commit has passed it by */
} MlcGrant;

/* From _PG_init. */
extern void mlc_grants_init(void);

/* How long a term may last by our clock, if that of Redis is slower. */
static inline int
mlc_grants_with_drift(int term)
{
	return term + term / 20;
}

/* The launcher calls it when recovery is over.  Returns the time of the first call. */
extern int64 mlc_grants_begin(void);

/* May a master still serve under a term of this length that it got before that time? */
extern bool mlc_grants_forgotten_may_serve(int term);

/* ---- for the relay ---- */

/* Calls a node current.  Returns its entry, or NULL if the table is full. */
extern MlcGrant *mlc_grants_enter(Oid serverid, uint64 node, const char *host,
								  int port);

/* The node is not current any more.  NULL stands for all of this database. */
extern void mlc_grants_depose(MlcGrant *grant);

/* Copies a deposed node of the server that may still serve, if there is one. */
extern bool mlc_grants_find_deposed(Oid serverid, MlcGrant *copy);

/* A deposed node has confirmed that it serves no more. */
extern void mlc_grants_end(const MlcGrant *copy);

/* To be called before the node is told.  False: the grant has been revoked. */
extern bool mlc_grants_prolong(MlcGrant *grant, int64 until);
extern bool mlc_grants_is_revoked(MlcGrant *grant);

/* The node is disarmed, and its arming will wait for the commits under way. */
extern void mlc_grants_restore(MlcGrant *grant);

/* ---- for strong commits ---- */

/*
 * Returns for how much longer other nodes may serve keys that were marked on
 * this one: the deposed ones, or all of them if this one is not *current.  Their
 * grants are revoked if the answer is 0, or if that is asked for.
 */
extern int64 mlc_grants_others_serve(Oid serverid, uint64 node, bool revoke,
									 bool *current);

/* ---- for everybody; these take no lock ---- */

/* Remembers until when a claim is ours.  It may be forgotten earlier. */
extern void mlc_grants_set_ours(uint64 claim, int64 until);
extern bool mlc_grants_is_ours(uint64 claim);

/*
 * The generation of a cluster's map, by the place of its server.  The relay raises it when the
 * map changes.  Clusters that share a counter cost each other a question.
 */
extern void mlc_grants_raise_map_generation(uint64 place);
extern uint32 mlc_grants_map_generation(uint64 place);

#endif							/* MLC_SHM_GRANTS_H */
