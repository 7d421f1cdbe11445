/*-------------------------------------------------------------------------
 *
 * session/link.h
 *	  This backend's own connection to each Redis that it reads from.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SESSION_LINK_H
#define MLC_SESSION_LINK_H

#include "postgres.h"

#include "redis/command.h"
#include "rule/rule.h"

typedef struct MlcLinkCluster MlcLinkCluster;

/*
 * A server is a link.  A Redis Cluster is one, too, and has no connection of
 * its own but a link for each of its masters.
 *
 * A link is good for the life of the backend.  Its connection is made anew by
 * the next who looks the link up after the server was altered, also in the
 * middle of what somebody else does over it, where that runs a loader: hold on
 * to links, never to a connection.
 */
typedef struct MlcLink
{
	Oid			serverid;		/* hash key */
	bool		stale;			/* the server or a mapping has changed */
	MemoryContext context;		/* of conn and ns; NULL: not loaded */
	MlcConn    *conn;
	char	   *label;			/* its name in findings */
	char	   *ns;				/* namespace of the state key */
	uint64		place;			/* these two are the server's (MlcServer), */
	int			term;			/* and not set in links to nodes */
	int			timeout;		/* likewise; ms */
	bool		has_locks;		/* likewise */
	bool		plain;			/* neither Sentinel nor a cluster */
	TimestampTz checked_at;		/* standby: that its master is still fed */
	uint64		identity;		/* a hash of its database and all its options */
	uint64		served_at;		/* when it last took a quarantine, in ns */
	char	   *state;			/* the state key */
	bool		streams;		/* it has mlc:events */
	bool		no_look;		/* it does not let us look (read/ask.c) */
	uint64		look_round;		/* the last look that was taken there */
	uint64		fills_taken;	/* since one got an error (read/fill.c) */
	TimestampTz retry_at;		/* not tried before; 0: no failure */
	int			pause;			/* ms, the last one */
	bool		unreached;		/* the last failure was one to connect */
	TimestampTz wary_until;		/* until then connecting is hardly waited for: */
	int			patience;		/* for so many ms */
	int			sqlstate;		/* of the last failure */
	MlcRedisError error_kind;	/* likewise */
	char		failure[MLC_ERROR_LEN];
	MlcLinkCluster *cluster;	/* that it is, or is a master of; or NULL */
	MlcLinkCluster *kept;		/* of a server: once made, never freed */
} MlcLink;

/*
 * The server that reads of this rule ask: its first; of a cluster the key's
 * master.  NULL: there is none, or nobody knows.
 */
extern MlcLink *mlc_link_find(MlcRule *rule, const char *key, uint32 keylen);

/* The first server of all, by name: what belongs to no rule asks it. */
extern MlcLink *mlc_link_default(void);

/* The servers of those two functions, or InvalidOid. */
extern Oid	mlc_link_rule_server(MlcRule *rule);
extern Oid	mlc_link_default_server(void);

/* All servers of a rule that names these (0: all there are): of MlcLink. */
extern List *mlc_link_all(int nservers, char **servers);

/*
 * Of a cluster, the link to the master that has the key; NULL where no node
 * tells.  Any other link: itself.
 */
extern MlcLink *mlc_link_node(MlcLink *link, const char *key, uint32 keylen);

/* The link to the master that an answer "ASK" names; NULL: it names none. */
extern MlcLink *mlc_link_ask(MlcLink *link, const MlcReply *answer);

/* The links to all masters of a cluster, NIL where no node tells. */
extern List *mlc_link_nodes(MlcLink *link);

/* The same with every node that the relay may have armed, even if the map comes from one that lags. */
extern List *mlc_link_serving_nodes(MlcLink *link);

/* Is it a cluster, or one of its masters? */
#define mlc_link_is_cluster(link) ((link)->cluster != NULL)

/* The cluster itself, which is asked over the links of its masters only? */
extern bool mlc_link_is_whole(MlcLink *link);

/* The cluster that a master belongs to; any other link: itself. */
extern MlcLink *mlc_link_whole(MlcLink *link);

/* A node said that a key is elsewhere: the map is asked for anew. */
extern void mlc_link_moved(MlcLink *link);

/*
 * Is it connected, now or after a try?  After a failure nobody tries for a
 * pause that grows up to mlcache.reconnect_max.  Never throws for trouble with
 * the network.
 */
extern bool mlc_link_open(MlcLink *link);

/*
 * The same for a caller that cannot do without the server.  It tries during
 * the pause as well, unless the server takes connections and then fails.
 */
extern bool mlc_link_insist(MlcLink *link);

/* mlc_link_insist() and mlc_conn_reply(), which wait no longer than patience ms. */
extern bool mlc_link_insist_within(MlcLink *link, int patience);
extern MlcReply *mlc_link_reply_within(MlcLink *link, int patience);

/*
 * For a caller that can do without the server.  If the relay gets no connection to it,
 * the next try waits only briefly, as after a silence that this session has met itself.
 */
extern void mlc_link_expect_silence(MlcLink *link);

/*
 * Is there a connection, or the beginning of one, from earlier?  It may have
 * been lost unnoticed, so if it fails a new one is worth a try.
 */
extern bool mlc_link_is_used(MlcLink *link);

/*
 * Sends a command that may safely arrive twice and returns its reply, or NULL
 * if the server is out of reach.  Insists, and replaces a lost connection.
 */
extern MlcReply *mlc_link_call(MlcLink *link, MlcCommand *cmd);

/*
 * Sends what has been appended, for a caller who cannot wait.  False: not all of
 * it went out, and the connection is closed.
 */
extern bool mlc_link_send_whole(MlcLink *link);

/* Why the server is out of reach, and the errcode of that. */
extern const char *mlc_link_error(MlcLink *link);
extern int	mlc_link_sqlstate(MlcLink *link);

/* The connection failed: closes it and begins a pause. */
extern void mlc_link_fail(MlcLink *link);

/* It answered: the next failure begins with the shortest pause again. */
extern void mlc_link_good(MlcLink *link);

/* Forgets what an interrupted predecessor was to be answered; false: lost. */
extern bool mlc_link_drain(MlcLink *link);

/* A server or a user mapping has changed. */
extern void mlc_link_invalidated(void);

#endif							/* MLC_SESSION_LINK_H */
