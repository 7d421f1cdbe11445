/*-------------------------------------------------------------------------
 *
 * redis/node.h
 *	  What a node of a Redis Cluster says about itself.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_REDIS_NODE_H
#define MLC_REDIS_NODE_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "redis/calls.h"
#include "redis/cluster.h"

#define MLC_NO_SLOT (-1)
#define MLC_ANY_SLOT MLC_SLOTS	/* there may be one, but nobody has told which */

typedef struct MlcNodeStatus
{
	char		host[256];
	int			port;
	bool		is_target;		/* the relay delivers to it */

	/* From INFO.  All but the first four are counts of calls. */
	uint64		process;		/* a hash of its run_id */
	bool		has_resharded;	/* since it started */
	bool		has_migrated_atomically;	/* since it started */
	bool		has_other_database; /* with keys, at any look over this
									 * connection */
	uint64		moves;			/* that begin or end a migration */
	uint64		arrivals;		/* of keys from another node */
	uint64		departures;
	uint64		fcalls;			/* 0: it does not tell; falls with a reset */

	/* From its own line of CLUSTER NODES. */
	uint64		slots;			/* a hash of its own and open ones; 0: it owns
								 * none */
	uint64		epoch;			/* 0 if it owns none */
	int			open_slot;		/* one that is migrating or importing */
	uint8		open_slots[MLC_SLOTS / 8];	/* a bit for each */

	int			stray_slot;		/* another's, of which it has keys */
	uint64		foreign_keys;	/* in all such slots, even if it hides them */
} MlcNodeStatus;

/* A node as others name it. */
typedef struct MlcNamedNode
{
	MlcNode		address;
	char	   *id;				/* NULL: not known */
} MlcNamedNode;

/* Makes a status that knows only the address of this connection. */
extern void mlc_node_begin_status(MlcNodeStatus *status, MlcConn *conn);

/*
 * The value of a line "name:value" in any Redis' reply to INFO.  It is "" or 0 if there is no
 * such line, or if the reply is NULL or an error.
 */
extern char *mlc_node_info_field(const MlcReply *info, const char *name);
extern int64 mlc_node_info_number(const MlcReply *info, const char *name);

extern MlcCall *mlc_node_info_call(void);
extern MlcCall *mlc_node_nodes_call(void);

/* These take the replies to those calls.  False: it is NULL or an error, and nothing was changed. */
extern bool mlc_node_read_info(MlcNodeStatus *status, const MlcReply *reply);
extern bool mlc_node_read_nodes(MlcNodeStatus *status, const MlcReply *reply);

/* COUNTKEYSINSLOT, and EXISTS for a key of the slot that never does. */
extern MlcCall *mlc_node_count_call(int slot);
extern MlcCall *mlc_node_probe_call(int slot);

/*
 * From 8.4 on, Redis counts no keys in another's slot, so neither we nor --cluster fix find them.  These
 * calls are a transaction that compares its size with its own slots.  read takes each reply.
 */
extern List *mlc_node_totals_calls(const MlcClusterMap *map, int node);
extern bool mlc_node_read_totals(MlcNodeStatus *status, const MlcReply *reply);

/* Asks INFO and NODES over an idle connection, and waits.  False: CLUSTER NODES was not answered. */
extern bool mlc_node_ask(MlcConn *conn, MlcNodeStatus *status);

/* All keys of a master that owns no slot are strays.  read takes the reply, after that to NODES. */
extern MlcCall *mlc_node_keyspace_call(void);
extern void mlc_node_read_keyspace(MlcNodeStatus *status, const MlcReply *reply);

/* May keys of an open slot have left the node, which had this status?  Asks INFO, and waits. */
extern bool mlc_node_may_be_giving(MlcConn *conn, const MlcNodeStatus *was);

/* May the process have loaded keys from a snapshot or an AOF?  Asks it, and waits. */
extern bool mlc_node_may_have_loaded_keys(MlcConn *conn);

/* The masters (MlcNamedNode) that are up and own no slot, by the text of CLUSTER NODES that the host asked has given. */
extern List *mlc_node_slotless_masters(const char *text, const char *asked);

/* Has CLUSTER NODES shown this slot as open?  A status that was parsed has only its open_slot. */
extern bool mlc_node_has_open(const MlcNodeStatus *status, int slot);

/* Is it the same process, which no key and no slot has reached or left since? */
extern bool mlc_node_is_unchanged(const MlcNodeStatus *was, const MlcNodeStatus *is);

/* The status of a process in a list of them, or NULL. */
extern MlcNodeStatus *mlc_node_find(List *statuses, uint64 process);

/* Statuses as text, each behind a newline, and one such line as a status.  NULL: the line is damaged. */
extern char *mlc_node_print(List *statuses);
extern MlcNodeStatus *mlc_node_parse(char *line);

#endif							/* MLC_REDIS_NODE_H */
