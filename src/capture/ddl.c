/*-------------------------------------------------------------------------
 *
 * capture/ddl.c
 *	  What a DDL statement means for loaders, filters and cached documents.
 *
 * Hooks see each statement before and after it runs, and the objects that it
 * touches in between.  They leave the work to capture/holder.c, capture/depend.c,
 * capture/firing.c and capture/attach.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "access/xact.h"
#include "capture/attach.h"
#include "capture/ddl.h"
#include "capture/depend.h"
#include "capture/firing.h"
#include "capture/grant.h"
#include "capture/holder.h"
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
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

/* A statement under way. */
typedef struct DdlStatement
{
	NodeTag		tag;
	MemoryContext context;		/* of the lists */
	bool		harmless;		/* an ALTER TABLE that changes no row */
	bool		new_owner;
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

/* What is not listed, as commands of later versions, counts as a change. */
static bool
is_harmless(AlterTableType command)
{
	switch (command)
	{
		case AT_AddConstraint:
		case AT_AddIdentity:
		case AT_AddOf:
		case AT_AlterConstraint:
		case AT_ChangeOwner:
		case AT_ClusterOn:
		case AT_ColumnDefault:
		case AT_DisableRule:
		case AT_DisableTrig:
		case AT_DisableTrigAll:
		case AT_DisableTrigUser:
		case AT_DropCluster:
		case AT_DropConstraint:
		case AT_DropExpression:
		case AT_DropIdentity:
		case AT_DropNotNull:
		case AT_DropOf:
		case AT_DropOids:
		case AT_EnableAlwaysRule:
		case AT_EnableAlwaysTrig:
		case AT_EnableReplicaRule:
		case AT_EnableReplicaTrig:
		case AT_EnableRule:
		case AT_EnableTrig:
		case AT_EnableTrigAll:
		case AT_EnableTrigUser:
		case AT_ReplicaIdentity:
		case AT_ResetOptions:
		case AT_ResetRelOptions:
		case AT_SetAccessMethod:
		case AT_SetCompression:
		case AT_SetIdentity:
		case AT_SetLogged:
		case AT_SetNotNull:
		case AT_SetOptions:
		case AT_SetRelOptions:
		case AT_SetStatistics:
		case AT_SetStorage:
		case AT_SetTableSpace:
		case AT_ValidateConstraint:
			return true;
		default:
			return false;
	}
}

bool
mlc_ddl_changes_rows(void)
{
	return current == NULL || !current->harmless;
}

bool
mlc_ddl_changes_documents(const MlcRule *rule)
{
	if (mlc_ddl_changes_rows())
		return true;

	/* Loaders and filters run as the owner, and may see who that is. */
	return current->new_owner &&
		(rule->loader || (rule->filter && contain_mutable_functions(mlc_bound_filter(rule))));
}

bool
mlc_ddl_dropped_holders(void)
{
	return current && (current->aside != NIL || current->dropped != NIL);
}

/* ---- before the statement ---- */

static void
before_alter_table(AlterTableStmt *stmt)
{
	bool		new_type = false;
	ListCell   *lc;

	current->harmless = true;
	foreach(lc, stmt->cmds)
	{
		AlterTableType command = lfirst_node(AlterTableCmd, lc)->subtype;

		current->harmless &= is_harmless(command);
		current->new_owner |= command == AT_ChangeOwner;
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
function_dropped(Oid function)
{
	MemoryContext old = MemoryContextSwitchTo(current->context);
	MlcHolder  *holder = palloc(sizeof(MlcHolder));

	if (mlc_bound_identify(function, holder))
		current->dropped = lappend(current->dropped, holder);
	MemoryContextSwitchTo(old);
}

/* Can documents differ because the object was made or altered? */
static bool
matters(Oid classid, Oid objectid)
{
	bool		renames = current->tag == T_RenameStmt || current->tag == T_AlterObjectSchemaStmt;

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
			/* ALTER TABLE of a table is told by mlc_attach_after_ddl(). */
			return renames || (current->tag == T_AlterTableStmt &&
							   (get_rel_relkind(objectid) == RELKIND_VIEW ||
								get_rel_relkind(objectid) == RELKIND_COMPOSITE_TYPE));
		default:
			return false;
	}
}

static void
object_access(ObjectAccessType access, Oid classid, Oid objectid, int subid, void *arg)
{
	if (prev_object_access)
		prev_object_access(access, classid, objectid, subid, arg);
	if (current == NULL)
		return;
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

/* The columns of a filter or tag keep their names, as those of a key do. */
static void
check_renamed_column(RenameStmt *stmt)
{
	Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, true);
	ListCell   *lc;

	foreach(lc, mlc_rule_of_table(relid))
	{
		MlcRule    *rule = lfirst(lc);
		Bitmapset  *used = NULL;

		if (rule->filter && OidIsValid(mlc_bound_function(rule, MLC_BOUND_FILTER)))
			pull_varattnos(mlc_bound_filter(rule), 1, &used);
		if (mlc_rule_names_column(rule, stmt->subname) ||
			bms_is_member(get_attnum(relid, stmt->newname) - FirstLowInvalidHeapAttributeNumber, used))
			ereport(ERROR,
					(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
					 errmsg("column \"%s\" of table \"%s\" is used by cache rule '%s'",
							stmt->subname, get_rel_name(relid), rule->key),
					 errhint("Detach the rule, change the table, and attach it again.")));
	}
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

/* ALTER TABLE's changes of their state are seen by mlc_attach_after_ddl(). */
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

	mlc_holder_put_back(current->aside);
	foreach(lc, current->dropped)
		detach_bereft(lfirst(lc));
	if (OidIsValid(current->function))
		mlc_holder_adopt(current->function);

	/* pg_upgrade brings the rules themselves only after all DDL. */
	if (IsBinaryUpgrade)
		return;
	follow_triggers(node);
	if (OidIsValid(current->renamed))
		warn_renamed(current->renamed, current->old_name);
	if (IsA(node, RenameStmt) && ((RenameStmt *) node)->renameType == OBJECT_COLUMN)
		check_renamed_column((RenameStmt *) node);
	if (IsA(node, RefreshMatViewStmt))
		mlc_depend_changed(RelationRelationId,
						   RangeVarGetRelid(((RefreshMatViewStmt *) node)->relation, NoLock, true));

	/* A loader from a dump of 1.0 may have waited for a key, or for a right. */
	if (toplevel && (current->harmless || IsA(node, GrantStmt)) && superuser())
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
	mlc_depend_init();
}
