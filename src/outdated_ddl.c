/*-------------------------------------------------------------------------
 *
 * outdated_ddl.c
 *	  Runs utility statements while the SQL objects are outdated.
 *
 * The hooks cannot follow DDL then, and the update cannot make up for DDL on a rule's table.  A
 * renamed column would lose its tags and its pending changes, and an unlogged table would have
 * no WAL.  So such DDL is refused.  Other DDL may still change values, as by a function or a
 * type, so it leaves a purge in WAL.
 *
 * A statement can reach a table by way of a parent, a type or CASCADE.  So the tables are listed
 * before it runs, and the locks of the transaction tell afterwards whether it has touched one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "ddl/purge.h"
#include "ddl/update.h"
#include "outdated_ddl.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "writeback/ddl/drop_extension.h"
#include "writeback/merge/trigger.h"
#include "writeback/site/altered.h"
#include "writeback/site/setup.h"
#include "writeback/site/state.h"

/* Pending merges would bring back the rows of a truncated table.  For other rules TRUNCATE is a write. */
static List *
guarded_tables(const List *merging, bool is_ddl)
{
	List	   *tables = list_copy(merging);

	if (!is_ddl || MLC_FAULT_SKIP("outdated-tables"))
		return tables;
	foreach_ptr(MlcRule, rule, mlc_rule_every())
		tables = lappend_oid(tables, rule->relid);
	return tables;
}

/* Would the check afterwards miss the statement, or come too late? */
static bool
must_refuse_at_once(Node *statement, const List *guarded, const List *merging)
{
	CommandTag	tag = CreateCommandTag(statement);

	/* DETACH CONCURRENTLY commits on its way, and a rewrite can take hours. */
	if (IsA(statement, AlterTableStmt))
		return list_member_oid(guarded, RangeVarGetRelid(((AlterTableStmt *) statement)->relation, NoLock, true));

	/*
	 * These lock no table.  But rules name their servers, and sample a Redis
	 * before they delete in it.  A schema's new name renames its tables.
	 */
	if (tag == CMDTAG_CREATE_SERVER || tag == CMDTAG_ALTER_SERVER || tag == CMDTAG_DROP_SERVER || tag == CMDTAG_ALTER_SCHEMA)
		return guarded != NIL;

	/* The pending changes would go with the extension. */
	return merging != NIL && mlc_drop_extension_is_meant(statement);
}

static void
refuse(void)
{
	mlc_objects_require();

	/* The statement has waited for the update, and no hook has followed it. */
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("mlcache was updated while this statement ran on a table with rules"),
			 errhint("Run the statement again.")));
}

static void
purge_rules(void)
{
	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		if (!mlc_rule_is_source(rule))
			mlc_ddl_purge_later(rule);
	}
}

void
mlc_outdated_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
					 ProcessUtilityContext context, ParamListInfo params,
					 QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc)
{
	Node	   *statement = pstmt->utilityStmt;
	bool		is_ddl = GetCommandLogLevel(statement) == LOGSTMT_DDL;
	List	   *merging;
	List	   *guarded;

	if (!(is_ddl || IsA(statement, TruncateStmt)) || mlc_objects_are_changing() || mlc_update_is_statement(statement))
	{
		next(pstmt, query, read_only_tree, context, params, env, dest, qc);
		return;
	}
	merging = mlc_merge_trigger_tables();
	guarded = guarded_tables(merging, is_ddl);
	if (must_refuse_at_once(statement, guarded, merging))
		refuse();
	next(pstmt, query, read_only_tree, context, params, env, dest, qc);
	CommandCounterIncrement();

	/* The statement may have dropped the extension. */
	if (merging == NIL && !OidIsValid(mlc_rule_relid()))
		return;
	if (mlc_altered_among(statement, guarded) != NIL)
		refuse();

	/*
	 * A site also knows the tables that it has shared before.  Its event
	 * trigger may be off.
	 */
	if (mlc_objects_are_outdated() && mlc_site_exists())
		mlc_site_after_ddl(statement);
	if (is_ddl && !MLC_FAULT_SKIP("outdated-purge"))
		purge_rules();
}
