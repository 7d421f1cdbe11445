/*-------------------------------------------------------------------------
 *
 * delivery/cluster/added.h
 *	  A master that is added to a Redis Cluster keeps the entries that have moved to it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_ADDED_H
#define MLC_CLUSTER_ADDED_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* Does the map have a master that was never connected, and all that it had before? */
extern bool mlc_added_is_awaited(MlcGroup *group);

/* A removal may have missed keys at a master that no map has yet: in one hash slot, or in any. */
extern void mlc_added_miss(MlcGroup *group, int hash_slot);
extern void mlc_added_miss_any(MlcGroup *group);

/* Once all was answered: forgets the misses from before the cluster was found settled. */
extern void mlc_added_review(MlcGroup *group);

/* Then asks whether it is settled, if that is due. */
extern void mlc_added_step(MlcGroup *group);

/*
 * The master that has given it hash slots may be down for a moment, since its state has gone along.
 * An added master waits for that rather than be purged.  True: it is to be connected later.
 */
extern bool mlc_added_put_off(MlcTarget *target);

/* Can the target go on where the others stand?  If so, join makes it live, and waits. */
extern bool mlc_added_may_join(MlcTarget *target);
extern bool mlc_added_join(MlcTarget *target);

/* As MlcDialect describes it. */
extern bool mlc_added_spares(MlcTarget *target, const char *name, uint32 len);

#endif							/* MLC_CLUSTER_ADDED_H */
