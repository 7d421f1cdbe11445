/*-------------------------------------------------------------------------
 *
 * base/sequence.h
 *	  Draws from one of our sequences, and leaves the session and its transaction as they were.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_SEQUENCE_H
#define MLC_BASE_SEQUENCE_H

#include "postgres.h"

/* Its last value, or 0 if it has never been used.  Needs the privilege to read it. */
extern int64 mlc_sequence_last(Oid seqid);

/*
 * Returns the first of so many new values.  They are durable once WAL is flushed.  Not during
 * recovery.  Nobody may call nextval() on that sequence.
 */
extern int64 mlc_sequence_advance(Oid seqid, int count);

#endif							/* MLC_BASE_SEQUENCE_H */
