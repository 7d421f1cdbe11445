/*-------------------------------------------------------------------------
 *
 * writeback/site/compare_digest.h
 *	  Checksums and hashes of a table's rows, as they were at a cut.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_COMPARE_DIGEST_H
#define MLC_SITE_COMPARE_DIGEST_H

#include "postgres.h"

#include "writeback/site/compare_message.h"

/* In place of the hash of a value. */
#define MLC_DIGEST_ASSIGNED 0	/* it is being overwritten at all sites */
#define MLC_DIGEST_DOUBTFUL 1	/* a later cut may tell */

/*
 * Answers a question, in a transaction of its own.  Numbers are those of site/bytes.
 *
 * SUMS: the number of rows in the buckets, and a checksum for each of their parts.
 *
 * ROWS: for each row its key, and the number of columns with a hash for each; or -1
 * if the row is being inserted, deleted or restated.
 */
extern StringInfo mlc_digest_answer(const MlcQuestion *question);

/* The number of the bucket with this hash of a key, or -1. */
extern int	mlc_digest_bucket(const MlcBuckets *buckets, uint64 hash);

#endif							/* MLC_SITE_COMPARE_DIGEST_H */
