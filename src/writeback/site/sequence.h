/*-------------------------------------------------------------------------
 *
 * writeback/site/sequence.h
 *	  Finds the sequences that would give rows of two sites the same key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_SEQUENCE_H
#define MLC_SITE_SEQUENCE_H

#include "postgres.h"

/* Raises ERROR 55000 if this transaction has given a shared table such a sequence. */
extern void mlc_sequence_refuse_new(void);

/* For the flusher: tells health() of those that there are.  Needs SPI. */
extern void mlc_sequence_report(void);

#endif							/* MLC_SITE_SEQUENCE_H */
