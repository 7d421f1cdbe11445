/*-------------------------------------------------------------------------
 *
 * queries/read/digest.c
 *	  The hash in the key of a cached result: who asked, and for what.
 *
 * Two calls share a copy only if their keys are equal, so the hash is what keeps
 * one role's rows from another.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <openssl/err.h>
#include <openssl/evp.h>

#include "access/xlog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "common/hashfn.h"
#include "common/sha2.h"
#include "miscadmin.h"
#include "queries/read/digest.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/scope.h"
#include "session/link.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"

/* Entries outlive an upgrade in Redis.  Raise this when earlier releases may have stored wrong ones. */
#define VERDICT_VERSION 2

#define KNOWN 256				/* digests that a session remembers */
#define KNOWN_MAX 2048			/* bytes of the parts of one */

typedef struct KnownDigest
{
	uint8		digest[MLC_DIGEST_BYTES];
	int			len;
	char		parts[FLEXIBLE_ARRAY_MEMBER];
} KnownDigest;

/* The value of a setting: a text, or else NULL and a number. */
typedef struct SettingValue
{
	const char *text;
	double		number;
} SettingValue;

void
mlc_digest_put(StringInfo out, const void *data, int len)
{
	if (unlikely(len >= out->maxlen - out->len - (int) sizeof(len)))
		enlargeStringInfo(out, (int) sizeof(len) + len);
	memcpy(out->data + out->len, &len, sizeof(len));
	memcpy(out->data + out->len + sizeof(len), data, len);
	out->len += (int) sizeof(len) + len;
}

void
mlc_digest_put_text(StringInfo out, const char *text)
{
	if (text)
		mlc_digest_put(out, text, (int) strlen(text));
	else
	{
		int			none = -1;

		appendBinaryStringInfo(out, (const char *) &none, sizeof(none));
	}
}

static inline SettingValue
read_setting(const struct config_generic *setting)
{
	SettingValue value = {NULL, 0};

	if (setting->vartype == PGC_BOOL)
		value.number = MLC_SETTING_VALUE(setting, bool);
	else if (setting->vartype == PGC_STRING)
		value.text = MLC_SETTING_VALUE(setting, string);
	else if (setting->vartype == PGC_INT)
		value.number = MLC_SETTING_VALUE(setting, int);
	else if (setting->vartype == PGC_ENUM)
		value.number = MLC_SETTING_VALUE(setting, enum);
	else
		value.number = MLC_SETTING_VALUE(setting, real);
	return value;
}

void
mlc_digest_put_setting(StringInfo out, const struct config_generic *setting)
{
	SettingValue value = read_setting(setting);

	if (setting->vartype == PGC_STRING)
		mlc_digest_put_text(out, value.text);
	else
		mlc_digest_put(out, &value.number, sizeof(value.number));
}

static void
digest_formats(uint8 digest[MLC_DIGEST_BYTES])
{
	const MlcKeyedSettings *settings = mlc_keyed_settings();
	StringInfoData parts;

	initStringInfo(&parts);
	for (int i = 0; i < settings->count; i++)
	{
		SettingValue value = read_setting(settings->all[i]);

		mlc_digest_put_text(&parts, settings->all[i]->name);
		mlc_digest_put_text(&parts, value.text);
		mlc_digest_put(&parts, &value.number, sizeof(value.number));
	}
	mlc_digest_finish(&parts, digest);
	pfree(parts.data);
}

const uint8 *
mlc_digest_formats(void)
{
	static MlcKeyedCopy digested;
	static uint8 digest[MLC_DIGEST_BYTES];

	if (likely(mlc_keyed_is_current(&digested)))
		return digest;
	digested.serial = 0;		/* in case of an error */
	digest_formats(digest);
	mlc_keyed_copy(&digested);
	return digest;
}

void
mlc_digest_put_reader(StringInfo out)
{
	Oid			roles[2] = {GetUserId(), GetSessionUserId()};
	uint64		database[3] = {GetSystemIdentifier(), MyDatabaseId, VERDICT_VERSION};
	MlcLink    *link = mlc_link_default();

	/* A base backup has the same numbers, and differs by its namespace only. */
	mlc_digest_put(out, database, sizeof(database));
	mlc_digest_put_text(out, link ? link->ns : NULL);
	if (MLC_FAULT_SKIP("fetch-role"))
		roles[0] = roles[1] = InvalidOid;
	mlc_digest_put(out, roles, sizeof(roles));
	mlc_digest_put(out, mlc_digest_formats(), MLC_DIGEST_BYTES);
}

/* A temporary table may hide one that is known only when the query runs. */
static void
put_temporary_schema(StringInfo out)
{
	Oid			temp;
	Oid			toast;

	GetTempNamespaceState(&temp, &toast);
	if (OidIsValid(temp))
	{
		mlc_digest_put(out, &MyProcPid, sizeof(MyProcPid));
		mlc_digest_put(out, &MyStartTimestamp, sizeof(MyStartTimestamp));
	}
}

List *
mlc_digest_put_uses(StringInfo out, const MlcUses *uses)
{
	List	   *scope = uses->scope != NIL || uses->sees != 0 ? mlc_scope_of_uses(uses) : NIL;

	mlc_digest_put(out, &uses->digest, sizeof(uses->digest));
	foreach_ptr(MlcScopeItem, item, scope)
	{
		mlc_digest_put_text(out, item->name);
		mlc_digest_put_text(out, MLC_FAULT_SKIP("query-scope") ? NULL : item->value);
	}
	if (uses->has_body)
		mlc_keyed_put_plpgsql(out);
	if (uses->sees & (MLC_SEES_ANY_TABLE | MLC_SEES_UNKNOWN))
		put_temporary_schema(out);
	return scope;
}

/* A new context costs OpenSSL more than the hash does, so the session keeps one. */
static bool
sha256(const StringInfoData *parts, uint8 *whole)
{
	static EVP_MD_CTX * context = NULL;
	const		EVP_MD *kind = context ? NULL : EVP_sha256();

	if (context == NULL)
		context = EVP_MD_CTX_new();
	if (context && EVP_DigestInit_ex(context, kind, NULL) > 0 &&
		EVP_DigestUpdate(context, parts->data, parts->len) > 0 && EVP_DigestFinal_ex(context, whole, NULL) > 0)
		return true;
	EVP_MD_CTX_free(context);
	context = NULL;
	ERR_clear_error();
	return false;
}

static void
compute(const StringInfoData *parts, uint8 *digest)
{
	uint8		whole[PG_SHA256_DIGEST_LENGTH];

	if (!sha256(parts, whole))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not compute a SHA-256 hash")));
	memcpy(digest, whole, MLC_DIGEST_BYTES);
}

/* One hash may take longer than a hit in L1, so the latest are remembered. */
void
mlc_digest_finish(const StringInfoData *parts, uint8 digest[MLC_DIGEST_BYTES])
{
	static KnownDigest *known[KNOWN];
	KnownDigest **place;
	KnownDigest *fresh;

	if (parts->len > KNOWN_MAX)
	{
		compute(parts, digest);
		return;
	}
	place = &known[hash_bytes((const unsigned char *) parts->data, parts->len) % KNOWN];
	if (*place && (*place)->len == parts->len && memcmp((*place)->parts, parts->data, parts->len) == 0)
	{
		memcpy(digest, (*place)->digest, MLC_DIGEST_BYTES);
		return;
	}
	compute(parts, digest);
	fresh = MemoryContextAlloc(TopMemoryContext, offsetof(KnownDigest, parts) + parts->len);
	memcpy(fresh->digest, digest, MLC_DIGEST_BYTES);
	memcpy(fresh->parts, parts->data, parts->len);
	fresh->len = parts->len;
	if (*place)
		pfree(*place);
	*place = fresh;
}
