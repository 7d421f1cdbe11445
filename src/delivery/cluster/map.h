/*-------------------------------------------------------------------------
 *
 * delivery/cluster/map.h
 *	  The masters of a Redis Cluster, and which hash slots each of them has.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_MAP_H
#define MLC_CLUSTER_MAP_H

#include "postgres.h"

#include "delivery/deliver/arming.h"
#include "delivery/deliver/destination.h"
#include "redis/node.h"

/* No key is passed by in so many rounds over all masters, unless its hash slot moves on. */
#define MLC_ROUNDS 2

#define MLC_CALM 2000			/* ms without a move before new listings */

typedef struct MlcListing
{
	char		token[MLC_NONCE_LEN + 1];	/* of complete ones; "": none */
	char		next_token[MLC_NONCE_LEN + 1];
	int			step;			/* the next one of making those */
	int64		due;			/* by mlc_clock_ms() */
	uint64		disturbances;	/* of the survey before the scan */
	bool		has_logged;		/* that there are none */
} MlcListing;

typedef struct MlcSurvey
{
	bool		is_asked;		/* answers are due */
	bool		asks_slotless;	/* the targets have answered */
	bool		is_new;			/* record.c has yet to act on them */
	bool		is_final;		/* it came after all catch-ups */

	/* The last one that was answered. */
	MemoryContext context;
	List	   *nodes;			/* of MlcNodeStatus */
	MlcNodeStatus *restless;	/* one of them that is not calm, or NULL */
	bool		is_whole;		/* all targets have answered */
	bool		is_counted;		/* they all count their commands */
	bool		is_restricted;	/* one of them is */
	bool		has_resharded;	/* one of them has */
	bool		may_miss_strays;	/* that no purge reaches */
	bool		is_steady;		/* whole, calm, and equal to the one before */
	uint64		disturbances;	/* how many were not */
} MlcSurvey;

typedef struct MlcRecord
{
	bool		is_loaded;
	int64		number;			/* positive if there is a record */
	MlcVersion	floor;			/* older entries may be strays; zero: none */
	List	   *nodes;			/* of MlcNodeStatus */
	bool		withholds;		/* no master may be armed */
	int64		due;			/* the next survey, by mlc_clock_ms() */
} MlcRecord;

/* What has become of a master since the record. */
typedef enum MlcMasterStanding
{
	MLC_MASTER_KNOWN, MLC_MASTER_ADDED, MLC_MASTER_LOST
} MlcMasterStanding;

typedef struct MlcOwedKeys
{
	MlcVersion	sent;			/* no batch has had a later event */
	bool		is_known;		/* what follows tells all that is not applied */
	MlcVersion	delivered;		/* all keys up to here are, */
	bool		slots[MLC_SLOTS];	/* except in these hash slots */
	bool		has_slots;
} MlcOwedKeys;

typedef struct MlcGroup
{
	MlcDestination destination; /* its targets are MlcMaster */

	/* map.c */
	MlcClusterMap *map;			/* NULL: nobody has told us yet */
	MlcClusterMap *news;		/* one that waits for the end of a batch */
	int			informant;		/* number of the target to ask first */

	MlcSurvey	survey;			/* of survey.c */
	List	   *inquiries;		/* of slotless.c */
	MlcRecord	record;			/* of record.c */
	MlcListing	listing;		/* of listing.c */
	MlcOwedKeys owed;			/* of owed.c */

	/* detour.c */
	struct MlcDetours *detours; /* NULL: none */
	MlcConn    *side;			/* to where the stream is going; or NULL */

	/* group.c */
	MlcBatch   *batch;			/* in flight, or NULL */
	const char *batch_listing;	/* the token that it goes by, or NULL */
	bool		awaits_added;	/* batches are to come again for a new master */
	int			rounds;			/* of scans for its patterns */
	bool		failed;			/* a key could not be delivered */
	bool		stream_waits;	/* the last batch was kept from the stream */
	bool		owes_gap;		/* the next events must come behind a gap */
	bool		gap_is_sent;	/* with the batch in flight */
} MlcGroup;

typedef struct MlcMaster
{
	MlcTarget	target;

	/* map.c */
	MlcGroup   *group;			/* NULL until there is a map */
	MlcNode		address;
	int			node;			/* in the map; -1: it is no master any more */

	/* place.c */
	char		tag[12];		/* the hash tag of its state; "": not known */
	int			place_tries;
	uint64		live_process;	/* the one that was last live; 0: none */
	bool		is_cut_off;		/* its state was good when connecting failed */
	bool		tidied[MLC_SLOTS];	/* it owns the hash slot, and no state
									 * lies there */

	MlcCursor	listing_cursor; /* of listing.c */

	/* survey.c */
	MlcNodeStatus status;
	char	   *nodes_text;		/* its last answer to CLUSTER NODES, or NULL */
	bool		is_restricted;
	bool		refuses_nodes;	/* at the last question, as the next two */
	bool		refuses_count;
	bool		refuses_info;
	bool		seeks_strays;	/* in the next survey */
	bool		is_surveyed;	/* over its present connection */
	uint64		answers_due;	/* as mlc_pipeline_asked() counts */

	/* record.c */
	bool		is_added;		/* it replaces none, and was never connected */
	MlcMasterStanding standing;
	MlcNodeStatus first;		/* before its catch-up or purge */
	bool		is_purged;		/* since the record */
	const char *purge_reason;	/* for its next connection, or NULL */

	MlcVersion	streamed;		/* of group.c: it has appended nothing later */
} MlcMaster;

static inline MlcMaster *
mlc_master(MlcTarget *target)
{
	return (MlcMaster *) target;
}

static inline bool
mlc_map_owns(MlcTarget *target, int hash_slot)
{
	return mlc_master(target)->group->map->owner[hash_slot] == mlc_master(target)->node;
}

/* Purges, tags and patterns have no key of their own, and concern every master. */
static inline bool
mlc_map_is_for_all(const MlcBatchEvent *event)
{
	return event->op == MLC_OP_TRUNCATE || mlc_event_is_bulk(event->op);
}

static inline int
mlc_map_hash_slot(MlcBatchEvent *event)
{
	if (event->route < 0)
		event->route = mlc_cluster_slot(event->key, event->keylen);
	return event->route;
}

/* The batch in flight is to come again, under a new map. */
static inline void
mlc_map_fail_batch(MlcGroup *group)
{
	group->failed = group->destination.unsure = group->destination.needs_rewind = true;
}

/*
 * Events of a hash slot without a master go nowhere.  So if the map has such hash slots, this
 * queues a question that fails the batch if the target has taken one of them since.
 */
extern void mlc_map_check_coverage(MlcTarget *target);

/* New listings are to be made, once the cluster has been calm for a while (listing.c). */
extern void mlc_map_renew_listings(MlcGroup *group);

/* The old ones are incomplete, which makes every tag dear.  So new ones are tried at once. */
extern void mlc_map_lose_listings(MlcGroup *group);

extern bool mlc_map_holds(MlcTarget *target, const char *key, uint32 keylen);

/* A master that has nothing in flight, or NULL. */
extern MlcTarget *mlc_map_idle_master(MlcGroup *group);

/* Asks for a new map and waits.  Returns NULL with *error if nobody answers. */
extern MlcClusterMap *mlc_map_ask(MlcGroup *group, char **error);

/*
 * Takes that map over.  If it names other masters, the destination becomes unsure.
 * Returns whether a hash slot has gone from one old master to another.
 */
extern bool mlc_map_take(MlcGroup *group, MlcClusterMap *map);

/* The place of a node in a map, which may be NULL; or -1. */
extern int	mlc_map_find_node(const MlcClusterMap *map, const MlcNode *node);

/* Does the map have a master that is no target yet, and all that it had before? */
extern bool mlc_map_awaits_added(MlcGroup *group);

/* Keys may be moving, so the record is to be renewed soon. */
extern void mlc_map_suspect_move(MlcGroup *group);

/* As MlcDestinationKind describes them. */
extern bool mlc_map_watch(MlcDestination *destination, bool tick);
extern const char *mlc_map_discover(MlcDestination *destination);

#endif							/* MLC_CLUSTER_MAP_H */
