/*-------------------------------------------------------------------------
 *
 * delivery/cluster/tags.h
 *	  Removals by tag on a master of a Redis Cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_TAGS_H
#define MLC_CLUSTER_TAGS_H

#include "postgres.h"

#include "delivery/deliver/bulk.h"

/* Queues the removal for an event of the batch in flight. */
extern void mlc_tags_queue(MlcTarget *target, const MlcBatchEvent *event);

/*
 * Queues the same for the indexes in some hash slots (slots.h), and copies what it needs.
 * asking: it also reaches those that the master is receiving, and notes none as missing.
 */
extern void mlc_tags_queue_slots(MlcTarget *target, const MlcBulk *bulk, const List *numbers, bool asking);

/* For a purge: removes all that the index of that name leads to.  Waits. */
extern bool mlc_tags_empty_index(MlcTarget *target, const char *index);

/* As MlcDialect describes it. */
extern bool mlc_tags_has_free_keys(MlcTarget *target);

#endif							/* MLC_CLUSTER_TAGS_H */
