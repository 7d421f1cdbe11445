/*-------------------------------------------------------------------------
 *
 * queries/report/state.c
 *	  The roles and settings of a session, as its client is told them.
 *
 * The values are compared after every statement, so it does not matter how one was set.
 * Only the list of settings is kept, since PostgreSQL 16 and later sort it at each call.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/compat.h"
#include "base/list.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/glob.h"
#include "queries/read/digest.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/scope.h"
#include "queries/report/state.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define DIGEST_BYTES 12

uint64		mlc_state_serial = 0;

static List *settings = NIL;	/* those in which sessions can differ */
static bool may_grow = false;

void
mlc_state_may_grow(void)
{
	may_grow = true;
}

void
mlc_state_idle(void)
{
	may_grow = false;
}

void
mlc_state_escape(StringInfo out, const char *text)
{
	for (; *text; text++)
	{
		if (*text <= ' ' || *text > '~' || strchr("%;:=+", *text))
			appendStringInfo(out, "%%%02x", (unsigned char) *text);
		else
			appendStringInfoChar(out, *text);
	}
}

/* A library frees the custom settings that it defines, so the list must not outlive a load. */
static void
list_settings(void)
{
	static uint64 libraries = 0;
	static TimestampTz reloaded = 0;
	uint64		serial = mlc_keyed_settings()->serial;
	struct config_generic **all;
	MemoryContext old;
	int			count;

	if (!may_grow && libraries == serial && reloaded == PgReloadTime)
		return;
	all = MLC_ALL_SETTINGS(&count);
	old = MemoryContextSwitchTo(TopMemoryContext);
	list_free(settings);
	settings = NIL;
	libraries = 0;
	for (int i = 0; i < count; i++)
		if (all[i]->context >= PGC_SU_BACKEND)
			settings = lappend(settings, all[i]);
	MemoryContextSwitchTo(old);
	libraries = serial;
	reloaded = PgReloadTime;
}

/* A custom setting that was reset is empty, which differs from one that was never set. */
static bool
is_set(const struct config_generic *setting)
{
	return setting->source != PGC_S_DEFAULT || (setting->flags & GUC_CUSTOM_PLACEHOLDER);
}

/* A function may declare these, and then set them itself. */
static bool
is_base(const char *name)
{
	return pg_strcasecmp(name, "search_path") == 0 || pg_strcasecmp(name, "timezone") == 0;
}

/* The setting of a library looks like a custom one until that is loaded, so it is an item too. */
static bool
is_in_id(const struct config_generic *setting)
{
	return strchr(setting->name, '.') ? (setting->flags & GUC_SUPERUSER_ONLY) != 0 : !is_base(setting->name);
}

const char *
mlc_state_item_of(const char *setting)
{
	const MlcKeyedSettings *defined = mlc_keyed_settings();
	StringInfoData name;

	/* A digest would let the client try out values that it may not read. */
	if (GetConfigOptionFlags(setting, true) & GUC_SUPERUSER_ONLY)
		return NULL;
	for (int i = 0; i < defined->count; i++)
		if (pg_strcasecmp(defined->all[i]->name, setting) == 0 && is_in_id(defined->all[i]))
			return MLC_STATE_ID;
	initStringInfo(&name);
	mlc_state_escape(&name, setting);
	for (char *c = name.data; *c; c++)
		*c = (char) pg_ascii_tolower((unsigned char) *c);
	if (strchr(name.data, '.') == NULL && mlc_glob_match_any("transaction_* seed", name.data))
		return NULL;
	return strcmp(name.data, "mlcache.report") == 0 ? NULL : name.data;
}

/* Empties parts. */
static MlcScopeItem *
digest_item(const char *name, StringInfo parts)
{
	uint8		digest[MLC_DIGEST_BYTES];
	char		hex[2 * DIGEST_BYTES + 1] = {0};

	mlc_digest_finish(parts, digest);
	resetStringInfo(parts);
	(void) hex_encode((const char *) digest, DIGEST_BYTES, hex);
	return mlc_scope_item(name, hex);
}

/* What the configuration says of a built-in setting is the same for all sessions. */
static bool
is_item(const struct config_generic *setting)
{
	/*
	 * PgBouncer sets it before each transaction of asyncpg, whose pool then
	 * resets it.
	 */
	if (strcmp(setting->name, "client_encoding") == 0)
		return pg_get_client_encoding() != GetDatabaseEncoding();
	if (!is_set(setting))
		return is_base(setting->name);
	if (strncmp(setting->name, "mlcache.", strlen("mlcache.")) != 0 && strchr(setting->name, '.'))
		return true;
	return is_base(setting->name) || (setting->source >= PGC_S_GLOBAL &&
									  strcmp(setting->name, MLC_SCOPE_ROLE) != 0 && strcmp(setting->name, MLC_SCOPE_LOGIN) != 0);
}

static List *
make_items(void)
{
	const MlcKeyedSettings *defined = mlc_keyed_settings();
	char	   *database = psprintf("%llx-%x", (unsigned long long) GetSystemIdentifier(), MyDatabaseId);
	StringInfoData parts;
	List	   *items;

	initStringInfo(&parts);
	mlc_digest_put_text(&parts, database);
	for (int i = 0; i < defined->count; i++)
	{
		const struct config_generic *setting = defined->all[i];
		bool		of_library = strchr(setting->name, '.') != NULL;

		if (!is_in_id(setting) || (of_library && !is_set(setting)))
			continue;
		if (of_library)
			mlc_digest_put_text(&parts, setting->name);
		mlc_digest_put_setting(&parts, setting);
	}
	mlc_keyed_put_plpgsql(&parts);
	items = list_make4(digest_item(MLC_STATE_ID, &parts), mlc_scope_item("database", database),
					   mlc_scope_item(MLC_SCOPE_ROLE, psprintf("%u", GetOuterUserId())),
					   mlc_scope_item(MLC_SCOPE_LOGIN, psprintf("%u", GetSessionUserId())));
	foreach_ptr(struct config_generic, setting, settings)
	{
		const char *name = is_item(setting) ? mlc_state_item_of(setting->name) : NULL;

		if (name == NULL || strcmp(name, MLC_STATE_ID) == 0)
			continue;
		mlc_digest_put_setting(&parts, setting);
		items = lappend(items, digest_item(name, &parts));
	}
	return items;
}

List *
mlc_state_items(void)
{
	static MemoryContext context = NULL;
	static StringInfoData known;
	static List *items = NIL;
	uint64		who[] = {GetOuterUserId(), GetSessionUserId(), mlc_keyed_settings()->serial};
	StringInfoData values;
	MemoryContext old;

	list_settings();
	initStringInfo(&values);
	mlc_digest_put(&values, who, sizeof(who));
	foreach_ptr(struct config_generic, setting, settings)
	{
		if (is_set(setting))
		{
			uintptr_t	which[] = {(uintptr_t) setting, setting->source >= PGC_S_GLOBAL};

			mlc_digest_put(&values, which, sizeof(which));
			mlc_digest_put_setting(&values, setting);
		}
	}
	if (items == NIL || known.len != values.len || memcmp(known.data, values.data, values.len) != 0)
	{
		if (context == NULL)
			context = AllocSetContextCreate(TopMemoryContext, "mlcache state", ALLOCSET_DEFAULT_SIZES);
		items = NIL;
		MemoryContextReset(context);
		old = MemoryContextSwitchTo(context);
		initStringInfo(&known);
		appendBinaryStringInfo(&known, values.data, values.len);
		items = make_items();
		MemoryContextSwitchTo(old);
		mlc_state_serial++;
	}
	pfree(values.data);
	return items;
}
