/*-------------------------------------------------------------------------
 *
 * delivery/deliver/joining.h
 *	  Remembers durably which Redis processes of a server have had their first purge.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_JOINING_H
#define MLC_DELIVER_JOINING_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/*
 * Has the target yet to complete a first purge, which stands in for no change of rows?  Call
 * it once the target is claimed.  has_state: Redis has one under the server's namespace.
 */
extern bool mlc_joining_is_pending(MlcTarget *target, bool has_state);

/* Such a purge begins.  It stays pending until the target has a history. */
extern void mlc_joining_begin(MlcTarget *target);
extern void mlc_joining_end(MlcTarget *target);

/* Did the database use another Redis before that purge, by this server or by another? */
extern bool mlc_joining_has_moved(const MlcServer *server);

/* Is the slot known to have all changes that any target of the server lacks? */
extern bool mlc_joining_slot_has_all(const MlcServer *server);

/*
 * That ends.  Call it before the slot moves on without a target.  Call it also
 * before another Redis takes the server's place, since that may have been in use beside the old one.
 */
extern void mlc_joining_note_loss(const MlcServer *server);

/* The slot is about to be made, which ends it for all servers. */
extern void mlc_joining_note_new_slot(void);

/* A target has gone live.  Once all of the server's are, each loss has been made up for. */
extern void mlc_joining_note_live(const MlcServer *server);

/* Did the first purge of a live server come after this commit? */
extern bool mlc_joining_came_after(Oid server, XLogRecPtr lsn);

/* The targets of a cluster have been found anew. */
extern void mlc_joining_review(const MlcServer *server);

#endif							/* MLC_DELIVER_JOINING_H */
