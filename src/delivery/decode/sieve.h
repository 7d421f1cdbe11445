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
 * Decodes the record that the reader holds, if it is needed.  stands_in: it is a row
 * that stands for a record which was too long to read.
 */
extern void mlc_sieve_decode(LogicalDecodingContext *ctx, bool stands_in);

/* Has the reorder buffer turned out to be not as expected?  Then no row may be replaced by a stand-in. */
extern bool mlc_sieve_is_off(void);

/* A relation has changed. */
extern void mlc_sieve_invalidated(void);

#endif							/* MLC_DECODE_SIEVE_H */
