/*-------------------------------------------------------------------------
 *
 * delivery/deliver/copied.h
 *	  Recognizes a Redis that was filled key by key from another.  All of this waits.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_COPIED_H
#define MLC_DELIVER_COPIED_H

#include "postgres.h"

#include "delivery/deliver/target.h"
#include "redis/visit.h"

#define MLC_COPIED_REASON "It is another Redis than before, and its keys may have been copied one by one."

/*
 * The target has a state, but is not the process that the relay gave it to.  May the state be a copy?
 * "record" is the note that names the processes which the relay has served at this url.
 */
extern bool mlc_copied_is_possible(MlcTarget *target, MlcVisitNote record);

/*
 * The same for a single Redis, which may also be the process that the relay knows.  Call it before the
 * claim, since that removes the records of the server's former urls.
 */
extern bool mlc_copied_examine(MlcTarget *target);

/* Records durably that this process may be trusted with its state. */
extern void mlc_copied_trust(MlcTarget *target);

#endif							/* MLC_DELIVER_COPIED_H */
