/*-------------------------------------------------------------------------
 *
 * record/scope.c
 *	  The role and the settings that the key of an entry tells apart.
 *
 * Whoever makes a key declares its scope.  record/reader.c then refuses a load
 * that depended on anything else about its session.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "miscadmin.h"
#include "record/scope.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"

MlcScopeItem *
mlc_scope_item(const char *name, const char *value)
{
	MlcScopeItem *item = palloc(sizeof(MlcScopeItem));

	item->name = pstrdup(name);
	item->value = value ? pstrdup(value) : NULL;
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

	if ((GetConfigOptionFlags(name, true) & GUC_SUPERUSER_ONLY) == 0)
		return GetConfigOptionByName(name, NULL, true);
	value = GetConfigOption(name, true, false);
	return value ? pstrdup(value) : NULL;
}

/* Built-in settings stay where they are, so each is searched among all only once. */
static const struct config_generic *
find_built_in(const char *name)
{
	static List *found = NIL;
	struct config_generic **all;
	MemoryContext old;
	int			count;

	foreach_ptr(struct config_generic, setting, found)
	{
		if (strcmp(setting->name, name) == 0)
			return setting;
	}
	all = MLC_ALL_SETTINGS(&count);
	for (int i = 0; i < count; i++)
	{
		if (strcmp(all[i]->name, name) != 0)
			continue;
		old = MemoryContextSwitchTo(TopMemoryContext);
		found = lappend(found, all[i]);
		MemoryContextSwitchTo(old);
		return all[i];
	}
	elog(ERROR, "there is no built-in setting \"%s\"", name);
	return NULL;
}

bool
mlc_scope_is_own(const char *name)
{
	const struct config_generic *setting = find_built_in(name);

	return setting->source > PGC_S_DATABASE && !(setting->stack && setting->stack->state == GUC_SAVE);
}

/* Of a group of settings, those whose values come from a source above this. */
static List *
expand(const char *name, GucSource source)
{
	size_t		len = strlen(name);
	List	   *names = NIL;
	struct config_generic **all;
	int			count;

	if (len > 0 && name[len - 1] != '.')
		return list_make1(pstrdup(name));
	all = MLC_ALL_SETTINGS(&count);
	for (int i = 0; i < count; i++)
	{
		const char *other = all[i]->name;

		if (strchr(other, '.') && pg_strncasecmp(other, name, len) == 0 &&
			pg_strncasecmp(other, "mlcache.", strlen("mlcache.")) != 0 && all[i]->source > source)
			names = lappend(names, pstrdup(other));
	}
	return names;
}

/* What the server or the database sets is the same for all sessions, so no application need list it. */
List *
mlc_scope_expand(const char *name)
{
	return expand(name, PGC_S_DATABASE);
}

/* An automatic scope takes those too, since they may be changed. */
static List *
add_settings(List *scope, const char *pattern)
{
	foreach_ptr(char, name, expand(pattern, PGC_S_DEFAULT))
	{
		/* A session spells a custom setting as it was first set there. */
		for (char *c = name; *c; c++)
			*c = (char) pg_ascii_tolower((unsigned char) *c);
		if (mlc_scope_find(scope, name) == NULL)
			scope = lappend(scope, mlc_scope_item(name, mlc_scope_setting(name)));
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
	List	   *scope = list_make2(mlc_scope_item(MLC_SCOPE_ROLE, GetUserNameFromId(GetUserId(), false)),
								   mlc_scope_item(MLC_SCOPE_LOGIN, GetUserNameFromId(GetSessionUserId(), false)));

	/* The policies of a table that is not known may read any setting. */
	bool		all = (uses->sees & MLC_SEES_ANY_TABLE) != 0;

	scope = add_settings(scope, "search_path");
	foreach_ptr(char, name, uses->scope)
	{
		all |= name[0] == '\0';
		scope = add_settings(scope, name);
	}
	if (all)
		scope = add_settings(scope, "");
	scope = lappend(scope, mlc_scope_item(all ? MLC_SCOPE_ALL : MLC_SCOPE_NAMED, NULL));
	list_sort(scope, compare_names);
	return scope;
}
