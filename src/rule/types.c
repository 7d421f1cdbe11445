/*-------------------------------------------------------------------------
 *
 * rule/types.c
 *	  What a type holds in all its parts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/stratnum.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_attribute.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

/* The types of text search are not among them, since a change there removes all read sets. */
static const Oid naming_types[] = {
	ACLITEMOID, REGCLASSOID, REGCOLLATIONOID, REGNAMESPACEOID, REGOPEROID, REGOPERATOROID,
	REGPROCOID, REGPROCEDUREOID, REGROLEOID, REGTYPEOID
};

static void add_parts(MlcTypeParts *parts, Oid type);

static void
add_columns(MlcTypeParts *parts, Oid relid)
{
	if (list_member_oid(parts->relations, relid))
		return;
	parts->relations = lappend_oid(parts->relations, relid);
	for (int16 attnum = 1;; attnum++)
	{
		HeapTuple	column = SearchSysCache2(ATTNUM, ObjectIdGetDatum(relid), Int16GetDatum(attnum));
		Oid			type;

		if (column == NULL)
			return;
		type = ((Form_pg_attribute) GETSTRUCT(column))->atttypid;
		ReleaseSysCache(column);
		add_parts(parts, type);
	}
}

static void
add_parts(MlcTypeParts *parts, Oid type)
{
	HeapTuple	tuple;
	Form_pg_type form;

	check_stack_depth();
	if (!OidIsValid(type) || (tuple = SearchSysCache1(TYPEOID, ObjectIdGetDatum(type))) == NULL)
		return;
	form = (Form_pg_type) GETSTRUCT(tuple);
	parts->time |= form->typcategory == TYPCATEGORY_DATETIME;
	for (int i = 0; i < (int) lengthof(naming_types); i++)
		if (type == naming_types[i])
			parts->naming = list_append_unique_oid(parts->naming, type);
	parts->temporary |= isTempNamespace(form->typnamespace);
	if (form->typtype == TYPTYPE_DOMAIN)
		parts->domains = list_append_unique_oid(parts->domains, type);
	if (IsTrueArrayType(form))
		add_parts(parts, form->typelem);
	else if (form->typtype == TYPTYPE_DOMAIN)
		add_parts(parts, form->typbasetype);
	else if (form->typtype == TYPTYPE_RANGE)
		add_parts(parts, get_range_subtype(type));
	else if (form->typtype == TYPTYPE_MULTIRANGE)
		add_parts(parts, get_multirange_range(type));
	else if (form->typtype == TYPTYPE_COMPOSITE)
		add_columns(parts, form->typrelid);
	ReleaseSysCache(tuple);
}

MlcTypeParts
mlc_type_parts(Oid type)
{
	MlcTypeParts parts = {0};

	/* Every node of every recorded plan comes here. */
	if (type != INT4OID && type != INT8OID && type != TEXTOID && type != VARCHAROID && type != BOOLOID)
		add_parts(&parts, type);
	return parts;
}

List *
mlc_type_checks(Oid type)
{
	List	   *domains = type >= FirstNormalObjectId ? mlc_type_parts(type).domains : NIL;
	List	   *checks = NIL;
	ListCell   *lc;

	foreach(lc, domains)
	{
		Relation	catalog = table_open(ConstraintRelationId, AccessShareLock);
		ScanKeyData key;
		SysScanDesc scan;
		HeapTuple	tuple;

		ScanKeyInit(&key, Anum_pg_constraint_contypid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(lfirst_oid(lc)));
		scan = systable_beginscan(catalog, ConstraintTypidIndexId, true, NULL, 1, &key);
		while ((tuple = systable_getnext(scan)) != NULL)
		{
			bool		isnull;
			Datum		check = heap_getattr(tuple, Anum_pg_constraint_conbin, RelationGetDescr(catalog), &isnull);

			if (!isnull)
				checks = lappend(checks, stringToNode(TextDatumGetCString(check)));
		}
		systable_endscan(scan);
		table_close(catalog, AccessShareLock);
	}
	return checks;
}
