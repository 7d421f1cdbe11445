/*-------------------------------------------------------------------------
 *
 * base/formats.c
 *	  The settings that PostgreSQL's parser and the input and output of its types read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/formats.h"
#include "common/hashfn.h"
#include "pgtime.h"
#include "utils/guc_tables.h"

#define BOTH (MLC_FORMAT_PARSER | MLC_FORMAT_RESULT)

const MlcFormat mlc_formats[] = {
	{"TimeZone", BOTH, "UTC"},
	{"DateStyle", BOTH, "ISO, YMD"},
	{"IntervalStyle", BOTH, "postgres"},
	{"lc_monetary", BOTH, "C"},
	{"array_nulls", BOTH, NULL},
	{"backslash_quote", MLC_FORMAT_PARSER, NULL},
	{"standard_conforming_strings", BOTH, NULL},
	{"timezone_abbreviations", BOTH, NULL},
	{"transform_null_equals", BOTH, NULL},
	{"xmloption", BOTH, NULL},
	{"extra_float_digits", MLC_FORMAT_RESULT, "1"},
	{"bytea_output", MLC_FORMAT_RESULT, "hex"},
	{"xmlbinary", MLC_FORMAT_RESULT, "base64"},
	{"default_text_search_config", MLC_FORMAT_RESULT, NULL},
	{"lc_numeric", MLC_FORMAT_RESULT, NULL},
	{"lc_time", MLC_FORMAT_RESULT, NULL},
	{"quote_all_identifiers", MLC_FORMAT_RESULT, NULL},
	{NULL, 0, NULL}
};

const MlcFormat *
mlc_formats_find(const char *name)
{
	foreach_format(format)
	{
		if (pg_strcasecmp(name, format->name) == 0)
			return format;
	}
	return NULL;
}

static uint32
hash_string(const char *string)
{
	return string ? hash_bytes((const unsigned char *) string, (int) strlen(string)) : 0;
}

uint32
mlc_formats_hash_zone(void)
{
	return hash_string(pg_get_timezone_name(session_timezone));
}

static uint32
hash_setting(const struct config_generic *setting)
{
	if (setting->vartype == PGC_STRING)
		return hash_string(MLC_SETTING_VALUE(setting, string));
	if (setting->vartype == PGC_BOOL)
		return MLC_SETTING_VALUE(setting, bool);
	Assert(setting->vartype != PGC_REAL);
	return setting->vartype == PGC_INT ? MLC_SETTING_VALUE(setting, int) : MLC_SETTING_VALUE(setting, enum);
}

uint32
mlc_formats_hash(bool of_parser)
{
	/* A built-in setting stays where it is. */
	static const struct config_generic *settings[2][lengthof(mlc_formats)];
	const struct config_generic **others = settings[of_parser];
	uint32		hash = 0;

	if (unlikely(others[0] == NULL))
	{
		int			count;
		int			found = 0;
		struct config_generic **all = MLC_ALL_SETTINGS(&count);

		for (int i = 0; i < count; i++)
		{
			const MlcFormat *format = mlc_formats_find(all[i]->name);

			if (format && ((format->flags & MLC_FORMAT_PARSER) != 0) == of_parser && strcmp(format->name, "TimeZone") != 0)
				others[found++] = all[i];
		}
	}
	for (int i = 0; others[i] != NULL; i++)
		hash = murmurhash32(hash + hash_setting(others[i]));
	return hash;
}
