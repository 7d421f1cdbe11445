/*-------------------------------------------------------------------------
 *
 * depend/object_cache.c
 *	  What a session has found out about functions and tables.
 *
 * A recording asks about each function of each plan, so the answers are kept until
 * a catalog changes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/stratnum.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/dependency.h"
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
#include "depend/object_cache.h"
#include "miscadmin.h"
#include "rule/inval.h"
#include "utils/fmgroids.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"

/* Above this many bytes all is forgotten. */
#define KNOWN_BYTES ((Size) 4 * 1024 * 1024)

typedef struct KnownKey
{
	uint64		path;			/* hash of search_path */
	Oid			class;			/* a catalog, or an MlcObjectKind */
	Oid			object;
	Oid			role;
	uint32		by_words;		/* wide, so that there is no padding */
} KnownKey;

typedef struct Known
{
	KnownKey	key;
	bool		has_namesake;	/* of a relation or a schema */
	MlcClosure	reach;
	uint64		reached_by;		/* serial of the last recording that got it */
} Known;

static MemoryContext context = NULL;
static HTAB *known = NULL;
static uint64 known_at = 0;		/* mlc_inval_changes */

static void
forget(void)
{
	HASHCTL		ctl = {.keysize = sizeof(KnownKey),.entrysize = sizeof(Known)};

	if (context == NULL)
		context = AllocSetContextCreate(CacheMemoryContext, "mlcache known", ALLOCSET_DEFAULT_SIZES);
	known = NULL;
	MemoryContextReset(context);
	ctl.hcxt = context;
	known = hash_create("mlcache known", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	known_at = mlc_inval_changes;
}

/* NULL if it has yet to be found out. */
static Known *
find(const KnownKey *key)
{
	Known	   *entry;

	if (known == NULL || known_at != mlc_inval_changes)
		forget();
	entry = hash_search(known, key, HASH_FIND, NULL);
	if (entry == NULL && MemoryContextMemAllocated(context, true) > KNOWN_BYTES)
		forget();
	return entry;
}

static void
add_caller(KnownKey *key)
{
	key->role = GetUserId();
	key->path = hash_bytes_extended((const unsigned char *) namespace_search_path, (int) strlen(namespace_search_path), 0);
}

const MlcClosure *
mlc_object_cache_closure(MlcObjectKind kind, Oid object, bool by_words, uint64 serial, bool *again)
{
	KnownKey	key = {.class = kind,.by_words = by_words,.object = object};
	Known	   *entry;

	add_caller(&key);
	if ((entry = find(&key)) == NULL)
	{
		MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache reach", ALLOCSET_DEFAULT_SIZES);
		MemoryContext old = MemoryContextSwitchTo(scratch);
		MlcClosure	reach = mlc_closure(kind, object, by_words);
		Size		size = reach.count * sizeof(MlcClosureTag);

		reach.names = memcpy(MemoryContextAlloc(context, size), reach.names, size);
		MemoryContextSwitchTo(old);
		MemoryContextDelete(scratch);
		entry = hash_search(known, &key, HASH_ENTER, NULL);
		entry->reach = reach;
		entry->reached_by = 0;
	}
	*again = entry->reached_by == serial;
	entry->reached_by = serial;
	return &entry->reach;
}

/* A catalog whose objects are found by search_path. */
typedef struct NamedCatalog
{
	Oid			catalog;
	Oid			index;			/* begins with the name */
} NamedCatalog;

static Datum
column_of(Relation catalog, HeapTuple tuple, AttrNumber attnum)
{
	bool		isnull;

	return heap_getattr(tuple, attnum, RelationGetDescr(catalog), &isnull);
}

/* Has another schema an object of this name, with an Oid of at least "lowest"? */
static bool
find_namesake(const NamedCatalog *named, Datum name, Oid schema, Oid lowest)
{
	Relation	catalog = table_open(named->catalog, AccessShareLock);
	Oid			ours = get_namespace_oid("mlcache", true);
	bool		found = false;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, get_object_attnum_name(named->catalog), BTEqualStrategyNumber, F_NAMEEQ, name);
	scan = systable_beginscan(catalog, named->index, true, NULL, 1, &key);
	while (!found && (tuple = systable_getnext(scan)) != NULL)
	{
		Oid			other = DatumGetObjectId(column_of(catalog, tuple, get_object_attnum_namespace(named->catalog)));

		found = other != schema && other != ours && !isAnyTempNamespace(other) &&
			DatumGetObjectId(column_of(catalog, tuple, get_object_attnum_oid(named->catalog))) >= lowest;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

static bool
relation_has_namesake(Oid relid)
{
	static const NamedCatalog relations = {RelationRelationId, ClassNameNspIndexId};
	char	   *name = get_rel_name(relid);

	return name && find_namesake(&relations, CStringGetDatum(name), get_rel_namespace(relid), FirstNormalObjectId);
}

/* A table's row type goes with the table, and an array with its element. */
static bool
is_derived_type(Oid catalog, HeapTuple tuple)
{
	Form_pg_type type = (Form_pg_type) GETSTRUCT(tuple);

	return catalog == TypeRelationId &&
		(IsTrueArrayType(type) || (OidIsValid(type->typrelid) && get_rel_relkind(type->typrelid) != RELKIND_COMPOSITE_TYPE));
}

/* Extensions overload built-in names, but are the same for all tenants. */
static bool
schema_has_namesake(Oid schema)
{
	static const NamedCatalog catalogs[] = {
		{ProcedureRelationId, ProcedureNameArgsNspIndexId}, {OperatorRelationId, OperatorNameNspIndexId},
		{TypeRelationId, TypeNameNspIndexId}, {CollationRelationId, CollationNameEncNspIndexId},
		{TSConfigRelationId, TSConfigNameNspIndexId}, {TSDictionaryRelationId, TSDictionaryNameNspIndexId},
	};
	bool		found = false;

	for (const NamedCatalog *named = catalogs; !found && named < catalogs + lengthof(catalogs); named++)
	{
		Relation	catalog = table_open(named->catalog, AccessShareLock);
		ScanKeyData key;
		SysScanDesc scan;
		HeapTuple	tuple;

		ScanKeyInit(&key, get_object_attnum_namespace(named->catalog), BTEqualStrategyNumber, F_OIDEQ,
					ObjectIdGetDatum(schema));
		scan = systable_beginscan(catalog, InvalidOid, false, NULL, 1, &key);
		while (!found && (tuple = systable_getnext(scan)) != NULL)
		{
			Oid			object = DatumGetObjectId(column_of(catalog, tuple, get_object_attnum_oid(named->catalog)));

			found = !is_derived_type(named->catalog, tuple) &&
				find_namesake(named, column_of(catalog, tuple, get_object_attnum_name(named->catalog)), schema, InvalidOid) &&
				!OidIsValid(getExtensionOfObject(named->catalog, object));
		}
		systable_endscan(scan);
		table_close(catalog, AccessShareLock);
	}
	return found;
}

bool
mlc_object_cache_has_namesake(Oid class, Oid object)
{
	KnownKey	key = {.class = class,.object = object};
	Known	   *entry = find(&key);

	if (entry == NULL)
	{
		bool		found = class == RelationRelationId ? relation_has_namesake(object) : schema_has_namesake(object);

		entry = hash_search(known, &key, HASH_ENTER, NULL);
		entry->has_namesake = found;
	}
	return entry->has_namesake;
}
