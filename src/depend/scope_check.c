/*-------------------------------------------------------------------------
 *
 * depend/scope_check.c
 *	  Checks that the scope holds what a load has seen of its session.
 *
 * A value is compared when a plan that may read it first runs.  A cursor or a
 * function may read it later, so after SET or set_config() all names that have
 * been needed are compared again, and so they are at the end.
 *
 * Must not: put a value into a reason, since it may be a secret.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "depend/keyed_settings.h"
#include "depend/object_cache.h"
#include "depend/scope_check.h"
#include "miscadmin.h"
#include "rule/inval.h"
#include "utils/lsyscache.h"
#include "utils/plancache.h"

#define CAUSE_OWN_SETTING "Its session has set a setting that may change results"

uint64		mlc_scope_check_epoch = 1;

struct MlcScopeCheck
{
	MemoryContext context;
	List	   *const *scope;
	List	   *needed;			/* the items that the load has depended on */
	Oid			definer;		/* the role of a SECURITY DEFINER function
								 * around the whole load, or InvalidOid */
	int			nest_level;		/* of settings, in a function that the load
								 * calls */
	bool		unsettled;
	bool		learns;			/* although it has a scope */
	List	   *learned;		/* names that no scope holds */
};

static bool
runs_as_owner(void)
{
	return InLocalUserIdChange() || InSecurityRestrictedOperation();
}

/* A cached plan may keep the policies of memberships that its role has lost since. */
static void
drop_outdated_plans(void)
{
	static uint64 rights = 1;

	mlc_inval_catch_up();
	if (rights != mlc_inval_rights)
		ResetPlanCache();
	rights = mlc_inval_rights;
}

MlcScopeCheck *
mlc_scope_check_create(MemoryContext context, List *const *scope)
{
	MlcScopeCheck *reader = MemoryContextAllocZero(context, sizeof(MlcScopeCheck));

	reader->context = context;
	reader->scope = scope;
	reader->definer = runs_as_owner() ? GetUserId() : InvalidOid;

	/* PostgreSQL tells the level only to whoever opens one. */
	reader->nest_level = NewGUCNestLevel();
	AtEOXact_GUC(true, reader->nest_level);
	drop_outdated_plans();
	return reader;
}

/* The role that called the load, also while a SECURITY DEFINER function of it runs. */
static char *
caller_name(const MlcScopeCheck *reader)
{
	return GetUserNameFromId(OidIsValid(reader->definer) && runs_as_owner() ? reader->definer : GetOuterUserId(), true);
}

/* NULL if this session has none of that name. */
static const struct config_generic *
find_setting(const char *name)
{
	int			count;
	struct config_generic **all = MLC_ALL_SETTINGS(&count);

	for (int i = 0; i < count; i++)
		if (pg_strcasecmp(all[i]->name, name) == 0)
			return all[i];
	return NULL;
}

/* Has it its value from the SET clause of a function of the load, and so the same for all? */
static bool
is_pinned(const MlcScopeCheck *reader, const struct config_generic *setting)
{
	const GucStack *change = setting ? setting->stack : NULL;

	if (change == NULL || change->state != GUC_SAVE || change->nest_level < reader->nest_level)
		return false;

	/* The plan at hand may run again outside that function. */
	if (!MLC_FAULT_SKIP("reader-epoch"))
		mlc_scope_check_epoch++;
	return true;
}

static bool
holds(const MlcScopeCheck *reader, const MlcScopeItem *item)
{
	const char *value;

	if (pg_strcasecmp(item->name, MLC_SCOPE_ROLE) == 0)
		value = caller_name(reader);
	else if (pg_strcasecmp(item->name, MLC_SCOPE_LOGIN) == 0)
		value = GetUserNameFromId(GetSessionUserId(), true);
	else
		value = mlc_scope_setting(item->name);

	/* A custom setting is empty once it has been set and reset. */
	if (strcmp(value ? value : "", item->value ? item->value : "") == 0)
		return true;
	return is_pinned(reader, find_setting(item->name));
}

void
mlc_scope_check_learn(MlcScopeCheck *reader)
{
	reader->learns = true;
}

static void
learn(MlcScopeCheck *reader, const char *name)
{
	MemoryContext old;

	foreach_ptr(char, known, reader->learned)
	{
		if (strcmp(known, name) == 0)
			return;
	}
	old = MemoryContextSwitchTo(reader->context);
	reader->learned = lappend(reader->learned, pstrdup(name));
	MemoryContextSwitchTo(old);
}

/* Returns MLC_WHY_NONE if the scope has the present value. */
static MlcReasonCode
check(MlcScopeCheck *reader, const char *name)
{
	const MlcScopeItem *item = mlc_scope_find(*reader->scope, name);
	MemoryContext old;

	if (MLC_FAULT_SKIP("reader-scope"))
		return MLC_WHY_NONE;
	if (item == NULL && reader->learns)
	{
		learn(reader, name);
		return MLC_WHY_NONE;
	}

	/* A scope of all settings leaves out those that the session has not set. */
	if (item == NULL && mlc_scope_find(*reader->scope, MLC_SCOPE_ALL))
		return MLC_WHY_NONE;
	if (item == NULL)
		return is_pinned(reader, find_setting(name)) ? MLC_WHY_NONE : MLC_WHY_SCOPE_LACKS;
	if (!holds(reader, item))
		return MLC_WHY_SCOPE_DIFFERS;
	old = MemoryContextSwitchTo(reader->context);
	reader->needed = list_append_unique_ptr(reader->needed, unconstify(MlcScopeItem *, item));
	MemoryContextSwitchTo(old);
	return MLC_WHY_NONE;
}

/* The cause is the beginning of a sentence. */
static const MlcReason *
need(MlcScopeCheck *reader, const char *name, const char *cause)
{
	return mlc_reason(check(reader, name), cause, name);
}

static bool
is_automatic(const MlcScopeCheck *reader)
{
	return mlc_scope_find(*reader->scope, MLC_SCOPE_ALL) || mlc_scope_find(*reader->scope, MLC_SCOPE_NAMED);
}

/* The key of a recording has current_user.  The setting shows that, or "none" for the role that logged in. */
static const MlcReason *
need_role_setting(MlcScopeCheck *reader, const char *cause)
{
	const MlcReason *why;

	if (is_automatic(reader))
		return need(reader, MLC_SCOPE_SET_ROLE, cause);
	if (OidIsValid(reader->definer) || GetCurrentRoleId() == GetSessionUserId())
		return mlc_reason(MLC_WHY_ROLE_SETTING);
	why = need(reader, MLC_SCOPE_ROLE, cause);
	return why ? why : need(reader, MLC_SCOPE_LOGIN, cause);
}

static const MlcReason *
need_any_setting(MlcScopeCheck *reader)
{
	const char *cause = "It reads a setting whose name is known only when it runs";
	const MlcReason *why = NULL;

	/* A session that has set one more would compute the same key. */
	if (mlc_scope_find(*reader->scope, MLC_SCOPE_NAMED) && !MLC_FAULT_SKIP("reader-unforeseen"))
		return mlc_reason(MLC_WHY_UNFORESEEN_NAME);
	if (OidIsValid(reader->definer) && !is_automatic(reader))
		return need_role_setting(reader, cause);
	foreach_ptr(char, name, reader->learns ? list_make1(pstrdup(MLC_READER_ANY)) : mlc_scope_any_name(false))
		why = why ? why : need(reader, name, cause);

	/* A setting that the scope claims may be read although it is not set. */
	foreach_ptr(MlcScopeItem, item, *reader->scope)
		why = why ? why : need(reader, item->name, cause);
	return why;
}

const MlcReason *
mlc_scope_check_setting(MlcScopeCheck *reader, const char *name)
{
	const char *cause = "It reads a setting";

	if (name[0] == '\0')
		return need_any_setting(reader);
	return pg_strcasecmp(name, "role") == 0 ? need_role_setting(reader, cause) : need(reader, name, cause);
}

List *
mlc_scope_check_learned(const MlcScopeCheck *reader)
{
	return reader->learned;
}

const MlcReason *
mlc_scope_check_role(MlcScopeCheck *reader, bool login)
{
	if (login)
		return need(reader, MLC_SCOPE_LOGIN, "It reads session_user");
	return need(reader, MLC_SCOPE_ROLE, "It reads current_user");
}

static const MlcReason *
need_unless_default(MlcScopeCheck *reader, const char *name, const char *default_value)
{
	if (strcmp(GetConfigOption(name, false, false), default_value) == 0)
		return NULL;
	if (find_setting(name)->source <= PGC_S_DATABASE)
		return NULL;
	return need(reader, name, CAUSE_OWN_SETTING);
}

/* Two settings let a function succeed that fails for others. */
const MlcReason *
mlc_scope_check_plpgsql(MlcScopeCheck *reader)
{
	const MlcReason *why;

	/* Such a key holds all settings of that language. */
	if (is_automatic(reader) || reader->learns)
		return NULL;
	why = need_unless_default(reader, "plpgsql.check_asserts", "on");
	return why ? why : need_unless_default(reader, "plpgsql.variable_conflict", "error");
}

const MlcReason *
mlc_scope_check_zone(MlcScopeCheck *reader)
{
	static const struct config_generic *zone = NULL;

	if (zone == NULL)
		zone = find_setting("TimeZone");
	if (is_pinned(reader, zone) || !mlc_keyed_is_own(zone))
		return NULL;
	return need(reader, "TimeZone", "It computes in the session's own time zone");
}

/* Where each tenant has a schema, one name means another table for each. */
static const MlcReason *
need_path(MlcScopeCheck *reader, Oid relid)
{
	char	   *schema = get_namespace_name(get_rel_namespace(relid));
	char	   *role = caller_name(reader);
	const char *cause = psprintf("Several schemas have a \"%s\"", get_rel_name(relid));
	const MlcReason *why = mlc_scope_is_own("search_path") ? need(reader, "search_path", cause) : NULL;

	/* The path may have "$user". */
	if (why == NULL && schema && role && strcmp(schema, role) == 0)
		why = need(reader, MLC_SCOPE_ROLE, cause);
	return why;
}

const MlcReason *
mlc_scope_check_relation(MlcScopeCheck *reader, Oid relid, bool row_security)
{
	/* The rows of a role that bypasses the policies are no less its own. */
	MlcReasonCode fault = row_security ? check(reader, MLC_SCOPE_ROLE) : MLC_WHY_NONE;

	if (fault)
		return mlc_reason(fault, psprintf("Table \"%s\" has row security", get_rel_name(relid)), MLC_SCOPE_ROLE);
	return mlc_object_cache_has_namesake(RelationRelationId, relid) && RelationIsVisible(relid) ? need_path(reader, relid) : NULL;
}

/* A plan does not show the functions that were inlined, so any name in the path's schemas counts. */
static const MlcReason *
need_own_path(MlcScopeCheck *reader)
{
	ListCell   *lc;

	if (!mlc_scope_is_own("search_path") || check(reader, "search_path") == MLC_WHY_NONE)
		return NULL;
	foreach(lc, fetch_search_path(false))
	{
		Oid			schema = lfirst_oid(lc);

		if (schema != PG_CATALOG_NAMESPACE && !isTempNamespace(schema) && mlc_object_cache_has_namesake(NamespaceRelationId, schema))
			return need(reader, "search_path",
						psprintf("Schema \"%s\" has a function or type whose name is not unique", get_namespace_name(schema)));
	}
	return NULL;
}

const MlcReason *
mlc_scope_check_statement(MlcScopeCheck *reader)
{
	const MlcReason *why = reader->unsettled ? mlc_scope_check_settle(reader) : NULL;

	/* Such a key holds all defined settings. */
	if (reader->learns)
		return why;
	foreach_ptr(struct config_generic, setting, mlc_keyed_settings()->scoped)
	{
		if (why == NULL && mlc_keyed_is_own(setting))
			why = need(reader, setting->name, CAUSE_OWN_SETTING);
	}
	return why ? why : need_own_path(reader);
}

void
mlc_scope_check_unsettle(MlcScopeCheck *reader)
{
	reader->unsettled = true;
	if (!MLC_FAULT_SKIP("reader-epoch"))
		mlc_scope_check_epoch++;
}

const MlcReason *
mlc_scope_check_settle(MlcScopeCheck *reader)
{
	if (MLC_FAULT_SKIP("reader-settle"))
		return NULL;
	foreach_ptr(MlcScopeItem, item, reader->needed)
	{
		if (!holds(reader, item))
			return mlc_reason(MLC_WHY_SCOPE_CHANGED, item->name);
	}
	return NULL;
}
