/*-------------------------------------------------------------------------
 *
 * ddl/switch.c
 *	  Turns caching off and on again, for some rules or a whole database.
 *
 * While a rule is disabled, sessions read its rows and commit without a
 * quarantine.  Its changes still go into WAL, and the relay still delivers
 * them.  Disabling writes a row, and needs neither Redis nor the relay, nor a
 * lock on the user's table.  Its commit closes the keys of strong rules in each
 * Redis that it reaches, until the relay has blocked them there
 * (delivery/deliver/blocked.c).
 *
 * Enabling must not expose copies that the relay has yet to remove.  It waits
 * for the commits that go without a quarantine, and its own commit closes the
 * servers and empties L1.  The relay arms a closed server only after it has
 * delivered all that came before.
 *
 * Locks: a commit without a quarantine holds a shared object lock on its rule
 * and one on MLC_DISABLED_ALL, which PREPARE keeps.  Enabling takes one of them
 * exclusively.  A commit never waits for them; it quarantines instead.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/heapam.h"
#include "access/xact.h"
#include "base/extras.h"
#include "commit/xact.h"
#include "ddl/switch.h"
#include "miscadmin.h"
#include "rule/disabled.h"
#include "rule/subscription.h"
#include "session/link.h"
#include "shm/segment.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

/* The rules (MlcRule) that a call is about. */
static List *
chosen_rules(Oid relid, const char *key)
{
	List	   *ids = NIL;
	ListCell   *lc;

	if (!OidIsValid(relid))
		return mlc_rule_every();
	foreach(lc, mlc_rule_all())
	{
		MlcRule    *rule = lfirst(lc);

		if (rule->relid == relid && (key == NULL || strcmp(rule->key, key) == 0))
			ids = lappend_int(ids, rule->id);
	}
	if (ids == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("table \"%s\" has no such cache rule", get_rel_name(relid)),
				 errdetail("Only a rule with a key template can be disabled or enabled by itself."),
				 errhint("SELECT relation, key FROM mlcache.rules;")));
	return mlc_disabled_family(ids);
}

static void
store(Relation table, int32 id)
{
	Datum		value = Int32GetDatum(id);
	bool		isnull = false;

	simple_heap_insert(table, heap_form_tuple(RelationGetDescr(table), &value, &isnull));
}

/* Deletes the rows with this id, or with MLC_DISABLED_ALL every row. */
static void
erase(Relation table, int32 id)
{
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(id));
	scan = systable_beginscan(table, InvalidOid, false, NULL, id != MLC_DISABLED_ALL, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		simple_heap_delete(table, &tuple->t_self);
	systable_endscan(scan);
}

/* A crash must not undo a switch that others have acted on. */
static void
publish(Relation table)
{
	table_close(table, NoLock);
	CacheInvalidateRelcacheByRelid(mlc_rule_relid());
	CommandCounterIncrement();
	ForceSyncCommit();
}

int
mlc_switch_off(Oid relid, const char *key)
{
	Relation	table = table_open(mlc_disabled_relid(), RowExclusiveLock);
	int			switched = 0;
	ListCell   *lc;

	if (!mlc_disabled_refresh() && !OidIsValid(relid))
	{
		store(table, MLC_DISABLED_ALL);
		mlc_extras_invalidate_results();
	}
	foreach(lc, chosen_rules(relid, key))
	{
		MlcRule    *rule = lfirst(lc);

		if (mlc_disabled_rule(rule->id))
			continue;
		if (OidIsValid(relid))
			store(table, rule->id);

		/* Unless the library is preloaded, no commit can reach Redis. */
		if (rule->consistency == MLC_STRONG && !mlc_rule_is_source(rule) && mlc_shared != NULL)
			mlc_xact_close_keys(rule->id);
		switched++;
	}
	publish(table);
	return switched;
}

static void
require_node(MlcLink *link)
{
	MlcCommand	ping;

	mlc_command_init(&ping);
	mlc_command_add_cstr(&ping, "PING");
	if (mlc_link_call(link, &ping) == NULL)
		ereport(ERROR,
				(errcode(mlc_link_sqlstate(link)),
				 errmsg("could not enable caching while Redis is out of reach"),
				 errdetail("%s", mlc_link_error(link)),
				 errhint("SELECT * FROM mlcache.health();")));
}

/* Once the lock is asked for, commits need these servers again. */
static void
require_servers(List *links)
{
	ListCell   *lc;
	ListCell   *node;

	foreach(lc, links)
	{
		MlcLink    *link = lfirst(lc);
		List	   *nodes;

		mlc_link_moved(link);
		nodes = mlc_link_is_whole(link) ? mlc_link_nodes(link) : NIL;
		if (nodes == NIL)
			require_node(link);
		foreach(node, nodes)
			require_node(lfirst(node));
	}
}

int
mlc_switch_on(Oid relid, const char *key)
{
	Relation	table = table_open(mlc_disabled_relid(), ShareUpdateExclusiveLock);
	bool		all = mlc_disabled_refresh();
	List	   *links = all ? mlc_link_all(0, NULL) : NIL;
	List	   *rules = NIL;
	ListCell   *lc;

	if (all && OidIsValid(relid))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot enable single rules while caching is disabled in the whole database"),
				 errhint("SELECT mlcache.enable();")));
	mlc_subscription_want_tracker();
	foreach(lc, chosen_rules(relid, key))
	{
		MlcRule    *rule = lfirst(lc);

		if (!mlc_disabled_rule(rule->id))
			continue;
		rules = lappend(rules, rule);
		links = list_concat_unique_ptr(links, mlc_link_all(rule->nservers, rule->servers));
	}
	if (rules != NIL)
		require_servers(links);
	if (!OidIsValid(relid))
		(void) mlc_disabled_lock(MLC_DISABLED_ALL, ExclusiveLock);
	if (all)
		erase(table, MLC_DISABLED_ALL);
	if (all && rules != NIL)
		mlc_xact_close_servers(MLC_RULE_FREE);
	foreach(lc, rules)
	{
		MlcRule    *rule = lfirst(lc);

		if (OidIsValid(relid))
			(void) mlc_disabled_lock(rule->id, ExclusiveLock);
		if (!all)
		{
			erase(table, rule->id);
			mlc_xact_close_servers(rule->id);
		}

		/* Its guards rely on every commit having left a mark. */
		if (rule->consistency == MLC_STRONG)
			mlc_xact_add_all(rule);
	}
	publish(table);
	return list_length(rules);
}
