/*-------------------------------------------------------------------------
 *
 * read/get.h
 *	  Guarded reads: L1, then Redis, then the row.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_GET_H
#define MLC_READ_GET_H

#include "postgres.h"

#include "read/read.h"


/*
 * Reads n keys; bound may be NULL.  Values are allocated in the current
 * context.  In a transaction.  Raises 42704 for a key that no rule gives,
 * 42501 where the role may not read the row, 22023 for a version that is yet
 * to come, and what the loader raises; never for trouble with Redis.
 */
extern void mlc_get_many(MlcRead *reads, int n, MlcBound *bound);

/*
 * The same for filling ahead: Redis is asked even where L1 has the key, and
 * nothing counts as a hit or a miss.
 */
extern void mlc_get_ahead(MlcRead *reads, int n);

/* One key. */
extern text * mlc_get_one(const char *key, uint32 keylen,
						  MlcBound *bound);

#endif							/* MLC_READ_GET_H */
