/*-------------------------------------------------------------------------
 *
 * base/atomic.h
 *	  Atomic numbers that only grow.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_ATOMIC_H
#define MLC_BASE_ATOMIC_H

#include "postgres.h"

#include "port/atomics.h"

/* This is a memory barrier only if it changes the value. */
static inline void
mlc_atomic_raise(pg_atomic_uint64 *value, uint64 least)
{
	uint64		seen = pg_atomic_read_u64(value);

	while (seen < least && !pg_atomic_compare_exchange_u64(value, &seen, least))
		continue;
}

#endif							/* MLC_BASE_ATOMIC_H */
