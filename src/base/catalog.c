/*-------------------------------------------------------------------------
 *
 * base/catalog.c
 *	  Reading the catalogs, and keeping the objects that we make there.
 *
 * Locks: a scan holds AccessShareLock on what it reads until it ends.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/pg_aggregate.h"
#include "catalog/pg_event_trigger.h"
#include "commands/event_trigger.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"

SysScanDesc
mlc_catalog_begin_keys(Oid catalog, Oid index, Snapshot snapshot, int nkeys, ScanKey keys)
{
	return systable_beginscan(table_open(catalog, AccessShareLock), index, OidIsValid(index), snapshot, nkeys, keys);
}

SysScanDesc
mlc_catalog_begin(Oid catalog, Oid index, Snapshot snapshot, AttrNumber attnum, Oid oid)
{
	ScanKeyData key;

	ScanKeyInit(&key, attnum, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(oid));
	return mlc_catalog_begin_keys(catalog, index, snapshot, attnum != 0 ? 1 : 0, &key);
}

SysScanDesc
mlc_catalog_begin_dependents(Oid classid, Oid objectid, int subid)
{
	ScanKeyData keys[3];

	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(classid));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(objectid));
	ScanKeyInit(&keys[2], Anum_pg_depend_refobjsubid, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(subid));
	return mlc_catalog_begin_keys(DependRelationId, DependReferenceIndexId, NULL, subid == 0 ? 2 : 3, keys);
}

void
mlc_catalog_end(SysScanDesc scan)
{
	Relation	catalog = scan->heap_rel;

	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

List *
mlc_catalog_rows(SysScanDesc scan)
{
	List	   *rows = NIL;

	for (HeapTuple row; (row = systable_getnext(scan)) != NULL;)
		rows = lappend(rows, heap_copytuple(row));
	mlc_catalog_end(scan);
	return rows;
}

List *
mlc_catalog_forms(SysScanDesc scan)
{
	List	   *forms = mlc_catalog_rows(scan);
	ListCell   *lc;

	foreach(lc, forms)
		lfirst(lc) = GETSTRUCT((HeapTuple) lfirst(lc));
	return forms;
}

void *
mlc_catalog_form(Oid catalog, Snapshot snapshot, Oid oid)
{
	List	   *forms = mlc_catalog_forms(mlc_catalog_begin(catalog, get_object_oid_index(catalog), snapshot,
															get_object_attnum_oid(catalog), oid));

	return forms != NIL ? linitial(forms) : NULL;
}

char *
mlc_catalog_text(SysScanDesc scan, HeapTuple row, AttrNumber attnum)
{
	bool		isnull;
	Datum		value = heap_getattr(row, attnum, RelationGetDescr(scan->heap_rel), &isnull);

	return isnull ? NULL : TextDatumGetCString(value);
}

char *
mlc_catalog_cached_text(int cache, HeapTuple row, AttrNumber attnum)
{
	bool		isnull;
	Datum		value = SysCacheGetAttr(cache, row, attnum, &isnull);

	return isnull ? NULL : TextDatumGetCString(value);
}

Node *
mlc_catalog_cached_tree(int cache, HeapTuple row, AttrNumber attnum)
{
	char	   *tree = mlc_catalog_cached_text(cache, row, attnum);

	return tree ? stringToNode(tree) : NULL;
}

bool
mlc_catalog_column(Oid relid, int attnum, Form_pg_attribute column)
{
	HeapTuple	row = SearchSysCache2(ATTNUM, ObjectIdGetDatum(relid), Int16GetDatum((int16) attnum));

	if (row == NULL)
		return false;
	memcpy(column, GETSTRUCT(row), ATTRIBUTE_FIXED_PART_SIZE);
	ReleaseSysCache(row);
	return true;
}

void *
mlc_catalog_cached_form(int cache, Oid oid)
{
	HeapTuple	row = SearchSysCacheCopy1(cache, ObjectIdGetDatum(oid));

	return row ? GETSTRUCT(row) : NULL;
}

void
mlc_catalog_require_relation(Oid relid)
{
	if (!SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid)))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", relid)));
}

Oid
mlc_catalog_owner(Oid relid)
{
	return GetSysCacheOid1(RELOID, Anum_pg_class_relowner, ObjectIdGetDatum(relid));
}

List *
mlc_catalog_aggregate(Oid function)
{
	Form_pg_aggregate form = mlc_catalog_cached_form(AGGFNOID, function);
	List	   *parts;

	if (form == NULL)
		return NIL;
	parts = list_make5_oid(form->aggtransfn, form->aggfinalfn, form->aggcombinefn, form->aggmtransfn, form->aggminvtransfn);
	return list_difference_oid(lappend_oid(parts, form->aggmfinalfn), list_make1_oid(InvalidOid));
}

void
mlc_catalog_drop(Oid classid, Oid objectid)
{
	ObjectAddress address = {classid, objectid, 0};

	if (!OidIsValid(objectid))
		return;
	performDeletion(&address, DROP_RESTRICT, PERFORM_DELETION_INTERNAL);
	CommandCounterIncrement();
}

void
mlc_catalog_depend(Oid classid, Oid objectid, Oid refclassid, Oid refobjid, DependencyType type)
{
	ObjectAddress self = {classid, objectid, 0};
	ObjectAddress other = {refclassid, refobjid, 0};

	deleteDependencyRecordsForClass(classid, objectid, refclassid, (char) type);
	recordDependencyOn(&self, &other, type);
	CommandCounterIncrement();
}

bool
mlc_catalog_event_trigger_fires(const char *name)
{
	HeapTuple	trigger = SearchSysCacheCopy1(EVENTTRIGGERNAME, CStringGetDatum(name));
	char		state = trigger ? ((Form_pg_event_trigger) GETSTRUCT(trigger))->evtenabled : TRIGGER_DISABLED;
	bool		is_replica = SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA;

	/* Single-user mode has no event triggers. */
	if (!MLC_EVENT_TRIGGERS_ON || !IsUnderPostmaster)
		return false;
	return state == TRIGGER_FIRES_ALWAYS || state == (is_replica ? TRIGGER_FIRES_ON_REPLICA : TRIGGER_FIRES_ON_ORIGIN);
}
