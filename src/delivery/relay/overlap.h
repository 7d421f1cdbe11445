/*-------------------------------------------------------------------------
 *
 * delivery/relay/overlap.h
 *	  Batches that are still in flight when the next one is sent.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_OVERLAP_H
#define MLC_RELAY_OVERLAP_H

#include "postgres.h"

#include "delivery/decode/batch.h"
#include "shm/segment.h"

typedef struct MlcEarlierBatch
{
	MlcBatch   *batch;
	MlcVersion	end;			/* applied once its replies are good */
	int64		current_at;		/* see mlc_flow_covers() */
	uint64		asked[MLC_MAX_TARGETS]; /* each target's commands up to its
										 * last one */
} MlcEarlierBatch;

/* A batch is being sent while none is in flight; and later: none is in flight any more. */
extern void mlc_overlap_begin(void);
extern void mlc_overlap_end(void);

/* May next be sent without waiting for the replies to last? */
extern bool mlc_overlap_is_allowed(const MlcBatch *last, const MlcBatch *next);

/* Takes over the contents of the last batch, before the next one is sent. */
extern void mlc_overlap_push(MlcBatch *last, MlcVersion end, int64 current_at);

/*
 * The oldest of these, if every target that is still reached has answered it; else NULL.
 * The caller must empty its batch.
 */
extern MlcEarlierBatch *mlc_overlap_pop(void);

#endif							/* MLC_RELAY_OVERLAP_H */
