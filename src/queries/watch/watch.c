/*-------------------------------------------------------------------------
 *
 * queries/watch/watch.c
 *	  Watching tables, so that read sets can follow them.
 *
 * A table's trigger is all the state there is.  Making it waits for the table's
 * writers, so every change that commits later names its tags.  PostgreSQL clones the
 * trigger of a partitioned table to its partitions, present and future.  The commit
 * voids what read the table and has the relay started (queries/watch/watch_ddl.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "catalog/catalog.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/partition.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "ddl/attach.h"
#include "ddl/capacity.h"
#include "ddl/firing.h"
#include "ddl/locks.h"
#include "ddl/ready.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "queries/shared/watched.h"
#include "queries/watch/watch.h"
#include "redis/server.h"
#include "rewrite/rewriteHandler.h"
#include "rule/rule.h"
#include "rule/subscription.h"
#include "shm/segment.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#define TRIGGER_NAME "mlcache_watch"
#define IMPLIED_NAME "mlcache_watch_document"	/* it goes with the last
												 * document that needs it */

/* ---- the trigger ---- */

/* Copies the trigger of a locked table.  False: it has none. */
static bool
find_trigger(Oid relid, Trigger *trigger)
{
	Relation	relation = table_open(relid, NoLock);
	const Trigger *found = mlc_watched_trigger(relation);

	if (found)
		*trigger = *found;
	table_close(relation, NoLock);
	return found != NULL;
}

/* The table and its partitions, upper ones first, and locked. */
static List *
with_partitions(Oid relid, LOCKMODE mode)
{
	LockRelationOid(relid, mode);
	if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return list_make1_oid(relid);
	return find_all_inheritors(relid, mode, NULL);
}

int
mlc_watch_drop_own(Oid relid)
{
	int			dropped = 0;
	ListCell   *lc;

	foreach(lc, with_partitions(relid, AccessShareLock))
	{
		Trigger		trigger;

		if (!find_trigger(lfirst_oid(lc), &trigger) || trigger.tgisclone)
			continue;
		mlc_firing_drop(lfirst_oid(lc), trigger.tgoid);
		dropped++;
	}
	return dropped;
}

/*
 * A foreign partition gets a clone too, though no query of it is cached.  Any trigger for
 * each row has its wrapper fetch and send rows one by one, so ours becomes one for each statement.
 */
static void
spare_rows(Relation relation, Oid trigger)
{
	Relation	catalog = table_open(TriggerRelationId, RowExclusiveLock);
	HeapTuple	tuple = get_catalog_object_by_oid(catalog, Anum_pg_trigger_oid, trigger);

	((Form_pg_trigger) GETSTRUCT(tuple))->tgtype &= ~TRIGGER_TYPE_ROW;
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	table_close(catalog, RowExclusiveLock);
	CacheInvalidateRelcache(relation);
	CommandCounterIncrement();
}

static bool
is_amiss(Oid relid, const Trigger *trigger, bool disabled)
{
	return get_rel_relkind(relid) == RELKIND_FOREIGN_TABLE || trigger->tgenabled == TRIGGER_FIRES_ON_ORIGIN ||
		(disabled && trigger->tgenabled != TRIGGER_FIRES_ALWAYS);
}

bool
mlc_watch_fire_always(Oid relid, bool disabled)
{
	Trigger		trigger;
	Relation	relation;

	if (!find_trigger(relid, &trigger) || !is_amiss(relid, &trigger, disabled))
		return false;
	relation = table_open(relid, ShareRowExclusiveLock);
	mlc_firing_always(relation, trigger.tgoid);
	if (relation->rd_rel->relkind == RELKIND_FOREIGN_TABLE)
		spare_rows(relation, trigger.tgoid);
	table_close(relation, NoLock);
	return true;
}

static bool
has_implied(Oid relid)
{
	Relation	relation = table_open(relid, NoLock);
	const Trigger *found = mlc_watched_trigger(relation);
	bool		implied = found && !found->tgisclone && strcmp(found->tgname, IMPLIED_NAME) == 0;

	table_close(relation, NoLock);
	return implied;
}

static bool
has_recorded_source(Oid relid)
{
	foreach_ptr(MlcRule, source, mlc_rule_recorded())
	{
		if (source->relid == relid)
			return true;
	}
	return false;
}

void
mlc_watch_fit(Oid relid)
{
	Trigger		trigger;
	bool		needed = has_recorded_source(relid);

	if (needed && !find_trigger(relid, &trigger))
	{
		/* Where a partition was watched, its clone must outlast the document. */
		mlc_firing_create(relid, mlc_watch_drop_own(relid) > 0 ? TRIGGER_NAME : IMPLIED_NAME, "watch_rows", MLC_AFTER_EACH_CHANGE);
	}
	else if (!needed && has_implied(relid))
		(void) mlc_watch_drop_own(relid);
}

/* A document keeps the watch that it needs. */
static int
unwatch_table(Oid relid)
{
	int			dropped = has_implied(relid) && has_recorded_source(relid) ? 0 : mlc_watch_drop_own(relid);

	if (dropped > 0)
		mlc_watch_fit(relid);
	return dropped;
}

static bool
watch_table(Oid relid)
{
	Trigger		trigger;
	bool		changed = false;
	ListCell   *lc;

	if (!find_trigger(relid, &trigger) || has_implied(relid))
	{
		/* The triggers of partitions would be in the way of the clones. */
		(void) mlc_watch_drop_own(relid);
		mlc_firing_create(relid, TRIGGER_NAME, "watch_rows", MLC_AFTER_EACH_CHANGE);
		mlc_subscription_want_tracker();
		changed = true;
	}
	foreach(lc, with_partitions(relid, AccessShareLock))
		changed |= mlc_watch_fire_always(lfirst_oid(lc), true);
	return changed;
}

/* ---- which tables ---- */

/* Why the relation cannot be watched, or unwatched; NULL if it can.  It is locked. */
static const char *
obstacle(Oid relid, bool on)
{
	char		kind = get_rel_relkind(relid);
	Trigger		trigger;

	if (kind == RELKIND_MATVIEW)
		return "A materialized view needs no watching: REFRESH removes what has read it.";
	if (kind == RELKIND_FOREIGN_TABLE)
		return "The rows of a foreign table change outside this database.";
	if (kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE)
		return "It is neither a table nor a view.";
	if (!on)
		return find_trigger(relid, &trigger) && trigger.tgisclone ?
			"It is a partition of a watched table." : NULL;
	if (get_rel_persistence(relid) == RELPERSISTENCE_TEMP)
		return "A temporary table belongs to one session.";
	if (get_rel_persistence(relid) == RELPERSISTENCE_UNLOGGED)
		return "A crash empties an unlogged table, and no trigger fires.";
	if (relid < FirstNormalObjectId || get_rel_namespace(relid) == get_namespace_oid("mlcache", false))
		return "The tables of the system and of mlcache are written without firing triggers.";
	return NULL;
}

static void
report(int elevel, Oid relid, bool on, const char *detail)
{
	ereport(elevel,
			(errcode(ERRCODE_WRONG_OBJECT_TYPE),
			 on ? errmsg("cannot watch \"%s\"", get_rel_name(relid)) :
			 errmsg("cannot unwatch \"%s\"", get_rel_name(relid)),
			 errdetail("%s", detail)));
}

/* False if it has been dropped meanwhile. */
static bool
lock_relation(Oid relid)
{
	LockRelationOid(relid, AccessShareLock);
	return SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid));
}

static void collect(Oid relid, List **relids);

static bool
collect_from_query(Node *node, void *relids)
{
	if (node == NULL)
		return false;
	if (IsA(node, RangeTblEntry))
	{
		if (((RangeTblEntry *) node)->rtekind == RTE_RELATION)
			collect(((RangeTblEntry *) node)->relid, relids);
		return false;
	}
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, collect_from_query, relids, QTW_EXAMINE_RTES_BEFORE);
	return expression_tree_walker(node, collect_from_query, relids);
}

/* Adds the relation, and those that a query of it reads.  Partitions go with their parent. */
static void
collect(Oid relid, List **relids)
{
	ListCell   *lc;

	check_stack_depth();
	if (list_member_oid(*relids, relid) || !lock_relation(relid))
		return;
	*relids = lappend_oid(*relids, relid);
	if (get_rel_relkind(relid) == RELKIND_VIEW)
	{
		Relation	view = relation_open(relid, NoLock);
		Query	   *query = copyObject(get_view_query(view));

		relation_close(view, NoLock);
		(void) collect_from_query((Node *) query, relids);
	}
	else if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		foreach(lc, find_inheritance_children(relid, NoLock))
			collect(lfirst_oid(lc), relids);
}

static bool
has_ancestor_among(Oid relid, List *relids)
{
	ListCell   *lc;

	foreach(lc, get_rel_relispartition(relid) ? get_partition_ancestors(relid) : NIL)
		if (list_member_oid(relids, lfirst_oid(lc)) && mlc_is_table_owner(lfirst_oid(lc), GetUserId()))
		return true;
	return false;
}

/* The locks that changing a table takes.  NIL: it is as it should be. */
static List *
locks_for(Oid relid, bool on)
{
	List	   *tree = get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ? find_all_inheritors(relid, NoLock, NULL) : list_make1_oid(relid);
	bool		anew = !on;		/* all triggers in the tree are dropped */
	LOCKMODE	mode = NoLock;
	ListCell   *lc;

	foreach(lc, tree)
	{
		Oid			member = lfirst_oid(lc);
		Trigger		trigger;
		bool		found = lock_relation(member) && find_trigger(member, &trigger);

		if (member == relid)
			anew |= !found || has_implied(member);
		if (anew && found)
			mode = AccessExclusiveLock;
		else if (on && (anew || (found && is_amiss(member, &trigger, true))))
			mode = Max(mode, ShareRowExclusiveLock);
		UnlockRelationOid(member, AccessShareLock);
	}
	return mode == NoLock ? NIL : mlc_locks_add_tree(NIL, relid, mode);
}

/* The table is locked, and may have been dropped or given away before that. */
static bool
may_change(Oid relid, bool on)
{
	char		kind = get_rel_relkind(relid);
	const char *detail;

	if (kind == '\0' || kind == RELKIND_VIEW || kind == RELKIND_MATVIEW)
		return false;
	detail = mlc_is_table_owner(relid, GetUserId()) ? obstacle(relid, on) : "It belongs to another role.";
	if (detail && (on || kind != RELKIND_FOREIGN_TABLE))
		report(NOTICE, relid, on, detail);
	return detail == NULL;
}

/* Those of the relations that are to change.  No lock is kept. */
static List *
choose(List *relids, bool on)
{
	List	   *chosen = NIL;
	ListCell   *lc;

	list_sort(relids, list_oid_cmp);
	foreach(lc, relids)
	{
		Oid			relid = lfirst_oid(lc);

		if (lock_relation(relid) && !has_ancestor_among(relid, relids) && may_change(relid, on) &&
			locks_for(relid, on) != NIL)
			chosen = lappend_oid(chosen, relid);
		UnlockRelationOid(relid, AccessShareLock);
	}
	return chosen;
}

int
mlc_watch_change(List *relids, bool on, bool wait)
{
	List	   *locks = NIL;
	int			changed = 0;
	ListCell   *lc;

	foreach(lc, relids)
		locks = list_concat(locks, locks_for(lfirst_oid(lc), on));
	if (!mlc_locks_acquire(locks, wait))
		return -1;
	foreach(lc, relids)
	{
		if (lock_relation(lfirst_oid(lc)) && may_change(lfirst_oid(lc), on))
			changed += on ? watch_table(lfirst_oid(lc)) : unwatch_table(lfirst_oid(lc));
	}
	return changed;
}

/* The slot comes before any lock, as in attach(). */
static void
prepare(bool on)
{
	if (!on)
		return;
	mlc_segment_require();
	if (!mlc_server_any())
		return;
	mlc_ready_prerequisites();
	mlc_ready_servers(NULL, 0, NULL);
	(void) mlc_attach_make_slot();
	mlc_capacity_warn();
}

int
mlc_watch_relation(Oid relid, bool on)
{
	List	   *relids = NIL;
	const char *detail;
	ListCell   *lc;

	if (!mlc_is_table_owner(relid, GetUserId()))
		aclcheck_error(ACLCHECK_NOT_OWNER, get_relkind_objtype(get_rel_relkind(relid)), get_rel_name(relid));
	prepare(on);
	collect(relid, &relids);
	if (relids == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("relation with OID %u does not exist", relid)));
	detail = get_rel_relkind(relid) == RELKIND_VIEW ? NULL : obstacle(relid, on);
	if (detail)
		report(ERROR, relid, on, detail);

	/* These would block a TRUNCATE in a transaction that we wait for. */
	foreach(lc, relids)
		UnlockRelationOid(lfirst_oid(lc), AccessShareLock);
	return mlc_watch_change(choose(relids, on), on, true);
}

static List *
tables_of(Oid schema)
{
	SysScanDesc scan = mlc_catalog_begin(RelationRelationId, InvalidOid, NULL, Anum_pg_class_relnamespace, schema);
	List	   *relids = NIL;

	foreach_ptr(FormData_pg_class, class, mlc_catalog_forms(scan))
	{
		if (class->relkind == RELKIND_RELATION || class->relkind == RELKIND_PARTITIONED_TABLE ||
			class->relkind == RELKIND_FOREIGN_TABLE)
			relids = lappend_oid(relids, class->oid);
	}
	return relids;
}

List *
mlc_watch_choose(Oid schema, bool on)
{
	if (get_namespace_name(schema) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_SCHEMA),
				 errmsg("schema with OID %u does not exist", schema)));
	if (mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_SCHEMA, get_namespace_name(schema));
	prepare(on);
	return choose(tables_of(schema), on);
}
