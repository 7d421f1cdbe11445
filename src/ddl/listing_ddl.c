/*-------------------------------------------------------------------------
 *
 * ddl/listing_ddl.c
 *	  Watches statements for what they mean to HTTP caches: lost keys, many rows, new urls.
 *
 * TRUNCATE, DROP TABLE, DETACH PARTITION and a rewrite leave no trace of the old
 * keys.  Each is met before it acts, under the lock that it is about to take anyway,
 * so that no row can be added in between.  None of this happens in a database
 * without an HTTP cache.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "commands/extension.h"
#include "commands/tablecmds.h"
#include "ddl/listing_ddl.h"
#include "executor/executor.h"
#include "http/listing.h"
#include "http/options.h"
#include "http/owner.h"
#include "miscadmin.h"
#include "parser/parsetree.h"
#include "redis/server.h"
#include "storage/lmgr.h"
#include "tcop/pquery.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"

/* A statement that changes fewer rows is not worth a look at the servers. */
#define MANY_ROWS 100

static ExecutorEnd_hook_type prev_executor_end = NULL;
static ProcessUtility_hook_type prev_process_utility = NULL;
static object_access_hook_type prev_object_access = NULL;

/* Inside ALTER TABLE the catalogs may be ahead of the rows, which then cannot be read. */
static bool altering = false;

static bool
is_watched(void)
{
	return IsTransactionState() && !XactReadOnly && !IsBinaryUpgrade && !creating_extension &&
		OidIsValid(mlc_rule_relid());
}

/* ---- tables ---- */

/* The rules that the table's rows have keys of, if they go to a CDN. */
static List *
rules_over(Oid relid)
{
	List	   *rules = NIL;

	foreach_ptr(MlcRule, rule, mlc_rule_with_ancestors(relid))
	{
		if (mlc_listing_cdns(rule) != NIL)
			rules = lappend(rules, rule);
	}
	return rules;
}

static bool
is_table(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	return (kind == RELKIND_RELATION || kind == RELKIND_PARTITIONED_TABLE) &&
		get_rel_persistence(relid) != RELPERSISTENCE_TEMP;
}

static void
read_before_removal(Oid relid, ObjectAccessType access)
{
	LOCKTAG		tag;
	bool		missing = false;

	/*
	 * For a table that it names, TRUNCATE calls us before it checks rights or
	 * locks.
	 */
	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	if (access == OAT_TRUNCATE && !mlc_lock_held_by_me(&tag, AccessExclusiveLock))
	{
		if (rules_over(relid) == NIL ||
			pg_class_aclcheck_ext(relid, GetUserId(), ACL_TRUNCATE, &missing) != ACLCHECK_OK)
			return;
		LockRelationOid(relid, AccessExclusiveLock);
	}
	foreach_ptr(MlcRule, rule, rules_over(relid))
	{
		/*
		 * Whether a dropped partition purges the rule is for
		 * ddl/table_ddl.c to say.
		 */
		if (access == OAT_TRUNCATE || rule->relid == relid)
			mlc_listing_purge(rule);

		/* Each partition has a call of its own. */
		if (get_rel_relkind(relid) == RELKIND_RELATION)
			mlc_listing_read(rule, relid);
	}
}

static void
object_access(ObjectAccessType access, Oid classid, Oid objectid, int subid, void *arg)
{
	if ((access == OAT_TRUNCATE || access == OAT_DROP) && classid == RelationRelationId &&
		subid == 0 && is_watched() && is_table(objectid) && mlc_listing_cdns(NULL) != NIL)
		read_before_removal(objectid, access);
	if (prev_object_access)
		prev_object_access(access, classid, objectid, subid, arg);
}

static RangeVar *
leaving_partition(AlterTableStmt *stmt)
{
	AlterTableCmd *cmd = linitial(stmt->cmds);

	return cmd->subtype == AT_DetachPartition ? castNode(PartitionCmd, cmd->def)->name : NULL;
}

static void
read_before_alter(AlterTableStmt *stmt)
{
	LOCKMODE	mode = AlterTableGetLockLevel(stmt->cmds);
	Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, true);
	List	   *tree;
	ListCell   *lc;
	bool		any;

	if (!OidIsValid(relid) || !is_table(relid) || mode != AccessExclusiveLock || leaving_partition(stmt))
		return;
	any = rules_over(relid) != NIL;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
		any |= mlc_rule_of_table(lfirst_oid(lc)) != NIL;
	if (!any || !OidIsValid(relid = AlterTableLookupRelation(stmt, mode)))
		return;
	tree = find_all_inheritors(relid, stmt->relation->inh ? mode : NoLock, NULL);
	foreach_ptr(MlcRule, rule, rules_over(relid))
		mlc_listing_read(rule, relid);
	for_each_from(lc, tree, 1)
	{
		foreach_ptr(MlcRule, rule, mlc_rule_of_table(lfirst_oid(lc)))
			mlc_listing_read(rule, rule->relid);
	}
}

/* Only now is the partition locked, and it still has its rows. */
static void
read_after_detach(AlterTableStmt *stmt)
{
	Oid			parent = RangeVarGetRelid(stmt->relation, NoLock, true);

	foreach_ptr(MlcRule, rule, OidIsValid(parent) ? rules_over(parent) : NIL)
		mlc_listing_read(rule, RangeVarGetRelid(leaving_partition(stmt), AccessShareLock, false));
}

/* ---- servers ---- */

static void
renounce_all(void)
{
	foreach_ptr(MlcHttpServer, server, mlc_http_servers())
		mlc_owner_renounce(server, true);
}

/* Every dump begins with these settings, also one that has no rules to restore. */
static bool
is_in_dump(void)
{
	return !check_function_bodies && (!row_security || namespace_search_path[0] == '\0');
}

/* The server's url, or NULL if there is no such server of ours. */
static const char *
url_of(const char *name)
{
	ForeignServer *foreign = name ? GetForeignServerByName(name, true) : NULL;

	return foreign && foreign->fdwid == get_foreign_data_wrapper_oid("mlcache", true) ?
		mlc_server_option(foreign->options, "url") : NULL;
}

static void
url_changed(const char *name)
{
	MlcHttpServer *server = mlc_http_server(name);

	if (server == NULL)
	{
		if (mlc_owner_directory_is_copy())
			renounce_all();
	}
	else if (is_in_dump())
		mlc_owner_renounce(server, false);
	else
	{
		mlc_owner_claim(server->url, false);
		if (server->provider->is_cdn && !mlc_owner_is_other(server->url) && mlc_rule_every() != NIL)
			mlc_listing_warn(server, "Its url is new, so what it has missed is not known.");
	}
}

/* ---- statements ---- */

static const char *
server_of(Node *stmt)
{
	if (IsA(stmt, CreateForeignServerStmt))
		return ((CreateForeignServerStmt *) stmt)->servername;
	return IsA(stmt, AlterForeignServerStmt) ? ((AlterForeignServerStmt *) stmt)->servername : NULL;
}

static bool
removes_rows(Node *stmt)
{
	if (IsA(stmt, DropStmt))
		return ((DropStmt *) stmt)->removeType == OBJECT_TABLE && ((DropStmt *) stmt)->behavior == DROP_RESTRICT;
	return IsA(stmt, TruncateStmt) ||
		(IsA(stmt, AlterTableStmt) && leaving_partition((AlterTableStmt *) stmt));
}

/* Returns whether it alters a table in a database with a CDN. */
static bool
before_statement(Node *stmt)
{
	bool		of_table = IsA(stmt, AlterTableStmt) && ((AlterTableStmt *) stmt)->objtype != OBJECT_TYPE;

	if ((IsA(stmt, AlterTableStmt) && !of_table) ||
		(IsA(stmt, AlterEnumStmt) && ((AlterEnumStmt *) stmt)->oldVal))
		mlc_listing_types_changed();
	if (!of_table || mlc_listing_cdns(NULL) == NIL)
		return false;
	read_before_alter((AlterTableStmt *) stmt);
	return true;
}

/* Only a restore copies into mlcache.rule. */
static void
after_copy(CopyStmt * stmt, uint64 rows)
{
	Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, true);

	if (relid == mlc_rule_relid())
		renounce_all();
	else if (rows >= MANY_ROWS && OidIsValid(relid))
		mlc_listing_count(relid, rows);
}

static void
executor_end(QueryDesc *query)
{
	PlannedStmt *stmt = query->plannedstmt;

	if (query->estate->es_processed >= MANY_ROWS && IsA(stmt->planTree, ModifyTable) && is_watched())
		mlc_listing_count(rt_fetch(((ModifyTable *) stmt->planTree)->nominalRelation, stmt->rtable)->relid,
						  query->estate->es_processed);
	prev_executor_end(query);
}

static void
process_utility(PlannedStmt *pstmt, const char *query, bool read_only_tree,
				ProcessUtilityContext context, ParamListInfo params,
				QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc)
{
	Node	   *stmt = pstmt->utilityStmt;
	const char *server = server_of(stmt);
	const char *old_url;
	const char *new_url;
	bool		of_table;
	bool		only_removes;

	if (altering || !PlannedStmtRequiresSnapshot(pstmt) || !is_watched())
	{
		prev_process_utility(pstmt, query, read_only_tree, context, params, env, dest, qc);
		return;
	}
	only_removes = removes_rows(stmt) && !TransactionIdIsValid(GetTopTransactionIdIfAny());
	old_url = url_of(server);
	of_table = before_statement(stmt);
	altering = IsA(stmt, AlterTableStmt);
	PG_TRY();
	{
		prev_process_utility(pstmt, query, read_only_tree, context, params, env, dest, qc);
	}
	PG_FINALLY();
	{
		altering = false;
	}
	PG_END_TRY();
	if (!is_watched())
		return;
	if (of_table && leaving_partition((AlterTableStmt *) stmt))
		read_after_detach((AlterTableStmt *) stmt);
	if ((new_url = url_of(server)) != NULL && (old_url == NULL || strcmp(old_url, new_url) != 0))
		url_changed(server);
	if (IsA(stmt, CopyStmt) && ((CopyStmt *) stmt)->is_from)
		after_copy((CopyStmt *) stmt, qc ? qc->nprocessed : 0);
	if (only_removes)
		mlc_listing_only_removes();
	mlc_listing_review();
}

void
mlc_listing_ddl_init(void)
{
	prev_process_utility = ProcessUtility_hook ? ProcessUtility_hook : standard_ProcessUtility;
	ProcessUtility_hook = process_utility;
	prev_executor_end = ExecutorEnd_hook ? ExecutorEnd_hook : standard_ExecutorEnd;
	ExecutorEnd_hook = executor_end;
	prev_object_access = object_access_hook;
	object_access_hook = object_access;
}
