/*-------------------------------------------------------------------------
 *
 * ddl/capacity.c
 *	  Are there enough worker processes, replication slots and locks?
 *
 * PostgreSQL does not tell how many worker processes are free.  So the answer
 * rests on what the launcher has met, and before it has tried, on a count of the
 * workers that never give way.
 *
 * Locks: MlcShared.lock, shared.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/twophase.h"
#include "base/extras.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/patroni.h"
#include "base/process.h"
#include "catalog/pg_inherits.h"
#include "ddl/capacity.h"
#include "delivery/decode/slot.h"
#include "miscadmin.h"
#include "near/holds.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "shm/segment.h"
#include "storage/lock.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

/* Of the other databases, those whose relay runs, or else is wanted. */
static int
count_other_relays(bool running)
{
	int			n = 0;

	if (mlc_shared == NULL)
		return 0;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		MlcRelayShared *relay = &mlc_shared->relays[i];

		n += relay->dbid != MyDatabaseId && relay->wanted && (!running || relay->pid != 0);
	}
	LWLockRelease(mlc_shared->lock);
	return n;
}

/* Ours, and that of logical replication. */
static int
count_launchers(void)
{
	return strcmp(GetConfigOption("max_logical_replication_workers", false, false), "0") != 0 ? 2 : 1;
}

bool
mlc_capacity_has_slot(Oid dbid)
{
	int			used;
	int			max;

	return mlc_slot_usage(dbid, &used, &max) >= 0 || used < max;
}

bool
mlc_capacity_has_worker(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay && (relay->latch != NULL || relay->lacks_worker))
		return relay->latch != NULL;
	return count_launchers() + count_other_relays(true) + mlc_extras_count_flushers() < max_worker_processes;
}

char *
mlc_capacity_more_slots(void)
{
	int			waiting = count_other_relays(false) - count_other_relays(true);
	int			max;

	(void) mlc_slot_usage(MyDatabaseId, NULL, &max);
	return mlc_patroni_setting_fix("max_replication_slots", psprintf("%d", max + waiting + 5));
}

char *
mlc_capacity_more_workers(void)
{
	int			each = 1 + mlc_monitor_enabled + (mlc_audit_rate > 0);
	int			needed = count_launchers() + mlc_extras_count_flushers() + each * (count_other_relays(false) + 1);

	/* Each server with near caches has a granter. */
	needed += mlc_holds ? pg_atomic_read_u32(&mlc_holds->ndirectories) : 0;
	for (int i = 0; mlc_shared != NULL && i < MLC_MAX_RELAYS; i++)
		needed += pg_atomic_read_u32(&mlc_shared->relays[i].tracker_calls) != 0;
	return mlc_process_advice(needed);
}

void
mlc_capacity_warn(void)
{
	bool		slot = mlc_capacity_has_slot(MyDatabaseId);

	if (!slot || !mlc_capacity_has_worker())
		ereport(WARNING,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("no %s is free for the relay of this database",
						slot ? "worker process" : "replication slot"),
				 errdetail("Until one is free, nothing is cached, and no change reaches Redis."),
				 errhint("%s", slot ? mlc_capacity_more_workers() :
						 mlc_capacity_more_slots())));
}

/*
 * Any update analyzes the documents anew, and checks the capture triggers.  An update of outdated
 * objects may also make a function on the row type of each table with a rule, and PostgreSQL locks
 * both table and type for it.
 */
static int
count_update_locks(void)
{
	bool		all = mlc_objects_are_outdated();
	List	   *locked = NIL;

	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		if (all || rule->document || rule->capture == MLC_CAPTURE_TRIGGER)
			locked = list_concat(locked, find_all_inheritors(rule->relid, NoLock, NULL));
		if (all && !mlc_rule_is_source(rule))
			locked = lappend_oid(locked, get_rel_type_id(rule->relid));
	}
	list_sort(locked, list_oid_cmp);
	list_deduplicate_oid(locked);
	return list_length(locked);
}

/* The lock table can grow a little, which leaves room for the extension's own objects. */
void
mlc_capacity_check_update(void)
{
	int			backends = MaxBackends + max_prepared_xacts;
	int			needed = count_update_locks();

	if (needed > (int64) max_locks_per_xact * backends)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("updating mlcache takes about %d locks, and the server has room for %d",
						needed, max_locks_per_xact * backends),
				 errdetail("The update locks the tables of all cache rules and attached queries."),
				 errhint("%s", mlc_patroni_setting_fix("max_locks_per_transaction",
													   psprintf("%d", max_locks_per_xact + needed / backends + 1)))));
}
