/*-------------------------------------------------------------------------
 *
 * base/own_locks.c
 *	  Looks at the heavyweight locks of this session, without reading everybody's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/own_locks.h"
#include "lib/ilist.h"
#include "storage/proc.h"

bool
mlc_own_locks_any(bool (*test) (const PROCLOCK *))
{
	bool		found = false;

	for (int i = 0; i < NUM_LOCK_PARTITIONS && !found; i++)
	{
		/* PostgreSQL 15 lays its queues out like these lists. */
		dlist_head *locks = (dlist_head *) &MyProc->myProcLocks[i];
		dlist_iter	each;

		if (dlist_is_empty(locks))
			continue;
		LWLockAcquire(LockHashPartitionLockByIndex(i), LW_SHARED);
		dlist_foreach(each, locks)
			found |= test((PROCLOCK *) ((char *) each.cur - offsetof(PROCLOCK, procLink)));
		LWLockRelease(LockHashPartitionLockByIndex(i));
	}
	return found;
}
