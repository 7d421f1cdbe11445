/*-------------------------------------------------------------------------
 *
 * queries/watch/objects.c
 *	  Names the functions, types and schemas that a transaction has changed.
 *
 * It goes through the catalog rows that the transaction has removed or added.  A removed
 * row concerns those who used its object, and an added one those who looked for its name
 * in its schema.  queries/recording/depend/object_closure.c gives both the same tag.  A relation's name
 * is that of its row type.  A change of what entries do not carry voids all: built-in objects,
 * functions in C, collations and text search.
 *
 * Objects may be created while a transaction is prepared, so what such a transaction
 * names does not depend on which others exist.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/hash.h"
#include "catalog/namespace.h"
#include "catalog/pg_aggregate.h"
#include "catalog/pg_amop.h"
#include "catalog/pg_amproc.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_conversion.h"
#include "catalog/pg_enum.h"
#include "catalog/pg_language.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_opclass.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_transform.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_config_map.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "commit/definition.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/watch/objects.h"
#include "queries/watch/tags.h"
#include "rule/inval.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#define NO_CACHE (-1)

typedef struct ObjectCatalog ObjectCatalog;

struct ObjectCatalog
{
	Oid			catalog;
	int			cache;			/* whose messages tell of its rows */
	void		(*follow) (const ObjectCatalog *catalog, MlcWhen when, HeapTuple row);
	Oid			by_name;		/* an index that begins with the name */

	/* for rows that are parts of another object */
	Oid			whole;			/* its catalog */
	AttrNumber	part_of;		/* the column with its Oid */

	/*
	 * A message has only a hash, so the rows are found by reading the
	 * catalog.  For a large one, the Oids that the hook has noted for catalog
	 * "noted" are tried first, in this index on this column.
	 */
	Oid			noted;
	Oid			index;
	AttrNumber	key;
};

/* The objects of one name in one catalog, except temporary ones. */
typedef struct Namesakes
{
	uint64		key;
	int			count;
	bool		built_in;
} Namesakes;

static void follow_object(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row);
static void follow_part(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row);
static void follow_schema(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row);
static void follow_cast(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row);
static void follow_conversion(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row);

/* Every table has rows in pg_type and pg_constraint, so only the hook counts for these. */
static const ObjectCatalog catalogs[] = {
	{NamespaceRelationId, NAMESPACEOID, follow_schema,.noted = NamespaceRelationId, NamespaceOidIndexId, Anum_pg_namespace_oid},
	{ProcedureRelationId, PROCOID, follow_object, ProcedureNameArgsNspIndexId,.noted = ProcedureRelationId, ProcedureOidIndexId, Anum_pg_proc_oid},
	{TypeRelationId, NO_CACHE, follow_object, TypeNameNspIndexId,.noted = TypeRelationId, TypeOidIndexId, Anum_pg_type_oid},
	{OperatorRelationId, OPEROID, follow_object,.by_name = OperatorNameNspIndexId,
	.noted = OperatorRelationId, OperatorOidIndexId, Anum_pg_operator_oid},
	{CollationRelationId, COLLOID, follow_object,.by_name = CollationNameEncNspIndexId,
	.noted = CollationRelationId, CollationOidIndexId, Anum_pg_collation_oid},
	{TSConfigRelationId, TSCONFIGOID, follow_object,.by_name = TSConfigNameNspIndexId,
	.noted = TSConfigRelationId, TSConfigOidIndexId, Anum_pg_ts_config_oid},
	{TSDictionaryRelationId, TSDICTOID, follow_object,.by_name = TSDictionaryNameNspIndexId,
	.noted = TSDictionaryRelationId, TSDictionaryOidIndexId, Anum_pg_ts_dict_oid},
	{EnumRelationId, ENUMOID, follow_part,.whole = TypeRelationId, Anum_pg_enum_enumtypid,
	.noted = TypeRelationId, EnumTypIdLabelIndexId, Anum_pg_enum_enumtypid},
	{ConstraintRelationId, NO_CACHE, follow_part,.whole = TypeRelationId, Anum_pg_constraint_contypid,
	.noted = ConstraintRelationId, ConstraintOidIndexId, Anum_pg_constraint_oid},
	{OperatorClassRelationId, CLAOID, follow_part,.whole = TypeRelationId, Anum_pg_opclass_opcintype},
	{AccessMethodOperatorRelationId, AMOPOPID, follow_part,.whole = TypeRelationId, Anum_pg_amop_amoplefttype},
	{AccessMethodProcedureRelationId, AMPROCNUM, follow_part,.whole = TypeRelationId, Anum_pg_amproc_amproclefttype},
	{TransformRelationId, TRFOID, follow_part,.whole = TypeRelationId, Anum_pg_transform_trftype},
	{AggregateRelationId, AGGFNOID, follow_part,.whole = ProcedureRelationId, Anum_pg_aggregate_aggfnoid,
	.noted = ProcedureRelationId, AggregateFnoidIndexId, Anum_pg_aggregate_aggfnoid},
	{TSConfigMapRelationId, TSCONFIGMAP, follow_part,.whole = TSConfigRelationId, Anum_pg_ts_config_map_mapcfg},
	{CastRelationId, CASTSOURCETARGET,.follow = follow_cast},
	{ConversionRelationId, CONVOID,.follow = follow_conversion}
};

/* Of the transaction, in TopTransactionContext. */
static struct
{
	List	   *noted[lengthof(catalogs)];
	HTAB	   *namesakes;
	bool		prepare;
	bool		only_stamps;	/* the database has no read sets */
	List	   *flushed;		/* Oids of catalogs */
}			state;

void
mlc_objects_note(Oid catalog, Oid object)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	for (int i = 0; i < (int) lengthof(catalogs); i++)
		if (catalogs[i].noted == catalog)
			state.noted[i] = lappend_oid(state.noted[i], object);
	MemoryContextSwitchTo(old);
}

void
mlc_objects_forget(void)
{
	MLC_ASSERT_ANNOUNCED(state.namesakes != NULL || state.flushed != NIL);
	for (int i = 0; i < (int) lengthof(catalogs); i++)
		MLC_ASSERT_ANNOUNCED(state.noted[i] != NIL);
	memset(&state, 0, sizeof(state));
}

/* ---- naming ---- */

static void
flush_caches_of(Oid catalog)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	if (!list_member_oid(state.flushed, catalog))
		CacheInvalidateCatalog(catalog);
	state.flushed = list_append_unique_oid(state.flushed, catalog);
	MemoryContextSwitchTo(old);
}

/*
 * PostgreSQL keeps plans through some changes, such as a renamed label of an enum or a table
 * that hides another, and a load would cache their old results again.  The message for
 * pg_namespace drops all plans, and moves mlc_inval_meanings.  The result cache drops those
 * that it needs by itself, so for that a message will do which only moves mlc_inval_plans.
 */
static void
drop_plans(void)
{
	if (!MLC_FAULT_SKIP("objects-plans"))
		flush_caches_of(state.only_stamps ? TransformRelationId : NamespaceRelationId);
}

/*
 * Nor does a plan depend on a table that it uses only as a type.  The message for pg_amop drops all
 * plans too, but leaves mlc_inval_meanings alone, since queries/read/query.c follows row types by itself.
 */
static void
drop_plans_for_row_type(void)
{
	if (!MLC_FAULT_SKIP("objects-row-plans"))
		flush_caches_of(state.only_stamps ? TransformRelationId : AccessMethodOperatorRelationId);
}

void
mlc_objects_void_all(void)
{
	drop_plans();
	mlc_tags_flag(MLC_TAGS_PURGE | MLC_TAGS_DDL);
	mlc_writes_everything();
}

/* Also reaches the entries that cannot tell what they have used. */
static void
name_tag(uint64 name)
{
	mlc_tags_name(name);
	mlc_tags_name(mlc_readtag_any_object(MyDatabaseId));
}

static void
name_schema(Oid schema)
{
	drop_plans();
	if (schema < FirstNormalObjectId)
		mlc_objects_void_all();
	else
		name_tag(mlc_readtag_schema(MyDatabaseId, schema));
}

/* ---- catalog rows ---- */

static Datum
column_of(HeapTuple row, AttrNumber attnum)
{
	Relation	catalog = table_open(row->t_tableOid, AccessShareLock);
	bool		isnull;
	Datum		value = heap_getattr(row, attnum, RelationGetDescr(catalog), &isnull);

	table_close(catalog, NoLock);
	return value;
}

/* The Oid is the first column wherever there is one. */
static Oid
oid_of(HeapTuple row)
{
	return DatumGetObjectId(column_of(row, 1));
}

static Oid
schema_of(HeapTuple row)
{
	return DatumGetObjectId(column_of(row, get_object_attnum_namespace(row->t_tableOid)));
}

static Name
name_of(HeapTuple row)
{
	return DatumGetName(column_of(row, get_object_attnum_name(row->t_tableOid)));
}

/* NULL if there is none. */
static HeapTuple
row_at(MlcWhen when, Oid catalog, Oid oid)
{
	List	   *rows = mlc_definition_rows(when, catalog, get_object_oid_index(catalog), get_object_attnum_oid(catalog), oid);

	return rows != NIL ? linitial(rows) : NULL;
}

/* Was the row written again without a change that a query can notice? */
static bool
is_kept(MlcWhen when, HeapTuple row)
{
	HeapTuple	was = when == MLC_BEFORE ? row : row_at(MLC_BEFORE, row->t_tableOid, oid_of(row));
	HeapTuple	is = when == MLC_AFTER ? row : row_at(MLC_AFTER, row->t_tableOid, oid_of(row));

	/* A dictionary is altered to have its files read again. */
	return was && is && row->t_tableOid != TSDictionaryRelationId && mlc_definition_is_same(was, is);
}

static bool
is_used(Oid catalog, Oid object)
{
	return mlc_catalog_rows(mlc_catalog_begin_dependents(catalog, object, 0)) != NIL;
}

/* Entries do not carry the objects of these catalogs, nor their schemas. */
static bool
is_untracked(Oid catalog)
{
	return catalog == CollationRelationId || catalog == TSConfigRelationId || catalog == TSDictionaryRelationId;
}

/* If it is dropped instead, the casts and types that called it unseen go too, and are named. */
static bool
is_altered_function_in_c(HeapTuple row)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);

	return row->t_tableOid == ProcedureRelationId && form->prokind != PROKIND_AGGREGATE &&
		(form->prolang == ClanguageId || form->prolang == INTERNALlanguageId) && row_at(MLC_AFTER, ProcedureRelationId, form->oid);
}

/* Is it a row type or an array, of which each table has one? */
static bool
is_derived_type(HeapTuple row)
{
	Form_pg_type form = (Form_pg_type) GETSTRUCT(row);

	return row->t_tableOid == TypeRelationId && (OidIsValid(form->typrelid) || IsTrueArrayType(form));
}

/* ---- objects that change or go ---- */

/* "as_row_type": it changes with its relation.  The plans of a dropped one need no message. */
static void
name_users(HeapTuple was, bool as_row_type)
{
	Oid			catalog = was->t_tableOid;
	Oid			schema = schema_of(was);

	/* No load is cached that is known to use a temporary object. */
	if (isAnyTempNamespace(schema) && !(is_untracked(catalog) && is_used(catalog, oid_of(was))))
		return;
	if (!as_row_type && row_at(MLC_AFTER, catalog, oid_of(was)) == NULL)
		mlc_writes_ddl_tag(mlc_readtag_altered(MyDatabaseId, InvalidOid), MLC_COLUMNS_ALL);
	if (!as_row_type)
		drop_plans();
	else if (row_at(MLC_AFTER, catalog, oid_of(was)))
		drop_plans_for_row_type();
	if (oid_of(was) < FirstNormalObjectId || is_untracked(catalog) || is_altered_function_in_c(was))
		mlc_objects_void_all();
	else if (catalog == OperatorRelationId)
		name_schema(schema);	/* a body need not spell its operators */
	else
		name_tag(mlc_readtag_object(MyDatabaseId, schema, NameStr(*name_of(was))));
}

void
mlc_objects_name_row_type(Form_pg_class relation)
{
	if (!MLC_FAULT_SKIP("objects-row-type"))
		name_tag(mlc_readtag_object(MyDatabaseId, relation->relnamespace, NameStr(relation->relname)));
	if (relation->relkind == RELKIND_COMPOSITE_TYPE || row_at(MLC_AFTER, RelationRelationId, relation->oid))
		drop_plans_for_row_type();
}

/* ---- objects that come ---- */

/* Each name is looked up once, since a migration may create it for every tenant. */
static Namesakes
namesakes_in(Oid catalog, Oid index, const NameData *name)
{
	Namesakes	counted = {.key = hash_bytes_extended((const unsigned char *) name->data, (int) strlen(name->data), catalog)};
	Namesakes  *known;
	bool		found;

	if (state.namesakes == NULL)
		state.namesakes = mlc_hash_create(TopTransactionContext, "mlcache namesakes", 16, sizeof(uint64), sizeof(Namesakes));
	known = hash_search(state.namesakes, &counted.key, HASH_ENTER, &found);
	if (found)
		return *known;
	counted.count = mlc_definition_count_named(catalog, index, name, InvalidOid, 2);
	counted.built_in = mlc_definition_count_named(catalog, index, name, PG_CATALOG_NAMESPACE, 1) > 0;
	return *known = counted;
}

/* Counts up to two at least.  Functions and types compete, since name(value) may be a cast. */
static Namesakes
namesakes_of(const ObjectCatalog *catalog, HeapTuple row)
{
	Namesakes	own = namesakes_in(catalog->catalog, catalog->by_name, name_of(row));
	Namesakes	other = {0};

	if (catalog->catalog == ProcedureRelationId)
		other = namesakes_in(TypeRelationId, TypeNameNspIndexId, name_of(row));
	else if (catalog->catalog == TypeRelationId && !is_derived_type(row))
		other = namesakes_in(ProcedureRelationId, ProcedureNameArgsNspIndexId, name_of(row));
	own.count += other.count;
	own.built_in |= other.built_in;
	return own;
}

/* Names those who have looked for this name in its schema, and have taken another object. */
static void
name_seekers(const ObjectCatalog *catalog, HeapTuple is)
{
	Oid			schema = schema_of(is);
	const char *name = NameStr(*name_of(is));
	Namesakes	namesakes = namesakes_of(catalog, is);
	bool		by_name = catalog->catalog == ProcedureRelationId || catalog->catalog == TypeRelationId;

	/* A temporary object hides others from its own session only. */
	if (isAnyTempNamespace(schema))
	{
		mlc_inval_meanings += namesakes.count > 0;
		return;
	}
	if (namesakes.count < 2 && !state.prepare)
		return;
	drop_plans();
	name_tag(mlc_readtag_object(MyDatabaseId, schema, name));
	name_tag(mlc_readtag_object(MyDatabaseId, InvalidOid, name));

	/* A table hides a built-in type only in a path that has pg_catalog later. */
	if (namesakes.built_in && is_derived_type(is) && schema == PG_PUBLIC_NAMESPACE)
		name_tag(mlc_readtag_schema(MyDatabaseId, schema));
	else if ((namesakes.built_in || !by_name) && !MLC_FAULT_SKIP("objects-built-in"))
		name_schema(schema);
}

/* ---- what each catalog's rows mean ---- */

static void
follow_object(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row)
{
	if (is_kept(when, row))
		return;
	if (when == MLC_BEFORE)
		name_users(row, is_derived_type(row));
	else if (!MLC_FAULT_SKIP("watch-shadow"))
		name_seekers(catalog, row);

	/* A load that has found it by its old name may carry the new one. */
	if (when == MLC_AFTER && !isAnyTempNamespace(schema_of(row)) && row_at(MLC_BEFORE, catalog->catalog, oid_of(row)))
		mlc_writes_ddl_tag(mlc_readtag_object(MyDatabaseId, schema_of(row), NameStr(*name_of(row))), MLC_COLUMNS_ALL);
}

/* Nobody has used an object that is new. */
static void
follow_part(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row)
{
	HeapTuple	whole = row_at(MLC_BEFORE, catalog->whole, DatumGetObjectId(column_of(row, catalog->part_of)));

	if (whole && !MLC_FAULT_SKIP("objects-parts"))
		name_users(whole, false);
}

static bool
has_untracked_objects(Oid schema)
{
	foreach_ptr(FormData_pg_depend, member, mlc_catalog_forms(mlc_catalog_begin_dependents(NamespaceRelationId, schema, 0)))
	{
		if (is_untracked(member->classid))
			return true;
	}
	return false;
}

static void
follow_schema(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row)
{
	Oid			schema = oid_of(row);

	if (isAnyTempNamespace(schema))
		return;
	drop_plans();
	if (when == MLC_AFTER)
		name_tag(mlc_readtag_skipped(MyDatabaseId, NameStr(*name_of(row))));
	else if (is_kept(when, row))
		return;
	else if (schema >= FirstNormalObjectId && row_at(MLC_AFTER, NamespaceRelationId, schema) &&
			 (state.prepare || has_untracked_objects(schema)))
		mlc_objects_void_all();
	else
		name_schema(schema);
}

/*
 * Whoever has used a cast carries both its types.  A new implicit one can also make a
 * query that had only the source choose another function.
 */
static void
follow_cast(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row)
{
	Form_pg_cast cast = (Form_pg_cast) GETSTRUCT(row);
	HeapTuple	source = row_at(MLC_BEFORE, TypeRelationId, cast->castsource);
	HeapTuple	target = row_at(MLC_BEFORE, TypeRelationId, cast->casttarget);
	bool		attracts = when == MLC_AFTER && cast->castcontext == COERCION_CODE_IMPLICIT;

	if (source == NULL || target == NULL || isAnyTempNamespace(schema_of(target)) || MLC_FAULT_SKIP("objects-casts"))
		return;

	/* PL/pgSQL keeps its casts outside any plan. */
	state.only_stamps = false;
	name_users(cast->castsource >= FirstNormalObjectId || attracts ? source : target, false);
}

/* The default conversion is looked for in the search path. */
static void
follow_conversion(const ObjectCatalog *catalog, MlcWhen when, HeapTuple row)
{
	if (!isAnyTempNamespace(schema_of(row)))
		name_schema(schema_of(row));
}

/* ---- finding the rows ---- */

/*
 * Follows the written rows that have this key, or with InvalidOid all of them.  Adds the
 * hashes that their messages have to a list.
 */
static List *
follow_rows(const ObjectCatalog *catalog, Oid key, List *hashes, MemoryContext scratch)
{
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	bool		keyed = OidIsValid(key);

	for (MlcWhen when = MLC_BEFORE; when <= MLC_AFTER; when++)
	{
		foreach_ptr(HeapTupleData, row, keyed ? mlc_definition_written_of(when, catalog->catalog, catalog->index, catalog->key, key) :
					mlc_definition_written(when, catalog->catalog))
		{
			CHECK_FOR_INTERRUPTS();
			catalog->follow(catalog, when, row);
			if (!keyed || catalog->cache == NO_CACHE)
				continue;
			MemoryContextSwitchTo(caller);
			hashes = lappend_oid(hashes, GetSysCacheHashValue1(catalog->cache, ObjectIdGetDatum(oid_of(row))));
			MemoryContextSwitchTo(scratch);
		}
	}
	MemoryContextSwitchTo(caller);
	MemoryContextReset(scratch);
	return hashes;
}

static List *
sorted(List *oids)
{
	list_sort(oids, list_oid_cmp);
	list_deduplicate_oid(oids);
	return oids;
}

void
mlc_objects_name(const SharedInvalidationMessage *messages, int count, bool prepare, bool watching)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "mlcache objects", ALLOCSET_DEFAULT_SIZES);

	state.prepare = prepare;
	state.only_stamps = !prepare && !watching;
	for (int i = 0; i < (int) lengthof(catalogs); i++)
	{
		const ObjectCatalog *catalog = &catalogs[i];
		List	   *told = NIL;
		List	   *found = NIL;
		ListCell   *lc;

		for (int j = 0; catalog->cache != NO_CACHE && j < count; j++)
			if (messages[j].id == catalog->cache)
				told = lappend_oid(told, messages[j].cc.hashValue);
		if (catalog->cache != NO_CACHE && told == NIL)
			continue;
		foreach(lc, sorted(state.noted[i]))
			found = follow_rows(catalog, lfirst_oid(lc), found, scratch);

		/* An UPDATE of a catalog calls no hook. */
		if (!equal(sorted(told), sorted(found)) && !MLC_FAULT_SKIP("objects-unnoted"))
			(void) follow_rows(catalog, InvalidOid, NIL, scratch);
	}
	MemoryContextDelete(scratch);
}
