/*-------------------------------------------------------------------------
 *
 * rule/access.c
 *	  As whom a loader or document runs, and who may see its result.
 *
 * A loader runs as the owner of its table, and so does a document whose view
 * belongs to the owner of one of its tables.  Any other document, and any rule of a
 * superuser, was attached by somebody with more rights than the authors of its
 * code.  It runs as the author whose rights all the other authors have, so that
 * nobody gains by changing a view or function.  This is decided when it runs,
 * since a restore or REASSIGN OWNED changes owners without telling us.
 *
 * What is found out about a rule is kept until a catalog changes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/hash.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_proc.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "rule/bound.h"
#include "rule/hint.h"
#include "rule/inval.h"
#include "rule/settings.h"
#include "rule/spi.h"
#include "rule/uses.h"
#include "rule/written.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/guc_tables.h"
#include "utils/lsyscache.h"
#include "utils/rls.h"
#include "utils/syscache.h"

typedef struct RuleAccess
{
	int32		rule;			/* hash key */
	uint64		known_at;		/* mlc_inval_changes */
	MemoryContext context;		/* of uses and tables */
	MlcUses    *uses;
	List	   *tables;			/* Oids of a document's sources */
	Oid			owner;
	Oid			runner;
	const MlcUse *rival;		/* code whose owner lacks the runner's rights */
	bool		guarded;		/* see MLC_GUARD_FOREIGN */
	bool		personal;		/* the result depends on the session */
	bool		asked;			/* the next three are known */
	bool		unfollowed;		/* DDL has made the sources doubtful */
	bool		broken;			/* it has left the view empty */
	List	   *settings;		/* that a load applies */
} RuleAccess;

bool		mlc_access_varies = false;

static void
choose_runner(RuleAccess *access)
{
	ListCell   *lc;

	/* A loader has no sources, and a new document gets them later. */
	if (access->tables == NIL && !superuser_arg(access->owner))
		return;
	foreach(lc, superuser_arg(access->owner) ? NIL : access->tables)
	{
		if (mlc_catalog_owner(lfirst_oid(lc)) == access->owner)
			return;
	}
	access->guarded = true;
	foreach_ptr(MlcUse, use, access->uses->all)
	{
		if (use->is_code && !has_privs_of_role(use->owner, access->runner) &&
			has_privs_of_role(access->runner, use->owner))
			access->runner = use->owner;
	}
	foreach_ptr(MlcUse, use, access->uses->all)
	{
		if (use->is_code && !has_privs_of_role(use->owner, access->runner))
			access->rival = use;
	}
}

static void
find_out(RuleAccess *access, const MlcRule *rule)
{
	access->uses = mlc_uses_of_rule(rule);
	access->runner = access->owner = mlc_catalog_owner(rule->relid);
	if (rule->document)
	{
		foreach_ptr(MlcRule, source, mlc_rule_sources(rule->id))
			access->tables = list_append_unique_oid(access->tables, source->relid);
	}
	choose_runner(access);
	access->personal = (access->uses->sees & (MLC_SEES_LOGIN | MLC_SEES_SETTING |
											  MLC_SEES_SESSION | MLC_SEES_TEMPORARY)) != 0;

	mlc_access_varies |= access->uses->settings != NIL;

	/* A policy may see the session, or hide rows from a server's owner. */
	foreach_ptr(MlcUse, use, access->uses->all)
		access->personal |= use->class == RelationRelationId && check_enable_rls(use->object, access->runner, true) != RLS_NONE;
}

/* The result is good until the next call for the same rule. */
static RuleAccess *
look_up(const MlcRule *rule)
{
	static HTAB *known = NULL;
	RuleAccess	fresh = {.rule = rule->id};
	RuleAccess *access;
	MemoryContext old;
	bool		found;

	if (known == NULL)
	{
		mlc_inval_catch_up();
		known = mlc_hash_create(TopMemoryContext, "mlcache access", 16, sizeof(int32), sizeof(RuleAccess));
	}
	access = hash_search(known, &rule->id, HASH_FIND, NULL);
	if (access && access->known_at == mlc_inval_changes)
		return access;

	/* A read may outlast its relation, and finds that out under the lock. */
	if (access && !SearchSysCacheExists1(RELOID, ObjectIdGetDatum(rule->relid)))
		return access;

	fresh.known_at = mlc_inval_changes;
	fresh.context = AllocSetContextCreate(CurrentMemoryContext, "mlcache access", ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(fresh.context);
	find_out(&fresh, rule);
	MemoryContextSwitchTo(old);
	access = hash_search(known, &rule->id, HASH_ENTER, &found);
	if (found)
		MemoryContextDelete(access->context);
	MemoryContextSetParent(fresh.context, CacheMemoryContext);
	*access = fresh;
	return access;
}

static char *
describe(const MlcUse *use)
{
	ObjectAddress address;

	ObjectAddressSet(address, use->class, use->object);
	return getObjectDescription(&address, false);
}

/* ---- readers ---- */

static void
refuse(const MlcRule *rule, const char *detail, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied for cache rule '%s'", rule->key),
			 errdetail("%s", detail),
			 hint ? errhint("%s", hint) : 0));
}

/*
 * Does a document read no table but its sources?  Whoever may read those can
 * then compute its views, too.
 */
static bool
reads_only_sources(const RuleAccess *access)
{
	foreach_ptr(MlcUse, use, access->uses->all)
	{
		if (use->class == RelationRelationId && get_rel_relkind(use->object) != RELKIND_VIEW &&
			!list_member_oid(access->tables, use->object))
			return false;
	}
	return true;
}

void
mlc_access_check(const MlcRule *rule)
{
	const RuleAccess *access;
	Oid			reader = GetUserId();
	bool		has_sources;
	bool		only_sources;

	if (rule->loader == NULL || mlc_rule_is_source(rule))
		return;
	has_sources = rule->document && mlc_access_is_shared(rule);
	access = look_up(rule);
	only_sources = has_sources && reads_only_sources(access);
	foreach_ptr(MlcUse, use, access->uses->all)
	{
		bool		covered = use->class == RelationRelationId &&
		(only_sources || (has_sources && list_member_oid(access->tables, use->object)));
		char	   *grant = covered ? NULL : mlc_use_missing_grant(use, reader);

		if (grant)
			refuse(rule, psprintf("Its query uses %s, which this role may not use.", describe(use)), grant);
		if (reader != access->runner && !superuser() && mlc_use_has_row_security(use, reader))
			refuse(rule, psprintf("Its query reads %s, which has row security, but a cached value would be the same for all readers.", describe(use)),
				   "Run the query itself.");
	}
	if ((access->uses->sees & MLC_SEES_ANY_TABLE) && !has_privs_of_role(reader, access->runner))
		refuse(rule, "Its query reads tables that are known only when it runs, so the privileges on them cannot be checked.",
			   "If all readers may see the result, have a SECURITY DEFINER function compute it.");
	if ((access->uses->sees & (MLC_SEES_ROLE | MLC_SEES_RIGHTS)) && !has_privs_of_role(reader, access->runner))
		refuse(rule, psprintf("Its query depends on the current role, but always runs as \"%s\".",
							  GetUserNameFromId(access->runner, false)),
			   "Run the query itself, or make the role a parameter of the key.");
}

bool
mlc_access_hides_rows(const MlcRule *rule, Oid role)
{
	foreach_ptr(MlcRule, source, rule->document ? mlc_rule_sources(rule->document) : NIL)
	{
		if (check_enable_rls(source->relid, role, true) == RLS_ENABLED)
			return true;
	}
	return check_enable_rls(rule->relid, role, true) == RLS_ENABLED;
}

/* Does one of the settings come from the session or its role? */
static bool
has_own_value(List *names)
{
	int			count = 0;
	struct config_generic **all = names != NIL ? MLC_ALL_SETTINGS(&count) : NULL;

	for (int i = 0; i < count; i++)
	{
		foreach_ptr(char, name, all[i]->source > PGC_S_DATABASE ? names : NIL)
		{
			if (pg_strcasecmp(name, all[i]->name) == 0)
				return true;
		}
	}
	return false;
}

/* Adds what takes a query, which a way back is spared. */
static const RuleAccess *
look_up_all(const MlcRule *rule)
{
	RuleAccess *access = look_up(rule);
	MlcWritten *written;
	MemoryContext old;

	if (!rule->document || access->asked)
		return access;
	old = MemoryContextSwitchTo(access->context);
	access->unfollowed = mlc_spi_is_unfollowed(rule->id);
	written = mlc_written_read(rule->id);
	access->broken = written && written->last_query;

	/* A library defines its settings when it is loaded. */
	foreach_ptr(MlcUse, use, access->uses->all)
	{
		FmgrInfo	function;

		if (use->class == ProcedureRelationId && SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(use->object)) &&
			get_func_prokind(use->object) != PROKIND_AGGREGATE)
			fmgr_info(use->object, &function);
	}
	access->settings = mlc_settings_of_load(written ? written->given : NIL);
	access->asked = true;
	MemoryContextSwitchTo(old);
	return access;
}

bool
mlc_access_is_shared(const MlcRule *rule)
{
	const RuleAccess *access = rule && rule->loader ? look_up_all(rule) : NULL;

	return access == NULL || !(access->personal || access->unfollowed || has_own_value(access->uses->settings));
}

bool
mlc_access_has_own_locale(const MlcRule *rule)
{
	/* A document sets the database's values.  A copy, since a query follows. */
	List	   *names = rule->loader && !rule->document ? list_copy(look_up(rule)->uses->locale) : NIL;

	foreach_ptr(char, name, has_own_value(names) ? names : NIL)
	{
		if (has_own_value(list_make1(name)) && mlc_settings_differs_from_database(name))
			return true;
	}
	return false;
}

/* ---- loads of documents ---- */

/* The Oids of what a load locks.  A migration locks a table before the view, and so does this. */
static List *
relations_of_load(const MlcRule *rule)
{
	const RuleAccess *access = look_up(rule);
	List	   *relids = list_copy(access->tables);

	foreach_ptr(MlcUse, use, access->uses->all)
	{
		if (use->class == RelationRelationId)
			relids = list_append_unique_oid(relids, use->object);
	}
	return lappend_oid(relids, rule->relid);
}

static void
unlock_first(List *relids, int count)
{
	for (int i = 0; i < count; i++)
		UnlockRelationOid(list_nth_oid(relids, i), AccessShareLock);
}

/*
 * Whoever has a lock on the relation passes those that wait for it.  Before PostgreSQL 17 a
 * conditional request does not, so two such relations would seem busy in turn without end.
 */
static bool
lock_without_waiting(Oid relid)
{
	LOCKTAG		tag;

	if (ConditionalLockRelationOid(relid, AccessShareLock))
		return true;
	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	for (LOCKMODE mode = RowShareLock; mode <= MaxLockMode; mode++)
	{
		if (mlc_lock_held_by_me(&tag, mode))
		{
			LockRelationOid(relid, AccessShareLock);
			return true;
		}
	}
	return false;
}

/* Locks all of them, or else none and returns one that is busy. */
static Oid
lock_if_free(List *relids)
{
	for (int i = 0; i < list_length(relids); i++)
	{
		if (lock_without_waiting(list_nth_oid(relids, i)))
			continue;
		unlock_first(relids, i);
		return list_nth_oid(relids, i);
	}
	return InvalidOid;
}

bool
mlc_access_lock(const MlcRule *rule, bool wait)
{
	Oid			awaited = InvalidOid;

	for (;;)
	{
		uint64		changes = mlc_inval_changes;
		List	   *relids = rule->document ? relations_of_load(rule) : list_make1_oid(rule->relid);
		Oid			busy = lock_if_free(relids);

		if (OidIsValid(awaited))
			UnlockRelationOid(awaited, AccessShareLock);
		awaited = busy;
		if (OidIsValid(busy) && !wait)
			return false;
		if (OidIsValid(busy))
			LockRelationOid(busy, AccessShareLock);
		else if (rule->document && changes != mlc_inval_changes)
			unlock_first(relids, list_length(relids));	/* it may have other
														 * tables now */
		else
			return true;
		CHECK_FOR_INTERRUPTS();
	}
}

void
mlc_access_lock_reads_now(const MlcRule *rule)
{
	Oid			busy = lock_if_free(relations_of_load(rule));

	if (OidIsValid(busy))
		ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE), errmsg("table \"%s\" is in use", get_rel_name(busy))));
}

void
mlc_access_require_query(const MlcRule *rule)
{
	if (rule->document && look_up_all(rule)->broken)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("attached query '%s' does not fit the schema", rule->key),
				 errhint("SELECT * FROM mlcache.health();")));
}

void
mlc_access_apply_settings(const MlcRule *rule)
{
	mlc_settings_apply(look_up_all(rule)->settings);
}

bool
mlc_access_plans_go_stale(const MlcRule *rule)
{
	const MlcUses *uses = look_up(rule)->uses;

	return uses->misdeclared || (uses->clock && strcmp(uses->clock, MLC_CLOCK_LITERAL) == 0);
}

bool
mlc_access_changes_by_itself(const MlcRule *rule)
{
	const MlcUses *uses;

	if (rule->document == 0 || rule->ttl == 0)
		return false;
	uses = look_up(rule)->uses;
	return uses->clock != NULL || uses->is_volatile;
}

/* ---- the role that runs it ---- */

static MlcObstacle
rival_obstacle(const RuleAccess *access)
{
	MlcObstacle obstacle;

	obstacle.detail = psprintf("Role \"%s\" can change %s, which would run as \"%s\".",
							   GetUserNameFromId(access->rival->owner, false), describe(access->rival),
							   GetUserNameFromId(access->runner, false));
	obstacle.advice = pstrdup("Give the query's tables, views and functions the same owner, or make the functions SECURITY DEFINER.");
	return obstacle;
}

void
mlc_access_guard_filter(const MlcRule *rule)
{
	if (rule->filter && !rule->document && superuser())
		mlc_disguise_narrow(GetUserId(), MLC_GUARD_FOREIGN);
}

/* The function of a lesser role that mlc_access_guard_filter() keeps the filter from calling. */
static MlcObstacle
filter_obstacle(const MlcRule *rule)
{
	Oid			holder = mlc_bound_function(rule, MLC_BOUND_FILTER);
	MlcObstacle obstacle = {NULL, NULL};

	if (!OidIsValid(holder) || rule->template->verbatim || !superuser_arg(mlc_catalog_owner(rule->relid)))
		return obstacle;
	foreach_ptr(MlcUse, use, mlc_uses_of_function(holder, mlc_disguise_path(rule->relid))->all)
	{
		if (use->class != ProcedureRelationId || !use->is_code || superuser_arg(use->owner))
			continue;
		obstacle.detail = psprintf("Its filter is not run, since role \"%s\" can change %s, which would run as a superuser.",
								   GetUserNameFromId(use->owner, false), describe(use));
		obstacle.advice = pstrdup("Give the table and the function the same owner, or make the function SECURITY DEFINER.");
	}
	return obstacle;
}

void
mlc_access_put_on(MlcDisguise *disguise, const MlcRule *rule)
{
	const RuleAccess *access = rule->loader ? look_up(rule) : NULL;

	if (access && access->rival)
		refuse(rule, rival_obstacle(access).detail, rival_obstacle(access).advice);
	mlc_disguise_put_on(disguise, rule->relid);
	mlc_access_guard_filter(rule);
	if (access && access->guarded)
		mlc_disguise_narrow(access->runner, MLC_GUARD_FOREIGN);
	foreach_ptr(MlcUse, use, access ? access->uses->all : NIL)
	{
		if (use->is_code)
			mlc_disguise_admit(use->owner);
		else if (use->class == RelationRelationId)
			mlc_disguise_reads(use->object);
	}
}

/* The first GRANT that the role lacks to run the query, or NULL. */
static char *
missing_grant(const RuleAccess *access, Oid role)
{
	foreach_ptr(MlcUse, use, access->uses->all)
	{
		/* The columns that a body reads of a source are not known here. */
		MlcUse		lenient = *use;
		char	   *grant;

		lenient.columns = use->in_text ? NULL : use->columns;
		if ((grant = mlc_use_missing_grant(&lenient, role)) != NULL)
			return grant;
	}
	return NULL;
}

MlcObstacle
mlc_access_missing_right(const MlcRule *rule)
{
	const RuleAccess *access = rule->loader && !mlc_rule_is_source(rule) ? look_up(rule) : NULL;
	MlcObstacle obstacle = {NULL, NULL};

	if (access == NULL || !(rule->document || access->guarded))
		return obstacle;
	if (access->rival)
		return rival_obstacle(access);
	obstacle.advice = missing_grant(access, access->runner);
	if (obstacle.advice)
		obstacle.detail = psprintf("Its query runs as \"%s\", which lacks a privilege that the query needs.",
								   GetUserNameFromId(access->runner, false));
	return obstacle;
}

MlcObstacle
mlc_access_obstacle(const MlcRule *rule)
{
	MlcObstacle obstacle = mlc_access_missing_right(rule);

	if (obstacle.detail == NULL && rule->filter && !rule->document)
		obstacle = filter_obstacle(rule);
	if (obstacle.detail == NULL && rule->document == rule->id && mlc_spi_is_unfollowed(rule->id))
	{
		obstacle.detail = psprintf("After a change of the schema its query could not be analyzed, so %s.",
								   rule->template->verbatim ? "it notices changes only in the tables that it read before" : "reads in SQL do not cache it");
		obstacle.advice = psprintf("Fix the objects that the query uses. If a function hides its tables, list them as in "
								   "mlcache.alter_query(%s, reads => '{table, ...}'). To try again and see the reason, "
								   "run SELECT mlcache.repair_rules(); or %s",
								   quote_literal_cstr(rule->key), mlc_hint_detach_if_unused(rule));
	}
	return obstacle;
}

/* ---- owners ---- */

void
mlc_access_hand_over(const MlcRule *rule, List *tables)
{
	const RuleAccess *access = look_up(rule);
	Oid			heir = InvalidOid;
	ListCell   *lc;

	foreach(lc, tables != NIL ? tables : access->tables)
	{
		if (OidIsValid(heir) && heir != mlc_catalog_owner(lfirst_oid(lc)))
			return;
		heir = mlc_catalog_owner(lfirst_oid(lc));
	}
	if (!OidIsValid(heir) || heir == access->owner || superuser_arg(heir) ||
		!has_privs_of_role(GetUserId(), heir) ||
		(has_privs_of_role(access->owner, heir) && missing_grant(access, heir)))
		return;

	/* This mode waits for no reader. */
	ATExecChangeOwner(rule->relid, heir, true, ShareUpdateExclusiveLock);
	CommandCounterIncrement();
}

bool
mlc_access_may_detach(const MlcRule *rule, Oid role)
{
	foreach_ptr(MlcRule, source, mlc_rule_sources(rule->id))
	{
		if (has_privs_of_role(role, mlc_catalog_owner(source->relid)))
			return true;
	}
	return mlc_is_table_owner(rule->relid, role);
}
