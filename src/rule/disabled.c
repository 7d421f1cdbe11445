/*-------------------------------------------------------------------------
 *
 * rule/disabled.c
 *	  Which rules mlcache.disable() has turned off.
 *
 * Each process keeps a copy of the table mlcache.disabled_rule.  Whoever changes
 * the table invalidates the rules, which also outdates the copies, on standbys
 * as well.
 *
 * Locks: none are kept.  Must not: write (ddl/switch.c does).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/catalog.h"
#include "base/list.h"
#include "miscadmin.h"
#include "model/keytype.h"
#include "rule/disabled.h"
#include "rule/inval.h"
#include "storage/lock.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

static uint64 loaded_at = PG_UINT64_MAX;	/* mlc_rule_changes */
static bool all = false;
static List *disabled = NIL;	/* ids, in TopMemoryContext */

Oid
mlc_disabled_relid(void)
{
	Oid			rules = mlc_rule_relid();

	return OidIsValid(rules) ?
		get_relname_relid("disabled_rule", get_rel_namespace(rules)) : InvalidOid;
}

List *
mlc_disabled_family(List *ids)
{
	List	   *family = NIL;
	List	   *others = NIL;
	ListCell   *lc;

	foreach(lc, mlc_rule_all())
	{
		MlcRule    *rule = lfirst(lc);

		if (list_member_int(ids, rule->id))
			family = lappend(family, rule);
		else
			others = lappend(others, rule);
	}
	for (int i = 0; i < list_length(family); i++)
	{
		MlcRule    *member = list_nth(family, i);

		foreach(lc, others)
		{
			MlcRule    *other = lfirst(lc);

			if (!mlc_keytype_overlap(member->template, other->template))
				continue;
			family = lappend(family, other);
			others = foreach_delete_current(others, lc);
		}
		if (member->document == member->id)
			family = list_concat(family, mlc_rule_sources(member->id));
	}
	return family;
}

static List *
stored_ids(Oid relid)
{
	List	   *ids = NIL;

	/* The id is the only column, and never null. */
	foreach_ptr(int32, id, mlc_catalog_forms(mlc_catalog_begin(relid, InvalidOid, NULL, 0, InvalidOid)))
		ids = lappend_int(ids, *id);
	return ids;
}

static void
load(void)
{
	uint64		changes = mlc_rule_changes;
	Oid			relid = mlc_disabled_relid();
	List	   *ids = OidIsValid(relid) ? stored_ids(relid) : NIL;
	List	   *family;
	MemoryContext old;
	ListCell   *lc;

	all = list_member_int(ids, MLC_DISABLED_ALL);

	/* A rule that was attached later may have joined a family. */
	family = ids == NIL || all ? NIL : mlc_disabled_family(ids);
	list_free(disabled);
	disabled = NIL;
	old = MemoryContextSwitchTo(TopMemoryContext);
	foreach(lc, family)
		disabled = lappend_int(disabled, ((MlcRule *) lfirst(lc))->id);
	MemoryContextSwitchTo(old);
	loaded_at = changes;
}

bool
mlc_disabled_refresh(void)
{
	mlc_inval_catch_up();
	while (unlikely(loaded_at != mlc_rule_changes))
		load();
	return all;
}

bool
mlc_disabled_rule(int32 id)
{
	return all || (disabled != NIL && list_member_int(disabled, id));
}

List *
mlc_disabled_strong_rules(void)
{
	List	   *rules = NIL;

	if (!mlc_disabled_refresh() && disabled == NIL)
		return NIL;
	foreach_ptr(MlcRule, rule, mlc_rule_all())
	{
		if (rule->consistency == MLC_STRONG && mlc_disabled_rule(rule->id))
			rules = lappend(rules, rule);
	}
	return rules;
}

bool
mlc_disabled_lock(int32 id, LOCKMODE mode)
{
	LOCKTAG		tag;

	SET_LOCKTAG_OBJECT(tag, MyDatabaseId, mlc_rule_relid(), id, 0);
	return LockAcquire(&tag, mode, false, mode != ExclusiveLock) != LOCKACQUIRE_NOT_AVAIL;
}

static bool
is_disabled_now(int32 id)
{
	return mlc_disabled_refresh() || mlc_disabled_rule(id);
}

bool
mlc_disabled_spares(int32 rule)
{
	/* It may have been enabled before the locks were granted. */
	return is_disabled_now(rule) && mlc_disabled_lock(MLC_DISABLED_ALL, ShareLock) &&
		mlc_disabled_lock(rule, ShareLock) && is_disabled_now(rule);
}
