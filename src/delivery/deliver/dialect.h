/*-------------------------------------------------------------------------
 *
 * delivery/deliver/dialect.h
 *	  How keys are addressed on one kind of target.
 *
 * delivery/deliver/single.c speaks to a Redis that holds all keys, and delivery/cluster/master.c to one
 * that holds a part.  All but the first three functions wait, and need an idle target.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_DIALECT_H
#define MLC_DELIVER_DIALECT_H

#include "postgres.h"

#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/plan.h"
#include "delivery/deliver/target.h"

typedef struct MlcDialect
{
	MlcParcelLimits limits;

	/*
	 * Queues the command for a parcel.  The parcel lasts as long as its
	 * batch.
	 */
	void		(*queue) (MlcTarget *target, MlcParcel *parcel);

	/* Does the key belong on this target? */
	bool		(*holds) (MlcTarget *target, const char *key, uint32 keylen);

	/*
	 * As mlc_pipeline_ask() and mlc_target_call(), for whatever keys the
	 * target has.
	 */
	void		(*ask) (MlcTarget *target, MlcCall *call, MlcReader reader, void *arg);
	MlcReply   *(*call) (MlcTarget *target, MlcCall *call);

	/* Removes entries and leases.  Of the marks only those of owner go. */
	bool		(*remove) (MlcTarget *target, const MlcArgs *keys, const char *owner);

	/*
	 * Removes what has a tag that matches the glob; with NULL, all that any
	 * index has.
	 */
	bool		(*purge_tags) (MlcTarget *target, const char *glob);

	/*
	 * After a scan for indexes: removes the members of those that have left
	 * for a server that is no target.  NULL if none can.
	 */
	bool		(*end_index_scan) (MlcTarget *target);

	/*
	 * Removes those of the keys whose guards name this namespace.  NULL if no
	 * entry can outlive its index.
	 */
	bool		(*remove_stamped) (MlcTarget *target, List *keys);

	/* May the target hold free keys? */
	bool		(*has_free_keys) (MlcTarget *target);
} MlcDialect;

#endif							/* MLC_DELIVER_DIALECT_H */
