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
#include "redis/cluster.h"

/* No key is passed by in so many rounds over all masters, unless its hash slot moves on. */
#define MLC_ROUNDS 2

#define MLC_CALM 2000			/* ms without a move before new listings */

typedef struct MlcListing
{
	char		token[MLC_NONCE_LEN + 1];	/* of complete ones; "": none */
	char		next_token[MLC_NONCE_LEN + 1];
	int			step;			/* the next one of making those */
	int64		due;			/* by mlc_clock_ms() */
	bool		has_logged;		/* that there are none */
} MlcListing;

/* By a master's INFO commandstats. */
typedef struct MlcMoveCount
{
	uint64		moves;			/* calls that move hash slots or their keys */
	uint64		fcalls;			/* 0: it does not tell; falls with a reset */
} MlcMoveCount;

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
	bool		moved;			/* hash slots have, since all masters were
								 * last here */
	int			informant;		/* number of the target to ask first */

	/* settled.c */
	bool		is_settled;		/* by the answers to the last survey */

	/* added.c; times are those of mlc_clock_ms() */
	bool		knows_missed;	/* false: any hash slot may be */
	bool		missed[MLC_SLOTS];
	uint64		misses;
	uint64		misses_at_survey;
	int64		scanned_at;
	int64		survey_due;

	MlcListing	listing;		/* of listing.c */
	MlcOwedKeys owed;			/* of owed.c */

	/* detour.c */
	struct MlcDetours *detours; /* NULL: none */
	MlcConn    *side;			/* see mlc_detour_follow(); or NULL */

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
	bool		is_added;		/* it replaces none, and was never connected */
	MlcVersion	gave_until;		/* no later change went to a hash slot that it
								 * has given away */
	bool		came_back;		/* it may have lost changes, since all masters
								 * were last here */

	/* place.c */
	char		tag[12];		/* the hash tag of its state; "": not known */
	int			place_tries;
	char		run_id[41];		/* of the process that was live; "": none */
	bool		tidied[MLC_SLOTS];	/* it owns the hash slot, and no state
									 * lies there */

	uint64		answers_due;	/* of settled.c */
	MlcMoveCount count;			/* of settled.c */
	MlcCursor	listing_cursor; /* of listing.c */

	/* added.c */
	int64		waits_until;	/* for the others; 0: it has not begun to */
	bool		is_joining;		/* it is being purged in part */

	/* group.c */
	bool		fresh;			/* purged, and nothing sent since */
	bool		is_purged_along;	/* in slices, for another's loss */
	MlcPurgeKind missed_purge;	/* of the others, while it was away */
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

/*
 * The master is sent a pattern or a purge.  Its scan cannot tell whether keys have left, and no map
 * shows those that go one by one.  So if another master calls it applied, this one counts as having
 * given hash slots away.
 */
extern void mlc_map_note_scan(MlcMaster *master, MlcVersion version);

/* The masters that are away have missed a purge of this kind, if it is one. */
extern void mlc_map_miss_purge(MlcGroup *group, MlcPurgeKind kind);

/* All masters are here, and none has anything to do with what another has lost. */
extern void mlc_map_forget_moves(MlcGroup *group);

/* As MlcDestinationKind describes them. */
extern bool mlc_map_watch(MlcDestination *destination, bool tick);
extern const char *mlc_map_discover(MlcDestination *destination);

#endif							/* MLC_CLUSTER_MAP_H */
