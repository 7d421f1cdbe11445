/*-------------------------------------------------------------------------
 *
 * lock/fence.h
 *	  Fencing tokens.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_LOCK_FENCE_H
#define MLC_LOCK_FENCE_H

#include "postgres.h"

#define MLC_TOKEN_COUNTER_BITS 44

/* A newer token has been checked, or may have been. */
#define MLC_ERRCODE_FENCED MAKE_SQLSTATE('M', 'L', '0', '0', '2')

/*
 * The lowest bit of a token says that its lock is shared.  The tokens of format
 * 1.0 were odd and even alike, so the counter's highest bit, which they never
 * reached, says that the lowest has this meaning.
 */
#define MLC_TOKEN_HAS_MODE (INT64CONST(1) << (MLC_TOKEN_COUNTER_BITS - 1))

static inline bool
mlc_fence_is_shared(int64 token)
{
	return (token & MLC_TOKEN_HAS_MODE) != 0 && (token & 1) != 0;
}

/* ERROR 25006 during recovery. */
extern void mlc_fence_need_primary(void);

/*
 * The next fencing token of this database: greater than every one that was
 * returned before, by any session, before or after a restart, a crash or a
 * promotion.  (timeline << 44) + counter.  ERROR 25006 during recovery.
 */
extern int64 mlc_fence_next(bool shared);

/*
 * Has this database ever drawn a token?  Never waits, and says yes while DDL
 * keeps it from looking.  In a transaction, as superuser.
 */
extern bool mlc_fence_was_used(void);

#endif							/* MLC_LOCK_FENCE_H */
