/*-------------------------------------------------------------------------
 *
 * delivery/cluster/notes.h
 *	  What the masters of a Redis Cluster have refused of the batch in flight.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_NOTES_H
#define MLC_CLUSTER_NOTES_H

#include "postgres.h"

#include "delivery/cluster/map.h"
#include "delivery/deliver/bulk.h"
#include "nodes/bitmapset.h"

/* The indexes of one tag that a master did not have. */
typedef struct MlcLostIndexes
{
	MlcBulk		bulk;
	List	   *numbers;		/* of their hash slots (slots.h) */
} MlcLostIndexes;

typedef struct MlcDetours
{
	MemoryContext context;
	List	   *events;			/* of the batch, whose keys are removed first */
	List	   *touches;		/* of the batch, whose keys stay */
	List	   *keys;			/* strings that a tag or pattern has led to */
	List	   *indexes;		/* of MlcLostIndexes */
	List	   *bulks;			/* the batch's tags, patterns and purges */
	List	   *streamed;		/* parcels for a stream that has left, */
	MlcTarget  *streamer;		/* and the master that it has left */
	Bitmapset  *refused[MLC_MAX_TARGETS];	/* hash slots, by target */
	bool		met_absent;		/* a value belongs at a master that is down or
								 * in no map */
	int			resends;		/* of resend.c */
} MlcDetours;

static inline bool
mlc_notes_has_refused(MlcTarget *target, int hash_slot)
{
	return bms_is_member(hash_slot, mlc_master(target)->group->detours->refused[target->number]);
}

/*
 * These note what a master did not have: the key of an event in flight, one or an array of
 * keys to remove, or the indexes in an array of hash tags.  The master must not be set
 * aside, for its batch is over then, and will be sent again anyway.
 */
extern void mlc_notes_add_event(MlcTarget *target, MlcBatchEvent *event);
extern void mlc_notes_add_key(MlcTarget *target, const char *key);
extern void mlc_notes_add_keys(MlcTarget *target, const MlcReply *keys);
extern void mlc_notes_add_indexes(MlcTarget *target, const MlcBulk *bulk, const MlcReply *tags);

/* Returns the notes of a master's group, and switches to their context. */
extern MlcDetours *mlc_notes_open(MlcTarget *target, MemoryContext *old);

#endif							/* MLC_CLUSTER_NOTES_H */
