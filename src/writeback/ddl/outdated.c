/*-------------------------------------------------------------------------
 *
 * writeback/ddl/outdated.c
 *	  Refuses DDL that write-back cannot follow beside outdated SQL objects.
 *
 * The update cannot make up for such DDL.  A renamed column would lose its merge rule and its
 * pending changes, and those changes would bring back the rows of a truncated table.
 *
 * A statement can reach a table by way of a parent, a type or CASCADE.  So the tables are listed
 * before it runs, and the locks of the transaction tell afterwards whether it has touched one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "miscadmin.h"
#include "rule/objects.h"
#include "writeback/ddl/drop_extension.h"
#include "writeback/ddl/outdated.h"
#include "writeback/merge/trigger.h"
#include "writeback/site/altered.h"
#include "writeback/site/setup.h"
#include "writeback/site/state.h"

static bool
needs_check(Node *statement)
{
	/* pg_upgrade only rebuilds what the old cluster had. */
	if (IsBinaryUpgrade)
		return false;

	/*
	 * The update must pass.  Scripts of other extensions are checked
	 * statement by statement.
	 */
	if (IsA(statement, AlterExtensionStmt) || mlc_objects_are_changing())
		return false;
	return GetCommandLogLevel(statement) == LOGSTMT_DDL || IsA(statement, TruncateStmt);
}

/* Would the check afterwards come too late? */
static bool
must_refuse_at_once(Node *statement, const List *merging)
{
	/* DETACH CONCURRENTLY commits on its way, and a rewrite can take hours. */
	if (IsA(statement, AlterTableStmt))
		return list_member_oid(merging, RangeVarGetRelid(((AlterTableStmt *) statement)->relation, NoLock, true));

	/* The pending changes would go with the extension. */
	return mlc_drop_extension_is_meant(statement);
}

static void
refuse(void)
{
	mlc_objects_require();

	/* The statement has waited for the update, and no hook has followed it. */
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("mlcache was updated while this statement ran on a table with merge rules"),
			 errhint("Run the statement again.")));
}

void
mlc_outdated_utility(ProcessUtility_hook_type next, PlannedStmt *pstmt, const char *query, bool read_only_tree,
					 ProcessUtilityContext context, ParamListInfo params,
					 QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc)
{
	Node	   *statement = pstmt->utilityStmt;
	bool		checks = needs_check(statement);
	List	   *merging = checks ? mlc_merge_trigger_tables() : NIL;

	if (merging != NIL && must_refuse_at_once(statement, merging))
		refuse();
	next(pstmt, query, read_only_tree, context, params, env, dest, qc);
	if (mlc_altered_among(statement, merging) != NIL)
		refuse();

	/*
	 * A site also knows the tables that it has shared before.  Its event
	 * trigger may be off.
	 */
	if (checks && mlc_objects_are_outdated() && mlc_site_exists())
		mlc_site_after_ddl(statement);
}
