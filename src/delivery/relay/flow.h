/*-------------------------------------------------------------------------
 *
 * delivery/relay/flow.h
 *	  The batch that is in flight to all destinations.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_FLOW_H
#define MLC_RELAY_FLOW_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "delivery/deliver/destination.h"

/*
 * Waits for the batch before unless the two may overlap, then sends this one and leaves it
 * empty.  When it has been answered, all up to end is applied.
 */
extern void mlc_flow_send(MlcBatch *batch, MlcVersion end);

/* The same where there is nothing to send.  Does not wait. */
extern void mlc_flow_pass(MlcVersion end);

/* Is a batch in flight, and would this one be sent without waiting for it? */
extern bool mlc_flow_may_overlap(const MlcBatch *batch);

/* Reads the replies that have come.  finish waits until no batch is in flight. */
extern void mlc_flow_poll(void);
extern void mlc_flow_finish(void);

/* Finishes, and gives the masters of a cluster that are set aside a moment to be taken back. */
extern void mlc_flow_settle(void);
extern bool mlc_flow_in_flight(void);

/* Would a poll get on without waiting for a socket? */
extern bool mlc_flow_can_advance(void);

/* Publishes the heartbeat, and if asked the progress that no batch has carried. */
extern void mlc_flow_publish(MlcDestination *destination, bool progress);

/* When the last batch was sent. */
extern TimestampTz mlc_flow_sent_at(void);

/* What has been sent has the removals of read sets for all commits until this mlc_clock_ms(); 0: unknown. */
extern void mlc_flow_covers(int64 time);

#endif							/* MLC_RELAY_FLOW_H */
