/*-------------------------------------------------------------------------
 *
 * delivery/decode/sieve.h
 *	  Passing over rows of tables without rules before they are queued.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DECODE_SIEVE_H
#define MLC_DECODE_SIEVE_H

#include "postgres.h"

#include "replication/logical.h"

/* Puts the sieve into a new decoding context of the relay. */
extern void mlc_sieve_begin(LogicalDecodingContext *ctx);

/*
 * Is the record a row like the one that was just dropped?  Then it need
 * not be decoded at all.
 */
extern bool mlc_sieve_repeats(XLogReaderState *record);

/* To be called for each record of WAL, after it has been decoded. */
extern void mlc_sieve_seen(LogicalDecodingContext *ctx);

/* A relation has changed. */
extern void mlc_sieve_invalidated(void);

#endif							/* MLC_DECODE_SIEVE_H */
