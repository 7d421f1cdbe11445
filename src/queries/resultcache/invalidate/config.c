/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/config.c
 *	  What mlcache.cache_results() has asked for in this database.
 *
 * The configuration is the row of mlcache.result_cache, so it is dumped,
 * copied with a template and replayed on standbys.  A change of the row
 * invalidates all entries.  Hits therefore go by queries/resultcache/invalidate/database_mode.c
 * alone, and only loads and writers read the table.
 *
 * Watched tables without a server and a relay use the stamps too, from the
 * first call of query() or fetch() on.  So they need no replication slot.
 *
 * Locks: our tables are locked conditionally, and only while they are read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "access/transam.h"
#include "access/xlog.h"
#include "base/catalog.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "queries/recording/judge/verdict.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/sharded.h"
#include "queries/shared/watched.h"
#include "redis/server.h"
#include "rule/disabled.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

uint64		mlc_config_off_at = 0;

static uint64 read_at = 0;		/* mlc_inval_changes when the rest was read */
static bool enabled = false;
static Oid	own_schema = InvalidOid;
static List *excluded_schemas = NIL;	/* Oids, in TopMemoryContext */
static List *excluded_tables = NIL;

/* Appends the elements of an array column: Oids, or names of schemas to be looked up. */
static void
read_oids(List **oids, SysScanDesc scan, HeapTuple row, AttrNumber attnum, bool by_schema_name)
{
	bool		isnull;
	Datum		value = heap_getattr(row, attnum, RelationGetDescr(scan->heap_rel), &isnull);
	ArrayIterator iterator;
	MemoryContext old;

	if (isnull)
		return;
	iterator = array_create_iterator(DatumGetArrayTypeP(value), 0, NULL);
	old = MemoryContextSwitchTo(TopMemoryContext);
	while (array_iterate(iterator, &value, &isnull))
	{
		if (isnull)
			continue;
		if (by_schema_name)
			*oids = lappend_oid(*oids, get_namespace_oid(NameStr(*DatumGetName(value)), true));
		else
			*oids = lappend_oid(*oids, DatumGetObjectId(value));
	}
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

/* Refreshes this file's variables.  Returns false if a table cannot be locked now. */
static bool
read_configuration(void)
{
	Oid			relid;
	SysScanDesc scan;

	list_free(excluded_schemas);
	list_free(excluded_tables);
	excluded_schemas = excluded_tables = NIL;
	enabled = false;
	own_schema = InvalidOid;
	if (!mlc_objects_are_current())
		return true;
	own_schema = get_rel_namespace(mlc_rule_relid());
	relid = get_relname_relid("result_cache", own_schema);
	if (!try_lock(relid))
		return false;
	scan = mlc_catalog_begin(relid, InvalidOid, NULL, 0, InvalidOid);
	for (HeapTuple row = systable_getnext(scan); row != NULL; row = systable_getnext(scan))
	{
		read_oids(&excluded_schemas, scan, row, 1, true);
		read_oids(&excluded_tables, scan, row, 2, false);
		enabled = true;
	}
	mlc_catalog_end(scan);
	UnlockRelationOid(relid, AccessShareLock);
	if (!enabled)
		return true;

	relid = mlc_disabled_relid();
	if (!try_lock(relid))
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

	if (mlc_shared == NULL)
		return false;
	if (relay != NULL && relay->wanted)
		return false;
	if (RecoveryInProgress())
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
	if (read_at != changes && !read_configuration())
		return false;
	read_at = changes;

	if (enabled)
	{
		mlc_config_off_at = 0;
		if (mlc_mode_generation() == 0 || !mlc_mode_has_statements())
			mlc_mode_start(true);
		return true;
	}

	mlc_config_off_at = changes;
	if (!mlc_mode_is_present())
		return false;

	/* Stamping that was started for watched tables alone goes on. */
	if (mlc_mode_has_statements() || !mlc_config_watches_alone())
		mlc_mode_stop(MyDatabaseId);
	return false;
}

static bool
is_excluded(Oid relid)
{
	return list_member_oid(excluded_tables, relid) ||
		list_member_oid(excluded_schemas, get_rel_namespace(relid));
}

bool
mlc_config_takes(Oid relid)
{
	Oid			schema = get_rel_namespace(relid);
	List	   *ancestors;

	if (!mlc_config_apply() || !OidIsValid(schema) || schema == own_schema || is_excluded(relid))
		return false;
	ancestors = get_rel_relispartition(relid) ? get_partition_ancestors(relid) : NIL;
	return ancestors == NIL || !is_excluded(llast_oid(ancestors));
}

/* Only the heap is known to count its writes, which queries/resultcache/invalidate/writes.c relies on. */
static MlcReasonCode
why_writes_are_not_followed(Relation relation)
{
	if (relation->rd_rel->relkind == RELKIND_TOASTVALUE)
		return MLC_WHY_ACCESS_METHOD;
	if (relation->rd_tableam != NULL && relation->rd_tableam != GetHeapamTableAmRoutine())
		return MLC_WHY_ACCESS_METHOD;
	if (mlc_sharded_table(relation))
		return MLC_WHY_REROUTED;
	if (mlc_watched(relation)->detaching)
		return MLC_WHY_DETACHING;
	return MLC_WHY_NONE;
}

MlcReasonCode
mlc_config_obstacle(Relation relation)
{
	const MlcWatched *watched = mlc_watched(relation);
	bool		has_exclusions = excluded_schemas != NIL || excluded_tables != NIL;

	if (RelationGetNamespace(relation) == own_schema)
		return MLC_WHY_LEFT_OUT;
	if (has_exclusions && (is_excluded(watched->relid) || is_excluded(watched->root)))
		return MLC_WHY_LEFT_OUT;
	return why_writes_are_not_followed(relation);
}

MlcReasonCode
mlc_config_query_obstacle(Relation relation)
{
	if (!mlc_verdict_is_unwatched(relation))
		return why_writes_are_not_followed(relation);
	if (!enabled)
		return MLC_WHY_UNWATCHED;
	return mlc_config_obstacle(relation);
}
