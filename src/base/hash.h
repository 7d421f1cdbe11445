/*-------------------------------------------------------------------------
 *
 * base/hash.h
 *	  Hash tables in private memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_HASH_H
#define MLC_BASE_HASH_H

#include "postgres.h"

#include "utils/hsearch.h"

/* Makes a table whose keys are compared byte by byte.  Each entry must begin with its key. */
static inline HTAB *
mlc_hash_create(MemoryContext parent, const char *name, int expected, Size keysize, Size entrysize)
{
	HASHCTL		ctl = {.keysize = keysize,.entrysize = entrysize,.hcxt = parent};

	return hash_create(name, expected, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

#endif							/* MLC_BASE_HASH_H */
