/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/scope.c
 *	  The role and the settings that the key of an entry tells apart.
 *
 * Whoever makes a key declares its scope.  queries/recording/depend/scope_check.c then refuses a load
 * that depended on anything else about its session.
 *
 * An application lists the items of its scope itself.  An automatic scope is one that we derive
 * from what a query uses.
 *
 * Locks: none of ours.  Must not: put a value into a reason, since the value may be a secret.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/guc.h"
#include "base/list.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/scope.h"
#include "utils/builtins.h"

MlcScopeItem *
mlc_scope_item(const char *name, const char *value)
{
	MlcScopeItem *item = palloc(sizeof(MlcScopeItem));

	item->name = pstrdup(name);
	item->value = NULL;
	if (value != NULL)
		item->value = pstrdup(value);
	return item;
}

const MlcScopeItem *
mlc_scope_find(List *scope, const char *name)
{
	foreach_ptr(MlcScopeItem, item, scope)
	{
		if (pg_strcasecmp(item->name, name) == 0)
			return item;
	}
	return NULL;
}

char *
mlc_scope_setting(const char *name)
{
	const char *value;

	if (strcmp(name, MLC_SCOPE_SET_ROLE) == 0)
		name = "role";
	if ((GetConfigOptionFlags(name, true) & GUC_SUPERUSER_ONLY) == 0)
		return GetConfigOptionByName(name, NULL, true);

	/* GetConfigOptionByName() would demand a privilege. */
	value = GetConfigOption(name, true, false);
	if (value == NULL)
		return NULL;
	return pstrdup(value);
}

bool
mlc_scope_item_has_value(const MlcScopeItem *item, const char *value)
{
	if (value == NULL)
		value = "";
	if (item->value == NULL)
		return value[0] == '\0';
	return strcmp(value, item->value) == 0;
}

/* All items count: even a setting that no plan reads may change a result, as DateStyle does. */
const MlcReason *
mlc_scope_mismatch(List *scope)
{
	foreach_ptr(MlcScopeItem, item, scope)
	{
		const char *value;

		if (pg_strcasecmp(item->name, MLC_SCOPE_ROLE) == 0)
			value = GetUserNameFromId(GetUserId(), true);
		else
			value = mlc_scope_setting(item->name);
		if (!mlc_scope_item_has_value(item, value))
			return mlc_reason(MLC_WHY_SCOPE_AT_END, item->name);
	}
	return NULL;
}

bool
mlc_scope_is_own(const char *name)
{
	const MlcKeyedSettings *settings = mlc_keyed_settings();

	for (int i = 0; i < settings->count; i++)
		if (strcmp(settings->all[i]->name, name) == 0)
			return mlc_keyed_is_own(settings->all[i]);
	elog(ERROR, "there is no built-in setting \"%s\"", name);
	return false;
}

/* Servers and drivers differ in whether they call it UTC or Etc/UTC. */
static const char *
zone_name(const char *zone)
{
	return strcmp(zone, "Etc/UTC") == 0 ? "UTC" : zone;
}

bool
mlc_scope_has_default(const char *format)
{
	const char *value = mlc_scope_setting(format);

	if (strcmp(format, "TimeZone") == 0)
		return mlc_guc_find(format)->reset_source <= PGC_S_DATABASE &&
			strcmp(zone_name(GetConfigOptionResetString(format)), zone_name(value)) == 0;

	/* Every positive number means the shortest exact text. */
	if (strcmp(format, "extra_float_digits") == 0)
		return pg_strtoint32(value) > 0;
	return strcmp(value, "ISO, MDY") == 0 || mlc_glob_match_any("postgres hex on", value);
}

/* Does the setting belong into the result of mlc_scope_any_name()? */
static bool
computed_name_may_mean(const struct config_generic *setting, bool automatic)
{
	const char *name = setting->name;

	if (pg_strncasecmp(name, "mlcache.", strlen("mlcache.")) == 0)
		return false;

	/* No session can have a value of its own. */
	if (setting->context < PGC_SU_BACKEND)
		return false;

	/* The session, its client or its role has set the value. */
	if (setting->source > PGC_S_DATABASE && setting->source != PGC_S_OVERRIDE)
		return automatic || !mlc_keyed_is_unscoped(name);

	/*
	 * A custom setting that was reset is empty, and one that was never set is
	 * NULL.
	 */
	return automatic && (setting->flags & GUC_CUSTOM_PLACEHOLDER);
}

List *
mlc_scope_any_name(bool automatic)
{
	List	   *names = NIL;
	int			count;
	struct config_generic **all;

	if (automatic)
		names = list_make1(pstrdup(MLC_SCOPE_SET_ROLE));
	all = MLC_ALL_SETTINGS(&count);
	for (int i = 0; i < count; i++)
		if (computed_name_may_mean(all[i], automatic))
			names = lappend(names, pstrdup(all[i]->name));
	return names;
}

/* Appends a setting with its present value, unless the scope has the setting already. */
static List *
add_setting(List *scope, const char *name)
{
	MlcScopeItem *item;

	if (pg_strcasecmp(name, "role") == 0)
		name = MLC_SCOPE_SET_ROLE;
	if (mlc_scope_find(scope, name) != NULL)
		return scope;
	item = mlc_scope_item(name, mlc_scope_setting(name));

	/* A session spells a custom setting as it was first set there. */
	for (char *c = item->name; *c; c++)
		*c = (char) pg_ascii_tolower((unsigned char) *c);
	return lappend(scope, item);
}

List *
mlc_scope_add_defined(List *scope)
{
	const MlcUses nothing = {0};

	if (scope == NIL)
		scope = mlc_scope_of_uses(&nothing);
	foreach_ptr(struct config_generic, setting, mlc_keyed_settings()->scoped)
	{
		if (mlc_keyed_is_own(setting))
			scope = add_setting(scope, setting->name);
	}
	return scope;
}

static int
compare_names(const ListCell *a, const ListCell *b)
{
	return strcmp(((MlcScopeItem *) lfirst(a))->name, ((MlcScopeItem *) lfirst(b))->name);
}

List *
mlc_scope_of_uses(const MlcUses *uses)
{
	const char *role = GetUserNameFromId(GetUserId(), false);
	const char *login = GetUserNameFromId(GetSessionUserId(), false);
	List	   *scope = list_make2(mlc_scope_item(MLC_SCOPE_ROLE, role),
								   mlc_scope_item(MLC_SCOPE_LOGIN, login));

	/* The policies of a table that is not known may read any setting. */
	bool		all = (uses->sees & MLC_SEES_ANY_TABLE) != 0;

	scope = add_setting(scope, "search_path");
	foreach_ptr(char, name, uses->scope)
	{
		if (name[0] == '\0')
			all = true;
		else
			scope = add_setting(scope, name);
	}
	if (all)
	{
		foreach_ptr(char, name, mlc_scope_any_name(true))
			scope = add_setting(scope, name);
		scope = lappend(scope, mlc_scope_item(MLC_SCOPE_ALL, NULL));
	}
	else
		scope = lappend(scope, mlc_scope_item(MLC_SCOPE_NAMED, NULL));
	list_sort(scope, compare_names);
	return scope;
}
