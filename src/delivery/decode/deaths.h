/*-------------------------------------------------------------------------
 *
 * delivery/decode/deaths.h
 *	  Finds out that relays die again and again over the same WAL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_DEATHS_H
#define MLC_DECODE_DEATHS_H

#include "postgres.h"

#include "replication/reorderbuffer.h"

/*
 * For a relay that starts, if the slot exists.  Returns the position of the record or
 * transaction over which relays die so that the slot must go, or an invalid one.
 */
extern XLogRecPtr mlc_deaths_open(const char *slot);

/* Before the slot is dropped. */
extern void mlc_deaths_close(void);

/* Have two relays died over this top transaction, so that its rows must not be queued? */
extern bool mlc_deaths_is_given_up(const ReorderBufferTXN *txn);

/* The relay works on what is at this position of WAL; invalid: on nothing. */
extern void mlc_deaths_note_record(XLogRecPtr lsn);

/* It queues a row of this top transaction, or replays it.  A large one stays suspect until the next such one. */
extern void mlc_deaths_note_transaction(const ReorderBufferTXN *txn, bool by_row);

/* It has read all WAL, and sent what came of it. */
extern void mlc_deaths_note_rest(void);

/* It is about to end with an error. */
extern void mlc_deaths_note_error(void);

#endif							/* MLC_DECODE_DEATHS_H */
