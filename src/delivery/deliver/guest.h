/*-------------------------------------------------------------------------
 *
 * delivery/deliver/guest.h
 *	  A database that only deletes keys in a Redis that belongs to another.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_GUEST_H
#define MLC_DELIVER_GUEST_H

#include "postgres.h"

#include "delivery/deliver/target.h"
#include "redis/claim.h"

/* What tenure.c has last found out about one target of a guest. */
typedef struct MlcGuest
{
	MlcServer  *declared;		/* the server under its own namespace */
	MlcClaimWatch watch;		/* of the conflict that keeps it from that */
	bool		is_vacant;		/* that conflict is over */
	bool		may_succeed;	/* the conflict is with its old primary */
	bool		spares_keys;	/* another database has some of its keys */
} MlcGuest;

/* Returns the server under its private namespace, whether or not that is in use. */
extern MlcServer *mlc_guest_server(const MlcServer *declared);

/* The same if the relay is to use it, and otherwise NULL. */
extern MlcServer *mlc_guest_find_server(const MlcServer *declared);

/* Makes a new target that of a guest.  declared must outlive the target. */
extern void mlc_guest_attach(MlcTarget *target, MlcServer *declared);

/* Has the relay use the private namespace from its next turn on.  False: it cannot. */
extern bool mlc_guest_begin(const MlcServer *declared);

/* Has it go back to the declared one, if that is vacant on all masters.  False: it is not. */
extern bool mlc_guest_end(const MlcTarget *target);

/* Returns what a guest sends for these events (MlcBatchEvent), in the current context. */
extern List *mlc_guest_select(const MlcTarget *target, List *events);

/* Returns those of the rules (MlcRelayRule) whose keys the target, guest or not, may purge. */
extern List *mlc_guest_purgeable(const MlcTarget *target, List *rules);

/* Is the server that of a guest which must not purge? */
extern bool mlc_guest_spares_keys(const MlcServer *server);

#endif							/* MLC_DELIVER_GUEST_H */
