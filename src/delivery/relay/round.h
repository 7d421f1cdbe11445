/*-------------------------------------------------------------------------
 *
 * delivery/relay/round.h
 *	  When the relay runs ways back, and what it may call applied meanwhile.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_ROUND_H
#define MLC_RELAY_ROUND_H

#include "postgres.h"

#include "delivery/decode/batch.h"

/* Keeps a changed row of a source for the next round.  While decoding. */
extern void mlc_round_note(const MlcEvent *event, const MlcRule *source);

/*
 * Runs a round if one is due, adding its events to the batch that is about to
 * be sent.  All that has been decoded must be visible, and sent or in the batch.
 */
extern void mlc_round_run(MlcBatch *batch);

/* The given position, or an earlier one while documents may still be missed. */
extern MlcVersion mlc_round_limit(MlcVersion end);

/* Are there rows that wait for a round? */
extern bool mlc_round_is_pending(void);

/* Forgets everything, since it is going to be decoded again. */
extern void mlc_round_reset(void);

#endif							/* MLC_RELAY_ROUND_H */
