/*-------------------------------------------------------------------------
 *
 * queries/watch/readsets.h
 *	  Turns the tags of commits into removals of the entries that carry them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RELAY_READSETS_H
#define MLC_RELAY_READSETS_H

#include "postgres.h"

#include "model/rule.h"
#include "model/version.h"

typedef void (*MlcTakeEvent) (const MlcEvent *event, const MlcRule *rule);

/* In a transaction, when the destinations have been loaded. */
extern void mlc_readsets_load(bool watched);

/* The slot is new, so every server will be purged as a whole. */
extern void mlc_readsets_new_slot(void);

/* Decoding begins again at the intake's position. */
extern void mlc_readsets_rewound(void);

/* Before more is decoded.  No live target and no HTTP cache lacks a commit up to lowest. */
extern void mlc_readsets_catch_up(XLogRecPtr lowest);

/* Takes a message of the transaction that is being decoded.  Its secret has been checked. */
extern void mlc_readsets_hear(const char *message, Size len, TransactionId xid, MlcTakeEvent take);

/* That transaction ends the stale values of memoized functions.  Call it after any purge. */
extern void mlc_readsets_end_epoch(void);

/* That transaction invalidates a pattern, which may match the keys of read sets. */
extern void mlc_readsets_hear_pattern(const char *glob);

/* Between transactions, when all that was decoded is visible. */
extern void mlc_readsets_advance(void);

/* The given position, or an earlier one while a purge is still to come. */
extern MlcVersion mlc_readsets_limit(MlcVersion end);

/* The relay retires, and has emptied its servers. */
extern void mlc_readsets_retire(void);

#endif							/* MLC_RELAY_READSETS_H */
