/*-------------------------------------------------------------------------
 *
 * delivery/decode/rewind.h
 *	  Estimates how long decoding takes to go back and catch up.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_REWIND_H
#define MLC_DECODE_REWIND_H

#include "postgres.h"

#include "access/xlogreader.h"
#include "model/event.h"

/* For each record, once it is decoded. */
extern void mlc_rewind_note_record(const XLogReaderState *record);

/* For each transaction that is replayed, and each of its events.  needs_lookup: it is a source's. */
extern void mlc_rewind_note_commit(XLogRecPtr end);
extern void mlc_rewind_note_event(const MlcEvent *event, bool needs_lookup);

/* Roughly the ms that it takes to decode and send all after start once more.  The slot must be acquired. */
extern int64 mlc_rewind_estimate(XLogRecPtr start);

#endif							/* MLC_DECODE_REWIND_H */
