/*-------------------------------------------------------------------------
 *
 * base/locallock.h
 *	  The lock manager's local record of a lock, in all versions of PostgreSQL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_LOCALLOCK_H
#define MLC_BASE_LOCALLOCK_H

#include "postgres.h"

#include "storage/lock.h"

/* This process's record of a lock that it holds.  Only taking the lock once more tells where that is. */
static inline LOCALLOCK *
mlc_local_lock(const LOCKTAG *tag, LOCKMODE mode)
{
	LOCALLOCK  *local;

#if PG_VERSION_NUM >= 180000
	(void) LockAcquireExtended(tag, mode, true, true, true, &local, false);
#else
	(void) LockAcquireExtended(tag, mode, true, true, true, &local);
#endif
	(void) LockRelease(tag, mode, true);
	return local;
}

#endif							/* MLC_BASE_LOCALLOCK_H */
