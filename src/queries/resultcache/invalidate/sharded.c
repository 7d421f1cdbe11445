/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/sharded.c
 *	  The tables whose reads and writes another extension sends elsewhere.
 *
 * Citus keeps a table's rows in shards, and TimescaleDB in chunks that its
 * planner skips by its own statistics.  So a write need not touch any relation
 * that a load has read.  PostgreSQL's catalogs show an ordinary table, and
 * only a registry of the extension says that it is none.
 *
 * Must not: call a function of these extensions, which may be unloaded or half
 * updated.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/stratnum.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "queries/resultcache/invalidate/sharded.h"
#include "rule/inval.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

/* The table in which an extension lists the tables that it owns. */
typedef struct TableRegistry
{
	const char *schema;
	const char *name;
	const char *index_name;
	Oid			relid;			/* InvalidOid: the extension is not there */
	Oid			index;			/* InvalidOid: all rows are read */
} TableRegistry;

static TableRegistry citus = {
	.schema = "pg_catalog",
	.name = "pg_dist_partition",
	.index_name = "pg_dist_partition_logical_relid_index"
};
static TableRegistry timescale = {
	.schema = "_timescaledb_catalog",
	.name = "hypertable",
	.index_name = "hypertable_table_name_schema_name_key"
};

/* Others than superusers can make a relation of that name too, with any columns. */
static Oid
find_relation(const char *schema, const char *name)
{
	Oid			relid = get_relname_relid(name, get_namespace_oid(schema, true));

	if (!OidIsValid(relid) || !superuser_arg(mlc_catalog_owner(relid)))
		return InvalidOid;
	return relid;
}

static void
find_registry(TableRegistry *registry)
{
	registry->relid = find_relation(registry->schema, registry->name);
	if (OidIsValid(registry->relid))
		registry->index = find_relation(registry->schema, registry->index_name);
	else
		registry->index = InvalidOid;
}

static void
find_registries(void)
{
	static uint64 found_at = 0;
	uint64		changes = mlc_inval_changes;

	Assert(IsTransactionState());
	if (found_at == changes)
		return;
	find_registry(&citus);
	find_registry(&timescale);
	found_at = changes;
}

/* A registry of another layout than we know lists every table. */
static bool
registry_has_row(const TableRegistry *registry, ScanKey keys, int nkeys)
{
	Relation	table;
	SysScanDesc scan;
	bool		has_index;
	bool		found;

	for (int i = 0; i < nkeys; i++)
		if (keys[i].sk_attno == InvalidAttrNumber)
			return true;
	table = try_table_open(registry->relid, AccessShareLock);
	if (table == NULL)
		return true;
	has_index = list_member_oid(RelationGetIndexList(table), registry->index);
	scan = systable_beginscan(table, registry->index, has_index, NULL, nkeys, keys);
	found = systable_getnext(scan) != NULL;
	mlc_catalog_end(scan);
	return found;
}

/* Does Citus list the table?  Partitions are listed too; shards are ordinary tables. */
static bool
is_distributed(Oid relid)
{
	ScanKeyData key;

	ScanKeyInit(&key, get_attnum(citus.relid, "logicalrelid"), BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(relid));
	return registry_has_row(&citus, &key, 1);
}

/* Is the table a hypertable, a chunk or one of TimescaleDB's own?  A dropped one counts too. */
static bool
is_of_timescale(Oid relid)
{
	char	   *name = get_rel_name(relid);
	char	   *schema = get_namespace_name(get_rel_namespace(relid));
	SysScanDesc parents;
	ScanKeyData keys[2];

	check_stack_depth();
	if (name == NULL || schema == NULL || mlc_glob_match_any("_timescaledb_*", schema))
		return true;
	ScanKeyInit(&keys[0], get_attnum(timescale.relid, "table_name"), BTEqualStrategyNumber,
				F_NAMEEQ, CStringGetDatum(name));
	ScanKeyInit(&keys[1], get_attnum(timescale.relid, "schema_name"), BTEqualStrategyNumber,
				F_NAMEEQ, CStringGetDatum(schema));
	if (registry_has_row(&timescale, keys, lengthof(keys)))
		return true;

	/* A chunk may lie in any schema, and inherits from its hypertable. */
	parents = mlc_catalog_begin(InheritsRelationId, InheritsRelidSeqnoIndexId, NULL,
								Anum_pg_inherits_inhrelid, relid);
	foreach_ptr(FormData_pg_inherits, link, mlc_catalog_forms(parents))
	{
		if (is_of_timescale(link->inhparent))
			return true;
	}
	return false;
}

bool
mlc_sharded_table(Relation relation)
{
	MemoryContext scratch;
	MemoryContext caller;
	bool		rerouted;

	find_registries();
	if (!OidIsValid(citus.relid) && !OidIsValid(timescale.relid))
		return false;

	/* A writer asks for each row that it routes to such a partition. */
	scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache rerouted",
									ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(scratch);
	rerouted = OidIsValid(citus.relid) && is_distributed(RelationGetRelid(relation));
	if (!rerouted && OidIsValid(timescale.relid))
		rerouted = is_of_timescale(RelationGetRelid(relation));
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
	return rerouted;
}

bool
mlc_sharded_is_registry(Oid relid)
{
	find_registries();
	return relid == citus.relid || relid == timescale.relid;
}
