/*-------------------------------------------------------------------------
 *
 * delivery/relay/feed.h
 *	  Drives decoding, and hands its batches to the flow.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_FEED_H
#define MLC_RELAY_FEED_H

#include "postgres.h"

#include "model/rule.h"
#include "model/version.h"

/* Decodes until a batch is full, or for a while.  True: WAL has ended. */
extern bool mlc_feed_decode(void);

/* While a transaction is decoded: takes one of its events, and may send a batch. */
extern void mlc_feed_take_event(const MlcEvent *event, const MlcRule *rule);

/* Sends what has been decoded.  False: it can still grow behind a batch in flight. */
extern bool mlc_feed_dispatch(void);

/* Would that send something now, although a batch is in flight? */
extern bool mlc_feed_may_overlap(void);

/* Between turns: every change up to this has gone out in a batch. */
extern MlcVersion mlc_feed_sent(void);

/* Begins to decode, or goes back to where the target that lacks most stands. */
extern void mlc_feed_rewind(void);
extern bool mlc_feed_needs_rewind(void);

#endif							/* MLC_RELAY_FEED_H */
