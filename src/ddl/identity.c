/*-------------------------------------------------------------------------
 *
 * ddl/identity.c
 *	  Rules with capture "wal" whose key the replica identity no longer holds.
 *
 * Decoding would have to purge such a rule at each UPDATE and DELETE, so the rule
 * gets trigger capture instead.  That is decided before the commit, because a
 * migration may drop a primary key and add the next one in two statements, and a
 * new partition gets its replica identity after it was made.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/indexing.h"
#include "catalog/pg_inherits.h"
#include "ddl/carrier.h"
#include "ddl/firing.h"
#include "ddl/identity.h"
#include "ddl/locks.h"
#include "ddl/purge.h"
#include "delivery/decode/consumers.h"
#include "rule/rule.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

static List *changed = NIL;		/* Oids, in TopTransactionContext */

Oid
mlc_identity_find_uncovered(MlcRule *rule, Oid relid, bool wait)
{
	List	   *tables = list_make1_oid(relid);
	Oid			uncovered = InvalidOid;

	if (rule->template->ncolumns == 0)
		return InvalidOid;
	for (int i = 0; i < list_length(tables) && !OidIsValid(uncovered); i++)
	{
		Oid			table = list_nth_oid(tables, i);
		Relation	relation;
		MlcBinding	binding;
		const char *missing;

		if (wait)
			LockRelationOid(table, AccessShareLock);
		else if (!ConditionalLockRelationOid(table, AccessShareLock))
			continue;
		relation = try_table_open(table, NoLock);
		if (relation)
		{
			/* Changes are those of leaves, whatever their root says. */
			if (relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE)
				tables = list_concat(tables, find_inheritance_children(table, NoLock));
			else if (relation->rd_rel->relkind == RELKIND_RELATION &&
					 mlc_bind_rule(rule, relation, &binding, &missing) && !binding.identity)
				uncovered = table;
			table_close(relation, NoLock);
		}
		UnlockRelationOid(table, AccessShareLock);
	}
	return uncovered;
}

/* False if the rule is gone, or has trigger capture by now. */
static bool
store_trigger_capture(int32 id)
{
	Relation	catalog = table_open(mlc_rule_relid(), RowExclusiveLock);
	TupleDesc	desc = RelationGetDescr(catalog);
	int			attnum = MLC_RULE_CAPTURE;
	Datum		value = CStringGetTextDatum("trigger");
	bool		isnull = false;
	bool		stored;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, MLC_RULE_ID, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(id));
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 1, &key);
	tuple = systable_getnext(scan);
	stored = HeapTupleIsValid(tuple) && mlc_rule_from_tuple(tuple, desc)->capture == MLC_CAPTURE_WAL;
	if (stored)
	{
		mlc_consumers_announce(catalog);
		CatalogTupleUpdate(catalog, &tuple->t_self,
						   heap_modify_tuple_by_cols(tuple, desc, 1, &attnum, &value, &isnull));
	}
	systable_endscan(scan);
	table_close(catalog, NoLock);
	CommandCounterIncrement();
	return stored;
}

bool
mlc_identity_mend(MlcRule *rule, Oid relid)
{
	Oid			uncovered = rule->capture == MLC_CAPTURE_WAL ?
	mlc_identity_find_uncovered(rule, relid, true) : InvalidOid;
	MlcRule    *document;

	if (!OidIsValid(uncovered))
		return false;
	mlc_firing_lock_writers(rule->relid);
	if (!store_trigger_capture(rule->id))
		return false;
	mlc_carrier_note(rule->document ? rule->document : rule->id);
	(void) mlc_firing_mend(rule->relid, MLC_FIRING_ALL);
	mlc_ddl_invalidate(rule->relid);
	CommandCounterIncrement();
	document = rule->document ? mlc_rule_read(rule->document) : NULL;
	ereport(NOTICE,
			(errmsg("cache rule '%s' now uses capture \"trigger\"", (document ? document : rule)->key),
			 errdetail("The replica identity of \"%s\" does not hold every column of the key.",
					   get_rel_name(uncovered))));
	return true;
}

void
mlc_identity_changed(Oid relid)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	changed = lappend_oid(changed, relid);
	MemoryContextSwitchTo(old);
}

static void
mend_table(void *relid)
{
	foreach_ptr(MlcRule, rule, mlc_rule_with_ancestors(*(Oid *) relid))
		(void) mlc_identity_mend(rule, *(Oid *) relid);
}

/* DDL on a partition has not locked the others.  The rules are right without the trigger, too. */
static void
mend_changed(void)
{
	ListCell   *table;

	CommandCounterIncrement();
	PushActiveSnapshot(GetTransactionSnapshot());
	foreach(table, changed)
	{
		Oid			relid = lfirst_oid(table);

		if (!mlc_locks_run_briefly(mend_table, &relid))
			ereport(WARNING,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("a cache rule of \"%s\" needs capture \"trigger\" now, but other partitions are in use", get_rel_name(relid)),
					 errdetail("Until the trigger is added, each UPDATE or DELETE of this table purges the rule."),
					 errhint("SELECT mlcache.repair_rules();")));
	}
	PopActiveSnapshot();
}

void
mlc_identity_xact_event(bool committing)
{
	MLC_ASSERT_ANNOUNCED(changed != NIL);
	if (changed != NIL && committing && !MLC_FAULT_SKIP("ddl-identity"))
		mend_changed();
	changed = NIL;
}
