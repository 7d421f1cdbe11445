/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/vary.c
 *	  The settings in the key of an entry, and the clock in the entry itself.
 *
 * What a load takes from settings is known only once it has run.  Its key then
 * leads to a list of that, as HTTP's Vary does, and the entry lies under a key
 * with the list and its values.  Loads of one statement may take other
 * branches, so the latest few lists are kept.
 *
 * A list is a sequence of strings that an empty one ends.  Each begins with a
 * letter for its kind.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/formats.h"
#include "base/list.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/depend/scope.h"
#include "queries/resultcache/store/key.h"
#include "queries/resultcache/store/vary.h"
#include "utils/guc_tables.h"
#include "utils/lsyscache.h"

#define MAX_LISTS 4

#define ITEM_NAME 'n'			/* the value of the setting with this name */
#define ITEM_EXISTS 'x'			/* whether a setting exists; a SET clause
								 * leaves it defined */
#define ITEM_EXPRESSIONS 'e'	/* see mlc_stable_text() */
#define ITEM_ALL 'a'			/* every setting */
#define ITEM_DATABASE 'd'		/* the database's name */
#define ITEM_PLPGSQL 'p'		/* see put_plpgsql() */

static void
put_item(StringInfo out, char kind, const char *string)
{
	appendStringInfoChar(out, kind);
	appendBinaryStringInfo(out, string, (int) strlen(string) + 1);
}

static void
put_value(StringInfo out, const char *value)
{
	if (value == NULL)
		put_item(out, '-', "");
	else
		put_item(out, '=', value);
}

/* Can the setting tell this session from another? */
static bool
can_differ(const struct config_generic *setting)
{
	if (setting->context == PGC_POSTMASTER)
		return false;

	/* A custom setting is empty if it was reset, and NULL if never set. */
	return setting->source != PGC_S_DEFAULT || (setting->flags & GUC_CUSTOM_PLACEHOLDER) != 0;
}

static void
put_all_settings(StringInfo out)
{
	int			count;
	struct config_generic **all = MLC_ALL_SETTINGS(&count);

	for (int i = 0; i < count; i++)
	{
		if (!can_differ(all[i]))
			continue;
		put_value(out, all[i]->name);
		put_value(out, mlc_scope_setting(all[i]->name));
	}
}

/* What decides how PL/pgSQL runs and what it says. */
static void
put_plpgsql(StringInfo out)
{
	mlc_keyed_put_plpgsql(out);
	put_value(out, GetConfigOption("log_min_messages", false, false));
	put_value(out, GetConfigOption("lc_messages", false, false));
}

/* Appends this session's value for an item of a list.  False if that cannot be computed. */
static bool
put_item_value(StringInfo out, char kind, const char *argument)
{
	switch (kind)
	{
		case ITEM_NAME:
			put_value(out, mlc_scope_setting(argument));
			return true;
		case ITEM_EXISTS:
			if (mlc_scope_setting(argument) != NULL)
				put_value(out, "");
			else
				put_value(out, NULL);
			return true;
		case ITEM_PLPGSQL:
			put_plpgsql(out);
			return true;
		case ITEM_ALL:
			put_all_settings(out);
			return true;
		case ITEM_DATABASE:
			put_value(out, get_database_name(MyDatabaseId));
			return true;
		default:
			Assert(kind == ITEM_EXPRESSIONS);
			return mlc_stable_compute(argument, out);
	}
}

const char *
mlc_vary_next_list(const char *list)
{
	while (*list)
		list += strlen(list) + 1;
	return list + 1;
}

bool
mlc_vary_key(MlcHash128 *key, const char *list)
{
	StringInfoData values;

	Assert(*list != '\0');
	initStringInfo(&values);
	appendBinaryStringInfo(&values, list, (int) (mlc_vary_next_list(list) - list));
	for (const char *item = list; *item; item += strlen(item) + 1)
	{
		if (MLC_FAULT_SKIP("results-key-vary"))
			break;
		if (!put_item_value(&values, item[0], item + 1))
			return false;
	}
	*key = mlc_key_vary(*key, values.data, values.len);
	pfree(values.data);
	return true;
}

/* Turns a list back into what make_list() has made it of, in the current context. */
static void
read_list(MlcObservations *observed, const char *list)
{
	for (const char *item = list; *item; item += strlen(item) + 1)
	{
		switch (*item)
		{
			case ITEM_NAME:
				mlc_stable_add_setting(&observed->values, item + 1);
				break;
			case ITEM_EXISTS:
				observed->overridden = lappend(observed->overridden, pstrdup(item + 1));
				break;
			case ITEM_PLPGSQL:
				observed->runs_plpgsql = true;
				break;
			case ITEM_ALL:
				observed->values.any_name = true;
				break;
			case ITEM_DATABASE:
				observed->sees_database = true;
				break;
			default:
				Assert(*item == ITEM_EXPRESSIONS && observed->values.settings == NIL);
				observed->values.settings = stringToNode(item + 1);
		}
	}
}

List *
mlc_vary_names(const char *list)
{
	MlcObservations observed = {.values.context = CurrentMemoryContext};
	MlcStableExprs whole;

	read_list(&observed, list);
	if (observed.values.any_name)
	{
		int			count;
		struct config_generic **all = MLC_ALL_SETTINGS(&count);

		for (int i = 0; i < count; i++)
			if (can_differ(all[i]))
				mlc_stable_add_setting(&observed.values, all[i]->name);
	}
	whole = mlc_stable_whole_settings(&observed.values);
	return mlc_stable_setting_names(&whole);
}

void
mlc_vary_inherit_list(MlcRecording *recording, const char *list)
{
	MemoryContext old = MemoryContextSwitchTo(recording->context);

	read_list(recording->observed, list);
	MemoryContextSwitchTo(old);
}

void
mlc_vary_add_lists(MlcVary *vary, const char *earlier)
{
	int			own = vary->list.len;
	int			count = 1;

	Assert(own > 0);
	if (earlier == NULL)
		earlier = "";
	for (const char *list = earlier; *list && count < MAX_LISTS; list = mlc_vary_next_list(list))
	{
		int			len = (int) (mlc_vary_next_list(list) - list);

		if (len == own && memcmp(list, vary->list.data, len) == 0)
			continue;
		appendBinaryStringInfo(&vary->list, list, len);
		count++;
	}
	appendStringInfoChar(&vary->list, '\0');
}

/* ---- the clock: a hash of the results, and then the expressions ---- */

static bool
hash_clock(const char *expressions, MlcHash128 *hash)
{
	const MlcHash128 none = {0};
	StringInfoData results;

	initStringInfo(&results);
	if (!mlc_stable_compute(expressions, &results))
		return false;
	*hash = mlc_key_vary(none, results.data, results.len);
	return true;
}

bool
mlc_vary_clock_holds(const char *clock)
{
	MlcHash128	hash;
	bool		is_computed = hash_clock(clock + sizeof(hash), &hash);

	if (MLC_FAULT_SKIP("results-clock"))
		return true;
	return is_computed && memcmp(clock, &hash, sizeof(hash)) == 0;
}

void
mlc_vary_inherit_clock(MlcRecording *recording, const char *clock)
{
	MemoryContext old = MemoryContextSwitchTo(recording->context);

	Assert(recording->observed->values.clocks == NIL);
	recording->observed->values.clocks = stringToNode(clock + sizeof(MlcHash128));
	MemoryContextSwitchTo(old);
}

static bool
put_clock(StringInfo out, List *clocks)
{
	const char *expressions = mlc_stable_text(clocks);
	MlcHash128	hash;

	if (!hash_clock(expressions, &hash))
		return false;
	appendBinaryStringInfo(out, (const char *) &hash, sizeof(hash));
	appendBinaryStringInfo(out, expressions, (int) strlen(expressions) + 1);
	return true;
}

/* ---- a load ---- */

static bool
varies_by_all_settings(const MlcStableExprs *values)
{
	if (MLC_FAULT_SKIP("observe-any-name"))
		return false;
	return values->any_name;
}

static bool
varies_by_plpgsql(const MlcObservations *observed)
{
	if (MLC_FAULT_SKIP("observe-plpgsql-settings"))
		return false;
	return observed->runs_plpgsql;
}

/* A list that is inherited again and again must not grow. */
static void
put_item_once(StringInfo list, char kind, const char *name)
{
	for (const char *item = list->data; *item; item += strlen(item) + 1)
	{
		if (*item == kind && strcmp(item + 1, name) == 0)
			return;
	}
	put_item(list, kind, name);
}

/* Builds vary->list and extends vary->key by it.  False if the key cannot be computed. */
static bool
make_list(MlcVary *vary, const MlcRecording *recording, MlcStableExprs *values)
{
	resetStringInfo(&vary->list);

	/* This also sets values->any_name, if a name cannot be computed. */
	foreach_ptr(char, name, mlc_stable_setting_names(values))
		put_item_once(&vary->list, ITEM_NAME, name);
	foreach_ptr(char, name, recording->observed->overridden)
	{
		if (strchr(name, GUC_QUALIFIER_SEPARATOR))
			put_item_once(&vary->list, ITEM_EXISTS, name);
	}
	if (varies_by_all_settings(values))
		put_item(&vary->list, ITEM_ALL, "");
	if (recording->observed->sees_database)
		put_item(&vary->list, ITEM_DATABASE, "");
	if (values->settings != NIL)
		put_item(&vary->list, ITEM_EXPRESSIONS, mlc_stable_text(values->settings));
	if (varies_by_plpgsql(recording->observed))
		put_item(&vary->list, ITEM_PLPGSQL, "");
	if (vary->list.len == 0)
		return true;
	appendStringInfoChar(&vary->list, '\0');
	return mlc_vary_key(&vary->key, vary->list.data);
}

/* Has the SET clause of a function changed a format, or one of these settings? */
static bool
overrides(const MlcObservations *observed, List *names)
{
	if (MLC_FAULT_SKIP("observe-own-settings"))
		return false;
	foreach_ptr(char, overridden, observed->overridden)
	{
		if (mlc_formats_find(overridden))
			return true;
		foreach_ptr(char, name, names)
		{
			if (pg_strcasecmp(name, overridden) == 0)
				return true;
		}
	}
	return false;
}

const MlcReason *
mlc_vary_of_load(MlcVary *vary, const MlcRecording *recording, MlcHash128 key)
{
	MlcStableExprs *values = &recording->observed->values;
	MlcStableExprs whole = mlc_stable_whole_settings(values);
	bool		needs_whole_settings;

	Assert(recording == mlc_recording && recording->refusal == NULL);
	initStringInfo(&vary->list);
	initStringInfo(&vary->clock);
	vary->key = key;
	vary->names = mlc_stable_setting_names(&whole);

	/*
	 * Key by expressions over settings if possible, and else by the whole
	 * settings.  A reader computes the expressions outside all functions,
	 * where no SET clause holds, and an error there is a miss.
	 */
	needs_whole_settings = overrides(recording->observed, vary->names) ||
		recording->has_ttl || whole.any_name;
	if (needs_whole_settings || !make_list(vary, recording, values))
	{
		values = &whole;
		(void) make_list(vary, recording, values);
	}

	if (values->clocks == NIL && values->passed == NIL)
		return NULL;
	if (recording->has_ttl)
		return NULL;
	if (overrides(recording->observed, NIL))
		return mlc_reason(MLC_WHY_CLOCK_AND_ZONE);
	if (values->clocks != NIL && !put_clock(&vary->clock, values->clocks))
		return mlc_reason(MLC_WHY_CLOCK_ERROR);
	return NULL;
}
