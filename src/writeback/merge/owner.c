/*-------------------------------------------------------------------------
 *
 * writeback/merge/owner.c
 *	  The settings under which a table's owner would write to it.
 *
 * They are those of the server, overridden by ALTER DATABASE and ALTER ROLE.  A process
 * cannot tell the server's value of a setting that its own role, database or client
 * has overridden, so the launcher keeps all of them in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_type.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/owner.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc_tables.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/timestamp.h"
#include "utils/varlena.h"

typedef struct OwnerSetting
{
	const char *name;
	const char *value;			/* NULL: as after RESET */
} OwnerSetting;

/* Beginnings of the names of settings that belong to the process, not to the write. */
static const char *const left_alone[] = {
	"application_name", "client_", "deadlock_timeout", "default_transaction_", "exit_on_error", "idle_", "jit",
	"lock_timeout", "log_lock_waits", "mlcache.", "role", "session_authorization", "statement_timeout",
	"transaction_", "zero_damaged_pages",
};

static bool
is_left_alone(const char *name)
{
	for (size_t i = 0; i < lengthof(left_alone); i++)
		if (pg_strncasecmp(name, left_alone[i], strlen(left_alone[i])) == 0 &&
			(strchr(name, '.') == NULL) == (strchr(left_alone[i], '.') == NULL))
			return true;
	return false;
}

/* What the planner is told does not change what is written. */
static bool
affects_writes(const struct config_generic *setting)
{
	return (setting->context == PGC_USERSET || setting->context == PGC_SUSET) &&
		(setting->flags & GUC_NO_RESET_ALL) == 0 && setting->group != QUERY_TUNING_METHOD &&
		setting->group != QUERY_TUNING_OTHER && !is_left_alone(setting->name);
}

static const char *
present_value(const char *name)
{
	const char *value = GetConfigOption(name, true, false);

	return value ? value : "";
}

void
mlc_owner_share_defaults(void)
{
	static TimestampTz shared_for = -1;
	struct config_generic **all;
	StringInfoData text;
	int			n;

	if (shared_for == PgReloadTime)
		return;
	all = MLC_ALL_SETTINGS(&n);
	initStringInfo(&text);
	for (int i = 0; i < n; i++)
	{
		const char *value = present_value(all[i]->name);

		if (affects_writes(all[i]) && text.len + strlen(all[i]->name) + strlen(value) + 3 <= MLC_FLUSH_DEFAULTS)
			appendStringInfo(&text, "%s%c%s%c", all[i]->name, '\0', value, '\0');
	}
	mlc_flush_set_defaults(text.data, text.len + 1);
	shared_for = PgReloadTime;
}

static const char *
default_of(const char *defaults, const struct config_generic *setting)
{
	while (*defaults)
	{
		const char *value = defaults + strlen(defaults) + 1;

		if (strcmp(defaults, setting->name) == 0)
			return value;
		defaults = value + strlen(value) + 1;
	}
	return (setting->flags & GUC_CUSTOM_PLACEHOLDER) ? "" : NULL;
}

static List *
add_setting(List *settings, const char *name, const char *value)
{
	OwnerSetting *setting = palloc(sizeof(OwnerSetting));

	setting->name = pstrdup(name);
	setting->value = value;
	return lappend(settings, setting);
}

/* Adds one row of pg_db_role_setting. */
static List *
add_stored(List *settings, Relation catalog, Oid dbid, Oid role)
{
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		isnull = true;
	Datum		array = 0;
	Datum	   *items = NULL;
	int			n = 0;

	ScanKeyInit(&keys[0], Anum_pg_db_role_setting_setdatabase, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(dbid));
	ScanKeyInit(&keys[1], Anum_pg_db_role_setting_setrole, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(role));
	scan = systable_beginscan(catalog, DbRoleSettingDatidRolidIndexId, true, NULL, lengthof(keys), keys);
	if (HeapTupleIsValid(tuple = systable_getnext(scan)))
		array = heap_getattr(tuple, Anum_pg_db_role_setting_setconfig, RelationGetDescr(catalog), &isnull);
	if (!isnull)
		deconstruct_array(DatumGetArrayTypeP(array), TEXTOID, -1, false, TYPALIGN_INT, &items, NULL, &n);
	for (int i = 0; i < n; i++)
	{
		char	   *name = TextDatumGetCString(items[i]);
		char	   *equals = strchr(name, '=');

		if (equals == NULL)
			continue;
		*equals = '\0';
		if (!is_left_alone(name))
			settings = add_setting(settings, name, equals + 1);
	}
	systable_endscan(scan);
	return settings;
}

/* Undoes all that this process has set, and then sets what a login would.  Later ones win. */
static List *
login_settings(Oid relid)
{
	Relation	catalog = table_open(DbRoleSettingRelationId, AccessShareLock);
	char	   *defaults = mlc_flush_get_defaults();
	Oid			owner = mlc_catalog_owner(relid);
	List	   *settings = NIL;
	int			n;
	struct config_generic **all = MLC_ALL_SETTINGS(&n);

	for (int i = 0; i < n; i++)
		if (all[i]->source > PGC_S_ARGV && affects_writes(all[i]))
			settings = add_setting(settings, all[i]->name, default_of(defaults, all[i]));
	settings = add_stored(settings, catalog, InvalidOid, InvalidOid);
	settings = add_stored(settings, catalog, MyDatabaseId, InvalidOid);
	settings = add_stored(settings, catalog, InvalidOid, owner);
	settings = add_stored(settings, catalog, MyDatabaseId, owner);
	table_close(catalog, AccessShareLock);
	return settings;
}

static const char *
path_among(List *settings)
{
	const char *path = NULL;

	foreach_ptr(OwnerSetting, setting, settings)
		if (pg_strcasecmp(setting->name, "search_path") == 0)
		path = setting->value;
	return path ? path : "";
}

static char *
join_paths(const char *first, const char *second)
{
	return psprintf("%s%s%s", first, first[0] && second[0] ? ", " : "", second);
}

/*
 * Programs that set their search_path on each connection need the table's schema.
 * Unless it is named, the caller's temporary schema would be searched first.
 */
static const char *
complete_path(const char *path, Oid relid)
{
	char	   *schema = get_namespace_name(get_rel_namespace(relid));
	bool		named = false;
	List	   *names = NIL;
	Oid			temporary;
	Oid			toast;

	(void) SplitIdentifierString(pstrdup(path), ',', &names);
	foreach_ptr(char, name, names)
		named |= strcmp(name, schema) == 0;
	if (!named)
		path = join_paths(path, quote_identifier(schema));
	GetTempNamespaceState(&temporary, &toast);
	return OidIsValid(temporary) ? join_paths(path, "pg_temp") : path;
}

List *
mlc_owner_settings(Oid relid)
{
	List	   *settings = login_settings(relid);
	List	   *needed = NIL;
	List	   *seen = NIL;

	settings = add_setting(settings, "search_path", complete_path(path_among(settings), relid));
	for (int i = list_length(settings) - 1; i >= 0; i--)
	{
		OwnerSetting *setting = list_nth(settings, i);
		bool		overridden = false;

		/*
		 * DateStyle may be given in part, and takes the rest from the value
		 * before.
		 */
		foreach_ptr(OwnerSetting, later, seen)
			overridden |= pg_strcasecmp(later->name, setting->name) == 0;
		if (pg_strcasecmp(setting->name, "DateStyle") == 0 ||
			(!overridden && (setting->value == NULL || strcmp(setting->value, present_value(setting->name)) != 0)))
			needed = lcons(setting, needed);
		seen = lappend(seen, setting);
	}
	return needed;
}

/* As at a login, a value that is no longer valid is passed over. */
static void
set(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, DEBUG1, false);
}

int
mlc_owner_set(List *settings)
{
	int			nestlevel = NewGUCNestLevel();

	foreach_ptr(OwnerSetting, setting, settings)
		set(setting->name, setting->value);
	return nestlevel;
}

void
mlc_owner_unset(int nestlevel)
{
	AtEOXact_GUC(false, nestlevel);
}

void
mlc_owner_put_on(MlcDisguise *disguise, const MlcMergeTable *table)
{
	Oid			relid = table->rule->relid;
	const char *schema;

	mlc_disguise_put_on(disguise, relid);
	if (!table->checked)
		return;
	schema = quote_identifier(get_namespace_name(get_rel_namespace(relid)));
	set("search_path", psprintf("pg_catalog, %s, pg_temp", join_paths(schema, path_among(login_settings(relid)))));
}
