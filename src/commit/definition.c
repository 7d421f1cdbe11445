/*-------------------------------------------------------------------------
 *
 * commit/definition.c
 *	  The catalogs with and without the changes of this transaction, or of its latest commands.
 *
 * They are read with two copies of one snapshot, of which one sees none of these
 * commands and the other all.  So savepoints that were rolled back
 * and the work of other sessions make no difference.  Nor do the statistics that
 * ANALYZE and CREATE INDEX write in place.
 *
 * Every column of a row counts unless it is listed as harmless, so a column that a new
 * PostgreSQL adds can cost hits, but leaves nothing stale.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/extras.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_class.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "commit/definition.h"
#include "model/glob.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

/*
 * These say how rows are stored or written, or sum up other rows that we compare.
 * test/t/348_results_unknown.pl lists all other columns.
 */
#define HARMLESS_IN_CLASS \
	"relpages reltuples relallvisible relallfrozen relfrozenxid relminmxid relrewrite relam reltablespace reltoastrelid " \
	"reloftype relreplident relnatts relchecks relhasindex relhasrules relhastriggers relhassubclass"
#define HARMLESS_IN_ATTRIBUTE \
	"attstattarget attoptions attfdwoptions attcacheoff attstorage attcompression atthasmissing attmissingval " \
	"attndims atthasdef attidentity attgenerated attislocal attinhcount"
#define HARMLESS_IN_CONSTRAINT "conname connamespace conparentid conislocal coninhcount"
#define HARMLESS_IN_INDEX "indisprimary indisclustered indisreplident indcheckxmin"

/* Some of the catalog rows that define a relation. */
typedef struct Aspect
{
	int			change;			/* the bit to report */
	Oid			catalog;
	Oid			index;
	AttrNumber	key;			/* the column that has the relation's Oid */
	bool		(*counts) (HeapTuple row);	/* NULL: every row does */
	bool		only_losses;	/* a new row changes no result */

	/*
	 * Patterns of the columns that are not compared.  With NULL, every write
	 * of a row counts, also one that is undone later in the transaction.
	 */
	const char *harmless;
} Aspect;

static Snapshot registered = NULL;
static SnapshotData snapshots[MLC_AFTER + 1];

/* Its options decide whose rights count. */
static bool
is_view(HeapTuple row)
{
	return ((Form_pg_class) GETSTRUCT(row))->relkind == RELKIND_VIEW;
}

/* Each REFRESH writes the row. */
static bool
is_materialized_view(HeapTuple row)
{
	return ((Form_pg_class) GETSTRUCT(row))->relkind == RELKIND_MATVIEW;
}

static bool
is_watch_trigger(HeapTuple row)
{
	return ((Form_pg_trigger) GETSTRUCT(row))->tgfoid == mlc_extras_watch_function();
}

/*
 * The planner leaves out a table whose valid constraints contradict the query.  It proves nothing
 * from the kinds that are named here.
 */
static bool
may_shape_plans(HeapTuple row)
{
	Form_pg_constraint constraint = (Form_pg_constraint) GETSTRUCT(row);

	return constraint->convalidated && constraint->contype != CONSTRAINT_FOREIGN &&
		constraint->contype != CONSTRAINT_EXCLUSION && constraint->contype != CONSTRAINT_TRIGGER;
}

/* It also leaves out a join that can match only one row. */
static bool
is_unique(HeapTuple row)
{
	Form_pg_index index = (Form_pg_index) GETSTRUCT(row);

	return index->indisunique && index->indisvalid;
}

static bool
has_expression(HeapTuple row)
{
	return ((Form_pg_index) GETSTRUCT(row))->indisvalid && !heap_attisnull(row, Anum_pg_index_indexprs, NULL);
}

/* A virtual column is computed when it is read, so a new expression rewrites no row. */
static bool
is_virtual_expression(HeapTuple row)
{
	Form_pg_attrdef expression = (Form_pg_attrdef) GETSTRUCT(row);
	HeapTuple	column = SearchSysCacheCopyAttNum(expression->adrelid, expression->adnum);

	if (column == NULL || MLC_FAULT_SKIP("virtual-expression"))
		return false;
	return ((Form_pg_attribute) GETSTRUCT(column))->attgenerated == ATTRIBUTE_GENERATED_VIRTUAL;
}

static const Aspect aspects[] = {
	{MLC_CHANGED_OTHER, RelationRelationId, ClassOidIndexId, Anum_pg_class_oid, NULL, false, HARMLESS_IN_CLASS " reloptions"},
	{MLC_CHANGED_OTHER, RelationRelationId, ClassOidIndexId, Anum_pg_class_oid, is_view, false, HARMLESS_IN_CLASS},
	{MLC_CHANGED_OTHER, RelationRelationId, ClassOidIndexId, Anum_pg_class_oid, is_materialized_view, false, NULL},
	{MLC_CHANGED_COLUMNS, AttributeRelationId, AttributeRelidNumIndexId, Anum_pg_attribute_attrelid, NULL, false,
	HARMLESS_IN_ATTRIBUTE " attnotnull attacl"},
	{MLC_CHANGED_COLUMNS, AttrDefaultRelationId, AttrDefaultIndexId, Anum_pg_attrdef_adrelid, is_virtual_expression, false, NULL},
	{MLC_CHANGED_OTHER, AttributeRelationId, AttributeRelidNumIndexId, Anum_pg_attribute_attrelid, NULL, false, HARMLESS_IN_ATTRIBUTE},
	{MLC_CHANGED_OTHER, RewriteRelationId, RewriteRelRulenameIndexId, Anum_pg_rewrite_ev_class, NULL, false, NULL},
	{MLC_CHANGED_OTHER, PolicyRelationId, PolicyPolrelidPolnameIndexId, Anum_pg_policy_polrelid, NULL, false, NULL},
	{MLC_CHANGED_OTHER, InheritsRelationId, InheritsRelidSeqnoIndexId, Anum_pg_inherits_inhrelid, NULL, false, NULL},
	{MLC_CHANGED_OTHER, InheritsRelationId, InheritsParentIndexId, Anum_pg_inherits_inhparent, NULL, false, NULL},
	{MLC_CHANGED_OTHER, ConstraintRelationId, ConstraintRelidTypidNameIndexId, Anum_pg_constraint_conrelid, may_shape_plans, true,
	HARMLESS_IN_CONSTRAINT},
	{MLC_CHANGED_OTHER, IndexRelationId, IndexIndrelidIndexId, Anum_pg_index_indrelid, is_unique, true, HARMLESS_IN_INDEX},
	{MLC_CHANGED_EXPRESSIONS, IndexRelationId, IndexIndrelidIndexId, Anum_pg_index_indrelid, has_expression, false, HARMLESS_IN_INDEX},
	{MLC_CHANGED_WATCH, TriggerRelationId, TriggerRelidNameIndexId, Anum_pg_trigger_tgrelid, is_watch_trigger, false, NULL}
};

void
mlc_definition_begin(CommandId start)
{
	registered = RegisterSnapshot(GetLatestSnapshot());
	snapshots[MLC_BEFORE] = snapshots[MLC_AFTER] = *registered;
	snapshots[MLC_BEFORE].curcid = start;
	snapshots[MLC_AFTER].curcid = InvalidCommandId;
}

void
mlc_definition_end(void)
{
	UnregisterSnapshot(registered);
	registered = NULL;
}

List *
mlc_definition_rows(MlcWhen when, Oid catalog, Oid index, AttrNumber attnum, Oid oid)
{
	return mlc_catalog_rows(mlc_catalog_begin(catalog, index, &snapshots[when], attnum, oid));
}

int
mlc_definition_count_named(Oid catalog, Oid index, const NameData *name, Oid schema, int most)
{
	AttrNumber	schema_column = get_object_attnum_namespace(catalog);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	row;
	int			count = 0;

	ScanKeyInit(&keys[0], get_object_attnum_name(catalog), BTEqualStrategyNumber, F_NAMEEQ,
				PointerGetDatum(name));
	ScanKeyInit(&keys[1], schema_column, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = mlc_catalog_begin_keys(catalog, index, &snapshots[MLC_AFTER],
								  OidIsValid(schema) ? 2 : 1, keys);
	while (count < most && HeapTupleIsValid(row = systable_getnext(scan)))
	{
		bool		isnull;
		Datum		found_in = heap_getattr(row, schema_column, scan->heap_rel->rd_att, &isnull);

		count += !isAnyTempNamespace(DatumGetObjectId(found_in));
	}
	mlc_catalog_end(scan);
	return count;
}

List *
mlc_definition_written_of(MlcWhen when, Oid catalog, Oid index, AttrNumber attnum, Oid oid)
{
	SysScanDesc scan = mlc_catalog_begin(catalog, index, &snapshots[when], attnum, oid);
	List	   *rows = NIL;

	for (HeapTuple row; (row = systable_getnext(scan)) != NULL;)
	{
		if (TransactionIdIsCurrentTransactionId(when == MLC_BEFORE ? HeapTupleHeaderGetUpdateXid(row->t_data) :
												HeapTupleHeaderGetXmin(row->t_data)))
			rows = lappend(rows, heap_copytuple(row));
	}
	mlc_catalog_end(scan);
	return rows;
}

List *
mlc_definition_written(MlcWhen when, Oid catalog)
{
	return mlc_definition_written_of(when, catalog, InvalidOid, 0, InvalidOid);
}

void *
mlc_definition_form(MlcWhen when, Oid catalog, Oid oid)
{
	return mlc_catalog_form(catalog, &snapshots[when], oid);
}

static List *
rows_of(const Aspect *aspect, MlcWhen when, Oid relid)
{
	List	   *rows = NIL;

	foreach_ptr(HeapTupleData, row, mlc_definition_rows(when, aspect->catalog, aspect->index, aspect->key, relid))
	{
		if (aspect->counts == NULL || aspect->counts(row))
			rows = lappend(rows, row);
	}
	return rows;
}

/* The rights in a row's ACL, where NULL stands for the default of its kind of object. */
static Acl *
rights_of(TupleDesc desc, HeapTuple row, AttrNumber attnum)
{
	Oid			catalog = row->t_tableOid;
	bool		isnull;
	Datum		acl = heap_getattr(row, attnum, desc, &isnull);

	if (!isnull)
		return DatumGetAclP(acl);
	if (catalog == AttributeRelationId)
		return make_empty_acl();
	return acldefault(catalog == RelationRelationId ? OBJECT_TABLE : get_object_type(catalog, InvalidOid),
					  DatumGetObjectId(heap_getattr(row, get_object_attnum_owner(catalog), desc, &isnull)));
}

/* A query that has worked does not notice rights that were added. */
static bool
keeps_rights(Acl *was, Acl *is)
{
	ArrayIterator items = array_create_iterator(was, 0, NULL);
	Datum		item;
	bool		isnull;

	while (array_iterate(items, &item, &isnull))
		if (isnull || !DatumGetBool(DirectFunctionCall2(aclcontains, PointerGetDatum(is), item)))
			return false;
	return true;
}

static bool
is_same_column(TupleDesc desc, HeapTuple was, HeapTuple is, AttrNumber attnum)
{
	Form_pg_attribute column = TupleDescAttr(desc, attnum - 1);
	bool		was_null;
	bool		is_null;
	Datum		old_value = heap_getattr(was, attnum, desc, &was_null);
	Datum		new_value = heap_getattr(is, attnum, desc, &is_null);

	if (was_null == is_null && (is_null || datum_image_eq(old_value, new_value, column->attbyval, column->attlen)))
		return true;
	return column->atttypid == ACLITEMARRAYOID && keeps_rights(rights_of(desc, was, attnum), rights_of(desc, is, attnum));
}

bool
mlc_definition_is_same(HeapTuple was, HeapTuple is)
{
	Relation	catalog = table_open(was->t_tableOid, AccessShareLock);
	bool		has_rights = get_object_attnum_acl(was->t_tableOid) != InvalidAttrNumber;
	bool		same = true;

	for (int attnum = 1; same && attnum <= RelationGetNumberOfAttributes(catalog); attnum++)
		if (has_rights || attnum != get_object_attnum_owner(was->t_tableOid))
			same = is_same_column(RelationGetDescr(catalog), was, is, (AttrNumber) attnum);
	table_close(catalog, AccessShareLock);
	return same;
}

static bool
is_same(const Aspect *aspect, TupleDesc desc, HeapTuple was, HeapTuple is)
{
	if (ItemPointerEquals(&was->t_self, &is->t_self))
		return true;
	if (aspect->harmless == NULL)
		return false;
	for (int i = 0; i < desc->natts; i++)
	{
		if (!is_same_column(desc, was, is, (AttrNumber) (i + 1)) &&
			!mlc_glob_match_any(aspect->harmless, NameStr(TupleDescAttr(desc, i)->attname)))
			return false;
	}
	return true;
}

static bool
is_among(const Aspect *aspect, TupleDesc desc, HeapTuple was, List *after)
{
	foreach_ptr(HeapTupleData, is, after)
	{
		if (is_same(aspect, desc, was, is))
			return true;
	}
	return false;
}

static bool
differs(const Aspect *aspect, Oid relid)
{
	Relation	catalog = table_open(aspect->catalog, AccessShareLock);
	TupleDesc	desc = RelationGetDescr(catalog);
	List	   *before = rows_of(aspect, MLC_BEFORE, relid);
	List	   *after = rows_of(aspect, MLC_AFTER, relid);
	bool		same = aspect->only_losses || list_length(before) == list_length(after);

	if (aspect->only_losses && MLC_FAULT_SKIP("watch-constraints"))
		before = NIL;
	for (int i = 0; same && i < list_length(before); i++)
		same = aspect->only_losses ? is_among(aspect, desc, list_nth(before, i), after) :
			is_same(aspect, desc, list_nth(before, i), list_nth(after, i));
	table_close(catalog, AccessShareLock);
	return !same;
}

int
mlc_definition_changes(Oid relid, int wanted)
{
	int			changes = 0;

	for (const Aspect *aspect = aspects; aspect < aspects + lengthof(aspects); aspect++)
		if ((wanted & ~changes & aspect->change) && differs(aspect, relid))
			changes |= aspect->change;
	return changes;
}

bool
mlc_definition_triggers_written(Oid relid)
{
	static const Aspect triggers = {.catalog = TriggerRelationId,.index = TriggerRelidNameIndexId,.key = Anum_pg_trigger_tgrelid};

	return differs(&triggers, relid);
}
