/*-------------------------------------------------------------------------
 *
 * queries/watch/privileges.c
 *	  Notes the schemas and functions whose privileges a statement will change.
 *
 * PostgreSQL calls no hook for these.  Without their Oids, queries/watch/objects.c would read all of
 * pg_namespace or pg_proc to find them.  So an object that is missed here only costs time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_shdepend.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "queries/watch/objects.h"
#include "queries/watch/privileges.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"

/* The statement itself reports an object that does not exist. */
static void
note(Oid catalog, Oid object)
{
	if (OidIsValid(object) && (catalog == NamespaceRelationId || catalog == ProcedureRelationId))
		mlc_objects_note(catalog, object);
}

static void
note_functions_in(Oid schema)
{
	SysScanDesc scan = mlc_catalog_begin_dependents(NamespaceRelationId, schema, 0);

	foreach_ptr(FormData_pg_depend, member, mlc_catalog_forms(scan))
		note(member->classid, member->objid);
}

static void
note_granted(const GrantStmt *grant)
{
	bool		on_functions = grant->objtype == OBJECT_FUNCTION ||
	grant->objtype == OBJECT_PROCEDURE || grant->objtype == OBJECT_ROUTINE;

	foreach_ptr(Node, name, grant->objects)
	{
		if (grant->objtype == OBJECT_SCHEMA)
			note(NamespaceRelationId, get_namespace_oid(strVal(name), true));
		else if (on_functions && grant->targtype == ACL_TARGET_ALL_IN_SCHEMA)
			note_functions_in(get_namespace_oid(strVal(name), true));
		else if (on_functions)
			note(ProcedureRelationId,
				 LookupFuncWithArgs(grant->objtype, castNode(ObjectWithArgs, name), true));
	}
}

static void
note_objects_of(Oid role)
{
	ScanKeyData keys[2];
	SysScanDesc scan;

	ScanKeyInit(&keys[0], Anum_pg_shdepend_refclassid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(AuthIdRelationId));
	ScanKeyInit(&keys[1], Anum_pg_shdepend_refobjid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(role));
	scan = mlc_catalog_begin_keys(SharedDependRelationId, SharedDependReferenceIndexId, NULL,
								  lengthof(keys), keys);
	foreach_ptr(FormData_pg_shdepend, object, mlc_catalog_forms(scan))
	{
		if (object->dbid == MyDatabaseId)
			note(object->classid, object->objid);
	}
}

void
mlc_privileges_note(Node *statement)
{
	if (IsA(statement, GrantStmt))
		note_granted((GrantStmt *) statement);
	else if (IsA(statement, DropOwnedStmt))
	{
		foreach_ptr(RoleSpec, role, ((DropOwnedStmt *) statement)->roles)
			note_objects_of(get_rolespec_oid(role, true));
	}
}
