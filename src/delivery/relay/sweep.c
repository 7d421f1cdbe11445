/*-------------------------------------------------------------------------
 *
 * delivery/relay/sweep.c
 *	  Cleans up after strong commits: marks that nobody ends any more, and
 *	  prepared transactions.
 *
 * A strong commit ends its marks itself.  Where it could not (the connection
 * went, the backend died, the transaction was prepared), the relay looks
 * through the guards of every server and ends the marks whose owner, a
 * transaction, is not in progress any more: whoever gets a lease from then on
 * sees what it did.  The scan goes step by step between batches.  A command
 * that the owner had sent may still arrive after it, so a scan counts only if
 * it began a while after it was asked for, and found nothing.
 *
 * Each new arming asks for a scan too.  A snapshot or a promoted replica can
 * have a mark whose release only the old process got.
 *
 * COMMIT PREPARED has no callback.  So while transactions are prepared that
 * changed strong keys, L1 is not used (read/get) and scans go on, until no
 * prepared transaction holds a lock that such a change takes.  A server that may
 * have lost marks waits only for the earlier ones (delivery/deliver/arming.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "delivery/decode/catalogs.h"
#include "delivery/deliver/dialect.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/reopen.h"
#include "miscadmin.h"
#include "redis/calls_deliver.h"
#include "delivery/relay/readers.h"
#include "delivery/relay/sweep.h"
#include "shm/commits.h"
#include "storage/lock.h"
#include "utils/memutils.h"

#define SCAN_COUNT "1000"
#define SETTLE 2000				/* ms for late commands to arrive */
#define PAUSE 500				/* ms between scans, at least */
#define PAUSE_FACTOR 20			/* and in times of what the scan took */
#define LOOK_AGAIN 200			/* ms between looks at prepared ones */

/* A scan over all servers. */
static struct
{
	bool		under_way;
	uint64		connections;	/* mlc_target_connections at its last step */
	uint64		goal;			/* what was asked for when it began */
	TimestampTz began;
	bool		complete;		/* no server was left out */
	int			ended;			/* marks */
	MlcCursor	cursor[MLC_MAX_TARGETS];
}			sweep;

static uint64 asked = 0;		/* the last request that was noticed */
static TimestampTz asked_at = 0;
static uint64 done = 0;			/* requests that have been met */
static TimestampTz next_at = 0;

/* ---- prepared transactions ---- */

static bool
is_write_lock(LOCKMASK mask)
{
	return (mask & (LOCKBIT_ON(RowExclusiveLock) | LOCKBIT_ON(ShareRowExclusiveLock) |
					LOCKBIT_ON(ExclusiveLock) | LOCKBIT_ON(AccessExclusiveLock))) != 0;
}

/* The tables whose changes concern strong keys.  In a transaction. */
static List *
strong_relations(void)
{
	List	   *relids = NIL;
	ListCell   *lc;

	foreach(lc, mlc_rule_all())
	{
		MlcRule    *rule = lfirst(lc);

		if (rule->consistency == MLC_STRONG)
			relids = list_concat_unique_oid(relids,
											find_all_inheritors(rule->relid, NoLock, NULL));
	}
	return relids;
}

/* Does a prepared transaction hold what a change of strong keys takes? */
static bool
any_prepared(void)
{
	LockData   *locks;
	List	   *relids;
	bool		found = false;

	mlc_catalogs_forget();
	mlc_catalogs_begin();
	relids = strong_relations();
	locks = GetLockStatusData();
	for (int i = 0; i < locks->nelements && !found; i++)
	{
		LockInstanceData *lock = &locks->locks[i];

		found = lock->pid == 0 && is_write_lock(lock->holdMask) &&
			lock->locktag.locktag_type == LOCKTAG_RELATION &&
			lock->locktag.locktag_field1 == MyDatabaseId &&
			list_member_oid(relids, lock->locktag.locktag_field2);
	}
	mlc_catalogs_end();
	mlc_catalogs_forget();
	return found;
}

/* Notices that those prepared up to now are over. */
static void
resolve_prepared(TimestampTz now, bool strong)
{
	static MlcCommits *preparing = NULL;
	static uint64 goal = 0;
	static TimestampTz look_at = 0;

	if (!mlc_segment_is_prepared(mlc_relay) || now < look_at)
		return;
	if (preparing == NULL)
	{
		goal = pg_atomic_read_u64(&mlc_relay->prepared);
		preparing = mlc_commits_snapshot(TopMemoryContext, MyDatabaseId);
	}

	/* who is about to prepare does not show its locks as prepared yet */
	if (!mlc_commits_are_over(preparing))
		return;
	pfree(preparing);
	preparing = NULL;
	mlc_relay->has_prepared = strong && any_prepared();
	if (mlc_relay->has_prepared)
	{
		look_at = TimestampTzPlusMilliseconds(now, LOOK_AGAIN);
		return;
	}

	/* lines that were filled before they were prepared may be old */
	mlc_readers_shut();
	pg_atomic_write_u64(&mlc_relay->resolved, goal);
}

/* ---- marks ---- */

/* Ends those that are over among {key, owner, key, owner...}. */
static void
end_marks(MlcTarget *target, const MlcReply *marks)
{
	bool	   *gone = palloc0(sizeof(bool) * marks->nelements);

	mlc_catalogs_begin();
	for (size_t i = 0; i + 1 < marks->nelements; i += 2)
		gone[i] = mlc_commits_owner_is_gone(marks->elements[i + 1]->str);
	mlc_catalogs_end();
	for (size_t i = 0; i + 1 < marks->nelements; i += 2)
	{
		MlcReply   *key = marks->elements[i];

		sweep.ended += gone[i];
		if (gone[i] && !target->dialect->remove(target, mlc_call_args(key->str, key->len),
												marks->elements[i + 1]->str))
			return;
	}
}

/* One step of the scan of one server. */
static void
scan_step(MlcTarget *target, MlcCursor *cursor)
{
	MlcCall    *call = mlc_call_sweep(target->server->ns, cursor, SCAN_COUNT);
	MlcStepAnswer step;

	if (mlc_call_read_step(target->dialect->call(target, call), cursor, &step))
		end_marks(target, step.keys);
}

static void
begin_scan(TimestampTz now)
{
	sweep.under_way = true;
	sweep.connections = mlc_target_connections;
	sweep.goal = asked;
	sweep.began = now;
	sweep.complete = true;
	sweep.ended = 0;
	foreach_ptr(MlcTarget, target, mlc_targets)
		mlc_reopen_doubt(target);
	memset(sweep.cursor, 0, sizeof(sweep.cursor));
}

static void
finish_scan(TimestampTz now)
{
	long		took = TimestampDifferenceMilliseconds(sweep.began, now);

	sweep.under_way = false;
	next_at = TimestampTzPlusMilliseconds(now, Max(PAUSE, took * PAUSE_FACTOR));
	if (sweep.ended > 0)
		ereport(LOG,
				(errmsg("mlcache: released %d keys of strong rules that finished transactions had left blocked",
						sweep.ended)));
	else if (sweep.complete &&
			 TimestampDifferenceExceeds(asked_at, sweep.began, SETTLE))
		done = sweep.goal;
}

/* Only a target with a new connection begins again, so one that is down holds up no other. */
static void
notice_connections(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->connection > sweep.connections)
			memset(&sweep.cursor[target->number], 0, sizeof(MlcCursor));
	}
	sweep.connections = mlc_target_connections;

	/* Marks may have moved to a master that has been scanned. */
	sweep.complete = false;
}

static void
continue_scan(TimestampTz now)
{
	bool		finished = true;

	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		/* The marks that a guest would find are another database's. */
		if (target->guest && !MLC_FAULT_SKIP("guest-sweep"))
			sweep.cursor[target->number].done = true;
		if (sweep.cursor[target->number].done)
			continue;
		if (!mlc_target_is_live(target) || target->aside)
			sweep.complete = false;
		else
		{
			finished = false;
			if (mlc_pipeline_is_idle(target))
				scan_step(target, &sweep.cursor[target->number]);
		}
	}
	if (finished)
		finish_scan(now);
}

void
mlc_sweep_run(bool strong)
{
	TimestampTz now = GetCurrentTimestamp();
	uint64		wanted = pg_atomic_read_u64(&mlc_relay->sweeps);

	resolve_prepared(now, strong);
	if (!strong || MLC_FAULT_SKIP("relay-sweep"))
	{
		sweep.under_way = false;
		return;
	}
	if (wanted != asked)
	{
		asked = wanted;
		asked_at = now;
		next_at = Min(next_at, TimestampTzPlusMilliseconds(now, PAUSE));
	}
	if (sweep.under_way && sweep.connections != mlc_target_connections)
		notice_connections();
	if (sweep.under_way)
		continue_scan(now);
	else if ((done != asked || mlc_segment_is_prepared(mlc_relay)) &&
			 now >= next_at)
		begin_scan(now);
}

bool
mlc_sweep_can_step(void)
{
	foreach_ptr(MlcTarget, target, sweep.under_way ? mlc_targets : NIL)
	{
		if (!sweep.cursor[target->number].done && !target->aside && mlc_pipeline_is_idle(target))
			return true;
	}
	return false;
}
