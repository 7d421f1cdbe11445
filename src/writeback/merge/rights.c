/*-------------------------------------------------------------------------
 *
 * writeback/merge/rights.c
 *	  Who may queue a change, write it to its table, and read it in our tables.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "commands/extension.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/rights.h"
#include "miscadmin.h"
#include "base/list.h"
#include "rule/match.h"
#include "rule/spi.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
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

static void
refuse_owner(const MlcMergeTable *table, Oid owner, const char *grant)
{
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("the owner of table %s may not update it", mlc_merge_table_name(table)),
			 errdetail("Merged changes are written as the owner."),
			 errhint("GRANT %s TO %s;", grant, quote_identifier(GetUserNameFromId(owner, false)))));
}

void
mlc_rights_require_owner(MlcMergeTable *table)
{
	Oid			relid = table->rule->relid;
	Oid			owner = mlc_catalog_owner(relid);
	Relation	relation;

	/* mlc_rights_check() has just asked this for the current role. */
	if ((owner != GetUserId() || !table->writable) &&
		mlc_schema_aclcheck(get_rel_namespace(relid), owner, ACL_USAGE) != ACLCHECK_OK)
		refuse_owner(table, owner, psprintf("USAGE ON SCHEMA %s", quote_identifier(get_namespace_name(get_rel_namespace(relid)))));
	if (table->writable)
		return;
	if (pg_class_aclcheck(relid, owner, ACL_SELECT) != ACLCHECK_OK ||
		(pg_class_aclcheck(relid, owner, ACL_UPDATE) != ACLCHECK_OK &&
		 pg_attribute_aclcheck_all(relid, owner, ACL_UPDATE, ACLMASK_ANY) != ACLCHECK_OK))
		refuse_owner(table, owner, psprintf("SELECT, UPDATE ON %s", mlc_merge_table_name(table)));
	relation = table_open(relid, NoLock);
	CheckCmdReplicaIdentity(relation, CMD_UPDATE);
	table_close(relation, NoLock);
	table->writable = true;
}

/* A trigger may replace a null, in a partition too.  A domain is checked before any trigger. */
void
mlc_rights_require_value(const MlcMergeTable *table, const MlcMergeColumn *column, const MlcMergeValue *value)
{
	Relation	relation;
	Form_pg_attribute form;

	if (column->how != MLC_MERGE_LAST || (!column->domain && !value->isnull))
		return;
	relation = table_open(table->rule->relid, NoLock);
	form = TupleDescAttr(RelationGetDescr(relation), column->attnum - 1);
	if (column->domain)
		domain_check(value->datum, value->isnull, form->atttypid, NULL, NULL);
	if (value->isnull && form->attnotnull && relation->rd_rel->relkind == RELKIND_RELATION &&
		!(relation->trigdesc && relation->trigdesc->trig_update_before_row))
		ereport(ERROR,
				(errcode(ERRCODE_NOT_NULL_VIOLATION),
				 errmsg("column \"%s\" of table %s cannot be null", column->name, mlc_merge_table_name(table))));
	table_close(relation, NoLock);
}

static bool
database_owner_reads_all(void)
{
	const char *find_tables = "SELECT oid FROM pg_class WHERE oid IN (SELECT relation FROM mlcache.site_name"
	" UNION SELECT relation FROM mlcache.rule WHERE id IN (SELECT rule FROM mlcache.merge_column)"
	" UNION SELECT relation FROM mlcache.merge_rejected UNION SELECT relation FROM mlcache.merge_conflict)";
	char	  **database = linitial(mlc_spi_run("SELECT datdba FROM pg_database WHERE datname = current_database()"));
	Oid			owner = atooid(database[0]);

	/* A site does not leave its batches to whoever may own the database next. */
	if (superuser_arg(owner))
		return mlc_spi_run("SELECT FROM mlcache.site_self") == NIL;
	foreach_ptr(void, row, mlc_spi_run(find_tables))
	{
		Oid			relid = atooid(((char **) row)[0]);

		if (!mlc_match_reaches_rows(relid, owner) || pg_class_aclcheck(relid, owner, ACL_SELECT) != ACLCHECK_OK)
			return false;
	}
	return true;
}

/* In an extension's script, all privileges of the tables would become initial ones, which pg_dump leaves out. */
static void
run_outside_script(const char *statement)
{
	bool		in_script = creating_extension;

	creating_extension = false;
	PG_TRY();
	{
		(void) mlc_spi_run(statement);
	}
	PG_FINALLY();
	{
		creating_extension = in_script;
	}
	PG_END_TRY();
}

bool
mlc_rights_fit(void)
{
	const char *find_misfits = "SELECT string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relnamespace = 'mlcache'::regnamespace"
	" AND relname = ANY ('{merge_queue,merge_stamp,merge_rejected,merge_conflict,site_batch,site_outbox,site_stamp}')"
	" AND %s EXISTS (SELECT FROM aclexplode(relacl) WHERE grantee = 'pg_database_owner'::regrole AND grantor = relowner)";
	bool		reads_all = database_owner_reads_all();
	char	  **misfits = linitial(mlc_spi_run(psprintf(find_misfits, reads_all ? "NOT" : "")));

	if (misfits[0] == NULL)
		return true;

	/*
	 * Of two transactions that change the same privilege, one would fail. The
	 * flusher's VACUUM would wait for this one, but skips locked tables.
	 */
	foreach_ptr(char, name, list_make3("merge_queue", "merge_stamp", "site_outbox"))
	{
		if (!ConditionalLockRelationOid(mlc_merge_relid(name), ShareUpdateExclusiveLock))
			return false;
	}
	run_outside_script(psprintf(reads_all ? "GRANT SELECT ON %s TO pg_database_owner" :
								"REVOKE ALL ON %s FROM pg_database_owner CASCADE", misfits[0]));
	return true;
}
