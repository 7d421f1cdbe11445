/*-------------------------------------------------------------------------
 *
 * delivery/deliver/destination.h
 *	  A foreign server as the relay sees it: something that takes batches.
 *
 * A destination has one target (delivery/deliver/single.c) or several (delivery/cluster/group.c).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_DESTINATION_H
#define MLC_DELIVER_DESTINATION_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "delivery/deliver/target.h"

typedef struct MlcDestination MlcDestination;

typedef struct MlcDestinationKind
{
	Size		size;			/* of a struct that begins with an
								 * MlcDestination */
	Size		target_size;	/* and of one that begins with an MlcTarget */
	const struct MlcDialect *dialect;
	bool		overlaps;		/* it can have several batches of keys in
								 * flight */

	/* Makes a target live whose connection has just opened.  Waits. */
	bool		(*connect) (MlcDestination *destination, MlcTarget *target);

	/* Sends a batch.  This and poll run in the batch's memory context. */
	void		(*send) (MlcDestination *destination, MlcBatch *batch);

	/*
	 * All replies are in.  Is the batch done?  If not, more has just been
	 * sent.
	 */
	bool		(*poll) (MlcDestination *destination);

	/* May what has been answered be called applied? */
	bool		(*applied) (MlcDestination *destination);

	/* A kind with one fixed target leaves all that follows NULL. */

	/* Changes are about to be delivered again. */
	void		(*rewound) (MlcDestination *destination);

	/*
	 * Must its targets be found anew?  Never waits.  tick is true once a
	 * second.
	 */
	bool		(*watch) (MlcDestination *destination, bool tick);

	/* Acts on the answers to its steps, with no batch in flight.  May wait. */
	void		(*review) (MlcDestination *destination);

	/* Queues a step of its own work, once in a cycle.  Never waits. */
	void		(*step) (MlcDestination *destination);

	/*
	 * Finds them, with no batch in flight.  Returns NULL, or why it could
	 * not.
	 */
	const char *(*discover) (MlcDestination *destination);

	/* Reminds a target that is to be left of where its state is.  Waits. */
	bool		(*recall_state) (MlcTarget *target);
} MlcDestinationKind;

/* Up to which time commits are applied.  It is measured by one sample at a time. */
typedef struct MlcFreshness
{
	TimestampTz fresh_at;		/* 0: unknown */
	TimestampTz sampled_at;		/* what was visible then ends before */
	XLogRecPtr	sample_lsn;		/* this; invalid: a new sample is due */
} MlcFreshness;

struct MlcDestination
{
	const MlcDestinationKind *kind;
	MlcServer  *server;
	MemoryContext context;
	List	   *targets;
	bool		unsure;			/* of who its targets are: none is connected */
	MlcRedisError error_kind;	/* of the last attempt to discover them */
	bool		is_polling;		/* review awaits sockets that wake nobody */
	bool		needs_rewind;	/* it lacks changes that were decoded */
	uint64		moves;			/* how often keys were seen to change targets */
	int64		moved_at;		/* mlc_clock_ms() of the last move; 0: none */
	MemoryContext login;		/* of login.c; NULL: it has not changed */
	struct MlcVoids *voids;		/* of void.c */
	int64		rests_until;	/* likewise: see is_resting() */
	struct MlcRepeats *repeats; /* of delayed.c */
	MlcFreshness freshness;		/* of delivery/relay/readers.c */
	bool		begins_cycle;	/* of delivery/relay/agenda.c: in this turn */
	int64		tick_at;		/* likewise, by mlc_clock_ms() */
};

extern List *mlc_destinations;

/*
 * Makes one with its first target, for which there must be room.  It takes over the
 * context, which holds the server.
 */
extern MlcDestination *mlc_destination_create(const MlcDestinationKind *kind, MlcServer *server,
											  MemoryContext context);
extern void mlc_destination_destroy(MlcDestination *destination);
extern void mlc_destination_rename(MlcDestination *destination, const char *name);
extern MlcDestination *mlc_destination_of(MlcTarget *target);
extern MlcTarget *mlc_destination_add_target(MlcDestination *destination);
extern void mlc_destination_drop_target(MlcDestination *destination, MlcTarget *target);

#endif							/* MLC_DELIVER_DESTINATION_H */
