/*-------------------------------------------------------------------------
 *
 * lock/orphan.c
 *	  Locks that Redis still has of sessions that hold them no more.
 *
 * A restart of PostgreSQL leaves such orphans, and so does a cell that was used
 * again before Redis could be told.  A session claims its cell before it asks
 * Redis, so a lock that is seen in Redis first and has no cell afterwards is
 * over.  That holds for this server's sessions only.  A copy of the server, or
 * the primary that it has replaced, may be alive and use the same namespace, so
 * the locks of other servers (lock/owner.c) are left to their ttl.
 *
 * Locks: MlcLockShared.lock, never while Redis is asked.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lock/orphan.h"
#include "lock/owner.h"
#include "lock/remote.h"

static bool
is_orphan(const MlcLockErrand *errand)
{
	bool		orphan = mlc_owner_is_local(errand->owner);

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->nused && orphan; i++)
		orphan = !mlc_registry_matches(&mlc_lock_shared->cells[i], errand);
	LWLockRelease(mlc_lock_shared->lock);
	return orphan;
}

bool
mlc_orphan_release_all(void)
{
	List	   *found = NIL;
	MlcLockErrand *orphans;
	int			n = 0;
	ListCell   *lc;

	if (!mlc_remote_scan(&found))
		return false;
	orphans = palloc(sizeof(MlcLockErrand) * list_length(found));
	foreach(lc, found)
	{
		MlcLockErrand *errand = lfirst(lc);

		if (is_orphan(errand))
			orphans[n++] = *errand;
	}
	mlc_remote_run(orphans, n);
	for (int i = 0; i < n; i++)
		if (orphans[i].answer < 0)
			return false;
	return true;
}
