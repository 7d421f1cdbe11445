/*-------------------------------------------------------------------------
 *
 * writeback/merge/trigger.c
 *	  The trigger that stamps what plain SQL does to a table with merge rules.
 *
 * A table without a "last" column has it for DELETE only, so its inserts and updates
 * cost what they did before.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/sysattr.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "ddl/firing.h"
#include "ddl/locks.h"
#include "executor/tuptable.h"
#include "writeback/merge/apply.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/stamp.h"
#include "writeback/merge/trigger.h"
#include "writeback/merge/value.h"
#include "rule/disguise.h"
#include "rule/objects.h"
#include "rule/rule.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define TRIGGER_NAME "mlcache_merge"

void
mlc_merge_trigger_fit(Oid relid)
{
	MlcMergeTable *table = mlc_merge_table_of_relation(relid);
	int			type = TRIGGER_TYPE_ROW | TRIGGER_TYPE_AFTER | TRIGGER_TYPE_DELETE;
	ObjectAddress old;

	ObjectAddressSet(old, TriggerRelationId, get_trigger_oid(relid, TRIGGER_NAME, true));
	if (OidIsValid(old.objectId))
		performDeletion(&old, DROP_RESTRICT, PERFORM_DELETION_INTERNAL);
	if (table == NULL)
		return;
	for (int i = 0; i < table->ncolumns; i++)
		if (table->columns[i].how == MLC_MERGE_LAST)
			type |= TRIGGER_TYPE_INSERT | TRIGGER_TYPE_UPDATE;
	mlc_firing_create(relid, TRIGGER_NAME, "stamp_write", type);
}

List *
mlc_merge_trigger_tables(void)
{
	Relation	triggers = table_open(TriggerRelationId, AccessShareLock);
	List	   *tables = NIL;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, Anum_pg_trigger_tgname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(TRIGGER_NAME));
	scan = systable_beginscan(triggers, InvalidOid, false, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		tables = lappend_oid(tables, ((Form_pg_trigger) GETSTRUCT(tuple))->tgrelid);
	systable_endscan(scan);
	table_close(triggers, AccessShareLock);
	return tables;
}

static void
fire_always(Oid relid)
{
	Relation	relation = table_open(relid, NoLock);
	Oid			enabled = InvalidOid;

	for (int i = 0; relation->trigdesc && i < relation->trigdesc->numtriggers; i++)
	{
		const Trigger *trigger = &relation->trigdesc->triggers[i];

		if (strcmp(trigger->tgname, TRIGGER_NAME) == 0 && trigger->tgenabled == TRIGGER_FIRES_ON_ORIGIN)
			enabled = trigger->tgoid;
	}
	if (OidIsValid(enabled))
		mlc_firing_always(relation, enabled);
	table_close(relation, NoLock);
}

void
mlc_merge_trigger_fire_always(Oid relid)
{
	ListCell   *lc;

	if (!OidIsValid(relid) || mlc_merge_table_of_relation(relid) == NULL)
		return;
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
	{
		/*
		 * A statement has locked the partitions whose triggers it has
		 * changed.
		 */
		if (mlc_locks_holds(lfirst_oid(lc), ShareRowExclusiveLock))
			fire_always(lfirst_oid(lc));
	}
}

/* Has the statement named the column, or a trigger changed it? */
static bool
is_written(TriggerData *data, const MlcMergeColumn *column)
{
	AttrNumber	attnum = get_attnum(RelationGetRelid(data->tg_relation), column->name);
	Form_pg_attribute form = TupleDescAttr(RelationGetDescr(data->tg_relation), attnum - 1);
	NullableDatum old;
	NullableDatum new;

	if (TRIGGER_FIRED_BY_INSERT(data->tg_event) ||
		bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, data->tg_updatedcols))
		return true;
	old.value = slot_getattr(data->tg_trigslot, attnum, &old.isnull);
	new.value = slot_getattr(data->tg_newslot, attnum, &new.isnull);
	return !mlc_value_is_unchanged(form, old, new);
}

/* NULL if the row has no key. */
static char *
key_of(TriggerData *data, MlcBinding *binding)
{
	HeapTuple	tuple = TRIGGER_FIRED_BY_UPDATE(data->tg_event) ? data->tg_newtuple : data->tg_trigtuple;
	bool		disguised = binding->pin_format || binding->disguise;
	StringInfo	key = makeStringInfo();
	MlcDisguise disguise;
	MlcRender	result;

	if (disguised)
		mlc_disguise_put_on(&disguise, binding->rule->relid);
	result = mlc_bind_render(binding, tuple, RelationGetDescr(data->tg_relation), key);
	if (disguised)
		mlc_disguise_take_off(&disguise);
	return result == MLC_RENDER_OK ? key->data : NULL;
}

static void
stamp_row(TriggerData *data, const MlcMergeTable *table, MlcBinding *binding)
{
	char	   *key = NULL;

	if (TRIGGER_FIRED_BY_DELETE(data->tg_event))
	{
		/* Redis may hold a change of any row, so each one is stamped. */
		key = key_of(data, binding);
		if (key)
			mlc_stamp_note_removal(key, MLC_STAMP_DELETED);
		return;
	}
	for (int i = 0; i < table->ncolumns; i++)
		if (table->columns[i].how == MLC_MERGE_LAST && is_written(data, &table->columns[i]) &&
			(key || (key = key_of(data, binding)) != NULL))
			mlc_stamp_note(key, table->columns[i].name, mlc_flush_stamp());
}

void
mlc_merge_trigger_fire(TriggerData *data)
{
	MlcRelationRules *rules;

	mlc_objects_require();
	rules = mlc_rule_lookup(data->tg_relation);
	for (int i = 0; rules && i < rules->nbindings; i++)
	{
		MlcBinding *binding = &rules->bindings[i];
		MlcMergeTable *table = mlc_merge_table_of_rule(binding->rule->id);

		if (table && !binding->broken && !mlc_apply_fired_trigger(table->rule->id))
			stamp_row(data, table, binding);
	}
}
