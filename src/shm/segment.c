/*-------------------------------------------------------------------------
 *
 * shm/segment.c
 *	  Layout and life of the shared memory.
 *
 * Everything is of fixed size and made when the postmaster starts; nothing
 * grows.  A crash restart makes it anew, so nothing here may be needed for
 * correctness after one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/fault.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "shm/segment.h"
#include "utils/memutils.h"

MlcShared  *mlc_shared = NULL;
MlcRelayShared *mlc_relay = NULL;

/* It must be all zeros. */
static void
init_relay(MlcRelayShared *relay)
{
	pg_atomic_init_u64(&relay->live_lsn, PG_UINT64_MAX);
	pg_atomic_init_u64(&relay->sweeps, 1);

	/* what was prepared before a crash may still be there */
	pg_atomic_init_u64(&relay->prepared, 1);
	ConditionVariableInit(&relay->progress);
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	mlc_shared = memory;
	mlc_shared->lock = &locks->lock;
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		init_relay(&mlc_shared->relays[i]);
}

static const MlcArea area = {
	.name = "mlcache",
	.on_demand = sizeof(MlcShared),
	.tranche = "mlcache",
	.attach = attach
};

void
mlc_segment_init(void)
{
	mlc_area_want(&area);
}

void
mlc_segment_require(void)
{
	if (mlc_shared == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("mlcache must be loaded via shared_preload_libraries"),
				 errdetail("The relay and its shared memory start with the server."),
				 errhint("Add shared_preload_libraries = 'mlcache' to postgresql.conf and restart the server.")));
}

/* The entry of a database, or for InvalidOid a free one; else NULL. */
static MlcRelayShared *
find_relay(Oid dbid)
{
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		if (mlc_shared->relays[i].dbid == dbid)
			return &mlc_shared->relays[i];
	return NULL;
}

MlcRelayShared *
mlc_segment_claim(Oid dbid)
{
	MlcRelayShared *found;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	found = find_relay(dbid);
	if (found)
		found->uninstalled = false;
	else if ((found = find_relay(InvalidOid)) != NULL)
	{
		if (found == &mlc_shared->relays[pg_atomic_read_u32(&mlc_shared->nrelays)])
			pg_atomic_fetch_add_u32(&mlc_shared->nrelays, 1);
		found->dbid = dbid;
		pg_atomic_write_u64(&found->away_since, GetCurrentTimestamp());
		pg_atomic_fetch_add_u32(&mlc_shared->claims, 1);
	}
	LWLockRelease(mlc_shared->lock);
	return found;
}

void
mlc_segment_forget(Oid dbid)
{
	MlcRelayShared *relay;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay = find_relay(dbid);
	if (relay)
		init_relay(memset(relay, 0, sizeof(*relay)));
	for (int i = 0; i < MLC_MAX_RULE_STATS; i++)
		if (mlc_shared->rule_stats[i].dbid == dbid)
			mlc_shared->rule_stats[i].dbid = InvalidOid;
	LWLockRelease(mlc_shared->lock);
}

MlcRelayShared *
mlc_segment_relay(Oid dbid, bool create)
{
	MlcRelayShared *found;

	if (create)
		found = mlc_segment_claim(dbid);
	else
	{
		LWLockAcquire(mlc_shared->lock, LW_SHARED);
		found = find_relay(dbid);
		LWLockRelease(mlc_shared->lock);
	}
	if (!found && create)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("too many databases with cache rules"),
				 errdetail("At most %d databases of a server can have rules.",
						   MLC_MAX_RELAYS)));
	return found;
}

pg_attribute_hot MlcRelayShared *
mlc_segment_my_relay(void)
{
	static MlcRelayShared *mine = NULL;
	static uint32 seen = 0;
	uint32		n;

	if (mine != NULL || mlc_shared == NULL || !OidIsValid(MyDatabaseId))
		return mine;

	/*
	 * An entry keeps its database for as long as that exists, so an unlocked
	 * look is enough; a database without rules looks again when one was
	 * claimed.
	 */
	n = pg_atomic_read_u32(&mlc_shared->claims);
	if (n == seen)
		return NULL;
	seen = n;
	pg_read_barrier();
	mine = find_relay(MyDatabaseId);
	return mine;
}

pg_attribute_hot void
mlc_segment_wake_from(MlcRelayShared *relay, MlcSleep deepest)
{
	uint32		sleep;

	/* pairs with the barrier of the relay's atomic exchange before it sleeps */
	pg_memory_barrier();
	sleep = pg_atomic_read_u32(&relay->sleeping);
	if (sleep != MLC_SLEEP_NONE && sleep <= (uint32) deepest &&
		pg_atomic_exchange_u32(&relay->sleeping, MLC_SLEEP_NONE) != MLC_SLEEP_NONE)
	{
		Latch	   *latch = relay->latch;

		if (latch)
			SetLatch(latch);
	}
}

pg_attribute_hot void
mlc_segment_wake(MlcRelayShared *relay)
{
	mlc_segment_wake_from(relay, MLC_SLEEP_NAP);
}

void
mlc_segment_wake_launcher(void)
{
	Latch	   *latch = mlc_shared ? mlc_shared->launcher : NULL;

	if (latch)
		SetLatch(latch);
}

void
mlc_segment_want_relay(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	Latch	   *latch;

	if (relay == NULL)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->wanted = true;
	pg_atomic_fetch_add_u32(&relay->generation, 1);
	latch = relay->latch;
	LWLockRelease(mlc_shared->lock);

	/* it may sleep without waiting for commits, as with every server paused */
	if (latch)
		SetLatch(latch);
	mlc_segment_wake_launcher();
}

void
mlc_segment_set_ready(bool ready)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	mlc_relay->ready = ready;
	mlc_relay->awaited = false;
	mlc_relay->disarmed_for = MLC_OUTAGE_NONE;
	LWLockRelease(mlc_shared->lock);
	ConditionVariableBroadcast(&mlc_relay->progress);
}

void
mlc_segment_stand_in(void)
{
	mlc_relay = MemoryContextAllocZero(TopMemoryContext, sizeof(MlcRelayShared));
	init_relay(mlc_relay);
}

static bool
is_ready(MlcRelayShared *relay)
{
	bool		ready;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	ready = relay->ready;
	LWLockRelease(mlc_shared->lock);
	return ready;
}

bool
mlc_segment_await_slot(MlcRelayShared *relay, int timeout)
{
	TimestampTz start = GetCurrentTimestamp();
	bool		ready;

	if (is_ready(relay))
		return true;
	mlc_segment_want_relay();
	ConditionVariablePrepareToSleep(&relay->progress);
	while (!(ready = is_ready(relay)))
	{
		long		left = timeout -
		TimestampDifferenceMilliseconds(start, GetCurrentTimestamp());

		if (left <= 0 || relay->lacks_worker)
			break;
		(void) ConditionVariableTimedSleep(&relay->progress, left,
										   PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
	return ready;
}

/*
 * A rule's cell also tells readers when its entries are a former rule's, so no rule can
 * do without one.  Rules that share a cell only take more care than they would need to.
 */
static MlcRuleStat *
spare_rule_stat(Oid dbid, int32 rule)
{
	return &mlc_shared->spare_rule_stats[(murmurhash32(dbid) + (uint32) rule) % MLC_SPARE_RULE_STATS];
}

MlcRuleStat *
mlc_segment_rule_stat(Oid dbid, int32 rule)
{
	MlcRuleStat *found = NULL;
	uint32		n;

	if (mlc_shared == NULL)
		return NULL;
	if (MLC_FAULT_SKIP("rule-stat-room"))
		return spare_rule_stat(dbid, rule);

	n = pg_atomic_read_u32(&mlc_shared->nrule_stats);
	for (uint32 i = 0; i < n; i++)
		if (mlc_shared->rule_stats[i].dbid == dbid &&
			mlc_shared->rule_stats[i].rule == rule)
			return &mlc_shared->rule_stats[i];

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	n = pg_atomic_read_u32(&mlc_shared->nrule_stats);
	for (uint32 i = 0; i < n && !found; i++)
		if (mlc_shared->rule_stats[i].dbid == dbid &&
			mlc_shared->rule_stats[i].rule == rule)
			found = &mlc_shared->rule_stats[i];
	for (uint32 at = 0; at < MLC_MAX_RULE_STATS && !found; at++)
	{
		if (OidIsValid(mlc_shared->rule_stats[at].dbid))
			continue;
		found = &mlc_shared->rule_stats[at];
		found->rule = rule;
		pg_atomic_init_u64(&found->events, 0);
		pg_atomic_init_u64(&found->null_keys, 0);
		pg_atomic_init_u64(&found->purges, 0);
		pg_atomic_init_u32(&found->inheriting, 0);
		pg_atomic_init_u64(&found->inherited_at, 0);
		pg_atomic_init_u32(&found->redefinitions.under_way, 0);
		pg_atomic_init_u64(&found->redefinitions.ended_at, 0);
		for (int i = 0; i < MLC_RULE_COUNTERS; i++)
			pg_atomic_init_u64(&found->counters[i], 0);
		pg_write_barrier();
		found->dbid = dbid;
		pg_atomic_write_u32(&mlc_shared->nrule_stats, Max(n, at + 1));
	}
	LWLockRelease(mlc_shared->lock);
	return found ? found : spare_rule_stat(dbid, rule);
}

/* ---- servers ---- */

/* Of several masters of a cluster, the state that needs looking at. */
static MlcTargetState
worse_state(MlcTargetState a, MlcTargetState b)
{
	static const MlcTargetState order[] = {
		MLC_TARGET_GIVEN_UP, MLC_TARGET_DOWN, MLC_TARGET_PAUSED,
		MLC_TARGET_CATCHUP, MLC_TARGET_ARMED
	};

	for (int i = 0; i < (int) lengthof(order); i++)
		if (a == order[i] || b == order[i])
			return order[i];
	return a;
}

/* Adds up what belongs to one server; the others become unused. */
static void
fold_nodes(MlcTargetStat *stats, int i)
{
	MlcTargetStat *sum = &stats[i];

	for (int k = i + 1; k < MLC_MAX_TARGETS; k++)
	{
		MlcTargetStat *stat = &stats[k];

		if (stat->state == MLC_TARGET_UNUSED || stat->serverid != sum->serverid)
			continue;
		sum->state = worse_state(sum->state, stat->state);
		if (stat->applied_tli < sum->applied_tli ||
			(stat->applied_tli == sum->applied_tli &&
			 stat->applied_lsn < sum->applied_lsn))
		{
			sum->applied_tli = stat->applied_tli;
			sum->applied_lsn = stat->applied_lsn;
		}
		if (stat->applied_commit > sum->applied_commit)
		{
			sum->applied_commit = stat->applied_commit;
			sum->lag_ms = stat->lag_ms;
		}
		sum->lag_ms_max = Max(sum->lag_ms_max, stat->lag_ms_max);
		sum->batches = Max(sum->batches, stat->batches);
		sum->invalidated += stat->invalidated;
		sum->updated += stat->updated;
		sum->skipped += stat->skipped;
		sum->purges += stat->purges;
		sum->errors += stat->errors;
		sum->reconnects += stat->reconnects;
		if (stat->catch_up_from < sum->catch_up_from)
		{
			sum->catch_up_from = stat->catch_up_from;
			sum->catch_up_at = stat->catch_up_at;
		}
		if (stat->error[0] != '\0' &&
			(sum->error[0] == '\0' || stat->error_at > sum->error_at))
		{
			strlcpy(sum->error, stat->error, sizeof(sum->error));
			sum->error_kind = stat->error_kind;
		}
		sum->error_at = Max(sum->error_at, stat->error_at);
		stat->state = MLC_TARGET_UNUSED;
	}
}

static void
add_former_counts(MlcTargetStat *stat)
{
	stat->invalidated += stat->former.invalidated;
	stat->updated += stat->former.updated;
	stat->skipped += stat->former.skipped;
	stat->purges += stat->former.purges;
	stat->errors += stat->former.errors;
	stat->reconnects += stat->former.reconnects;
	stat->batches += stat->former.batches;
}

void
mlc_segment_drop_target(MlcRelayShared *relay, MlcTargetStat *stat)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	add_former_counts(stat);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
	{
		MlcTargetStat *heir = &relay->targets[i];

		if (heir == stat || heir->serverid != stat->serverid || heir->node[0] == '\0')
			continue;
		heir->former.invalidated += stat->invalidated;
		heir->former.updated += stat->updated;
		heir->former.skipped += stat->skipped;
		heir->former.purges += stat->purges;
		heir->former.errors += stat->errors;
		heir->former.reconnects += stat->reconnects;

		/* All masters count the same batches. */
		heir->former.batches = Max(heir->former.batches, stat->batches - heir->batches);
		break;
	}
	memset(stat, 0, sizeof(MlcTargetStat));
	LWLockRelease(mlc_shared->lock);
}

void
mlc_segment_read_servers(MlcRelayShared *relay, MlcTargetStat *servers)
{
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	memcpy(servers, relay->targets, sizeof(relay->targets));
	LWLockRelease(mlc_shared->lock);
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		add_former_counts(&servers[i]);

	/* A server is called armed only while all its rules are served. */
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		if (servers[i].state == MLC_TARGET_ARMED &&
			servers[i].closings != pg_atomic_read_u64(&relay->closings))
			servers[i].state = MLC_TARGET_CATCHUP;
	for (int i = 0; i < MLC_MAX_TARGETS; i++)
		if (servers[i].state != MLC_TARGET_UNUSED)
			fold_nodes(servers, i);
}
