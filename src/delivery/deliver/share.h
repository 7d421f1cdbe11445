/*-------------------------------------------------------------------------
 *
 * delivery/deliver/share.h
 *	  Keeps the stream within its share of Redis' maxmemory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_SHARE_H
#define MLC_DELIVER_SHARE_H

#include "postgres.h"

#include "delivery/deliver/target.h"

/* Before a connection's first event: tells the library maxmemory.  Waits.  False: the target has failed. */
extern bool mlc_share_connect(MlcTarget *target);

/* Once a second: does so again without waiting, and tells health() if the stream is shorter than asked. */
extern void mlc_share_review(MlcTarget *target);

/* Does an event with a value of so many bytes fit into the share, if only by itself? */
extern bool mlc_share_fits(const MlcTarget *target, size_t bytes);

#endif							/* MLC_DELIVER_SHARE_H */
