/*-------------------------------------------------------------------------
 *
 * ddl/rule_ddl.c
 *	  What a DDL statement means for loaders, filters and cached documents.
 *
 * Hooks see each statement before and after it runs, and the objects that it
 * touches in between.  Every change to a table's catalog rows invalidates its
 * relcache entry, so the invalidations name the tables to look at.  The work is
 * left to ddl/table_ddl.c, ddl/holder.c, ddl/depend.c and
 * ddl/firing.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/fault.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "commands/tablecmds.h"
#include "ddl/altered.h"
#include "ddl/attach.h"
#include "ddl/depend.h"
#include "ddl/firing.h"
#include "ddl/grant.h"
#include "ddl/holder.h"
#include "ddl/hooks.h"
#include "ddl/identity.h"
#include "ddl/table_ddl.h"
#include "ddl/unique.h"
#include "miscadmin.h"
#include "rule/match.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

/* A statement under way. */
typedef struct DdlStatement
{
	NodeTag		tag;
	MemoryContext context;		/* of the lists */
	CommandId	start;			/* its first command */
	List	   *invalidated;	/* Oids of relations, by anybody */
	List	   *in_column;		/* Oids of tables with an altered column */
	Oid			renamed;		/* a relation that leaves its name */
	char	   *old_name;
	Oid			function;		/* made by CREATE FUNCTION */
	RangeVar   *partition;		/* that is being detached */
	bool		trigger_dropped;
	List	   *aside;			/* holders, while column types change */
	List	   *dropped;		/* of MlcHolder */
} DdlStatement;

static DdlStatement *current = NULL;
static object_access_hook_type prev_object_access = NULL;
static ProcessUtility_hook_type prev_process_utility = NULL;

bool
mlc_ddl_is_watched(void)
{
	return current != NULL;
}

/* ---- before the statement ---- */

static void
before_alter_table(AlterTableStmt *stmt)
{
	bool		new_type = false;
	ListCell   *lc;

	mlc_table_ddl_check_detach(stmt);
	foreach(lc, stmt->cmds)
	{
		AlterTableType command = lfirst_node(AlterTableCmd, lc)->subtype;

		new_type |= command == AT_AlterColumnType;
		if (command == AT_DetachPartition)
			current->partition = castNode(PartitionCmd, lfirst_node(AlterTableCmd, lc)->def)->name;
	}
	if (new_type)
	{
		/* This is the statement's own lock, and its check of ownership. */
		Oid			relid = AlterTableLookupRelation(stmt, AccessExclusiveLock);

		if (OidIsValid(relid))
			current->aside =
				mlc_holder_set_aside(find_all_inheritors(relid, AccessExclusiveLock, NULL));
	}
}

static void
before_rename(ObjectType type, RangeVar *relation)
{
	if (type != OBJECT_TABLE && type != OBJECT_VIEW && type != OBJECT_MATVIEW)
		return;
	current->renamed = RangeVarGetRelid(relation, NoLock, true);
	current->old_name = relation->relname;
}

/*
 * A dump has a loader that relies on a primary key after the data, when its rule
 * has been bound from the text already.  The dump's version is the right one.
 */
static bool
is_restored_holder(CreateFunctionStmt *stmt)
{
	return stmt->sql_body && list_length(stmt->funcname) == 2 &&
		strcmp(strVal(linitial(stmt->funcname)), "mlcache") == 0 && !creating_extension;
}

static bool
is_capture_trigger(CreateTrigStmt *stmt)
{
	return strcmp(stmt->trigname, MLC_TRIGGER_NAME) == 0 && !stmt->isconstraint;
}

/* Returns the statement to run. */
static PlannedStmt *
before(PlannedStmt *pstmt)
{
	Node	   *node = pstmt->utilityStmt;

	if (IsA(node, AlterTableStmt))
		before_alter_table((AlterTableStmt *) node);
	else if (IsA(node, RenameStmt))
		before_rename(((RenameStmt *) node)->renameType, ((RenameStmt *) node)->relation);
	else if (IsA(node, AlterObjectSchemaStmt))
		before_rename(((AlterObjectSchemaStmt *) node)->objectType,
					  ((AlterObjectSchemaStmt *) node)->relation);
	else if (IsA(node, GrantStmt))
		pstmt = mlc_grant_spell_out(pstmt);
	else if (IsA(node, CreateFunctionStmt) && is_restored_holder((CreateFunctionStmt *) node))
	{
		mlc_holder_lock();
		pstmt = copyObject(pstmt);
		castNode(CreateFunctionStmt, pstmt->utilityStmt)->replace = true;
	}
	else if (IsA(node, CreateTrigStmt) && is_capture_trigger((CreateTrigStmt *) node))
	{
		/* Whoever dropped it to make it again may find that it is back. */
		pstmt = copyObject(pstmt);
		castNode(CreateTrigStmt, pstmt->utilityStmt)->replace = true;
	}
	return pstmt;
}

/* ---- while it runs ---- */

static void
note_oid(List **list, Oid oid)
{
	MemoryContext old = MemoryContextSwitchTo(current->context);

	if (*list == NIL || llast_oid(*list) != oid)
		*list = lappend_oid(*list, oid);
	MemoryContextSwitchTo(old);
}

static void
relation_invalidated(Oid relid)
{
	if (current && relid >= FirstNormalObjectId)
		note_oid(&current->invalidated, relid);
}

static void
function_dropped(Oid function)
{
	MemoryContext old = MemoryContextSwitchTo(current->context);
	MlcHolder  *holder = palloc(sizeof(MlcHolder));

	if (mlc_bound_identify(function, holder))
		current->dropped = lappend(current->dropped, holder);
	MemoryContextSwitchTo(old);
}

static bool
is_renaming(void)
{
	return current->tag == T_RenameStmt || current->tag == T_AlterObjectSchemaStmt;
}

/* Can documents differ because the object was made or altered? */
static bool
matters(Oid classid, Oid objectid)
{
	bool		renames = is_renaming();

	switch (classid)
	{
		case CastRelationId:
		case PolicyRelationId:
		case ProcedureRelationId:
		case RewriteRelationId:
		case TSConfigRelationId:
		case TSDictionaryRelationId:
			return true;
		case TypeRelationId:
			return renames || current->tag == T_AlterEnumStmt;
		case RelationRelationId:
			/* ALTER TABLE of a table is told by ddl/table_ddl.c. */
			return renames || (current->tag == T_AlterTableStmt &&
							   (get_rel_relkind(objectid) == RELKIND_VIEW ||
								get_rel_relkind(objectid) == RELKIND_COMPOSITE_TYPE));
		default:
			return false;
	}
}

/* Tables are also dropped and truncated outside DDL statements. */
static void
relation_going(ObjectAccessType access, Oid relid, int attnum, const ObjectAccessDrop * drop)
{
	char		kind = get_rel_relkind(relid);

	if ((kind == RELKIND_INDEX || kind == RELKIND_PARTITIONED_INDEX) && access == OAT_DROP)
		mlc_unique_index_dropped(relid, drop->dropflags);
	if (kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE)
		return;
	if (access == OAT_TRUNCATE)
		mlc_table_ddl_truncated(relid);
	else if (attnum == 0)
		mlc_table_ddl_gone(relid);
	else
		mlc_table_ddl_column_dropped(relid, attnum);
}

static void
object_access(ObjectAccessType access, Oid classid, Oid objectid, int subid, void *arg)
{
	if (prev_object_access)
		prev_object_access(access, classid, objectid, subid, arg);
	if ((access == OAT_DROP || access == OAT_TRUNCATE) && classid == RelationRelationId &&
		IsTransactionState() && OidIsValid(mlc_rule_relid()) && objectid != mlc_rule_relid())
		relation_going(access, objectid, subid, arg);
	if (current == NULL)
		return;
	if (access == OAT_POST_ALTER && classid == RelationRelationId && subid > 0)
		note_oid(&current->in_column, objectid);
	if (subid == 0 && (access == OAT_DROP || (access == OAT_POST_ALTER && is_renaming())))
		mlc_depend_name_going(classid, objectid);
	if (access == OAT_POST_CREATE && classid == ProcedureRelationId &&
		current->tag == T_CreateFunctionStmt)
		current->function = objectid;
	if (access == OAT_POST_CREATE || access == OAT_POST_ALTER)
	{
		if (matters(classid, objectid))
			mlc_depend_changed(classid, objectid);
	}
	else if (access != OAT_DROP)
		return;
	else if (classid == ProcedureRelationId)
		function_dropped(objectid);
	else if (classid == TriggerRelationId)
		current->trigger_dropped = true;
	else if (classid == CastRelationId || classid == PolicyRelationId)
		mlc_depend_dropping(classid, objectid);
	else if (classid == RelationRelationId && subid > 0)
		mlc_depend_changed(classid, objectid);
}

/* ---- after it ---- */

/* A rule cannot outlive its loader or filter. */
static void
detach_bereft(const MlcHolder *holder)
{
	MlcRule    *rule = mlc_rule_read(holder->rule);

	if (rule == NULL || rule->relid != holder->relid ||
		!mlc_holder_is_missing(rule, holder->kind))
		return;
	ereport(NOTICE,
			(errmsg("cache rule '%s' of table \"%s\" is detached, because its %s was dropped",
					rule->key, get_rel_name(rule->relid), mlc_bound_kind_name(holder->kind))));
	mlc_attach_remove_rule(rule);
}

/* Whoever swaps tables by renaming may expect the rules to stay with the name. */
static void
warn_renamed(Oid relid, const char *old_name)
{
	List	   *rules = mlc_rule_of_table(relid);
	StringInfoData keys;
	ListCell   *lc;

	foreach(lc, mlc_holder_of_relation(relid))
	{
		MlcBoundKind kind;
		MlcRule    *rule = mlc_holder_rule(lfirst_oid(lc), &kind);

		if (rule && rule->relid != relid)
			rules = lappend(rules, rule);
	}
	if (rules == NIL)
		return;
	initStringInfo(&keys);
	foreach(lc, rules)
	{
		MlcRule    *rule = lfirst(lc);
		MlcRule    *document = rule->document ? mlc_rule_read(rule->document) : NULL;

		appendStringInfo(&keys, "%s'%s'", keys.len > 0 ? ", " : "", (document ? document : rule)->key);
	}
	ereport(WARNING,
			(errcode(ERRCODE_WARNING),
			 errmsg("cache rules follow \"%s\" to its new name \"%s.%s\"", old_name,
					get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid)),
			 errdetail("These rules go on reading it: %s.", keys.data),
			 errhint("If another table is to take its place, detach them and attach them again afterwards.")));
}

static void
trigger_created(CreateTrigStmt *stmt)
{
	Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, false);
	bool		strong;

	if (stmt->replace || is_capture_trigger(stmt))
		(void) mlc_firing_mend(relid, MLC_FIRING_STRONG);
	if (is_capture_trigger(stmt) && !mlc_firing_is_needed(relid, &strong))
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("table \"%s\" gets a capture trigger, but has no cache rule that uses it",
						get_rel_name(relid)),
				 errdetail("A dump of single tables or schemas does not hold their rules."),
				 errhint("Unless the rules are yet to be restored, call mlcache.attach() again.")));
}

/* ALTER TABLE's changes of their state are seen by ddl/table_ddl.c. */
static void
follow_triggers(Node *node)
{
	if (IsA(node, CreateTrigStmt))
		trigger_created((CreateTrigStmt *) node);
	else if (IsA(node, DropStmt) && ((DropStmt *) node)->removeType == OBJECT_TRIGGER)
	{
		List	   *table = list_delete_last(list_copy(linitial(((DropStmt *) node)->objects)));

		if (current->trigger_dropped)
			(void) mlc_firing_mend(RangeVarGetRelid(makeRangeVarFromNameList(table), NoLock, true),
								   MLC_FIRING_STRONG);
	}

	/* A partition loses its root's trigger, which its own rules have used. */
	if (current->partition && current->trigger_dropped)
		(void) mlc_firing_mend(RangeVarGetRelid(current->partition, NoLock, true), MLC_FIRING_ALL);
}

static void
after(Node *node, bool toplevel)
{
	ListCell   *lc;

	/* pg_upgrade brings the rules themselves only after all DDL. */
	if (!IsBinaryUpgrade && current->invalidated != NIL && mlc_match_any_rule() &&
		!MLC_FAULT_SKIP("ddl-tables"))
		mlc_table_ddl_follow(mlc_altered_since(current->start, current->invalidated, current->in_column),
							 current->aside != NIL || current->dropped != NIL);
	mlc_holder_put_back(current->aside);
	foreach(lc, current->dropped)
		detach_bereft(lfirst(lc));
	if (OidIsValid(current->function))
		mlc_holder_adopt(current->function);
	if (IsBinaryUpgrade)
		return;
	follow_triggers(node);
	if (OidIsValid(current->renamed))
		warn_renamed(current->renamed, current->old_name);
	if (IsA(node, RefreshMatViewStmt))
		mlc_depend_changed(RelationRelationId,
						   RangeVarGetRelid(((RefreshMatViewStmt *) node)->relation, NoLock, true));

	/* A loader from a dump of 1.0 may have waited for a key, or for a right. */
	if (toplevel && (IsA(node, AlterTableStmt) || IsA(node, GrantStmt)) && superuser())
		(void) mlc_holder_bind_missing(DEBUG1, false);
}

static void
process_utility(PlannedStmt *pstmt, const char *query, bool read_only,
				ProcessUtilityContext context, ParamListInfo params,
				QueryEnvironment *env, DestReceiver *dest, QueryCompletion *qc)
{
	DdlStatement statement = {.tag = nodeTag(pstmt->utilityStmt),.context = CurrentMemoryContext};
	DdlStatement *outer = current;

	if (!IsTransactionState() || XactReadOnly || IsInParallelMode() ||
		GetCommandLogLevel(pstmt->utilityStmt) != LOGSTMT_DDL ||
		!OidIsValid(mlc_rule_relid()))
	{
		prev_process_utility(pstmt, query, read_only, context, params, env, dest, qc);
		return;
	}
	statement.start = GetCurrentCommandId(false);
	current = &statement;
	PG_TRY();
	{
		prev_process_utility(before(pstmt), query, read_only, context, params, env, dest, qc);
		CommandCounterIncrement();
		if (OidIsValid(mlc_rule_relid()))
			after(pstmt->utilityStmt, context == PROCESS_UTILITY_TOPLEVEL);
	}
	PG_FINALLY();
	{
		current = outer;
	}
	PG_END_TRY();
}

void
mlc_ddl_init(void)
{
	prev_process_utility = ProcessUtility_hook ? ProcessUtility_hook : standard_ProcessUtility;
	ProcessUtility_hook = process_utility;
	prev_object_access = object_access_hook;
	object_access_hook = object_access;
	mlc_rule_relation_hook = relation_invalidated;
	mlc_identity_init();
	mlc_unique_init();
	mlc_depend_init();
}
