/*-------------------------------------------------------------------------
 *
 * ddl/document_ddl.c
 *	  Keeps documents right when DDL changes what their queries use.
 *
 * A document that a command may concern is bound (ddl/rebind.c) and analyzed anew,
 * and emptied, in the command's own transaction.  pg_depend would not do for finding
 * it, since it knows nothing of function bodies that are text.  Where that fails, the
 * document is marked, and tried again after later DDL.
 *
 * Locks: a migration holds its own table, so it must not wait for the writers of
 * another, who may be waiting for that.  The monitor finishes what it leaves.  Nor may
 * it hold its table while it waits for a view that a reader or another migration has.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/namespace.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_database.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_config_map.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "ddl/carrier.h"
#include "ddl/document.h"
#include "ddl/document_ddl.h"
#include "ddl/firing.h"
#include "ddl/rebind.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "rule/mention.h"
#include "rule/settings.h"
#include "rule/spi.h"
#include "rule/uses.h"
#include "rule/written.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

/* What a command has touched. */
typedef struct DdlChange
{
	List	   *relations;
	List	   *functions;
	bool		anything;		/* something whose uses are not tracked */
	bool		replaces;		/* one of the functions was there before */
	bool		mends;			/* it makes something that a text may lack */
	bool		removes;		/* it drops or alters something */
	bool		owners;			/* the relations have new owners; if none is
								 * listed, any may */
	List	   *names;			/* that it has given to something */
	bool		migrates;		/* it is on tables, or drops: never refused */
	bool		only_keys;		/* it adds constraints, and no more */
	bool		only_names;		/* it concerns no text but one that has a name */
	bool		repairs;		/* it is no DDL: look at every document */
} DdlChange;

/* The new analysis of one document. */
typedef struct Renewal
{
	MlcRule    *rule;
	const DdlChange *change;
	bool		direct;			/* the query uses what the command touched */
	MlcTree    *tree;			/* NULL until it has been read */
} Renewal;

/*
 * Other forms of ALTER TABLE leave a query's meaning alone.  The rules on the
 * table see to what they do to its rows.
 */
static bool
changes_query(AlterTableStmt *stmt, DdlChange *change)
{
	bool		changes = false;
	ListCell   *lc;

	foreach(lc, stmt->cmds)
	{
		AlterTableType type = lfirst_node(AlterTableCmd, lc)->subtype;

		change->owners |= type == AT_ChangeOwner;
		change->only_keys |= type == AT_AddConstraint;
		changes |= type == AT_AddColumn || type == AT_DropColumn || type == AT_AlterColumnType;
	}
	change->only_keys &= !changes && !change->owners;
	return changes || change->owners;
}

static bool
is_new_function(Oid function)
{
	HeapTuple	tuple = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));

	return tuple && !(tuple->t_data->t_infomask & HEAP_UPDATED);
}

static void
note_object(DdlChange *change, Oid class, Oid object, bool altered)
{
	switch (class)
	{
		case RelationRelationId:
			change->relations = lappend_oid(change->relations, object);
			change->names = lappend(change->names, get_rel_name(object));
			if (altered)
				change->relations = list_concat(change->relations,
												find_all_inheritors(object, NoLock, NULL));
			change->anything |= altered && get_rel_relkind(object) == RELKIND_COMPOSITE_TYPE;
			break;
		case ProcedureRelationId:
			change->functions = lappend_oid(change->functions, object);
			change->names = lappend(change->names, get_func_name(object));
			change->replaces |= !is_new_function(object);
			break;
		case CastRelationId:
		case OperatorRelationId:
			change->anything = true;
			break;
		case TypeRelationId:
		case CollationRelationId:
		case ExtensionRelationId:
		case TSConfigRelationId:
			change->mends |= !change->removes;
			change->anything |= altered;
			break;
		case NamespaceRelationId:
		case TSConfigMapRelationId:
		case TSDictionaryRelationId:
			change->anything |= altered;
			break;
		default:
			break;
	}
}

/* False if the command has touched nothing that a query could use. */
static bool
read_change(EventTriggerData *event, DdlChange *change)
{
	const char *tag = GetCommandTagName(event->tag);
	bool		dropped = strcmp(event->event, "sql_drop") == 0;
	bool		altered = !dropped && strncmp(tag, "ALTER", 5) == 0;
	Node	   *stmt = event->parsetree;
	ListCell   *lc;

	change->migrates = IsA(stmt, AlterTableStmt) || IsA(stmt, RenameStmt) || IsA(stmt, DropStmt) ||
		IsA(stmt, AlterObjectSchemaStmt);
	if (!dropped && (IsA(stmt, CreateStmt) || IsA(stmt, CreateTableAsStmt)))
	{
		RangeVar   *table = IsA(stmt, CreateStmt) ? ((CreateStmt *) stmt)->relation : ((CreateTableAsStmt *) stmt)->into->rel;

		change->names = list_make1(table->relname);
		change->only_names = true;
		return table->relpersistence != RELPERSISTENCE_TEMP;
	}
	if (!dropped &&
		((!altered && strncmp(tag, "CREATE", 6) != 0) || IsA(stmt, IndexStmt) || IsA(stmt, AlterOwnerStmt) ||
		 (IsA(stmt, AlterTableStmt) && !changes_query((AlterTableStmt *) stmt, change))))
	{
		/* The jobs of a restore add keys at once, and mend no text by that. */
		if (!change->only_keys || !check_function_bodies)
			return IsA(stmt, GrantStmt);
		change->names = list_make1(((AlterTableStmt *) stmt)->relation->relname);
		change->only_names = true;
		return true;
	}
	change->removes = dropped || altered;

	/* CREATE RULE can redefine a view. */
	change->anything = IsA(stmt, RuleStmt) && ((RuleStmt *) stmt)->event == CMD_SELECT;
	foreach(lc, mlc_spi_run(dropped ?
							"SELECT classid, objid FROM pg_event_trigger_dropped_objects() WHERE NOT is_temporary" :
							"SELECT classid, objid FROM pg_event_trigger_ddl_commands()"
							" WHERE objid IS NOT NULL AND schema_name IS DISTINCT FROM 'pg_temp'"))
	{
		char	  **row = lfirst(lc);

		note_object(change, atooid(row[0]), atooid(row[1]), altered);
	}
	return change->anything || change->mends || change->relations != NIL || change->functions != NIL;
}

/* Has a relation got a name that the body of one of its functions has? */
static bool
is_named_in_body(const MlcRule *rule, const DdlChange *change)
{
	foreach_ptr(MlcUse, use, change->names != NIL ? mlc_uses_of_rule(rule)->all : NIL)
	{
		const char *used = use->class == RelationRelationId && use->in_text ? get_rel_name(use->object) : NULL;

		foreach_ptr(char, name, change->names)
		{
			if (used && name && strcmp(used, name) == 0)
				return true;
		}
	}
	return false;
}

/* Sets renewal->direct too.  It runs no code of users, and raises no error. */
static bool
is_concerned(Renewal *renewal)
{
	const DdlChange *change = renewal->change;
	MlcRule    *rule = renewal->rule;
	List	   *rows = mlc_spi_run(psprintf("SELECT relations && %s, late_bound"
											" FROM mlcache.document WHERE rule = %d",
											mlc_spi_relations(change->relations), rule->id));
	char	  **row;

	/* A restore is yet to bring the row. */
	if (rows == NIL)
		return false;
	row = linitial(rows);
	renewal->direct = row[0][0] == 't';
	if (change->replaces)
		LockRelationOid(rule->relid, ShareUpdateExclusiveLock);
	foreach_ptr(MlcUse, use, change->functions != NIL ? mlc_uses_of_rule(rule)->all : NIL)
		renewal->direct |= use->class == ProcedureRelationId && list_member_oid(change->functions, use->object);
	return renewal->direct || change->anything || (row[1][0] == 't' && (change->replaces || is_named_in_body(rule, change)));
}

static void
analyze(void *arg)
{
	Renewal    *renewal = arg;
	MlcRule    *rule = renewal->rule;

	for (int i = 0; i < rule->template->ncolumns; i++)
		if (get_attnum(rule->relid, rule->template->columns[i]) != i + 1)
			ereport(ERROR,
					(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
					 errmsg("cannot rename parameter {%s}", rule->template->columns[i])));
	renewal->tree = mlc_document_read(rule);
	if (check_function_bodies || !renewal->tree->has_stand_in)
		(void) mlc_document_follow(rule, renewal->tree, (mlc_written_is_stored() ? MLC_FOLLOW_IMPATIENT : 0) |
								   (renewal->direct && mlc_access_may_detach(rule, GetUserId()) ? MLC_FOLLOW_BY_USER : 0));
}

/*
 * A command is refused only if it has broken the document, and its role could
 * detach that.  Otherwise anybody could hold up the DDL of others.
 */
static bool
is_refused(const Renewal *renewal, const ErrorData *error)
{
	const DdlChange *change = renewal->change;

	if (change->migrates && !list_member_oid(change->relations, renewal->rule->relid))
		return false;
	if (renewal->tree == NULL &&
		(error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE || mlc_access_obstacle(renewal->rule).detail))
		return false;
	return mlc_access_may_detach(renewal->rule, GetUserId()) && (renewal->direct || change->removes);
}

/* May a name in the text have come to mean another object? */
static bool
is_named(const MlcWritten *written, const DdlChange *change)
{
	char	   *text = psprintf("%s %s", written->text, written->last_query ? written->last_query : "");

	text = asc_tolower(text, strlen(text));
	foreach_ptr(char, name, change->names)
	{
		if (name && mlc_mention_has_lower(text, asc_tolower(name, strlen(name))))
			return true;
	}
	return false;
}

static void
mark_unchecked(const MlcRule *rule, bool unchecked)
{
	if (mlc_written_is_stored() &&
		mlc_spi_run(psprintf("UPDATE mlcache.document SET unchecked = '%d' WHERE rule = %d AND unchecked <> '%d' RETURNING 1",
							 unchecked, rule->id, unchecked)) != NIL)
		mlc_carrier_note(rule->id);
}

/* False if the document is left uncached. */
static bool
follow_view(Renewal *renewal, bool unfollowed)
{
	MlcRule    *rule = renewal->rule;
	ErrorData  *error = mlc_subxact_try_ddl(analyze, renewal);
	bool		busy = error && error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE && mlc_written_is_stored();

	if (error && !busy && (mlc_subxact_is_transient(error) || (!unfollowed && is_refused(renewal, error))))
		ReThrowError(error);
	mark_unchecked(rule, busy);
	if (busy && !unfollowed)
		ereport(NOTICE,
				(errmsg("document '%s' is not cached until the open writers of its tables have ended", rule->key)));
	else if (error && !unfollowed)
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("document '%s' is not cached until it can be analyzed again: %s", rule->key, error->message)));
	return error == NULL;
}

/*
 * A dump turns check_function_bodies off, and may define views after the data.
 * Until all are there, the sources that it brought are the right ones.
 */
static void
renew(MlcRule *rule, const DdlChange *change, const MlcViewAside *aside)
{
	Renewal		renewal = {.rule = rule,.change = change,.direct = aside != NULL};
	MlcWritten *written = mlc_written_read(rule->id);
	bool		by_hand = list_member_oid(change->relations, rule->relid);
	bool		unfollowed;
	bool		changed;
	bool		retried;
	bool		followed = false;

	if (written == NULL || (change->only_keys && written->last_query == NULL))
		return;
	unfollowed = mlc_spi_is_unfollowed(rule->id);
	changed = aside || is_concerned(&renewal);
	retried = change->repairs || (!change->only_names && (unfollowed || written->drift));
	if (!changed && !retried && !is_named(written, change))
		return;

	/* A view that has stepped aside is seen to when its statement is over. */
	if (!aside && !written->last_query && !(by_hand && check_function_bodies) && mlc_rebind_is_empty(rule->relid))
		return;

	/* Of two commands at once, the second sees what the first has done. */
	LockRelationOid(rule->relid, ShareUpdateExclusiveLock);
	if (!by_hand)
		changed |= mlc_rebind(rule, aside);
	if (!changed && !unfollowed && !(change->repairs && change->owners))
	{
		mark_unchecked(rule, false);
		return;
	}
	if (by_hand || !mlc_rebind_is_empty(rule->relid))
		followed = follow_view(&renewal, unfollowed);
	else
		mark_unchecked(rule, false);
	if (!followed)
		mlc_document_unfollow(rule);
	if (changed || followed == unfollowed)
		mlc_document_empty(rule);
}

static void
name_document(void *key)
{
	errcontext("query of document '%s', which mlcache.detach_query() removes", (char *) key);
}

static void
follow_document(MlcRule *rule, const DdlChange *change, const MlcViewAside *aside)
{
	ErrorContextCallback callback = {error_context_stack, name_document, rule->key};

	error_context_stack = &callback;
	foreach_ptr(MlcRule, source, change->owners ? mlc_rule_sources(rule->id) : NIL)
	{
		if (change->relations == NIL || list_member_oid(change->relations, source->relid))
			mlc_access_hand_over(rule, NIL);
	}
	renew(rule, change, aside);
	error_context_stack = callback.previous;
}

static void
follow_change(const DdlChange *change)
{
	foreach_ptr(MlcRule, rule, mlc_rule_orphans())
	{
		if (rule->document == rule->id)
			mlc_document_forget(rule);
	}
	foreach_ptr(MlcRule, rule, mlc_document_rules())
		follow_document(rule, change, NULL);
}

void
mlc_document_on_ddl(EventTriggerData *event)
{
	DdlChange	change = {0};

	if (!OidIsValid(mlc_spi_document_relid()) || !read_change(event, &change))
		return;

	/* A query that is being attached must see this change, or be seen here. */
	if (change.anything || change.relations != NIL || change.functions != NIL)
		LockRelationOid(mlc_spi_document_relid(), RowExclusiveLock);
	follow_change(&change);
}

static LOCKMODE
mode_of(Oid relid)
{
	return relid == mlc_spi_document_relid() ? RowExclusiveLock : AccessExclusiveLock;
}

/* Locks all of them, or else none and returns one that is busy. */
static Oid
try_lock_all(List *relids)
{
	for (int i = 0; i < list_length(relids); i++)
	{
		Oid			relid = list_nth_oid(relids, i);

		if (ConditionalLockRelationOid(relid, mode_of(relid)))
			continue;
		while (--i >= 0)
			UnlockRelationOid(list_nth_oid(relids, i), mode_of(list_nth_oid(relids, i)));
		return relid;
	}
	return InvalidOid;
}

/* The table, if the statement locks it exclusively and then has its documents parsed. */
static Oid
migrated_table(Node *node)
{
	DdlChange	change = {0};
	RenameStmt *rename = IsA(node, RenameStmt) ? (RenameStmt *) node : NULL;

	if (IsA(node, AlterTableStmt) && changes_query((AlterTableStmt *) node, &change))
		return RangeVarGetRelid(((AlterTableStmt *) node)->relation, NoLock, true);
	if (rename && (rename->renameType == OBJECT_TABLE || rename->renameType == OBJECT_COLUMN))
		return RangeVarGetRelid(rename->relation, NoLock, true);
	return InvalidOid;
}

void
mlc_document_lock_ahead(Node *statement)
{
	Oid			table = migrated_table(statement);
	List	   *relids = NIL;

	foreach_ptr(MlcRule, source, OidIsValid(table) ? mlc_rule_with_ancestors(table) : NIL)
	{
		MlcRule    *rule = source->document ? mlc_rule_read(source->document) : NULL;

		if (rule && rule->relid != table)
			relids = list_append_unique_oid(relids, rule->relid);
	}
	if (relids == NIL || !mlc_is_table_owner(table, GetUserId()))
		return;
	relids = lcons_oid(table, lcons_oid(mlc_spi_document_relid(), relids));

	/* Wait for one at a time, and hold none of the others meanwhile. */
	for (Oid awaited = table; OidIsValid(awaited);)
	{
		Oid			busy;

		LockRelationOid(awaited, mode_of(awaited));
		busy = try_lock_all(relids);
		UnlockRelationOid(awaited, mode_of(awaited));
		awaited = busy;
	}
}

List *
mlc_document_step_aside(List *rules, bool adds_column)
{
	List	   *all = NIL;

	foreach_ptr(MlcRule, rule, rules)
	{
		MlcViewAside *aside;

		LockRelationOid(mlc_spi_document_relid(), RowExclusiveLock);
		LockRelationOid(rule->relid, AccessExclusiveLock);
		if (mlc_rule_exists(rule->id) && (aside = mlc_rebind_step_aside(rule, adds_column)) != NULL)
			all = lappend(all, aside);
	}
	return all;
}

void
mlc_document_put_back(List *all)
{
	DdlChange	change = {.migrates = true};

	foreach_ptr(MlcViewAside, aside, all)
	{
		if (get_rel_name(aside->rule->relid))
			follow_document(aside->rule, &change, aside);
	}
}

void
mlc_document_after_setting(const AlterDatabaseSetStmt * stmt)
{
	if (get_database_oid(stmt->dbname, true) != MyDatabaseId || !OidIsValid(mlc_spi_document_relid()) ||
		(stmt->setstmt->name && !mlc_settings_may_decide(stmt->setstmt->name)))
		return;
	LockRelationOid(mlc_spi_document_relid(), RowExclusiveLock);
	foreach_ptr(MlcRule, rule, mlc_document_rules())
	{
		LockRelationOid(rule->relid, ShareUpdateExclusiveLock);
		mlc_document_empty(rule);
	}
}

void
mlc_document_repair(void)
{
	DdlChange	change = {.owners = true,.repairs = true};

	if (!OidIsValid(mlc_spi_document_relid()))
		return;
	LockRelationOid(mlc_spi_document_relid(), RowExclusiveLock);
	follow_change(&change);
}

/* ---- in the monitor ---- */

static void
list_unchecked(void *ids)
{
	*(List **) ids = mlc_spi_run("SELECT rule FROM mlcache.document WHERE unchecked");
}

static void
check_one(void *id)
{
	DdlChange	change = {.repairs = true};
	MlcRule    *rule;

	LockRelationOid(mlc_spi_document_relid(), RowExclusiveLock);
	rule = mlc_rule_read(pg_strtoint32(id));
	if (rule && get_rel_name(rule->relid))
		follow_document(rule, &change, NULL);
}

void
mlc_document_catch_up(void)
{
	static uint64 done_at = PG_UINT64_MAX;
	uint64		changes = mlc_rule_changes;
	List	   *ids = NIL;
	ErrorData  *error;

	if (done_at == changes || XactReadOnly || !OidIsValid(mlc_rule_relid()) || !mlc_written_is_stored())
		return;
	(void) set_config_option("lock_timeout", mlc_firing_patience(), PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	(void) set_config_option("synchronous_commit", "local", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	error = mlc_subxact_try_ddl(list_unchecked, &ids);
	if (error == NULL && ids == NIL)
		done_at = changes;
	for (int i = 0; i < list_length(ids); i++)
	{
		char	  **row = list_nth(ids, i);

		error = mlc_subxact_try_ddl(check_one, row[0]);
		if (error == NULL || mlc_subxact_is_transient(error))
			continue;
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("mlcache: could not check the document of rule %s: %s", row[0], error->message)));
		done_at = changes;
	}
}
