/*-------------------------------------------------------------------------
 *
 * rule/types.c
 *	  What a type holds in all its parts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/catalog.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_database.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "rule/types.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* The types whose text is the name of an object, and the catalogs of these. */
static const struct
{
	Oid			type;
	Oid			catalog;
}			naming_types[] = {
	{ACLITEMOID, AuthIdRelationId},
	{REGCLASSOID, RelationRelationId},
	{REGCOLLATIONOID, CollationRelationId},
	{REGCONFIGOID, TSConfigRelationId},
#ifdef REGDATABASEOID
	{REGDATABASEOID, DatabaseRelationId},
#endif
	{REGDICTIONARYOID, TSDictionaryRelationId},
	{REGNAMESPACEOID, NamespaceRelationId},
	{REGOPERATOROID, OperatorRelationId},
	{REGOPEROID, OperatorRelationId},
	{REGPROCEDUREOID, ProcedureRelationId},
	{REGPROCOID, ProcedureRelationId},
	{REGROLEOID, AuthIdRelationId},
	{REGTYPEOID, TypeRelationId},
};

bool
mlc_type_prints_names_of(Oid catalog)
{
	for (int i = 0; i < (int) lengthof(naming_types); i++)
		if (catalog == naming_types[i].catalog)
			return true;
	return false;
}

static void add_parts(MlcTypeParts *parts, Oid type);

static void
add_columns(MlcTypeParts *parts, Oid relid)
{
	FormData_pg_attribute column;

	if (list_member_oid(parts->relations, relid))
		return;
	parts->relations = lappend_oid(parts->relations, relid);
	for (int attnum = 1; mlc_catalog_column(relid, attnum, &column); attnum++)
		add_parts(parts, column.atttypid);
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
	{
		if (type != naming_types[i].type)
			continue;
		parts->catalogs = list_append_unique_oid(parts->catalogs, naming_types[i].catalog);

		/* A change of text search removes all read sets anyway. */
		if (type != REGCONFIGOID && type != REGDICTIONARYOID)
			parts->naming = list_append_unique_oid(parts->naming, type);
	}
	parts->temporary |= isTempNamespace(form->typnamespace);
	if (type >= FirstNormalObjectId)
		parts->types = list_append_unique_oid(parts->types, type);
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
		SysScanDesc scan = mlc_catalog_begin(ConstraintRelationId, ConstraintTypidIndexId, NULL,
											 Anum_pg_constraint_contypid, lfirst_oid(lc));

		for (HeapTuple row; (row = systable_getnext(scan)) != NULL;)
		{
			char	   *check = mlc_catalog_text(scan, row, Anum_pg_constraint_conbin);

			if (check)
				checks = lappend(checks, stringToNode(check));
		}
		mlc_catalog_end(scan);
	}
	return checks;
}

/* The input of arrays, ranges and rows drops backslashes and double quotes. */
static bool
begins_with_word(const char *input, const char *word)
{
	for (; *word; word++, input++)
	{
		input += strspn(input, "\\\"");
		if (pg_ascii_tolower((unsigned char) *input) != (unsigned char) *word)
			return false;
	}
	return !isalpha((unsigned char) *input);
}

bool
mlc_type_input_is_clock(const char *input)
{
	input += strspn(input, " \t\n\r\f");
	return begins_with_word(input, "now") || begins_with_word(input, "today") ||
		begins_with_word(input, "tomorrow") || begins_with_word(input, "yesterday");
}

bool
mlc_type_input_has_clock(const char *input)
{
	for (const char *at = input; *at; at++)
		if (strchr("ntyNTY", *at) && (at == input || !isalpha((unsigned char) at[-1])) && mlc_type_input_is_clock(at))
			return true;
	return false;
}
