/*-------------------------------------------------------------------------
 *
 * delivery/cluster/owed.h
 *	  Which keys must be sent again when batches come again for one master.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLUSTER_OWED_H
#define MLC_CLUSTER_OWED_H

#include "postgres.h"

#include "delivery/cluster/map.h"

/* Around each batch.  note is for whenever all replies are in, before another map is taken. */
extern void mlc_owed_begin_batch(MlcGroup *group);
extern void mlc_owed_note(MlcGroup *group);
extern void mlc_owed_end_batch(MlcGroup *group);

/* The keys of that hash slot or master are to be sent again.  forget: all keys are. */
extern void mlc_owed_add(MlcGroup *group, int hash_slot);
extern void mlc_owed_add_master(MlcTarget *target);
extern void mlc_owed_forget(MlcGroup *group);

/* Has the event of a key been delivered before? */
extern bool mlc_owed_is_delivered(const MlcGroup *group, MlcBatchEvent *event);

/* Have all been that the master could be sent again? */
extern bool mlc_owed_is_nothing(MlcTarget *target);

#endif							/* MLC_CLUSTER_OWED_H */
