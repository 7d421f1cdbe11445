/*-------------------------------------------------------------------------
 *
 * lock/fence.c
 *	  Fencing tokens (Kleppmann, "How to do distributed locking", 2016).
 *
 * A token is taken once its lock is held, so that a later holder's is always
 * greater, and from PostgreSQL alone: Redis may lose what it knew.
 *
 * The counter is a sequence whose values stand for ranges of tokens; the
 * range in use is in shared memory and is lost with it.  WAL is flushed up to
 * the sequence's record before the first token of a range is given: otherwise
 * a crash would give them again.  A standby that is promoted without the last
 * WAL has another timeline, and that comes first in a token.
 *
 * Locks: MlcLockShared.lock guards the range.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/sequence.h"
#include "base/wal.h"
#include "catalog/namespace.h"
#include "lock/fence.h"
#include "lock/registry.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#define UNIT 2048				/* numbers for each value of the sequence; a
								 * token takes two */
#define STEP 32					/* values that are drawn at once */
#define RANGE (UNIT * STEP)

/* The first token of a range that nobody has had. */
static int64
draw_range(void)
{
	Oid			nsp = get_namespace_oid("mlcache", false);
	Oid			seqid = get_relname_relid("fence_seq", nsp);
	int64		value;

	if (!OidIsValid(seqid))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("sequence mlcache.fence_seq does not exist"),
				 errhint("Drop the extension and create it again.")));
	value = mlc_sequence_advance(seqid, STEP);
	XLogFlush(mlc_wal_insert_end());
	return ((int64) GetWALInsertionTimeLine() << MLC_TOKEN_COUNTER_BITS) +
		MLC_TOKEN_HAS_MODE + value * UNIT;
}

void
mlc_fence_need_primary(void)
{
	if (RecoveryInProgress())
		ereport(ERROR,
				(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
				 errmsg("cannot use mlcache locks during recovery"),
				 errhint("Connect to the primary.")));
}

int64
mlc_fence_next(bool shared)
{
	MlcKeeper  *keeper = mlc_registry_keeper();

	mlc_fence_need_primary();
	for (;;)
	{
		int64		token = 0;
		int64		start;

		LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
		if (keeper->token_next < keeper->token_end)
		{
			token = keeper->token_next + (shared ? 1 : 0);
			keeper->token_next += 2;
			keeper->in_use = true;
		}
		LWLockRelease(mlc_lock_shared->lock);
		if (token != 0)
			return token;

		start = draw_range();
		LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
		/* somebody with a later range may have come first */
		if (start >= keeper->token_end)
		{
			keeper->token_next = start;
			keeper->token_end = start + RANGE;
		}
		LWLockRelease(mlc_lock_shared->lock);
	}
}

bool
mlc_fence_was_used(void)
{
	Oid			seqid = get_relname_relid("fence_seq", get_namespace_oid("mlcache", true));

	if (!OidIsValid(seqid))
		return false;
	if (!ConditionalLockRelationOid(seqid, RowExclusiveLock))
		return true;
	return SearchSysCacheExists1(SEQRELID, ObjectIdGetDatum(seqid)) && mlc_sequence_last(seqid) != 0;
}
