/*-------------------------------------------------------------------------
 *
 * commit/trigger.c
 *	  The row trigger of trigger capture: changed rows to keys.
 *
 * One trigger a table serves all its rules, found through the same cache that
 * decoding uses.  It renders old and new key, evaluates the rule's filter, and
 * adds the keys to the dirty set, with the row where a strong commit may write
 * it through.  It fires ALWAYS, whatever session_replication_role says, and
 * never speaks to Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/compat.h"
#include "base/fault.h"
#include "commands/trigger.h"
#include "commit/filter.h"
#include "commit/handover.h"
#include "commit/strong.h"
#include "commit/xact.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "rule/disguise.h"
#include "rule/payload.h"
#include "rule/render.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/rel.h"

PG_FUNCTION_INFO_V1(mlc_capture);

static bool
passes(MlcBinding *binding, TupleTableSlot *slot)
{
	return binding->filter == NULL || !mlc_filter_excludes(binding->filter, slot);
}

/* Did an UPDATE change nothing that the rule looks at? */
static bool
is_untouched(MlcBinding *binding, TupleDesc desc, HeapTuple a, HeapTuple b)
{
	MlcRule    *rule = binding->rule;

	if (rule->ncolumns == 0 || (rule->filter && !rule->document) || rule->loader ||
		binding->payload_desc == NULL)
		return false;
	for (int i = 0; i < binding->npayload + rule->template->ncolumns; i++)
	{
		AttrNumber	attnum = i < binding->npayload ?
		binding->payload_attnums[i] :
		binding->attnums[i - binding->npayload];
		Form_pg_attribute att = TupleDescAttr(desc, attnum - 1);
		bool		anull,
					bnull;
		Datum		avalue = heap_getattr(a, attnum, desc, &anull);
		Datum		bvalue = heap_getattr(b, attnum, desc, &bnull);

		/* A virtual column is NULL in both rows, whatever has changed. */
		if (att->attgenerated == ATTRIBUTE_GENERATED_VIRTUAL && !MLC_FAULT_SKIP("virtual-untouched"))
			return false;
		if (anull != bnull ||
			(!anull && !datum_image_eq(avalue, bvalue, att->attbyval,
									   att->attlen)))
			return false;
	}
	return true;
}

/*
 * What the commit may write through of a row; false: nothing.  Triggers of others
 * may have changed the row again, and events come in no order of versions then:
 * what is not the last version is nothing to cache.
 */
static bool
render_payload(MlcBinding *binding, HeapTuple tuple, TupleDesc desc,
			   StringInfo payload)
{
	MlcRendering job = {.binding = binding,.tuple = tuple,.desc = desc,.out = payload};

	if (!mlc_rule_writes_through(binding->rule) || mlc_handover_is_superseded(tuple))
		return false;
	initStringInfo(payload);
	return mlc_render_row(&job) &&
		payload->len <= MLC_STRONG_PAYLOADS;
}

/* op of a row that was there, or of one that is. */
static void
add(MlcBinding *binding, MlcOp op, bool is_new, HeapTuple tuple, TriggerData *trigdata,
	StringInfo key)
{
	Relation	relation = trigdata->tg_relation;
	TupleDesc	desc = RelationGetDescr(relation);
	StringInfoData payload;
	bool		has_payload;

	resetStringInfo(key);
	switch (mlc_bind_render(binding, tuple, desc, key))
	{
		case MLC_RENDER_OK:
			if (TRIGGER_FIRED_BY_INSERT(trigdata->tg_event) &&
				mlc_xact_add_loaded(binding->rule, key->data, key->len))
				break;
			if (!mlc_handover_trigger(binding, relation, tuple, is_new, key, &op))
				break;
			has_payload = is_new &&
				render_payload(binding, tuple, desc, &payload);
			mlc_xact_add(binding->rule, op, key->data, key->len,
						 has_payload ? payload.data : NULL,
						 has_payload ? payload.len : 0);
			break;
		case MLC_RENDER_NULL:
			if (binding->rule->stat)
				pg_atomic_fetch_add_u64(&binding->rule->stat->null_keys, 1);
			break;
		case MLC_RENDER_TOO_LONG:
			if (mlc_rule_is_indirect(binding->rule))
				mlc_xact_add_all(binding->rule);
			break;
	}
}

static void
capture(MlcBinding *binding, TriggerData *trigdata, StringInfo key)
{
	MlcRule    *rule = binding->rule;
	Relation	relation = trigdata->tg_relation;
	TupleDesc	desc = RelationGetDescr(relation);
	bool		is_update = TRIGGER_FIRED_BY_UPDATE(trigdata->tg_event);
	bool		has_old = is_update || TRIGGER_FIRED_BY_DELETE(trigdata->tg_event);
	HeapTuple	oldtuple = has_old ? trigdata->tg_trigtuple : NULL;
	HeapTuple	newtuple = is_update ? trigdata->tg_newtuple :
	has_old ? NULL : trigdata->tg_trigtuple;
	TupleTableSlot *newslot = is_update ? trigdata->tg_newslot :
	trigdata->tg_trigslot;

	mlc_xact_touch(rule);
	if (binding->broken)
	{
		/* Decoding takes a tag that names no column as it stands. */
		if (rule->tag == NULL || binding->virtual_key)
			mlc_xact_add_all(rule);
		return;
	}
	if (rule->tag && !mlc_rule_tags_rows(rule))
	{
		if ((oldtuple && passes(binding, trigdata->tg_trigslot)) ||
			(newtuple && passes(binding, newslot)))
			mlc_xact_add_all(rule);
		return;
	}
	if (is_update && is_untouched(binding, desc, oldtuple, newtuple))
		return;

	/*
	 * The old key first: where both are the same, the event of the new row is
	 * the last and stands.  A row that passes the filter neither before nor
	 * after concerns nobody.
	 */
	if (oldtuple && passes(binding, trigdata->tg_trigslot) &&
		!MLC_FAULT_SKIP("capture-old-key"))
		add(binding, mlc_rule_leave_op(rule), false, oldtuple, trigdata, key);
	if (newtuple && passes(binding, newslot))
		add(binding, rule->action, true, newtuple, trigdata, key);
}

/* Does what is made of a row depend on who makes it, and on settings? */
static bool
wants_disguise(MlcBinding *binding)
{
	return binding->pin_format || binding->disguise ||
		(binding->filter && mlc_filter_needs_owner(binding->filter)) ||
		(mlc_rule_writes_through(binding->rule) && !binding->broken &&
		 mlc_payload_wants_pin(binding));
}

static void
capture_disguised(MlcRelationRules *rules, MlcBinding *binding,
				  TriggerData *trigdata, StringInfo key)
{
	MlcDisguise disguise;

	if (binding->rule->filter && binding->filter == NULL && !binding->broken)
		binding->filter = mlc_filter_prepare(binding->rule, trigdata->tg_relation, rules->context);
	if (!wants_disguise(binding))
	{
		capture(binding, trigdata, key);
		return;
	}
	mlc_disguise_put_on(&disguise, binding->rule->relid);
	mlc_access_guard_filter(binding->rule);
	capture(binding, trigdata, key);
	mlc_disguise_take_off(&disguise);
}

/*
 * Without preloading nothing is captured, and the relay purges the rules when it
 * is back.  That is too late for a strong rule, whose readers in Redis go on.
 */
static void
check_without_preload(MlcRelationRules *rules)
{
	for (int i = 0; i < rules->nbindings; i++)
	{
		MlcRule    *rule = rules->bindings[i].rule;

		if (rule->consistency == MLC_STRONG && !rule->degrade)
			mlc_segment_require();
	}
}

/*
 * mlcache.capture(): AFTER INSERT OR UPDATE OR DELETE FOR EACH ROW.
 * ERROR 39P01 when called otherwise.
 */
Datum
mlc_capture(PG_FUNCTION_ARGS)
{
	TriggerData *trigdata = (TriggerData *) fcinfo->context;
	MlcRelationRules *rules;
	StringInfoData key;

	if (!CALLED_AS_TRIGGER(fcinfo) ||
		!TRIGGER_FIRED_AFTER(trigdata->tg_event) ||
		!TRIGGER_FIRED_FOR_ROW(trigdata->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("mlcache.capture() must be called as an AFTER ROW trigger"),
				 errhint("Let mlcache.attach() create the trigger.")));

	rules = mlc_rule_lookup(trigdata->tg_relation);
	if (rules == NULL)
		return PointerGetDatum(NULL);

	if (unlikely(mlc_shared == NULL))
	{
		check_without_preload(rules);
		return PointerGetDatum(NULL);
	}

	mlc_rule_busy++;
	initStringInfo(&key);
	for (int i = 0; i < rules->nbindings; i++)
	{
		MlcBinding *binding = &rules->bindings[i];

		if (binding->rule->capture == MLC_CAPTURE_TRIGGER)
			capture_disguised(rules, binding, trigdata, &key);
	}
	mlc_rule_busy--;

	return PointerGetDatum(NULL);
}
