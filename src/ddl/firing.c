/*-------------------------------------------------------------------------
 *
 * ddl/firing.c
 *	  Makes and drops the capture trigger of a table, and keeps it firing.
 *
 * Fixtures and pg_restore disable all triggers of a table, and enabling them again
 * leaves ours firing on the origin only.  A strong rule cannot do without its
 * trigger for a single commit, so there the statement is undone at once.  Other
 * rules can, since decoding purges a rule whose trigger was silent.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/catalog.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/indexing.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "ddl/firing.h"
#include "ddl/locks.h"
#include "ddl/purge.h"
#include "rule/disguise.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"

/* ---- making and dropping it ---- */

/* A writer that names a partition has no lock on its root, and the root's lock keeps the tree as it is. */
static void
lock_tree(Oid relid, LOCKMODE mode)
{
	mlc_locks_need_one(relid, mode);
	mlc_locks_need(mlc_locks_add_tree(NIL, relid, mode));
}

void
mlc_firing_lock_writers(Oid relid)
{
	lock_tree(relid, ShareRowExclusiveLock);
}

void
mlc_firing_drop(Oid relid, Oid trigger)
{
	lock_tree(relid, AccessExclusiveLock);
	mlc_catalog_drop(TriggerRelationId, trigger);
}

/* Removes the table's own trigger, and so those of its partitions. */
static void
drop_trigger(Oid relid)
{
	Form_pg_trigger trigger = mlc_catalog_form(TriggerRelationId, NULL, get_trigger_oid(relid, MLC_TRIGGER_NAME, true));

	if (trigger && !OidIsValid(trigger->tgparentid))
		mlc_firing_drop(relid, trigger->oid);
}

/* The table's partitions, upper ones first; locked against writers. */
static List *
partitions(Oid relid)
{
	if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return NIL;
	mlc_firing_lock_writers(relid);
	return list_delete_oid(find_all_inheritors(relid, NoLock, NULL), relid);
}

void
mlc_firing_drop_own(Oid relid)
{
	ListCell   *lc;

	drop_trigger(relid);
	foreach(lc, partitions(relid))
		drop_trigger(lfirst_oid(lc));
}

void
mlc_firing_create(Oid relid, char *name, char *function, int type)
{
	CreateTrigStmt *stmt = makeNode(CreateTrigStmt);

	stmt->trigname = name;
	stmt->funcname = list_make2(makeString("mlcache"), makeString(function));
	stmt->row = TRIGGER_FOR_ROW(type) != 0;
	stmt->timing = type & TRIGGER_TYPE_TIMING_MASK;
	stmt->events = type & TRIGGER_TYPE_EVENT_MASK;
	(void) CreateTriggerFiringOn(stmt, NULL, relid, InvalidOid, InvalidOid, InvalidOid, InvalidOid,
								 InvalidOid, NULL, false, false, TRIGGER_FIRES_ALWAYS);
	CommandCounterIncrement();
}

/*
 * The trigger of a partitioned table is cloned to its partitions, where one
 * of their own would be in the way.
 */
static void
make_trigger(Oid relid)
{
	if (OidIsValid(get_trigger_oid(relid, MLC_TRIGGER_NAME, true)))
		return;
	mlc_firing_drop_own(relid);
	mlc_firing_create(relid, MLC_TRIGGER_NAME, "capture", MLC_AFTER_EACH_CHANGE);
}

static bool
has_trigger_rules(Oid relid)
{
	foreach_ptr(MlcRule, rule, mlc_rule_of_table(relid))
	{
		if (rule->capture == MLC_CAPTURE_TRIGGER)
			return true;
	}
	return false;
}

/* Removes the trigger; partitions with rules of their own get their own. */
static void
forgo_trigger(Oid relid)
{
	ListCell   *lc;

	drop_trigger(relid);
	foreach(lc, partitions(relid))
	{
		if (has_trigger_rules(lfirst_oid(lc)))
			make_trigger(lfirst_oid(lc));
	}
}

void
mlc_firing_fit(Oid relid)
{
	if (has_trigger_rules(relid))
		make_trigger(relid);
	else
		forgo_trigger(relid);
	mlc_ddl_invalidate(relid);
}

/* ---- keeping it on ---- */

bool
mlc_firing_is_needed(Oid relid, bool *strong)
{
	List	   *rules = mlc_rule_with_ancestors(relid);
	bool		needed = false;

	*strong = false;
	foreach_ptr(MlcRule, rule, get_rel_relkind(relid) == RELKIND_VIEW ? NIL : rules)
	{
		needed |= rule->capture == MLC_CAPTURE_TRIGGER;
		*strong |= rule->consistency == MLC_STRONG;
	}
	return needed;
}

void
mlc_firing_always(Relation relation, Oid trigger)
{
	Relation	catalog = table_open(TriggerRelationId, RowExclusiveLock);
	HeapTuple	tuple = get_catalog_object_by_oid(catalog, Anum_pg_trigger_oid, trigger);

	((Form_pg_trigger) GETSTRUCT(tuple))->tgenabled = TRIGGER_FIRES_ALWAYS;
	CatalogTupleUpdate(catalog, &tuple->t_self, tuple);
	table_close(catalog, RowExclusiveLock);
	CacheInvalidateRelcache(relation);
	CommandCounterIncrement();
}

static bool
is_to_mend(char state, bool strong, MlcFiringMend how)
{
	if (state == TRIGGER_FIRES_ALWAYS || (state == '\0' && how == MLC_FIRING_STATES))
		return false;
	return strong || state == TRIGGER_FIRES_ON_ORIGIN || how == MLC_FIRING_ALL;
}

/* *undone is set if it had been turned off. */
static bool
mend(Relation relation, bool strong, MlcFiringMend how, bool *undone)
{
	Oid			trigger = InvalidOid;
	MlcDisguise disguise;

	if (!is_to_mend(mlc_bind_trigger_state(relation, NULL), strong, how))
		return false;
	mlc_locks_need_one(RelationGetRelid(relation), ShareRowExclusiveLock);
	*undone |= mlc_bind_trigger_state(relation, &trigger) != TRIGGER_FIRES_ON_ORIGIN;
	if (OidIsValid(trigger))
	{
		mlc_firing_always(relation, trigger);
		return true;
	}
	mlc_disguise_put_on(&disguise, RelationGetRelid(relation));
	drop_trigger(RelationGetRelid(relation));
	make_trigger(RelationGetRelid(relation));
	mlc_disguise_take_off(&disguise);
	return true;
}

int
mlc_firing_mend(Oid relid, MlcFiringMend how)
{
	int			mended = 0;
	bool		undone = false;
	ListCell   *lc;

	if (!OidIsValid(relid) || MLC_FAULT_SKIP("trigger-mend"))
		return 0;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		Relation	relation;
		bool		strong;

		/*
		 * A statement has locked the partitions whose triggers it has
		 * changed.
		 */
		if (how != MLC_FIRING_ALL && !mlc_locks_holds(lfirst_oid(lc), AccessShareLock))
			continue;
		if (!mlc_firing_is_needed(lfirst_oid(lc), &strong))
			continue;
		relation = table_open(lfirst_oid(lc), AccessShareLock);
		mended += mend(relation, strong, how, &undone);
		table_close(relation, NoLock);
	}
	if (undone && how != MLC_FIRING_ALL)
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("the capture trigger of \"%s\" stays on, because a strong cache rule needs it",
						get_rel_name(relid)),
				 errhint("To write without Redis, call mlcache.disable()%s.", mlc_extras_merges_of(relid) ? "" : " or detach the rule")));
	return mended;
}

Oid
mlc_firing_find_silent(Oid relid)
{
	Relation	relation;
	List	   *partitions = NIL;
	Oid			silent = InvalidOid;
	ListCell   *lc;

	if (!ConditionalLockRelationOid(relid, AccessShareLock))
		return InvalidOid;
	relation = try_table_open(relid, NoLock);
	if (relation)
	{
		if (relation->rd_rel->relkind != RELKIND_VIEW &&
			mlc_bind_trigger_state(relation, NULL) != TRIGGER_FIRES_ALWAYS)
			silent = relid;
		partitions = find_inheritance_children(relid, NoLock);
		table_close(relation, NoLock);
	}
	UnlockRelationOid(relid, AccessShareLock);
	foreach(lc, partitions)
	{
		if (!OidIsValid(silent))
			silent = mlc_firing_find_silent(lfirst_oid(lc));
	}
	return silent;
}
