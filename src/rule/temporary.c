/*-------------------------------------------------------------------------
 *
 * rule/temporary.c
 *	  Whether the session has temporary objects.
 *
 * A session keeps its temporary schema once it has had one, even after DISCARD ALL.  An
 * empty schema hides nothing, so we look into it after each change of the catalogs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "rule/inval.h"
#include "rule/temporary.h"

Oid
mlc_temporary_schema(void)
{
	Oid			schema;
	Oid			toast;

	GetTempNamespaceState(&schema, &toast);
	return schema;
}

bool
mlc_temporary_schema_is_current(void)
{
	List	   *path;

	/* Asking for the path could create the schema. */
	if (!OidIsValid(mlc_temporary_schema()))
		return false;
	path = fetch_search_path(false);
	return path != NIL && linitial_oid(path) == mlc_temporary_schema();
}

bool
mlc_temporary_objects_exist(void)
{
	static uint64 looked_at = 0;
	static bool exist = false;
	uint64		changes = mlc_inval_changes;
	Oid			schema = mlc_temporary_schema();
	SysScanDesc scan;

	if (!OidIsValid(schema))
		return false;
	if (looked_at == changes)
		return exist;
	scan = mlc_catalog_begin_dependents(NamespaceRelationId, schema, 0);
	exist = HeapTupleIsValid(systable_getnext(scan));
	mlc_catalog_end(scan);
	looked_at = changes;
	return exist;
}

/*
 * PostgreSQL keeps a plan whose type has been dropped or rolled back.  A temporary type or
 * row type may have hidden another, so a load with that plan would give other sessions a
 * wrong result.
 */
void
mlc_temporary_type_invalidated(void)
{
	/* A session hears of its own changes before their transaction is over. */
	bool		may_be_own = TransactionIdIsValid(GetTopTransactionIdIfAny());

	if (!may_be_own || !OidIsValid(mlc_temporary_schema()))
		return;
	if (MLC_FAULT_SKIP("temporary-plans"))
		return;
	mlc_inval_plans++;
}
