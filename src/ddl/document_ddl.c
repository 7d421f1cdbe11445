/*-------------------------------------------------------------------------
 *
 * ddl/document_ddl.c
 *	  Keeps documents right when DDL changes what their queries use.
 *
 * A document that a command may concern is analyzed anew and emptied, in the
 * command's own transaction.  pg_depend would not do for finding it, since it
 * knows nothing of function bodies that are text.  Where the analysis fails and the
 * command is not to blame, the document is marked, and tried again after later DDL.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_ts_config_map.h"
#include "catalog/pg_ts_dict.h"
#include "catalog/pg_type.h"
#include "commit/xact.h"
#include "ddl/document.h"
#include "ddl/document_ddl.h"
#include "document/view.h"
#include "http/listing.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "rule/bound.h"
#include "rule/spi.h"
#include "rule/succession.h"
#include "rule/uses.h"
#include "storage/lmgr.h"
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
	bool		removes;		/* it drops or alters something */
	bool		owners;			/* the relations have new owners; if none is
								 * listed, any may */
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
		changes |= type == AT_AddColumn || type == AT_DropColumn || type == AT_AlterColumnType;
	}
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
			if (altered)
				change->relations = list_concat(change->relations,
												find_all_inheritors(object, NoLock, NULL));
			change->anything |= altered && get_rel_relkind(object) == RELKIND_COMPOSITE_TYPE;
			break;
		case ProcedureRelationId:
			change->functions = lappend_oid(change->functions, object);
			change->replaces |= !is_new_function(object);
			break;
		case CastRelationId:
		case OperatorRelationId:
			change->anything = true;
			break;
		case TypeRelationId:
		case NamespaceRelationId:
		case CollationRelationId:
		case ExtensionRelationId:
		case TSConfigRelationId:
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

	if (!dropped &&
		((!altered && strncmp(tag, "CREATE", 6) != 0) || IsA(stmt, CreateStmt) ||
		 IsA(stmt, CreateTableAsStmt) || IsA(stmt, IndexStmt) || IsA(stmt, AlterOwnerStmt) ||
		 (IsA(stmt, AlterTableStmt) && !changes_query((AlterTableStmt *) stmt, change))))
		return IsA(stmt, GrantStmt);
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
	return change->anything || change->relations != NIL || change->functions != NIL;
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
	return renewal->direct || change->anything || (change->replaces && row[1][0] == 't');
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
		(void) mlc_document_follow(rule, renewal->tree,
								   renewal->direct && mlc_access_may_detach(rule, GetUserId()));
}

/*
 * A command is refused only if it has broken the document, and its role could
 * detach that.  Otherwise anybody could hold up the DDL of others.
 */
static bool
is_refused(const Renewal *renewal, const ErrorData *error)
{
	if (renewal->tree == NULL &&
		(error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE || mlc_access_obstacle(renewal->rule).detail))
		return false;
	return mlc_access_may_detach(renewal->rule, GetUserId()) && (renewal->direct || renewal->change->removes);
}

/*
 * A dump turns check_function_bodies off, and may define views after the data.
 * Until all are there, the sources that it brought are the right ones.
 */
static void
renew(MlcRule *rule, const DdlChange *change)
{
	Renewal		renewal = {.rule = rule,.change = change};
	bool		unfollowed;
	ErrorData  *error;

	if (!check_function_bodies && mlc_view_is_stand_in(mlc_view_definition(rule->relid)))
		return;
	unfollowed = mlc_spi_is_unfollowed(rule->id);
	if (!is_concerned(&renewal) && !unfollowed)
		return;

	/* Of two commands at once, the second sees what the first has done. */
	LockRelationOid(rule->relid, ShareUpdateExclusiveLock);
	error = mlc_subxact_try(analyze, &renewal);
	if (error && (mlc_subxact_is_transient(error) || (!unfollowed && is_refused(&renewal, error))))
		ReThrowError(error);
	if (error && unfollowed)
		return;
	if (error)
	{
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("document '%s' is not cached until it can be analyzed again: %s", rule->key, error->message)));
		(void) mlc_spi_run(psprintf("UPDATE mlcache.document SET relations = '{}' WHERE rule = %d", rule->id));
	}
	mlc_bound_close_gate(rule);
	mlc_succession_rule_stored(rule);

	/* A rule whose row changes is emptied, and its loader is prepared anew. */
	(void) mlc_spi_run(psprintf("UPDATE mlcache.rule SET id = id WHERE id = %d", rule->id));
	mlc_listing_purge(rule);
	if (mlc_shared && rule->consistency == MLC_STRONG)
		mlc_xact_add_all(rule);
}

static void
name_document(void *key)
{
	errcontext("query of document '%s', which mlcache.detach_query() removes", (char *) key);
}

static void
follow_change(const DdlChange *change)
{
	LockRelationOid(mlc_spi_document_relid(), RowExclusiveLock);
	foreach_ptr(MlcRule, rule, mlc_rule_orphans())
	{
		if (rule->document == rule->id)
			mlc_document_forget(rule);
	}
	foreach_ptr(MlcRule, rule, mlc_document_rules())
	{
		ErrorContextCallback callback = {error_context_stack, name_document, rule->key};

		error_context_stack = &callback;
		foreach_ptr(MlcRule, source, change->owners ? mlc_rule_sources(rule->id) : NIL)
		{
			if (change->relations == NIL || list_member_oid(change->relations, source->relid))
				mlc_access_hand_over(rule, NIL);
		}
		renew(rule, change);
		error_context_stack = callback.previous;
	}
}

void
mlc_document_on_ddl(EventTriggerData *event)
{
	DdlChange	change = {0};

	if (OidIsValid(mlc_spi_document_relid()) && read_change(event, &change))
		follow_change(&change);
}

void
mlc_document_repair(void)
{
	DdlChange	change = {.owners = true};

	if (OidIsValid(mlc_spi_document_relid()))
		follow_change(&change);
}
