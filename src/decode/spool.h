/*-------------------------------------------------------------------------
 *
 * decode/spool.h
 *	  The events of one transaction that is too large for memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_SPOOL_H
#define MLC_DECODE_SPOOL_H

#include "postgres.h"

#include "decode/batch.h"

/*
 * A spool takes the events of one transaction that is larger than
 * mlcache.relay_work_mem: it keeps them on disk, sorted out by key, so that
 * each key comes out once, with its last event.
 */
typedef struct MlcSpool MlcSpool;

extern MlcSpool *mlc_spool_begin(void);
extern void mlc_spool_put(MlcSpool *spool, MlcRelayRule *rule, MlcOp op,
						  const char *key, uint32 keylen,
						  const char *payload, uint32 payloadlen);
extern void mlc_spool_purge(MlcSpool *spool, MlcRelayRule *rule);

/* Between put and fill, once. */
extern void mlc_spool_finish(MlcSpool *spool);

/* Moves events into the batch until it is full; false at the end. */
extern bool mlc_spool_fill(MlcSpool *spool, MlcBatch *batch,
						   MlcVersion version);
extern void mlc_spool_end(MlcSpool *spool);

#endif							/* MLC_DECODE_SPOOL_H */
