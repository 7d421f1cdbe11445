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
#include "commands/extension.h"
#include "rule/inval.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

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
	return lacks && !MLC_FAULT_SKIP("outdated-objects");
}

bool
mlc_objects_are_changing(void)
{
	return creating_extension && CurrentExtensionObject == get_extension_oid("mlcache", true);
}

bool
mlc_objects_are_outdated(void)
{
	return lacks_newest_column() || mlc_objects_are_changing();
}

bool
mlc_objects_are_current(void)
{
	return OidIsValid(mlc_rule_relid()) && !mlc_objects_are_outdated();
}

void
mlc_objects_require(void)
{
	if (lacks_newest_column() && !mlc_objects_are_changing())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the SQL objects of mlcache are too old for its library: run ALTER EXTENSION mlcache UPDATE"),
				 errdetail(MLC_OBJECTS_EFFECT),
				 errhint("As a superuser, in this database: " MLC_OBJECTS_UPDATE)));
}

/* Triggers do not come here, so each decides for itself whether the write may go on. */
void
mlc_objects_check_call(Oid function)
{
	const char *name;

	if (HistoricSnapshotActive() || !lacks_newest_column() || get_func_namespace(function) != get_rel_namespace(mlc_rule_relid()))
		return;

	/*
	 * health() reports the outdated objects.  The oldest event trigger calls
	 * after_ddl(), and DDL must go on.
	 */
	name = get_func_name(function);
	if (strcmp(name, "health") != 0 && strcmp(name, "after_ddl") != 0)
		mlc_objects_require();
}
