/*-------------------------------------------------------------------------
 *
 * invalidate/config.c
 *	  What mlcache.cache_results() has asked for in this database.
 *
 * That is the row of mlcache.result_cache, so it is dumped, copied with a template and
 * replayed on standbys.  A change of it names all entries.  Hits therefore go by the switch
 * alone, and only loads and writers read the table.
 *
 * Watched tables without a server and a relay use the stamps too, from the first call of
 * query() or fetch() on.  So they need no replication slot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "base/catalog.h"
#include "base/guc.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "invalidate/config.h"
#include "invalidate/database_mode.h"
#include "invalidate/sharded.h"
#include "judge/verdict.h"
#include "miscadmin.h"
#include "redis/server.h"
#include "rule/disabled.h"
#include "rule/rule.h"
#include "rule/watched.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

uint64		mlc_config_off_at = 0;

static uint64 read_at = 0;		/* mlc_inval_changes */
static bool enabled = false;
static Oid	own_schema = InvalidOid;
static List *excluded_schemas = NIL;	/* Oids, in TopMemoryContext */
static List *excluded_tables = NIL;

static void
read_oids(List **oids, SysScanDesc scan, HeapTuple row, AttrNumber attnum, bool by_schema_name)
{
	bool		isnull;
	Datum		value = heap_getattr(row, attnum, RelationGetDescr(scan->heap_rel), &isnull);
	ArrayIterator iterator = isnull ? NULL : array_create_iterator(DatumGetArrayTypeP(value), 0, NULL);
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	while (iterator && array_iterate(iterator, &value, &isnull))
		if (!isnull)
			*oids = lappend_oid(*oids, by_schema_name ? get_namespace_oid(NameStr(*DatumGetName(value)), true) : DatumGetObjectId(value));
	MemoryContextSwitchTo(old);
}

/* A statement must neither wait for DDL on our tables, nor fail because they are gone. */
static bool
try_lock(Oid relid)
{
	if (!ConditionalLockRelationOid(relid, AccessShareLock))
		return false;
	if (SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid)))
		return true;
	UnlockRelationOid(relid, AccessShareLock);
	return false;
}

/* False if that cannot be done now. */
static bool
read_tables(void)
{
	Oid			rules = mlc_rule_relid();
	Oid			relid;
	SysScanDesc scan;

	list_free(excluded_schemas);
	list_free(excluded_tables);
	excluded_schemas = excluded_tables = NIL;
	enabled = false;
	own_schema = OidIsValid(rules) ? get_rel_namespace(rules) : InvalidOid;
	relid = OidIsValid(own_schema) ? get_relname_relid("result_cache", own_schema) : InvalidOid;
	if (!OidIsValid(relid))
		return true;
	if (!try_lock(relid))
		return false;
	scan = mlc_catalog_begin(relid, InvalidOid, NULL, 0, InvalidOid);
	for (HeapTuple row; (row = systable_getnext(scan)) != NULL; enabled = true)
	{
		read_oids(&excluded_schemas, scan, row, 1, true);
		read_oids(&excluded_tables, scan, row, 2, false);
	}
	mlc_catalog_end(scan);
	UnlockRelationOid(relid, AccessShareLock);
	if (!enabled)
		return true;
	if (!try_lock(relid = mlc_disabled_relid()))
		return false;
	enabled = !mlc_disabled_refresh();
	UnlockRelationOid(relid, AccessShareLock);
	return true;
}

bool
mlc_config_watches_alone(void)
{
	static uint64 found_at = 0;
	static bool alone = false;
	uint64		changes = mlc_inval_changes + mlc_inval_servers;
	const MlcRelayShared *relay = mlc_segment_my_relay();

	if (mlc_shared == NULL || (relay && relay->wanted) || RecoveryInProgress())
		return false;
	if (found_at == changes)
		return alone;
	alone = mlc_watched_any() && !mlc_server_any();
	if (alone)
	{
		/*
		 * Only a relay delivers the tags of a rule, and it may be unable to
		 * run.
		 */
		Oid			rules = mlc_rule_relid();

		if (!try_lock(rules))
			return false;
		alone = mlc_rule_every() == NIL;
		UnlockRelationOid(rules, AccessShareLock);
	}
	found_at = changes;
	return alone;
}

bool
mlc_config_apply(void)
{
	uint64		changes = mlc_inval_changes;

	if (mlc_shared == NULL || IsBinaryUpgrade || !OidIsValid(MyDatabaseId))
		return false;
	if (read_at != changes && !read_tables())
		return false;
	read_at = changes;
	mlc_config_off_at = enabled ? 0 : changes;
	if (enabled && (mlc_mode_generation() == 0 || !mlc_mode_has_statements()))
		mlc_mode_start(true);
	else if (!enabled && mlc_mode_is_present() && (mlc_mode_has_statements() || !mlc_config_watches_alone()))
		mlc_mode_stop(MyDatabaseId);
	return enabled;
}

static bool
is_listed(Oid relid)
{
	return list_member_oid(excluded_tables, relid) || list_member_oid(excluded_schemas, get_rel_namespace(relid));
}

/* Only the heap is known to count its writes, which invalidate/writes.c relies on. */
static MlcReasonCode
unfollowed(Relation relation)
{
	if (relation->rd_rel->relkind == RELKIND_TOASTVALUE ||
		(relation->rd_tableam != NULL && relation->rd_tableam != GetHeapamTableAmRoutine()))
		return MLC_WHY_ACCESS_METHOD;
	if (mlc_sharded_table(relation))
		return MLC_WHY_REROUTED;
	return mlc_watched(relation)->detaching ? MLC_WHY_DETACHING : MLC_WHY_NONE;
}

MlcReasonCode
mlc_config_obstacle(Relation relation)
{
	const MlcWatched *watched = mlc_watched(relation);

	if (RelationGetNamespace(relation) == own_schema ||
		((excluded_schemas || excluded_tables) && (is_listed(watched->relid) || is_listed(watched->root))))
		return MLC_WHY_LEFT_OUT;
	return unfollowed(relation);
}

MlcReasonCode
mlc_config_query_obstacle(Relation relation)
{
	if (!mlc_verdict_is_unwatched(relation))
		return unfollowed(relation);
	return enabled ? mlc_config_obstacle(relation) : MLC_WHY_UNWATCHED;
}
