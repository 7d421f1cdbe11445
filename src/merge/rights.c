/*-------------------------------------------------------------------------
 *
 * merge/rights.c
 *	  Whether the current role may queue a change.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "merge/rights.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"

static bool
may(const MlcMergeTable *table, const MlcMergeColumn *column, AclMode on_table, AclMode mode)
{
	return (on_table & mode) ||
		pg_attribute_aclcheck(table->rule->relid, column->attnum, GetUserId(), mode) == ACLCHECK_OK;
}

bool
mlc_rights_check(const MlcMergeTable *table, MlcMergeRow *row)
{
	Oid			relid = table->rule->relid;
	Oid			schema = get_rel_namespace(relid);
	AclMode		held = pg_class_aclmask(relid, GetUserId(), ACL_SELECT | ACL_UPDATE | ACL_INSERT, ACLMASK_ALL);
	bool		allowed = true;

	if (mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_SCHEMA, get_namespace_name(schema));
	for (int i = 0; i < table->nkeys; i++)
	{
		allowed &= may(table, &table->keys[i], held, ACL_SELECT);
		row->change->may_insert &= may(table, &table->keys[i], held, ACL_INSERT);
	}
	for (int i = -1; (i = bms_next_member(row->columns, i)) >= 0;)
	{
		const MlcMergeColumn *column = &table->columns[i];

		allowed &= may(table, column, held, ACL_UPDATE) &&
			(column->how == MLC_MERGE_LAST || may(table, column, held, ACL_SELECT));
		row->change->may_insert &= may(table, column, held, ACL_INSERT);
	}
	if (!allowed)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(relid));

	/*
	 * attach() and ALTER TABLE refuse row security, unless event triggers are
	 * off.
	 */
	return check_enable_rls(relid, InvalidOid, false) != RLS_ENABLED;
}
