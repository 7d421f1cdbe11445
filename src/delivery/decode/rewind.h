/*-------------------------------------------------------------------------
 *
 * delivery/decode/rewind.h
 *	  Where decoding can begin again, and how long it then takes to catch up.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_REWIND_H
#define MLC_DECODE_REWIND_H

#include "postgres.h"

#include "model/event.h"
#include "replication/logical.h"

/* For each record, once it is decoded. */
extern void mlc_rewind_note_record(LogicalDecodingContext *ctx);

/* For each transaction that is replayed, and each of its events.  needs_lookup: it is a source's. */
extern void mlc_rewind_note_commit(XLogRecPtr end);
extern void mlc_rewind_note_event(const MlcEvent *event, bool needs_lookup);

/* Sees to it that there is a recent place to begin at. */
extern void mlc_rewind_prepare(void);

/* Where WAL must be read from to decode the commits after start.  The slot must be acquired. */
extern XLogRecPtr mlc_rewind_begin_at(XLogRecPtr start);

/* Roughly the ms that it takes to decode and send all after start once more. */
extern int64 mlc_rewind_estimate(XLogRecPtr start);

#endif							/* MLC_DECODE_REWIND_H */
