/*-------------------------------------------------------------------------
 *
 * read/rewrite.c
 *	  Noticing that a table was rewritten after a snapshot was taken.
 *
 * After TRUNCATE or a rewriting ALTER TABLE, a table looks empty to older
 * snapshots.  Locking before the snapshot would avoid that, but the tables of a
 * query are not known beforehand: functions open their own, and to lock every
 * partition costs more than the read.  Every rewrite sends an invalidation,
 * though, which arrives at the latest when the lock is granted.  If one came
 * for a relation that is now locked, the query runs again, under that lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "read/rewrite.h"

#define REMEMBERED 256

/* A flood of unrelated DDL must not keep a reader going round for ever. */
#define BLIND_ROUNDS 3

static Oid	invalidated[REMEMBERED];	/* a ring; InvalidOid means all */
static uint64 ninvalidated = 0;

void
mlc_rewrite_invalidated(Oid relid)
{
	invalidated[ninvalidated++ % REMEMBERED] = relid;
}

void
mlc_rewrite_watch(MlcRewriteWatch *watch)
{
	watch->seen = ninvalidated;
	watch->locked = NIL;
	watch->blind = 0;
}

bool
mlc_rewrite_missed(MlcRewriteWatch *watch)
{
	bool		blind = ninvalidated - watch->seen > REMEMBERED;
	bool		missed = false;

	if (watch->seen == ninvalidated || IsolationUsesXactSnapshot() ||
		MLC_FAULT_SKIP("load-rewritten"))
		return false;
	for (uint64 i = watch->seen; i < ninvalidated && !blind; i++)
	{
		Oid			relid = invalidated[i % REMEMBERED];
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
		if (!OidIsValid(relid))
			blind = true;
		else if (mlc_lock_held_by_me(&tag, AccessShareLock) &&
				 !list_member_oid(watch->locked, relid))
		{
			watch->locked = lappend_oid(watch->locked, relid);
			missed = true;
		}
	}
	watch->seen = ninvalidated;
	return missed || (blind && watch->blind++ < BLIND_ROUNDS);
}
