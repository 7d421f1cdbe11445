/*-------------------------------------------------------------------------
 *
 * base/patroni.c
 *	  The lines to type for a server that Patroni may run.
 *
 * Patroni puts wal_level and the numbers of slots and workers on the server's
 * command line, where ALTER SYSTEM cannot change them.  It also drops every
 * inactive slot that its ignore_slots does not match.  It keeps a copy of the
 * cluster's configuration in the data directory, which we only read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "base/compat.h"
#include "base/guc.h"
#include "base/patroni.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/guc_tables.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"

#define CONFIGURATION "patroni.dynamic.json"

/* The file alone proves nothing, since a base backup has it, too. */
bool
mlc_patroni_runs(void)
{
	return access(CONFIGURATION, F_OK) == 0 && mlc_guc_find("wal_level")->source == PGC_S_ARGV;
}

/* As one word of the shell. */
static char *
shell_word(const char *text)
{
	StringInfoData word;

	initStringInfo(&word);
	appendStringInfoChar(&word, '\'');
	for (; *text; text++)
	{
		if (*text == '\'')
			appendStringInfoString(&word, "'\\''");
		else
			appendStringInfoChar(&word, *text);
	}
	appendStringInfoChar(&word, '\'');
	return word.data;
}

char *
mlc_patroni_setting_fix(const char *name, const char *value)
{
	if (!mlc_patroni_runs())
		return psprintf("ALTER SYSTEM SET %s = %s; -- then restart the server", name, value);
	return psprintf("patronictl edit-config --pg %s  # then restart every member",
					shell_word(psprintf("%s=%s", name, value)));
}

char *
mlc_patroni_preload_fix(void)
{
	const char *others = GetConfigOption("shared_preload_libraries", false, false);

	if (!mlc_patroni_runs())
		return pstrdup("Add shared_preload_libraries = 'mlcache' to postgresql.conf and restart the server.");
	return mlc_patroni_setting_fix("shared_preload_libraries",
								   psprintf("%s%smlcache", others, others[0] ? "," : ""));
}

static Jsonb *
read_configuration(void)
{
	FILE	   *file = AllocateFile(CONFIGURATION, "r");
	StringInfoData text;
	int			c;

	initStringInfo(&text);
	while (file != NULL && (c = getc(file)) != EOF)
		appendStringInfoChar(&text, (char) c);
	if (file == NULL || ferror(file))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read file \"%s\": %m", CONFIGURATION)));
	FreeFile(file);
	return DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(text.data)));
}

static JsonbValue *
member(JsonbContainer *object, const char *key)
{
	return JsonContainerIsObject(object) ? getKeyJsonValueFromContainer(object, key, (int) strlen(key), NULL) : NULL;
}

/* An entry of ignore_slots admits any value for a key that it leaves out. */
static bool
admits(JsonbContainer *entry, const char *key, const char *value)
{
	JsonbValue *wanted = member(entry, key);

	return wanted == NULL || wanted->type != jbvString ||
		strcmp(pnstrdup(wanted->val.string.val, wanted->val.string.len), value) == 0;
}

char *
mlc_patroni_slot_fix(const char *slot)
{
	JsonbValue *list = member(&read_configuration()->root, "ignore_slots");
	bool		is_list = list && list->type == jbvBinary && JsonContainerIsArray(list->val.binary.data);
	StringInfoData setting;

	initStringInfo(&setting);
	appendStringInfoString(&setting, "ignore_slots=[");
	for (uint32 i = 0; is_list && i < JsonContainerSize(list->val.binary.data); i++)
	{
		JsonbValue *item = getIthJsonbValueFromContainer(list->val.binary.data, i);
		JsonbContainer *entry;

		if (item->type != jbvBinary)
			continue;
		entry = item->val.binary.data;
		if (admits(entry, "name", slot) && admits(entry, "type", "logical") &&
			admits(entry, "plugin", "mlcache") && admits(entry, "database", get_database_name(MyDatabaseId)))
			return NULL;
		appendStringInfo(&setting, "%s, ", JsonbToCString(NULL, entry, item->val.binary.len));
	}
	appendStringInfoString(&setting, "{plugin: mlcache}]");
	return psprintf("patronictl edit-config --set %s", shell_word(setting.data));
}
