/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/object_cache.c
 *	  What a session has found out about functions and tables.
 *
 * A recording asks about each function of each plan, so the answers are kept until
 * a catalog changes.
 *
 * There are two kinds of answer: the closure of an object (queries/recording/depend/object_closure.c),
 * and whether an object has a namesake, which is an object of its name in another schema.
 *
 * Locks: AccessShareLock on catalogs, and those of mlc_closure().  Must not: add an entry before
 * its answer is complete, since finding the answer may raise an error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/stratnum.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/hash.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_class.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "queries/recording/depend/object_cache.h"
#include "rule/inval.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

/* A miss empties a cache that has grown past this size. */
#define MAX_CACHE_BYTES ((Size) 4 * 1024 * 1024)

/* A question about namesakes sets only "class" and "object". */
typedef struct ObjectCacheKey
{
	uint64		path;			/* hash of search_path */
	Oid			class;			/* a catalog, or an MlcObjectKind */
	Oid			object;
	Oid			role;			/* current_user */
	uint32		by_words;		/* see mlc_closure(); wide to avoid padding */
} ObjectCacheKey;

typedef struct ObjectCacheEntry
{
	ObjectCacheKey key;
	bool		has_namesake;	/* the answer if key.class is a catalog */
	MlcClosure	closure;		/* the answer otherwise */
	uint64		last_serial;	/* of the last recording that has asked */
} ObjectCacheEntry;

static MemoryContext cache_context = NULL;
static HTAB *cache = NULL;
static uint64 cache_changes = 0;	/* mlc_inval_changes at the last reset */

static void
reset_cache(void)
{
	if (cache_context == NULL)
		cache_context = AllocSetContextCreate(CacheMemoryContext, "mlcache known",
											  ALLOCSET_DEFAULT_SIZES);
	cache = NULL;
	MemoryContextReset(cache_context);
	cache = mlc_hash_create(cache_context, "mlcache known", 64, sizeof(ObjectCacheKey), sizeof(ObjectCacheEntry));
	cache_changes = mlc_inval_changes;
}

/* Returns NULL on a miss.  May reset the cache, which frees all earlier answers. */
static ObjectCacheEntry *
find_entry(const ObjectCacheKey *key)
{
	ObjectCacheEntry *entry;

	if (cache == NULL || cache_changes != mlc_inval_changes)
		reset_cache();
	entry = hash_search(cache, key, HASH_FIND, NULL);
	if (entry == NULL && MemoryContextMemAllocated(cache_context, true) > MAX_CACHE_BYTES)
		reset_cache();
	return entry;
}

static void
add_role_and_path(ObjectCacheKey *key)
{
	key->role = GetUserId();
	key->path = hash_bytes_extended((const unsigned char *) namespace_search_path,
									(int) strlen(namespace_search_path), 0);
}

/* Computes a closure, and keeps only its tags, in the cache's memory. */
static MlcClosure
compute_closure(MlcObjectKind kind, Oid object, bool by_words)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache reach",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(scratch);
	MlcClosure	closure = mlc_closure(kind, object, by_words);
	Size		size = closure.count * sizeof(MlcClosureTag);

	Assert(cache_context != NULL);
	closure.tags = memcpy(MemoryContextAlloc(cache_context, size), closure.tags, size);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(scratch);
	return closure;
}

const MlcClosure *
mlc_object_cache_closure(MlcObjectKind kind, Oid object, bool by_words, uint64 serial, bool *again)
{
	ObjectCacheKey key = {.class = kind,.by_words = by_words,.object = object};
	ObjectCacheEntry *entry;

	Assert(serial != 0);
	add_role_and_path(&key);
	entry = find_entry(&key);
	if (entry == NULL)
	{
		MlcClosure	closure = compute_closure(kind, object, by_words);

		entry = hash_search(cache, &key, HASH_ENTER, NULL);
		entry->closure = closure;
		entry->last_serial = 0;
	}
	*again = entry->last_serial == serial;
	entry->last_serial = serial;
	return &entry->closure;
}

/* A catalog whose objects are found by search_path. */
typedef struct NamedCatalog
{
	Oid			catalog;
	Oid			index;			/* begins with the name */
} NamedCatalog;

static Datum
column_of(SysScanDesc scan, HeapTuple tuple, AttrNumber attnum)
{
	bool		isnull;

	return heap_getattr(tuple, attnum, RelationGetDescr(scan->heap_rel), &isnull);
}

/*
 * Has another schema an object of this name, with an Oid of at least "lowest"?  Our own schema
 * and temporary ones do not count.
 */
static bool
find_namesake(const NamedCatalog *named, Datum name, Oid schema, Oid lowest)
{
	Oid			our_schema = get_namespace_oid("mlcache", true);
	AttrNumber	name_column = get_object_attnum_name(named->catalog);
	AttrNumber	schema_column = get_object_attnum_namespace(named->catalog);
	AttrNumber	oid_column = get_object_attnum_oid(named->catalog);
	bool		found = false;
	ScanKeyData key;
	SysScanDesc scan;

	ScanKeyInit(&key, name_column, BTEqualStrategyNumber, F_NAMEEQ, name);
	scan = mlc_catalog_begin_keys(named->catalog, named->index, NULL, 1, &key);
	while (!found)
	{
		HeapTuple	tuple = systable_getnext(scan);
		Oid			other;

		if (tuple == NULL)
			break;
		other = DatumGetObjectId(column_of(scan, tuple, schema_column));
		if (other == schema || other == our_schema || isAnyTempNamespace(other))
			continue;
		found = DatumGetObjectId(column_of(scan, tuple, oid_column)) >= lowest;
	}
	mlc_catalog_end(scan);
	return found;
}

static bool
relation_has_namesake(Oid relid)
{
	static const NamedCatalog relations = {RelationRelationId, ClassNameNspIndexId};
	char	   *name = get_rel_name(relid);

	if (name == NULL)
		return false;
	return find_namesake(&relations, CStringGetDatum(name), get_rel_namespace(relid),
						 FirstNormalObjectId);
}

/* A table's row type goes with the table, and an array with its element. */
static bool
is_derived_type(Oid catalog, HeapTuple tuple)
{
	Form_pg_type type = (Form_pg_type) GETSTRUCT(tuple);

	if (catalog != TypeRelationId)
		return false;
	if (IsTrueArrayType(type))
		return true;
	return OidIsValid(type->typrelid) && get_rel_relkind(type->typrelid) != RELKIND_COMPOSITE_TYPE;
}

/* Does one of the schema's objects in this catalog have a namesake? */
static bool
catalog_has_namesake(const NamedCatalog *named, Oid schema)
{
	AttrNumber	name_column = get_object_attnum_name(named->catalog);
	AttrNumber	schema_column = get_object_attnum_namespace(named->catalog);
	AttrNumber	oid_column = get_object_attnum_oid(named->catalog);
	bool		found = false;
	SysScanDesc scan = mlc_catalog_begin(named->catalog, InvalidOid, NULL, schema_column, schema);

	while (!found)
	{
		HeapTuple	tuple = systable_getnext(scan);
		Oid			object;

		if (tuple == NULL)
			break;
		object = DatumGetObjectId(column_of(scan, tuple, oid_column));
		if (is_derived_type(named->catalog, tuple))
			continue;
		if (!find_namesake(named, column_of(scan, tuple, name_column), schema, InvalidOid))
			continue;

		/* Extensions overload built-in names, but alike for all tenants. */
		found = !OidIsValid(getExtensionOfObject(named->catalog, object));
	}
	mlc_catalog_end(scan);
	return found;
}

static bool
schema_has_namesake(Oid schema)
{
	static const NamedCatalog catalogs[] = {
		{ProcedureRelationId, ProcedureNameArgsNspIndexId},
		{OperatorRelationId, OperatorNameNspIndexId},
		{TypeRelationId, TypeNameNspIndexId},
		{CollationRelationId, CollationNameEncNspIndexId},
		{TSConfigRelationId, TSConfigNameNspIndexId},
		{TSDictionaryRelationId, TSDictionaryNameNspIndexId},
	};

	for (int i = 0; i < (int) lengthof(catalogs); i++)
	{
		if (catalog_has_namesake(&catalogs[i], schema))
			return true;
	}
	return false;
}

bool
mlc_object_cache_has_namesake(Oid class, Oid object)
{
	ObjectCacheKey key = {.class = class,.object = object};
	ObjectCacheEntry *entry = find_entry(&key);

	Assert(class == RelationRelationId || class == NamespaceRelationId);
	if (entry == NULL)
	{
		bool		found;

		if (class == RelationRelationId)
			found = relation_has_namesake(object);
		else
			found = schema_has_namesake(object);

		entry = hash_search(cache, &key, HASH_ENTER, NULL);
		entry->has_namesake = found;
	}
	return entry->has_namesake;
}
