/*-------------------------------------------------------------------------
 *
 * read/former.h
 *	  Entries that were made before their rule's table was altered.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_READ_FORMER_H
#define MLC_READ_FORMER_H

#include "postgres.h"

#include "model/version.h"
#include "shm/segment.h"

/* How far the relay has applied everything.  Ask before the cache is looked at. */
static inline XLogRecPtr
mlc_former_applied(MlcRelayShared *relay)
{
	XLogRecPtr	applied = relay ? pg_atomic_read_u64(&relay->passed_lsn) : InvalidXLogRecPtr;

	pg_read_barrier();
	return applied;
}

/* May this line of L1 be from before DDL that has changed what the rule caches? */
extern bool mlc_former_line(int32 rule, MlcVersion lo, XLogRecPtr applied);

/* Has this entry a column that its table has lost?  value may be NULL. */
extern bool mlc_former_columns(int32 rule, const text * value, MlcVersion lo, XLogRecPtr applied);

#endif							/* MLC_READ_FORMER_H */
