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
 * transaction over which two relays have died, or an invalid one.
 */
extern XLogRecPtr mlc_deaths_open(const char *slot);

/* Before the slot is dropped. */
extern void mlc_deaths_close(void);

/* The relay is at this record of WAL; invalid: at none. */
extern void mlc_deaths_note_record(XLogRecPtr lsn);

/* It queues or replays this top transaction.  A large one stays suspect until the next such one. */
extern void mlc_deaths_note_transaction(const ReorderBufferTXN *txn);

/* It has read all WAL. */
extern void mlc_deaths_note_rest(void);

/* It is about to end with an error. */
extern void mlc_deaths_note_error(void);

#endif							/* MLC_DECODE_DEATHS_H */
