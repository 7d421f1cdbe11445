/*-------------------------------------------------------------------------
 *
 * delivery/relay/sleep.h
 *	  How the relay waits when it has nothing to do.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_SLEEP_H
#define MLC_RELAY_SLEEP_H

#include "postgres.h"

/* All flushed WAL has been decoded: sleeps until a commit, a reply or a timer. */
extern void mlc_sleep_for_wal(void);

/* No target is live, so commits are of no interest: sleeps until one can be tried. */
extern void mlc_sleep_for_targets(void);

#endif							/* MLC_RELAY_SLEEP_H */
