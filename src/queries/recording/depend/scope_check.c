/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/scope_check.c
 *	  Checks that the scope holds what a load has seen of its session.
 *
 * A value is compared when a plan that may read it first runs.  A cursor or a
 * function may read it later, so after SET or set_config() all names that have
 * been needed are compared again, and so they are at the end.
 *
 * Locks: only on catalogs.  Must not: put a value into a reason, since it may be a secret.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "miscadmin.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/object_cache.h"
#include "queries/recording/depend/scope_check.h"
#include "rule/inval.h"
#include "utils/lsyscache.h"
#include "utils/plancache.h"

#define CAUSE_OWN_SETTING "Its session has set a setting that may change results"

uint64		mlc_scope_check_epoch = 1;

struct MlcScopeCheck
{
	MemoryContext context;		/* holds this struct and its lists */
	List	   *const *scope;	/* points to the recording's scope */
	List	   *needed;			/* the items that the load has depended on */
	Oid			definer;		/* the role of a SECURITY DEFINER function
								 * around the whole load, or InvalidOid */
	int			nest_level;		/* of settings, in a function that the load
								 * calls */
	bool		settings_changed;	/* so each statement checks "needed" */
	bool		learns;			/* see mlc_scope_check_learn() */
	List	   *learned;		/* names that no scope holds */
};

static bool
runs_as_owner(void)
{
	return InLocalUserIdChange() || InSecurityRestrictedOperation();
}

/* A cached plan may keep the policies of memberships that its role has lost since. */
static void
drop_stale_plans(void)
{
	static uint64 privileges = 1;

	mlc_inval_catch_up();
	if (privileges != mlc_inval_rights)
		ResetPlanCache();
	privileges = mlc_inval_rights;
}

MlcScopeCheck *
mlc_scope_check_create(MemoryContext context, List *const *scope)
{
	MlcScopeCheck *check = MemoryContextAllocZero(context, sizeof(MlcScopeCheck));

	check->context = context;
	check->scope = scope;
	if (runs_as_owner())
		check->definer = GetUserId();

	/* PostgreSQL tells the level only to whoever opens one. */
	check->nest_level = NewGUCNestLevel();
	AtEOXact_GUC(true, check->nest_level);
	drop_stale_plans();
	return check;
}

/* The role that called the load, also while a SECURITY DEFINER function of it runs. */
static char *
caller_name(const MlcScopeCheck *check)
{
	if (OidIsValid(check->definer) && runs_as_owner())
		return GetUserNameFromId(check->definer, true);
	return GetUserNameFromId(GetOuterUserId(), true);
}

/*
 * Does the setting have its value from the SET clause of a function that the load has called?
 * Then the value is the same for all callers.  A yes advances mlc_scope_check_epoch.
 */
static bool
is_pinned(const MlcScopeCheck *check, const struct config_generic *setting)
{
	if (setting == NULL || setting->stack == NULL)
		return false;
	if (setting->stack->state != GUC_SAVE)
		return false;

	/* A function around the load is a part of the caller. */
	if (setting->stack->nest_level < check->nest_level)
		return false;

	/* The plan at hand may run again outside that function. */
	if (!MLC_FAULT_SKIP("reader-epoch"))
		mlc_scope_check_epoch++;
	return true;
}

/* Has the session the value that the item declares, or a pinned one? */
static bool
item_holds(const MlcScopeCheck *check, const MlcScopeItem *item)
{
	const char *value;

	if (pg_strcasecmp(item->name, MLC_SCOPE_ROLE) == 0)
		value = caller_name(check);
	else if (pg_strcasecmp(item->name, MLC_SCOPE_LOGIN) == 0)
		value = GetUserNameFromId(GetSessionUserId(), true);
	else
		value = mlc_scope_setting(item->name);

	if (mlc_scope_item_has_value(item, value))
		return true;
	return is_pinned(check, mlc_guc_find(item->name));
}

void
mlc_scope_check_learn(MlcScopeCheck *check)
{
	check->learns = true;
}

static void
learn_name(MlcScopeCheck *check, const char *name)
{
	MemoryContext old;

	Assert(check->learns);
	foreach_ptr(char, known, check->learned)
	{
		if (strcmp(known, name) == 0)
			return;
	}
	old = MemoryContextSwitchTo(check->context);
	check->learned = lappend(check->learned, pstrdup(name));
	MemoryContextSwitchTo(old);
}

/*
 * Returns MLC_WHY_NONE if the load may depend on the present value of this role or setting.  An
 * item that passes is remembered, to be compared again later.
 */
static MlcReasonCode
check_item(MlcScopeCheck *check, const char *name)
{
	const MlcScopeItem *item = mlc_scope_find(*check->scope, name);
	MemoryContext old;

	if (MLC_FAULT_SKIP("reader-scope"))
		return MLC_WHY_NONE;
	if (item == NULL && check->learns)
	{
		learn_name(check, name);
		return MLC_WHY_NONE;
	}

	/* A scope of all settings leaves out those that the session has not set. */
	if (item == NULL && mlc_scope_find(*check->scope, MLC_SCOPE_ALL))
		return MLC_WHY_NONE;
	if (item == NULL)
	{
		if (is_pinned(check, mlc_guc_find(name)))
			return MLC_WHY_NONE;
		return MLC_WHY_SCOPE_LACKS;
	}
	if (!item_holds(check, item))
		return MLC_WHY_SCOPE_DIFFERS;
	old = MemoryContextSwitchTo(check->context);
	check->needed = list_append_unique_ptr(check->needed, unconstify(MlcScopeItem *, item));
	MemoryContextSwitchTo(old);
	return MLC_WHY_NONE;
}

/* Returns the outcome of check_item() as a reason, or NULL.  "cause" begins its sentence. */
static const MlcReason *
require_item(MlcScopeCheck *check, const char *name, const char *cause)
{
	return mlc_reason(check_item(check, name), cause, name);
}

/* Was the scope made by mlc_scope_of_uses(), rather than given by an application? */
static bool
is_automatic(const MlcScopeCheck *check)
{
	return mlc_scope_find(*check->scope, MLC_SCOPE_ALL) ||
		mlc_scope_find(*check->scope, MLC_SCOPE_NAMED);
}

/*
 * Checks the scope for a read of the setting "role".  Returns a refusal, or
 * NULL.  An automatic scope holds the setting itself.  An application's scope
 * has current_user under that name, while the setting shows "none" for the role
 * that logged in, so that scope needs both roles.  Even both do not tell the
 * setting under SECURITY DEFINER or after SET ROLE to the login role, so those
 * loads are refused.
 */
static const MlcReason *
require_role_setting(MlcScopeCheck *check, const char *cause)
{
	const MlcReason *why;

	if (is_automatic(check))
		return require_item(check, MLC_SCOPE_SET_ROLE, cause);
	if (OidIsValid(check->definer) || GetCurrentRoleId() == GetSessionUserId())
		return mlc_reason(MLC_WHY_ROLE_SETTING);
	why = require_item(check, MLC_SCOPE_ROLE, cause);
	if (why != NULL)
		return why;
	return require_item(check, MLC_SCOPE_LOGIN, cause);
}

/* The load computes the name of a setting, and so may read any. */
static const MlcReason *
require_any_setting(MlcScopeCheck *check)
{
	const char *cause = "It reads a setting whose name is known only when it runs";
	const MlcReason *why;
	List	   *names;

	/* A session that has set one more would compute the same key. */
	if (mlc_scope_find(*check->scope, MLC_SCOPE_NAMED))
	{
		if (!MLC_FAULT_SKIP("reader-unforeseen"))
			return mlc_reason(MLC_WHY_UNFORESEEN_NAME);
	}
	if (OidIsValid(check->definer) && !is_automatic(check))
		return require_role_setting(check, cause);

	if (check->learns)
		names = list_make1(pstrdup(MLC_SCOPE_ANY_SETTING));
	else
		names = mlc_scope_any_name(false);
	foreach_ptr(char, name, names)
	{
		why = require_item(check, name, cause);
		if (why != NULL)
			return why;
	}

	/* A setting that the scope claims may be read although it is not set. */
	foreach_ptr(MlcScopeItem, item, *check->scope)
	{
		why = require_item(check, item->name, cause);
		if (why != NULL)
			return why;
	}
	return NULL;
}

const MlcReason *
mlc_scope_check_setting(MlcScopeCheck *check, const char *name)
{
	const char *cause = "It reads a setting";

	if (name[0] == '\0')
		return require_any_setting(check);
	if (pg_strcasecmp(name, "role") == 0)
		return require_role_setting(check, cause);
	return require_item(check, name, cause);
}

List *
mlc_scope_check_learned(const MlcScopeCheck *check)
{
	return check->learned;
}

const MlcReason *
mlc_scope_check_role(MlcScopeCheck *check, bool login)
{
	if (login)
		return require_item(check, MLC_SCOPE_LOGIN, "It reads session_user");
	return require_item(check, MLC_SCOPE_ROLE, "It reads current_user");
}

/* Requires a setting only if the session, its client or its role has changed the default. */
static const MlcReason *
require_unless_default(MlcScopeCheck *check, const char *name, const char *default_value)
{
	if (strcmp(GetConfigOption(name, false, false), default_value) == 0)
		return NULL;
	if (mlc_guc_find(name)->source <= PGC_S_DATABASE)
		return NULL;
	return require_item(check, name, CAUSE_OWN_SETTING);
}

/* Two settings let a function succeed that fails for others. */
const MlcReason *
mlc_scope_check_plpgsql(MlcScopeCheck *check)
{
	const MlcReason *why;

	/* Such a key holds all settings of that language. */
	if (is_automatic(check) || check->learns)
		return NULL;
	why = require_unless_default(check, "plpgsql.check_asserts", "on");
	if (why != NULL)
		return why;
	return require_unless_default(check, "plpgsql.variable_conflict", "error");
}

const MlcReason *
mlc_scope_check_zone(MlcScopeCheck *check)
{
	/* Otherwise the key has the zone in which the recording began. */
	if (!check->learns && mlc_scope_find(*check->scope, "TimeZone") == NULL)
		return NULL;
	return require_item(check, "TimeZone", "Any statement may compute in the time zone");
}

void
mlc_scope_check_keep(MlcScopeCheck *check, const char *name)
{
	MemoryContext old = MemoryContextSwitchTo(check->context);

	check->needed = lappend(check->needed, mlc_scope_item(name, mlc_scope_setting(name)));
	MemoryContextSwitchTo(old);
}

/* Where each tenant has a schema, one name means another table for each. */
static const MlcReason *
require_path_for_relation(MlcScopeCheck *check, Oid relid)
{
	char	   *schema = get_namespace_name(get_rel_namespace(relid));
	char	   *role = caller_name(check);
	const char *cause = psprintf("Several schemas have a \"%s\"", get_rel_name(relid));

	if (mlc_scope_is_own("search_path"))
	{
		const MlcReason *why = require_item(check, "search_path", cause);

		if (why != NULL)
			return why;
	}
	if (schema == NULL || role == NULL)
		return NULL;

	/* The path may have "$user". */
	if (strcmp(schema, role) == 0)
		return require_item(check, MLC_SCOPE_ROLE, cause);
	return NULL;
}

const MlcReason *
mlc_scope_check_relation(MlcScopeCheck *check, Oid relid, bool row_security)
{
	/* The rows of a role that bypasses the policies are no less its own. */
	if (row_security)
	{
		MlcReasonCode code = check_item(check, MLC_SCOPE_ROLE);

		if (code != MLC_WHY_NONE)
			return mlc_reason(code, psprintf("Table \"%s\" has row security", get_rel_name(relid)),
							  MLC_SCOPE_ROLE);
	}
	if (!mlc_object_cache_has_namesake(RelationRelationId, relid))
		return NULL;

	/* The path has not chosen a relation that it does not show. */
	if (!RelationIsVisible(relid))
		return NULL;
	return require_path_for_relation(check, relid);
}

/* A plan does not show inlined functions, so any namesake in the path's schemas counts. */
static const MlcReason *
require_path_if_ambiguous(MlcScopeCheck *check)
{
	ListCell   *lc;

	if (!mlc_scope_is_own("search_path") || check_item(check, "search_path") == MLC_WHY_NONE)
		return NULL;
	foreach(lc, fetch_search_path(false))
	{
		Oid			schema = lfirst_oid(lc);
		const char *cause;

		if (schema == PG_CATALOG_NAMESPACE || isTempNamespace(schema))
			continue;
		if (!mlc_object_cache_has_namesake(NamespaceRelationId, schema))
			continue;
		cause = psprintf("Schema \"%s\" has a function or type whose name is not unique",
						 get_namespace_name(schema));
		return require_item(check, "search_path", cause);
	}
	return NULL;
}

const MlcReason *
mlc_scope_check_statement(MlcScopeCheck *check)
{
	const MlcReason *why = NULL;

	if (check->settings_changed)
		why = mlc_scope_check_again(check);

	/* The key of a load that learns holds all defined settings. */
	if (check->learns)
		return why;
	foreach_ptr(struct config_generic, setting, mlc_keyed_settings()->scoped)
	{
		if (why == NULL && mlc_keyed_is_own(setting))
			why = require_item(check, setting->name, CAUSE_OWN_SETTING);
	}
	if (why != NULL)
		return why;
	return require_path_if_ambiguous(check);
}

void
mlc_scope_check_note_change(MlcScopeCheck *check)
{
	check->settings_changed = true;
	if (!MLC_FAULT_SKIP("reader-epoch"))
		mlc_scope_check_epoch++;
}

const MlcReason *
mlc_scope_check_again(MlcScopeCheck *check)
{
	if (MLC_FAULT_SKIP("reader-settle"))
		return NULL;
	foreach_ptr(MlcScopeItem, item, check->needed)
	{
		if (!item_holds(check, item))
			return mlc_reason(MLC_WHY_SCOPE_CHANGED, item->name);
	}
	return NULL;
}
