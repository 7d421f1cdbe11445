/*-------------------------------------------------------------------------
 *
 * rule/objects.c
 *	  Decides whether the library can work with the extension's SQL objects.
 *
 * A new library meets the objects of the old release between the restart and ALTER EXTENSION
 * UPDATE.  All other code knows only one schema, and runs only where this file allows it.
 *
 * The decision goes by a column, and not by pg_extension.extversion.  PostgreSQL sets that
 * version before it runs the script, and sends no invalidation for it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "rule/inval.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "utils/lsyscache.h"

/* The newest column that the library needs.  Version 1.9 added it. */
#define NEWEST_TABLE "attached_table"
#define NEWEST_COLUMN "deletes"

static bool
lacks_newest_column(void)
{
	static uint64 decided_at = 0;
	static bool lacks = false;
	uint64		changes = mlc_inval_changes;

	if (decided_at != changes)
	{
		Oid			rules = mlc_rule_relid();

		lacks = OidIsValid(rules) &&
			get_attnum(get_relname_relid(NEWEST_TABLE, get_rel_namespace(rules)), NEWEST_COLUMN) == InvalidAttrNumber;
		decided_at = changes;
	}
	return lacks;
}

bool
mlc_objects_are_outdated(void)
{
	return lacks_newest_column() && !MLC_FAULT_SKIP("outdated-objects");
}

bool
mlc_objects_are_current(void)
{
	return OidIsValid(mlc_rule_relid()) && !mlc_objects_are_outdated();
}

void
mlc_objects_require(void)
{
	if (mlc_objects_are_outdated())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the SQL objects of mlcache are too old for its library: run ALTER EXTENSION mlcache UPDATE"),
				 errdetail("Until then no changes reach the caches of this database."),
				 errhint("As a superuser, in this database: " MLC_OBJECTS_UPDATE)));
}
