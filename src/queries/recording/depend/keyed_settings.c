/*-------------------------------------------------------------------------
 *
 * queries/recording/depend/keyed_settings.c
 *	  The defined settings that can change a result.
 *
 * Nobody knows which settings an index or a function in C reads.  So every one counts
 * that a session can set, unless it is listed here as harmless.  Custom settings that
 * no library defines count by their names (queries/recording/depend/scope.c).
 *
 * A library brings its settings when it is loaded, and until then they look like custom
 * ones.  A key holds the names of all that count, so a session that has not loaded the
 * library shares no entry with one that has.
 *
 * Locks: none.  Must not: take an unknown setting for harmless.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "fmgr.h"
#include "model/glob.h"
#include "queries/recording/depend/keyed_settings.h"
#include "utils/memutils.h"

typedef union CopiedValue
{
	const char *string;			/* or NULL */
	uint64		bits;			/* of any other setting */
} CopiedValue;

/* Prefixes of the categories in pg_settings whose settings change no result. */
static const char *const harmless_categories[] = {
	"Connections and Authentication",
	"Error Handling",
	"Lock Management",
	"Query Tuning / Genetic",
	"Query Tuning / Planner Cost",
	"Replication",
	"Reporting and Logging",
	"Resource Usage",
	"Statistics",
	"Vacuuming",
	"Write-Ahead Log",
};

/*
 * Patterns of other settings that a key leaves out.  The roles are in every key by themselves,
 * and results are kept in the server's encoding.
 */
#define HARMLESS \
	"*_timeout debug_* trace_* jit jit_* vacuum_* *transaction_* default_table* " \
	"default_toast_compression default_statistics_target temp_tablespaces *_preload_libraries " \
	"plan_cache_mode check_function_bodies gin_pending_list_limit escape_string_warning " \
	"lc_messages client_encoding role session_authorization seed " \
	"mlcache.* plpgsql.* auto_explain.* pg_stat_statements.* pgaudit.*"

/*
 * Patterns of the settings that a recording's scope need not hold.  Its key holds those from
 * TimeZone to standard_conforming_strings anyway (sql/record.c).  The others choose among the
 * results that a query can have, or what else the client is told.
 */
#define UNSCOPED \
	"search_path TimeZone DateStyle IntervalStyle extra_float_digits bytea_output " \
	"standard_conforming_strings " \
	"enable_* *_collapse_limit cursor_tuple_fraction client_min_messages mlcache.*"

static bool
can_change_results(const struct config_generic *setting)
{
	const char *category = config_group_names[setting->group];

	/* No session can have a value of its own. */
	if (setting->context < PGC_SU_BACKEND)
		return false;
	if (setting->flags & GUC_CUSTOM_PLACEHOLDER)
		return false;
	for (int i = 0; i < (int) lengthof(harmless_categories); i++)
		if (strncmp(category, harmless_categories[i], strlen(harmless_categories[i])) == 0)
			return false;

	/* Ties may fall otherwise, which only those who have asked should see. */
	if (strcmp(setting->name, "mlcache.result_incremental") == 0)
		return true;
	return !mlc_glob_match_any(HARMLESS, setting->name);
}

static bool
is_plpgsql_setting(const struct config_generic *setting)
{
	return !(setting->flags & GUC_CUSTOM_PLACEHOLDER) &&
		strncmp(setting->name, "plpgsql.", strlen("plpgsql.")) == 0;
}

/*
 * A defined setting keeps its address, and new ones come only with a library.  So the lists hold
 * until the list of loaded libraries grows.
 */
const MlcKeyedSettings *
mlc_keyed_settings(void)
{
	static MlcKeyedSettings settings;
	static Size known_libraries = 0;
	Size		libraries = EstimateLibraryStateSpace();
	struct config_generic **all;
	MemoryContext old;
	int			count;

	if (likely(libraries == known_libraries))
		return &settings;
	all = MLC_ALL_SETTINGS(&count);
	old = MemoryContextSwitchTo(TopMemoryContext);
	settings = (MlcKeyedSettings)
	{
		.serial = settings.serial + 1,.all = palloc(count * sizeof(struct config_generic *))
	};
	for (int i = 0; i < count; i++)
	{
		if (is_plpgsql_setting(all[i]))
			settings.of_plpgsql = lappend(settings.of_plpgsql, all[i]);
		if (!can_change_results(all[i]))
			continue;
		settings.all[settings.count++] = all[i];
		if (!mlc_glob_match_any(UNSCOPED, all[i]->name))
			settings.scoped = lappend(settings.scoped, all[i]);
	}
	MemoryContextSwitchTo(old);
	known_libraries = libraries;
	return &settings;
}

void
mlc_keyed_copy(MlcKeyedCopy *copy)
{
	const MlcKeyedSettings *settings;

	copy->serial = 0;
	settings = mlc_keyed_settings();
	if (copy->context == NULL)
		copy->context = AllocSetContextCreate(TopMemoryContext, "mlcache settings",
											  ALLOCSET_DEFAULT_SIZES);
	MemoryContextReset(copy->context);
	copy->values = MemoryContextAllocZero(copy->context, settings->count * sizeof(CopiedValue));
	for (int i = 0; i < settings->count; i++)
	{
		const struct config_generic *setting = settings->all[i];
		CopiedValue *value = &copy->values[i];

		if (setting->vartype != PGC_STRING)
			value->bits = mlc_keyed_bits(setting);
		else if (MLC_SETTING_VALUE(setting, string) != NULL)
			value->string = MemoryContextStrdup(copy->context, MLC_SETTING_VALUE(setting, string));
	}
	copy->serial = settings->serial;
}

/* A new string may have the address of the old one, so its bytes are compared. */
static inline bool
has_value(const struct config_generic *setting, CopiedValue value)
{
	const char *now;

	if (setting->vartype != PGC_STRING)
		return mlc_keyed_bits(setting) == value.bits;
	now = MLC_SETTING_VALUE(setting, string);
	if (now == NULL || value.string == NULL)
		return now == value.string;
	return strcmp(now, value.string) == 0;
}

bool
mlc_keyed_is_current(const MlcKeyedCopy *copy)
{
	const MlcKeyedSettings *settings = mlc_keyed_settings();

	if (copy->serial != settings->serial)
		return false;
	for (int i = 0; i < settings->count; i++)
	{
		if (!has_value(settings->all[i], copy->values[i]))
			return false;
	}
	return true;
}

bool
mlc_keyed_is_unscoped(const char *name)
{
	const char *patterns = UNSCOPED " client_encoding transaction_* role session_authorization";

	return mlc_glob_match_any(patterns, name);
}

/* Is PL/pgSQL loaded, with all its settings at their defaults? */
static bool
plpgsql_has_defaults(void)
{
	List	   *settings = mlc_keyed_settings()->of_plpgsql;

	foreach_ptr(struct config_generic, setting, settings)
	{
		if (setting->source != PGC_S_DEFAULT)
			return false;
	}
	return settings != NIL;
}

void
mlc_keyed_put_plpgsql(StringInfo out)
{
	/* The defaults are repeated here, since PL/pgSQL may not be loaded. */
	static const struct
	{
		const char *name;
		const char *default_value;
	}			settings[] = {
		{"plpgsql.check_asserts", "on"},
		{"plpgsql.extra_errors", "none"},
		{"plpgsql.extra_warnings", "none"},
		{"plpgsql.print_strict_params", "off"},
		{"plpgsql.variable_conflict", "error"}
	};

	if (plpgsql_has_defaults())
		return;
	for (int i = 0; i < (int) lengthof(settings); i++)
	{
		const char *value = GetConfigOption(settings[i].name, true, false);

		if (value != NULL && strcmp(value, settings[i].default_value) != 0)
			appendStringInfo(out, "%s=%zu:%s", settings[i].name, strlen(value), value);
	}
}
