/*-------------------------------------------------------------------------
 *
 * delivery/relay/readers.h
 *	  What this server's sessions see of the relay: L1, and its progress.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_READERS_H
#define MLC_RELAY_READERS_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "delivery/deliver/target.h"

/* Closes the keys of a batch in L1, before its first command goes to any target. */
extern void mlc_readers_close(MlcBatch *batch);

/* Opens them after its last reply. */
extern void mlc_readers_open(void);

/* Drops all of L1. */
extern void mlc_readers_shut(void);

/* Opens or shuts L1 by whether a target is live or there is none.  It opens only with no batch in flight. */
extern void mlc_readers_serve(bool in_flight);

/* Nothing that sessions were told holds any more: a target came, or the relay goes. */
extern void mlc_readers_forget(void);

/* Begins to measure how old the applied data may be. */
extern void mlc_readers_sample_age(void);

/* Tells sessions how far the targets are, and wakes those that wait for it. */
extern void mlc_readers_show_progress(void);

/* Notes that L1 has had all commits up to end.  Without a Redis they are applied then. */
extern void mlc_readers_pass(MlcVersion end);

/* The targets that are reached have what mlc_flow_covers() said of this time. */
extern void mlc_readers_vouch(int64 time);

/* Removes from L1 what programs have missed in Redis, so that the next get() fills it there. */
extern void mlc_readers_ask_evicted(MlcTarget *target);

#endif							/* MLC_RELAY_READERS_H */
