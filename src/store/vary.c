/*-------------------------------------------------------------------------
 *
 * store/vary.c
 *	  The settings in the key of an entry, and the clock in the entry itself.
 *
 * What a load takes from settings is known only once it has run.  Its key then leads to a list of
 * that, as HTTP's Vary does, and the entry lies under a key with the list and its values.  Loads of
 * one statement may take other branches, so the latest few lists are kept.
 *
 * A list is a row of strings that an empty one ends.  Each begins with a letter for its kind.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/formats.h"
#include "base/list.h"
#include "commands/dbcommands.h"
#include "depend/keyed_settings.h"
#include "depend/observations.h"
#include "depend/scope.h"
#include "miscadmin.h"
#include "store/key.h"
#include "store/vary.h"
#include "utils/guc_tables.h"
#include "utils/lsyscache.h"

#define MAX_LISTS 4

#define ITEM_NAME 'n'			/* of a setting */
#define ITEM_EXISTS 'x'			/* whether a setting does; a SET clause leaves
								 * it defined */
#define ITEM_EXPRESSIONS 'e'	/* see mlc_stable_text() */
#define ITEM_ALL 'a'			/* every setting */
#define ITEM_DATABASE 'd'		/* its name */
#define ITEM_PLPGSQL 'p'

static void
put_item(StringInfo out, char kind, const char *string)
{
	appendStringInfoChar(out, kind);
	appendBinaryStringInfo(out, string, (int) strlen(string) + 1);
}

static void
put_value(StringInfo out, const char *value)
{
	put_item(out, value ? '=' : '-', value ? value : "");
}

/* A custom setting that was reset is empty, and one that was never set is NULL. */
static bool
can_differ(const struct config_generic *setting)
{
	return (setting->source != PGC_S_DEFAULT || (setting->flags & GUC_CUSTOM_PLACEHOLDER)) && setting->context != PGC_POSTMASTER;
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
	for (const char *item = list; *item && !MLC_FAULT_SKIP("results-key-vary"); item += strlen(item) + 1)
	{
		if (*item == ITEM_NAME)
			put_value(&values, mlc_scope_setting(item + 1));
		else if (*item == ITEM_EXISTS)
			put_value(&values, mlc_scope_setting(item + 1) ? "" : NULL);
		else if (*item == ITEM_PLPGSQL)
			put_plpgsql(&values);
		else if (*item == ITEM_ALL)
			put_all_settings(&values);
		else if (*item == ITEM_DATABASE)
			put_value(&values, get_database_name(MyDatabaseId));
		else if (!mlc_stable_compute(item + 1, &values))
			return false;
	}
	*key = mlc_key_vary(*key, values.data, values.len);
	pfree(values.data);
	return true;
}

List *
mlc_vary_names(const char *list)
{
	MlcStableExprs values = {.context = CurrentMemoryContext};
	struct config_generic **all = NULL;
	int			count = 0;

	for (const char *item = list; *item; item += strlen(item) + 1)
	{
		if (*item == ITEM_NAME)
			mlc_stable_add_name(&values, item + 1);
		else if (*item == ITEM_EXPRESSIONS)
			values.settings = stringToNode(item + 1);
		else if (*item == ITEM_ALL)
			all = MLC_ALL_SETTINGS(&count);
	}
	for (int i = 0; all && i < count; i++)
		if (can_differ(all[i]))
			mlc_stable_add_name(&values, all[i]->name);
	values = mlc_stable_whole(&values);
	return mlc_stable_names(&values);
}

void
mlc_vary_add_lists(MlcVary *vary, const char *earlier)
{
	int			own = vary->list.len;
	int			count = 1;

	Assert(own > 0);
	for (const char *list = earlier; list && *list && count < MAX_LISTS; list = mlc_vary_next_list(list))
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

	return (hash_clock(clock + sizeof(hash), &hash) && memcmp(clock, &hash, sizeof(hash)) == 0) || MLC_FAULT_SKIP("results-clock");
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

/* False if the key cannot be computed. */
static bool
make_list(MlcVary *vary, const MlcRecording *recording, MlcStableExprs *values)
{
	resetStringInfo(&vary->list);
	foreach_ptr(char, name, mlc_stable_names(values))
		put_item(&vary->list, ITEM_NAME, name);
	foreach_ptr(char, name, recording->observed->overridden)
	{
		if (strchr(name, GUC_QUALIFIER_SEPARATOR))
			put_item(&vary->list, ITEM_EXISTS, name);
	}
	if (values->any_name && !MLC_FAULT_SKIP("observe-any-name"))
		put_item(&vary->list, ITEM_ALL, "");
	if (recording->observed->sees_database)
		put_item(&vary->list, ITEM_DATABASE, "");
	if (values->settings != NIL)
		put_item(&vary->list, ITEM_EXPRESSIONS, mlc_stable_text(values->settings));
	if (recording->observed->runs_plpgsql && !MLC_FAULT_SKIP("observe-plpgsql-settings"))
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
	foreach_ptr(char, overridden, MLC_FAULT_SKIP("observe-own-settings") ? NIL : observed->overridden)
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
	MlcStableExprs whole = mlc_stable_whole(values);

	Assert(recording == mlc_recording && recording->refusal == NULL);
	initStringInfo(&vary->list);
	initStringInfo(&vary->clock);
	vary->key = key;
	vary->names = mlc_stable_names(&whole);

	/* A reader computes outside all functions, and an error there is a miss. */
	if (overrides(recording->observed, vary->names) || recording->has_ttl || whole.any_name || !make_list(vary, recording, values))
		(void) make_list(vary, recording, values = &whole);
	if ((values->clocks == NIL && values->passed == NIL) || recording->has_ttl)
		return NULL;
	if (overrides(recording->observed, NIL))
		return mlc_reason(MLC_WHY_CLOCK_AND_ZONE);
	return values->clocks == NIL || put_clock(&vary->clock, values->clocks) ? NULL : mlc_reason(MLC_WHY_CLOCK_ERROR);
}
