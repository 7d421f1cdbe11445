/*-------------------------------------------------------------------------
 *
 * read/digest.c
 *	  The hash in the key of a cached result: who asked, and for what.
 *
 * Two calls share a copy only if their keys are equal, so the hash is what keeps
 * one role's rows from another.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/namespace.h"
#include "common/cryptohash.h"
#include "common/sha2.h"
#include "miscadmin.h"
#include "read/digest.h"
#include "session/link.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"

/* Settings that the text of a result, or what a query means, depends on. */
static const char *const settings[] = {
	"search_path", "DateStyle", "IntervalStyle", "TimeZone",
	"timezone_abbreviations", "extra_float_digits", "bytea_output",
	"lc_monetary", "lc_numeric", "lc_time", "xmlbinary", "xmloption",
	"default_text_search_config", "array_nulls", "transform_null_equals",
	"standard_conforming_strings", "row_security"
};

void
mlc_digest_put(StringInfo out, const void *data, int len)
{
	appendBinaryStringInfo(out, (const char *) &len, sizeof(len));
	appendBinaryStringInfo(out, data, len);
}

void
mlc_digest_put_text(StringInfo out, const char *text)
{
	if (text)
		mlc_digest_put(out, text, strlen(text));
	else
	{
		int			none = -1;

		appendBinaryStringInfo(out, (const char *) &none, sizeof(none));
	}
}

void
mlc_digest_put_reader(StringInfo out)
{
	Oid			roles[2] = {GetUserId(), GetSessionUserId()};
	uint64		database[2] = {GetSystemIdentifier(), MyDatabaseId};
	MlcLink    *link = mlc_link_default();

	/* A base backup has the same numbers, and differs by its namespace only. */
	mlc_digest_put(out, database, sizeof(database));
	mlc_digest_put_text(out, link ? link->ns : NULL);
	if (MLC_FAULT_SKIP("fetch-role"))
		roles[0] = roles[1] = InvalidOid;
	mlc_digest_put(out, roles, sizeof(roles));
	for (int i = 0; i < (int) lengthof(settings); i++)
		mlc_digest_put_text(out, GetConfigOption(settings[i], true, false));
}

/*
 * Code that cannot be read may tell users apart by any custom setting, or by a
 * temporary table.
 */
void
mlc_digest_put_session(StringInfo out)
{
	int			count;
	struct config_generic **all = MLC_ALL_SETTINGS(&count);
	Oid			temp;
	Oid			toast;

	for (int i = 0; i < count; i++)
	{
		const char *name = all[i]->name;
		const char *value;

		if (strchr(name, '.') == NULL || strncmp(name, "mlcache.", 8) == 0 || all[i]->source == PGC_S_DEFAULT)
			continue;
		value = GetConfigOption(name, true, false);
		if (value && value[0])
		{
			mlc_digest_put_text(out, name);
			mlc_digest_put_text(out, value);
		}
	}
	GetTempNamespaceState(&temp, &toast);
	if (OidIsValid(temp))
	{
		mlc_digest_put(out, &MyProcPid, sizeof(MyProcPid));
		mlc_digest_put(out, &MyStartTimestamp, sizeof(MyStartTimestamp));
	}
}

void
mlc_digest_finish(const StringInfoData *parts, uint8 digest[MLC_DIGEST_BYTES])
{
	uint8		whole[PG_SHA256_DIGEST_LENGTH];
	pg_cryptohash_ctx *context = pg_cryptohash_create(PG_SHA256);
	bool		failed = pg_cryptohash_init(context) < 0 ||
	pg_cryptohash_update(context, (uint8 *) parts->data, parts->len) < 0 ||
	pg_cryptohash_final(context, whole, sizeof(whole)) < 0;

	pg_cryptohash_free(context);
	if (failed)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not compute a SHA-256 hash")));
	memcpy(digest, whole, MLC_DIGEST_BYTES);
}
