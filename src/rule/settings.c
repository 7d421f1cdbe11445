/*-------------------------------------------------------------------------
 *
 * rule/settings.c
 *	  The settings under which the query of a document is parsed and run.
 *
 * All readers share a document, so nothing that a session or a role has set may
 * decide its content.  Formats are pinned (rule/disguise.c).  Other settings that a
 * result can depend on take the database's values.  SET statements before the query
 * override both.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/formats.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "common/keywords.h"
#include "miscadmin.h"
#include "parser/scanner.h"
#include "rule/settings.h"
#include "rule/spi.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"
#include "utils/lsyscache.h"

static bool
has_prefix(const char *name, const char *prefix)
{
	return pg_strncasecmp(name, prefix, strlen(prefix)) == 0;
}

static char *
read_set(const char *sql)
{
	VariableSetStmt *set = (VariableSetStmt *) linitial_node(RawStmt, pg_parse_query(sql))->stmt;

	if (!IsA(set, VariableSetStmt) || set->kind != VAR_SET_VALUE || strchr(set->name, '=') ||
		has_prefix(set->name, "mlcache.") || has_prefix(set->name, "transaction_") ||
		has_prefix(set->name, "client_") || has_prefix(set->name, "session_") ||
		pg_strcasecmp(set->name, "role") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("an attached query cannot begin with \"%s\"", sql),
				 errhint("Before the query you can only set a setting that its result depends on, as in: SET TimeZone = 'Asia/Tokyo';")));
	return psprintf("%s=%s", set->name, ExtractSetVariableArgs(set));
}

const char *
mlc_settings_split(const char *text, List **given)
{
	core_yy_extra_type extra;
	core_yyscan_t scanner = scanner_init(text, &extra, &ScanKeywords, ScanKeywordTokens);
	const int	set = ScanKeywordTokens[ScanKeywordLookup("set", &ScanKeywords)];
	const char *rest = text;
	core_YYSTYPE value;
	YYLTYPE		location;

	*given = NIL;
	while (core_yylex(&value, &location, scanner) == set)
	{
		int			start = location;
		int			token;

		do
			token = core_yylex(&value, &location, scanner);
		while (token != 0 && token != ';');
		if (token == 0)
			break;
		*given = lappend(*given, read_set(pnstrdup(text + start, location - start)));
		rest = text + location + 1;
	}
	scanner_finish(scanner);
	return rest;
}

List *
mlc_settings_of_parser(void)
{
	List	   *schemas = fetch_search_path(false);
	List	   *settings;
	char	   *path = pstrdup("search_path=");
	ListCell   *lc;

	/* "$user" would mean another schema to the document's owner. */
	foreach(lc, schemas)
	{
		if (!isAnyTempNamespace(lfirst_oid(lc)))
			path = psprintf("%s%s, ", path, quote_identifier(get_namespace_name(lfirst_oid(lc))));
	}
	settings = list_make1(psprintf("%spg_temp", path));
	foreach_format(format)
	{
		if (format->flags & MLC_FORMAT_PARSER)
			settings = lappend(settings, psprintf("%s=%s", format->name, GetConfigOption(format->name, false, false)));
	}
	return settings;
}

static char *
name_of(const char *setting, const char **value)
{
	size_t		length = strcspn(setting, "=");

	*value = setting + length + (setting[length] == '=');
	return pnstrdup(setting, length);
}

void
mlc_settings_check(List *settings)
{
	foreach_ptr(char, setting, settings)
	{
		const char *value;
		char	   *name = name_of(setting, &value);
		const struct config_generic *known = mlc_guc_find(name);

		if (known && known->context != PGC_USERSET)
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("an attached query cannot have the setting \"%s\", which not every role may change", name)));
	}
}

void
mlc_settings_apply(List *settings)
{
	foreach_ptr(char, setting, settings)
	{
		const char *value;
		char	   *name = name_of(setting, &value);
		const char *present = GetConfigOption(name, true, false);

		/* Some are slow to set, and few sessions have their own. */
		if (present == NULL || strcmp(present, value) != 0)
			(void) set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, ERROR, false);
		pfree(name);
	}
}

bool
mlc_settings_has(List *settings, const char *name)
{
	foreach_ptr(char, setting, settings)
	{
		if (has_prefix(setting, name) && setting[strlen(name)] == '=')
			return true;
	}
	return false;
}

/* What ALTER DATABASE and ALTER ROLE ALL have set by now, the former first. */
static List *
stored_settings(void)
{
	return mlc_spi_run(psprintf("SELECT split_part(s, '=', 1), substr(s, strpos(s, '=') + 1)"
								" FROM pg_db_role_setting, unnest(setconfig) s"
								" WHERE setrole = 0 AND setdatabase IN (0, %u) ORDER BY setdatabase DESC", MyDatabaseId));
}

/* A session keeps no trace of a value that another has replaced at its start. */
#define HIDDEN_VALUE \
	"SELECT coalesce(" \
	"  (SELECT setting FROM pg_file_settings WHERE lower(name) = n ORDER BY seqno DESC LIMIT 1)," \
	"  (SELECT coalesce(boot_val, 'Default') FROM pg_settings WHERE lower(name) = n))" \
	" FROM lower(%s) n"

static char *
database_value(const struct config_generic *setting, List *stored)
{
	const char *value;

	/* A new session passes over an invalid value, too. */
	for (int i = 0; i < list_length(stored); i++)
	{
		char	  **row = list_nth(stored, i);

		if (pg_strcasecmp(row[0], setting->name) == 0 &&
			set_config_option(row[0], row[1], PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, false, DEBUG1, false) != 0)
			return row[1];
	}
	if (setting->reset_source >= PGC_S_GLOBAL)
		return ((char **) linitial(mlc_spi_run(psprintf(HIDDEN_VALUE, mlc_spi_text(setting->name)))))[0];
	value = GetConfigOptionResetString(setting->name);
	return value ? pstrdup(value) : NULL;
}

char *
mlc_settings_of_database(const char *name)
{
	const struct config_generic *setting = mlc_guc_find(name);

	return setting ? database_value(setting, stored_settings()) : NULL;
}

bool
mlc_settings_differs_from_database(const char *name)
{
	char	   *usual = mlc_settings_of_database(name);
	char	   *own;
	int			level;
	bool		differs;

	if (usual == NULL)
		return false;

	/* Setting a value gives it its canonical spelling. */
	own = pstrdup(GetConfigOption(name, false, false));
	level = NewGUCNestLevel();
	(void) set_config_option(name, usual, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, DEBUG1, false);
	differs = strcmp(own, GetConfigOption(name, false, false)) != 0;
	AtEOXact_GUC(true, level);
	return differs;
}

/* Nobody knows which settings of a library its indexes and functions read. */
bool
mlc_settings_may_decide(const char *name)
{
	const MlcFormat *format = mlc_formats_find(name);

	if (format)
		return (format->flags & MLC_FORMAT_RESULT) && format->pinned == NULL;
	if (strcmp(name, "gin_fuzzy_search_limit") == 0)
		return true;
	return strchr(name, '.') && !has_prefix(name, "mlcache.") && !has_prefix(name, "plpgsql.");
}

List *
mlc_settings_of_load(List *given)
{
	List	   *stored = stored_settings();
	int			count;
	struct config_generic **all = MLC_ALL_SETTINGS(&count);
	List	   *found = NIL;
	List	   *settings = NIL;

	/* A query may add settings, and move the array. */
	for (int i = 0; i < count; i++)
		if (all[i]->context == PGC_USERSET && mlc_settings_may_decide(all[i]->name))
			found = lappend(found, all[i]);
	foreach_ptr(struct config_generic, setting, found)
	{
		char	   *value = database_value(setting, stored);

		if (value && !(setting->flags & GUC_CUSTOM_PLACEHOLDER))
			settings = lappend(settings, psprintf("%s=%s", setting->name, value));
	}

	/* The names in the query are resolved by now. */
	foreach_ptr(char, setting, given)
	{
		if (!has_prefix(setting, "search_path="))
			settings = lappend(settings, setting);
	}
	return settings;
}
