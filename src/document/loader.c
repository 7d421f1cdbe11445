/*-------------------------------------------------------------------------
 *
 * document/loader.c
 *	  What keeps the result of a loader or document out of the cache.
 *
 * A loader is analyzed as the query of a document is.  Each mention of a table must be
 * tied to the key by the very columns that a rule of that table has in the same template.
 *
 * A load asks before it stores, and a hit asks nothing.  That suffices since whatever changes
 * the answer purges the keys: DDL on what the loader uses, and a rule that comes or goes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/dry_run.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "document/demand.h"
#include "document/loader.h"
#include "document/way.h"
#include "model/keytype.h"
#include "rule/bound.h"
#include "rule/hint.h"
#include "rule/types.h"
#include "rule/uses.h"
#include "utils/lsyscache.h"

#define CURE "Use mlcache.attach_query(), which follows all that a query reads."
#define NO_OBSTACLE ((MlcObstacle) {NULL, NULL})

typedef struct LoaderCheck
{
	const MlcRule *rule;
	MlcObstacle obstacle;
} LoaderCheck;

static MlcObstacle
not_cached(const MlcRule *rule, const char *why, char *cure)
{
	MlcObstacle obstacle = {psprintf("Its %s %s, so each read runs it.", rule->document ? "query" : "loader", why), cure};

	return obstacle;
}

/* What the result depends on, or does, that no change of a row would tell. */
static MlcObstacle
find_unseen(const MlcRule *rule, const MlcUses *uses)
{
	bool		has_ttl = rule->ttl > 0 && rule->expiry > 0;

	if (uses->is_dynamic)
		return not_cached(rule, "runs dynamic SQL", "Read it with mlcache.query(), which observes what the query runs.");
	if (uses->has_effect)
		return not_cached(rule, "has an effect that a hit would skip, such as a write, a lock or NOTIFY",
						  "Move that effect out of the query, or read it with mlcache.query().");
	for (int i = 0; !has_ttl && i < list_length(uses->naming); i++)
	{
		List	   *catalogs = mlc_type_parts(list_nth_oid(uses->naming, i)).catalogs;

		if (list_member_oid(catalogs, AuthIdRelationId) || list_member_oid(catalogs, DatabaseRelationId))
			return not_cached(rule, "shows the name of a role or database, which another database can change",
							  "Give the rule a ttl, or read it with mlcache.query().");
	}

	/* attach_query() has checked the rest. */
	if (!rule->document && (uses->settings != NIL || (uses->sees & MLC_SEES_SETTING)))
		return not_cached(rule, "reads a setting",
						  "Make the value a parameter of the key with mlcache.attach_query(), or read it with mlcache.query().");
	if (!rule->document && !has_ttl && (uses->clock || uses->is_volatile))
		return not_cached(rule, uses->clock ? "reads the clock and has no ttl" : "calls a volatile function or asks the server, and has no ttl",
						  "Say how old a value may get, as in ttl => '1 min', in mlcache.alter_rule() or mlcache.attach_query().");
	return NO_OBSTACLE;
}

/* Does the other rule invalidate the key, wherever it is cached, when a row of the way changes? */
static bool
reports_way(const MlcRule *rule, const MlcRule *other, const MlcWay *way)
{
	if (other->tag || other->document || other->template->ncolumns != rule->template->ncolumns ||
		!mlc_keytype_same_literals(rule->template, other->template) || (rule->nservers == 0 && other->nservers > 0))
		return false;
	for (int i = 0; i < rule->nservers; i++)
		if (!mlc_rule_names(other->servers, other->nservers, rule->servers[i]))
			return false;
	for (int i = 0; i < rule->template->ncolumns; i++)
		if (!IsA(way->values[i], Var) || ((Var *) way->values[i])->varattno != get_attnum(way->item->relid, other->template->columns[i]))
			return false;

	/*
	 * A trigger passes over updates of the columns that a rule does not
	 * cache.
	 */
	for (int attnum = -1; (attnum = bms_next_member(way->item->columns, attnum)) >= 0;)
		if (attnum == 0 || !mlc_rule_names_column(other, get_attname(way->item->relid, attnum, false)))
			return other->capture == MLC_CAPTURE_WAL || other->ncolumns == 0 || other->loader || other->filter;
	return true;
}

static MlcObstacle
find_stray_rows(const MlcRule *rule)
{
	MlcTree		tree = {.functions = {.has_ttl = true,.has_reads = true},.of_loader = true};
	MlcDisguise disguise;
	List	   *unseen;
	ListCell   *lc;

	mlc_access_lock_reads_now(rule);

	/* Names in the bodies of functions must mean what they mean to a load. */
	mlc_access_put_on(&disguise, rule);
	mlc_tree_add_query(&tree, mlc_bound_query(rule, MLC_BOUND_LOADER));
	unseen = list_difference_oid(mlc_uses_add_relations(NIL, mlc_uses_of_rule(rule)), tree.relations);
	foreach(lc, tree.unopened)
		unseen = mlc_uses_add_relations(unseen, mlc_uses_of_function(lfirst_oid(lc), mlc_disguise_path(rule->relid)));
	mlc_disguise_take_off(&disguise);
	if (unseen != NIL)
		return not_cached(rule, psprintf("reads %s in a function that is more than a plain SELECT in SQL",
										 mlc_hint_table(linitial_oid(unseen))), CURE);
	mlc_demand_derive(&tree);
	foreach_ptr(MlcWay, way, mlc_way_find(&tree, rule->template->ncolumns, false))
	{
		char	   *table = mlc_hint_table(way->item->relid);
		bool		is_reported = false;

		if (way->lost || way->next)
			return not_cached(rule, psprintf("reads rows of %s that the key does not plainly determine", table), CURE);
		foreach_ptr(MlcRule, other, mlc_rule_with_ancestors(way->item->relid))
			is_reported |= reports_way(rule, other, way);
		if (!is_reported)
			return not_cached(rule, psprintf("reads rows of %s whose changes no rule for this key reports", table),
							  CURE " Or attach that table to the same key, by the columns that the loader compares.");
	}
	return NO_OBSTACLE;
}

static void
find_obstacle(void *arg)
{
	LoaderCheck *check = arg;
	const MlcRule *rule = check->rule;

	check->obstacle = mlc_access_obstacle(rule);
	if (check->obstacle.detail == NULL && rule->loader && !rule->template->verbatim)
		check->obstacle = find_unseen(rule, mlc_uses_of_rule(rule));
	if (check->obstacle.detail == NULL && rule->loader && !rule->document)
		check->obstacle = find_stray_rows(rule);
}

bool
mlc_loader_judge(const MlcRule *rule, MlcObstacle *obstacle)
{
	LoaderCheck check = {.rule = rule};
	ErrorData  *error = (rule->loader || rule->filter) && !mlc_rule_is_source(rule) ? mlc_dry_run_look(find_obstacle, &check) : NULL;
	bool		is_known = error == NULL || !mlc_subxact_is_transient(error);

	*obstacle = is_known && error ? not_cached(rule, psprintf("cannot be analyzed (%s)", error->message), CURE) : check.obstacle;
	return is_known;
}

bool
mlc_loader_warn(const MlcRule *rule)
{
	MlcObstacle obstacle;
	bool		is_known = mlc_loader_judge(rule, &obstacle);

	if (obstacle.detail)
		ereport(WARNING,
				(errcode(ERRCODE_WARNING),
				 errmsg("the keys of cache rule '%s' are not cached", rule->key),
				 errdetail("%s", obstacle.detail),
				 errhint("%s", obstacle.advice)));
	return is_known && obstacle.detail == NULL;
}
