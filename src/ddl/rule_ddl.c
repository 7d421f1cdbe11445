/*-------------------------------------------------------------------------
 *
 * ddl/rule_ddl.c
 *	  What a DDL statement means for loaders, filters and cached documents.
 *
 * ddl_hooks.c reports each statement before and after it runs, and the objects that
 * it touches in between.  Every change to a table's catalog rows invalidates its
 * relcache entry, so the invalidations name the tables to look at.  The work is
 * left to ddl/table_ddl.c, ddl/holder.c, ddl/depend.c and
 * ddl/firing.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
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
#include "commands/trigger.h"
#include "ddl/altered.h"
#include "ddl/attach.h"
#include "ddl/carrier.h"
#include "ddl/depend.h"
#include "ddl/document_ddl.h"
#include "ddl/firing.h"
#include "ddl/follow.h"
#include "ddl/holder.h"
#include "ddl/obstacles.h"
#include "ddl/rule_ddl.h"
#include "ddl/table_ddl.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "rule/ended.h"
#include "rule/rule.h"
#include "rule/written.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

/* ---- before the statement ---- */

static void
step_aside(MlcStatement *statement)
{
	MlcObstacles obstacles = mlc_obstacles_find(statement, true);

	statement->documents = mlc_document_step_aside(obstacles.documents, obstacles.adds_column);
	statement->aside = mlc_holder_set_aside(obstacles.holders);
}

/*
 * A new partition gets clones of its parent's triggers, whose names its own would have.
 * These are the statement's own locks and checks of ownership.
 */
static void
before_attach(const MlcStatement *statement)
{
	Oid			relid = AlterTableLookupRelation(statement->alter, AlterTableGetLockLevel(statement->alter->cmds));
	Relation	parent;
	bool		watched;
	bool		captured;

	if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return;
	parent = table_open(relid, NoLock);
	watched = mlc_extras_has_watch_trigger(parent) && !MLC_FAULT_SKIP("watch-attach");
	captured = OidIsValid(get_trigger_oid(relid, MLC_TRIGGER_NAME, true));
	table_close(parent, NoLock);
	if (!watched && !captured)
		return;
	relid = RangeVarGetRelidExtended(statement->attach->name, AccessExclusiveLock, 0, RangeVarCallbackOwnsRelation, NULL);
	if (get_rel_relkind(relid) != RELKIND_RELATION && get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return;
	(void) find_all_inheritors(relid, AccessExclusiveLock, NULL);
	if (watched)
		mlc_extras_drop_watch_triggers(relid);
	if (captured)
		mlc_firing_drop_own(relid);
}

static void
before_rename(MlcStatement *statement, ObjectType type, RangeVar *relation)
{
	/* ALTER INDEX can rename a table, too. */
	if (type != OBJECT_TABLE && type != OBJECT_FOREIGN_TABLE && type != OBJECT_VIEW && type != OBJECT_MATVIEW && type != OBJECT_INDEX)
		return;
	statement->renamed = RangeVarGetRelid(relation, NoLock, true);
	statement->old_schema = get_namespace_name(get_rel_namespace(statement->renamed));
	statement->old_name = relation->relname;
}

/*
 * A dump has a loader that relies on a primary key after the data, when its rule
 * has been bound from the text already.  And a rule that has followed its name to a
 * restored table has a carrier already.  The dump's version is the right one.
 */
static bool
is_restored_function(CreateFunctionStmt *stmt)
{
	if (list_length(stmt->funcname) != 2 || strcmp(strVal(linitial(stmt->funcname)), "mlcache") != 0 || creating_extension)
		return false;
	return stmt->sql_body || mlc_carrier_has_name(stmt->funcname);
}

static bool
is_capture_trigger(CreateTrigStmt *stmt)
{
	return strcmp(stmt->trigname, MLC_TRIGGER_NAME) == 0 && !stmt->isconstraint;
}

PlannedStmt *
mlc_rule_ddl_before(MlcStatement *statement, PlannedStmt *pstmt)
{
	Node	   *node = statement->node;

	statement->start = GetCurrentCommandId(false);
	if (statement->detach && statement->detach->concurrent)
		mlc_table_ddl_check_concurrent_detach(statement->alter->relation);
	if (IsA(node, DropStmt) && mlc_carrier_is_dropped((DropStmt *) node))
	{
		/*
		 * A restore with --clean has detached the rule by dropping its
		 * loader.
		 */
		pstmt = copyObject(pstmt);
		castNode(DropStmt, pstmt->utilityStmt)->missing_ok = true;
	}
	else if (statement->attach)
		before_attach(statement);
	else if (statement->alter || IsA(node, DropStmt))
		step_aside(statement);
	else if (IsA(node, RenameStmt))
		before_rename(statement, ((RenameStmt *) node)->renameType, ((RenameStmt *) node)->relation);
	else if (IsA(node, AlterObjectSchemaStmt))
		before_rename(statement, ((AlterObjectSchemaStmt *) node)->objectType,
					  ((AlterObjectSchemaStmt *) node)->relation);
	else if (IsA(node, CreateEventTrigStmt))
		mlc_carrier_before_trigger((CreateEventTrigStmt *) node);
	else if (IsA(node, CreateFunctionStmt) && is_restored_function((CreateFunctionStmt *) node))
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
note_oid(MlcStatement *statement, List **list, Oid oid)
{
	MemoryContext old = MemoryContextSwitchTo(statement->context);

	if (*list == NIL || llast_oid(*list) != oid)
		*list = lappend_oid(*list, oid);
	MemoryContextSwitchTo(old);
}

void
mlc_rule_ddl_invalidated(MlcStatement *statement, Oid relid)
{
	if (relid >= FirstNormalObjectId)
		note_oid(statement, &statement->invalidated, relid);
}

static void
function_dropped(MlcStatement *statement, Oid function)
{
	MemoryContext old = MemoryContextSwitchTo(statement->context);
	MlcHolder  *holder = palloc(sizeof(MlcHolder));

	if (mlc_bound_identify(function, holder))
		statement->dropped = lappend(statement->dropped, holder);
	MemoryContextSwitchTo(old);
}

static bool
is_renaming(const Node *node)
{
	return IsA(node, RenameStmt) || IsA(node, AlterObjectSchemaStmt);
}

/* Can documents differ because the object was made or altered? */
static bool
matters(const Node *node, Oid classid, Oid objectid)
{
	bool		renames = is_renaming(node);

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
			return renames || IsA(node, AlterEnumStmt);
		case RelationRelationId:
			/* ALTER TABLE of a table is told by ddl/table_ddl.c. */
			return renames || (IsA(node, AlterTableStmt) &&
							   (get_rel_relkind(objectid) == RELKIND_VIEW ||
								get_rel_relkind(objectid) == RELKIND_COMPOSITE_TYPE));
		default:
			return false;
	}
}

/* Is the statement about objects that a body can use, other than relations and functions? */
static bool
concerns_all_bodies(Node *node)
{
	const char *tag = GetCommandTagName(CreateCommandTag(node));

	if (IsA(node, GrantStmt))
		return ((GrantStmt *) node)->objtype == OBJECT_SCHEMA;
	return mlc_glob_match_any("*TYPE *DOMAIN *COLLATION *CONVERSION *OPERATOR* *CAST *SEARCH* "
							  "*EXTENSION ALTER?SCHEMA DROP?SCHEMA *OWNED", tag);
}

void
mlc_rule_ddl_object(MlcStatement *statement, ObjectAccessType access, Oid classid, Oid objectid, int subid)
{
	if (access == OAT_POST_ALTER && classid == RelationRelationId && subid > 0)
		note_oid(statement, &statement->in_column, objectid);
	if (subid == 0 && (access == OAT_DROP || (access == OAT_POST_ALTER && is_renaming(statement->node))))
		mlc_depend_name_going(classid, objectid, !concerns_all_bodies(statement->node));
	if (access == OAT_POST_CREATE && classid == RelationRelationId && !IsA(statement->node, IndexStmt))
		statement->made_relation = true;
	if (access == OAT_POST_CREATE && classid == ProcedureRelationId &&
		IsA(statement->node, CreateFunctionStmt))
		statement->function = objectid;
	if (access == OAT_POST_CREATE || access == OAT_POST_ALTER)
	{
		if (matters(statement->node, classid, objectid))
			mlc_depend_changed(classid, objectid);
	}
	else if (access != OAT_DROP)
		return;
	else if (classid == ProcedureRelationId)
		function_dropped(statement, objectid);
	else if (classid == TriggerRelationId)
		statement->trigger_dropped = true;
	else if (classid == CastRelationId || classid == PolicyRelationId)
		mlc_depend_dropping(classid, objectid);
	else if (classid == RelationRelationId && subid > 0)
		mlc_depend_changed(classid, objectid);
}

/* ---- after it ---- */

/* A rule cannot outlive its loader or filter.  Under "delete", no failing read will tell. */
static void
detach_bereft(const MlcHolder *holder)
{
	MlcRule    *rule = mlc_rule_read(holder->rule);

	if (rule == NULL || rule->relid != holder->relid ||
		!mlc_holder_is_missing(rule, holder->kind))
		return;
	ereport(rule->template->verbatim ? WARNING : NOTICE,
			(errmsg("cache rule '%s' of table \"%s\" is detached, because its %s was dropped",
					rule->key, get_rel_name(rule->relid), mlc_bound_kind_name(holder->kind))));
	mlc_ended_dropped(rule);
	mlc_attach_remove_rule(rule);
}

/* Merge rules and other tables' loaders would not follow the old name to another table. */
static void
warn_renamed(Oid relid, const char *old_name)
{
	List	   *rules = mlc_rule_of_table(relid);
	StringInfoData keys;
	ListCell   *lc;
	bool		merges = false;

	foreach(lc, mlc_holder_of_relation(relid))
	{
		MlcBoundKind kind;
		MlcRule    *rule = mlc_bound_rule(lfirst_oid(lc), &kind);

		if (rule && rule->relid != relid)
			rules = lappend(rules, rule);
	}
	initStringInfo(&keys);
	foreach(lc, rules)
	{
		MlcRule    *rule = lfirst(lc);
		MlcRule    *document = rule->document ? mlc_rule_read(rule->document) : NULL;
		MlcWritten *written = document ? mlc_written_read(document->id) : NULL;

		/* Such a document goes with the name, and has had its own warning. */
		if (written && written->parser != NIL)
			continue;
		if (rule->relid == relid && !rule->document && !mlc_extras_rule_merges(rule->id))
			continue;
		merges |= mlc_extras_rule_merges(rule->id);
		appendStringInfo(&keys, "%s'%s'", keys.len > 0 ? ", " : "", (document ? document : rule)->key);
	}
	if (keys.len == 0)
		return;
	ereport(WARNING,
			(errcode(ERRCODE_WARNING),
			 errmsg("cache rules follow \"%s\" to its new name \"%s.%s\"", old_name,
					get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid)),
			 errdetail("These rules go on reading the renamed table: %s.", keys.data),
			 errhint("If another table is to take its place, detach them and attach them again %s.",
					 merges ? "in the same transaction, since merge() and other sites need the merge rules" : "afterwards")));
}

static void
trigger_created(CreateTrigStmt *stmt)
{
	Oid			relid = RangeVarGetRelid(stmt->relation, NoLock, false);
	bool		strong;

	if (stmt->replace || is_capture_trigger(stmt))
		(void) mlc_firing_mend(relid, MLC_FIRING_STRONG);
	if (is_capture_trigger(stmt) && !mlc_firing_is_needed(relid, &strong) && !mlc_carrier_any_waits())
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("table \"%s\" gets a capture trigger, but has no cache rule that uses it",
						get_rel_name(relid)),
				 errdetail("A dump of single tables or schemas does not hold their rules."),
				 errhint("Unless the rules are yet to be restored, call mlcache.attach() again.")));
}

/* ALTER TABLE's changes of their state are seen by ddl/table_ddl.c. */
static void
follow_triggers(const MlcStatement *statement)
{
	Node	   *node = statement->node;

	if (IsA(node, CreateTrigStmt))
		trigger_created((CreateTrigStmt *) node);
	else if (IsA(node, DropStmt) && ((DropStmt *) node)->removeType == OBJECT_TRIGGER)
	{
		List	   *table = list_delete_last(list_copy(linitial(((DropStmt *) node)->objects)));

		if (statement->trigger_dropped)
			(void) mlc_firing_mend(RangeVarGetRelid(makeRangeVarFromNameList(table), NoLock, true),
								   MLC_FIRING_STRONG);
	}

	/* A partition loses its root's trigger, which its own rules have used. */
	if (statement->detach && statement->trigger_dropped)
		(void) mlc_firing_mend(RangeVarGetRelid(statement->detach->name, NoLock, true), MLC_FIRING_ALL);
}

void
mlc_rule_ddl_after(const MlcStatement *statement, bool toplevel, bool outermost)
{
	Node	   *node = statement->node;
	ListCell   *lc;

	CommandCounterIncrement();
	if (!OidIsValid(mlc_rule_relid()))
		return;

	mlc_holder_put_back(statement->aside);
	mlc_document_put_back(statement->documents);

	/* pg_upgrade brings the rules themselves only after all DDL. */
	if (!IsBinaryUpgrade && statement->invalidated != NIL && mlc_rule_any() &&
		!MLC_FAULT_SKIP("ddl-tables"))
		mlc_table_ddl_follow(mlc_altered_since(statement->start, statement->invalidated, statement->in_column),
							 statement->dropped != NIL);
	foreach(lc, statement->dropped)
		detach_bereft(lfirst(lc));
	if (OidIsValid(statement->function))
	{
		mlc_holder_adopt(statement->function);
		mlc_carrier_adopt(statement->function);
	}
	if (IsA(node, CreateEventTrigStmt))
		mlc_carrier_after_trigger((CreateEventTrigStmt *) node);
	if (IsBinaryUpgrade)
		return;

	/* The command counter moves only after a write. */
	if (statement->start != GetCurrentCommandId(false) && concerns_all_bodies(node))
		mlc_depend_changed(InvalidOid, InvalidOid);
	follow_triggers(statement);
	mlc_follow_note(false);
	if (OidIsValid(statement->renamed))
	{
		warn_renamed(statement->renamed, statement->old_name);
		if (mlc_rule_of_table(statement->renamed) != NIL)
			mlc_ended_left_name(statement->renamed, statement->old_schema, statement->old_name);
	}
	if (IsA(node, RenameStmt) && ((RenameStmt *) node)->renameType == OBJECT_SCHEMA && mlc_rule_any())
		mlc_ended_left_schema(((RenameStmt *) node)->subname, ((RenameStmt *) node)->newname);
	if (IsA(node, AlterDatabaseSetStmt))
		mlc_document_after_setting((AlterDatabaseSetStmt *) node);
	if (IsA(node, RefreshMatViewStmt))
		mlc_depend_changed(RelationRelationId,
						   RangeVarGetRelid(((RefreshMatViewStmt *) node)->relation, NoLock, true));

	/*
	 * A loader or filter may have waited for a relation, a column, a key or a
	 * right.
	 */
	if ((toplevel && (statement->alter || IsA(node, GrantStmt)) && superuser()) ||
		(outermost && (statement->alter || is_renaming(node) || statement->made_relation)))
		(void) mlc_holder_bind_missing(DEBUG1, false);
}
