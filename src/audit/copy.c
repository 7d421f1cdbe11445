/*-------------------------------------------------------------------------
 *
 * audit/copy.c
 *	  One key as Redis has it, its row as the table has it, and what to think
 *	  of the two.
 *
 * A guard is read as redis/lua/mlcache.lua reads it, but more strictly: what
 * it would take for a guard that says nothing is garbage here, since nobody of
 * ours writes it.
 *
 * Must not: touch Redis or run queries.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "audit/copy.h"
#include "audit/seen.h"
#include "base/compat.h"
#include "base/subxact.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "model/wrapped.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define GUARD_PREFIX "mlc:"
#define GUARD_PREFIX_LEN 4

/* ---- names ---- */

void
mlc_copy_key(MlcCopy *copy, const char *key, uint32 keylen)
{
	StringInfoData name;

	/* no larger than it gets: a page of them is to stay in the CPU's cache */
	name.len = name.cursor = 0;
	name.maxlen = keylen + GUARD_PREFIX_LEN + sizeof("{}");
	name.data = palloc(name.maxlen);
	mlc_key_guard(key, keylen, &name);
	memset(copy, 0, sizeof(*copy));
	copy->key = key;
	copy->keylen = keylen;
	copy->hash = mlc_seen_hash(key, keylen);
	copy->guard_name = name.data;
	copy->guard_namelen = name.len;
}

bool
mlc_copy_name(MlcCopy *copy, MlcRule *rule, const char *name, size_t len,
			  bool *is_guard)
{
	const char *key = name;
	size_t		keylen = len;

	*is_guard = len > GUARD_PREFIX_LEN &&
		memcmp(name, GUARD_PREFIX, GUARD_PREFIX_LEN) == 0;
	if (*is_guard)
	{
		key += GUARD_PREFIX_LEN;
		keylen -= GUARD_PREFIX_LEN;
		if (!rule->template->tagged)
		{
			if (keylen < 3 || key[0] != '{' || key[keylen - 1] != '}')
				return false;
			key++;
			keylen -= 2;
		}
	}
	if (keylen == 0 || keylen > MLC_KEY_MAX_LEN ||
		!pg_verifymbstr(key, keylen, true) ||
		!mlc_key_gives(rule->template, key, keylen))
		return false;
	mlc_copy_key(copy, key, keylen);
	return !*is_guard || (copy->guard_namelen == len &&
						  memcmp(copy->guard_name, name, len) == 0);
}

/* ---- guards ---- */

static bool
has_only(const char *text, size_t len, const char *allowed)
{
	for (size_t i = 0; i < len; i++)
		if (strchr(allowed, text[i]) == NULL || text[i] == '\0')
			return false;
	return true;
}

static void
parse_guard(MlcCopy *copy, MlcVersion future)
{
	const char *field[8];
	size_t		len[8];
	const char *at = copy->guard;
	const char *end = at + copy->guardlen;
	const char *tags;

	copy->kind = MLC_GUARD_NONE;
	if (copy->guard == NULL)
		return;
	copy->kind = MLC_GUARD_GARBAGE;
	for (int i = 0; i < 8; i++)
	{
		const char *bar = memchr(at, '|', end - at);

		if ((bar == NULL) != (i == 7))
			return;
		field[i] = at;
		len[i] = (bar ? bar : end) - at;
		at = bar + 1;
	}

	/* lo | hi | floor | flags | token | deadline | nonce or @stamp | marks */
	tags = memchr(field[3], 'G', len[3]);
	if (tags)
	{
		if (!has_only(tags + 1, field[3] + len[3] - (tags + 1), "0123456789abcdef"))
			return;
		len[3] = tags - field[3];
	}
	if (!has_only(field[3], len[3], "AT") ||
		!has_only(field[5], len[5], "0123456789"))
		return;
	if (len[0] != 0 || len[1] != 0)
	{
		if (!mlc_version_parse(field[0], len[0], &copy->lo) ||
			!mlc_version_parse(field[1], len[1], &copy->hi) ||
			mlc_version_compare(copy->lo, copy->hi) > 0 ||
			len[4] != 0 || (len[6] != 0 && field[6][0] != '@') || len[7] != 0)
			return;

		/* a version that is yet to come */
		if (copy->hi.tli == future.tli &&
			mlc_version_compare(copy->hi, future) > 0)
			return;
		copy->kind = len[3] > 0 ? MLC_GUARD_ABSENT : MLC_GUARD_ENTRY;
	}
	else if (len[7] > 0)
		copy->kind = MLC_GUARD_MARKS;
	else if (len[4] > 0 && len[5] > 0)
		copy->kind = MLC_GUARD_LEASE;
}

void
mlc_copy_parse_guards(MlcCopy *copies, int n)
{
	/* read after the guards: none of them can know of anything later */
	MlcVersion	future = {.tli = GetWALInsertionTimeLine(),.lsn = GetXLogInsertRecPtr()};

	for (int i = 0; i < n; i++)
		parse_guard(&copies[i], future);
}

void
mlc_copy_from_l1(MlcCopy *copy, MlcRule *rule, const MlcL1Hit *hit)
{
	MlcL1Hit	now;
	char	   *version;

	copy->entry = copy->guard = NULL;
	copy->entrylen = copy->guardlen = 0;
	copy->kind = MLC_GUARD_NONE;
	if (hit == NULL && mlc_l1_peek(copy->key, copy->keylen, &now))
		hit = &now;
	if (hit == NULL || hit->rule != rule->id)
		return;
	copy->kind = hit->absent ? MLC_GUARD_ABSENT : MLC_GUARD_ENTRY;
	copy->lo = copy->hi = hit->lo;
	if (!hit->absent)
	{
		copy->entry = VARDATA(hit->value);
		copy->entrylen = VARSIZE(hit->value) - VARHDRSZ;
	}

	/* the line's version takes the part of the guard */
	version = palloc(MLC_VERSION_LEN + 1);
	mlc_version_print(hit->lo, version);
	copy->guard = version;
	copy->guardlen = MLC_VERSION_LEN;
}

/* ---- judging ---- */

void
mlc_copy_push_snapshot(void)
{
	PushCopiedSnapshot(GetLatestSnapshot());
	GetActiveSnapshot()->curcid = FirstCommandId;
}

static bool
is_vouched_for(const MlcCopy *copy)
{
	return copy->kind == MLC_GUARD_ENTRY;
}

/* Its row is to be kept cached, and nothing says why it is not. */
static bool
may_be_missing(const MlcCopy *copy)
{
	return copy->kept && copy->entry == NULL &&
		(copy->kind == MLC_GUARD_NONE || copy->kind == MLC_GUARD_ENTRY);
}

bool
mlc_copy_needs_row(const MlcCopy *copy)
{
	if (copy->entry)
		return is_vouched_for(copy) || copy->kind == MLC_GUARD_NONE;
	return copy->kind == MLC_GUARD_ABSENT || may_be_missing(copy);
}

/* Sets the cursor if the text is valid. */
static void
validate_json(void *arg)
{
	StringInfo	text = arg;

	text->cursor = mlc_json_is_valid(text->data, text->len);
}

/* Is it JSON in the database's encoding?  Parsing it as jsonb may still raise an error. */
static bool
is_json(const char *text, size_t len)
{
	StringInfoData json = {.data = unconstify(char *, text),.len = (int) len};
	ErrorData  *error;

	if (len > MaxAllocSize / 2 || !pg_verify_mbstr(GetDatabaseEncoding(), text, len, true))
		return false;

	/*
	 * A value that is nested too deeply for the parser must not end the
	 * audit.
	 */
	error = mlc_subxact_try_pure(validate_json, &json);
	if (error && error->sqlerrcode != ERRCODE_STATEMENT_TOO_COMPLEX)
		ReThrowError(error);
	return json.cursor != 0;
}

typedef struct JsonComparison
{
	const MlcCopy *copy;
	bool		same;
} JsonComparison;

Jsonb *
mlc_copy_parse_json(const char *text, size_t len)
{
	return DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(pnstrdup(text, len))));
}

/* Entry and row are valid JSON.  This may raise all the same: jsonb refuses more. */
static void
compare_json(void *arg)
{
	JsonComparison *json = arg;

	json->same = compareJsonbContainers(&mlc_copy_parse_json(json->copy->entry, json->copy->entrylen)->root,
										&mlc_copy_parse_json(json->copy->row.payload, json->copy->row.len)->root) == 0;
}

static MlcVerdict
compare(const MlcCopy *copy)
{
	const MlcRow *row = &copy->row;
	JsonComparison json = {.copy = copy};

	if (copy->entrylen == row->len &&
		memcmp(copy->entry, row->payload, row->len) == 0)
		return MLC_VERDICT_FRESH;
	if (!is_json(row->payload, row->len))
		return MLC_VERDICT_STALE;
	if (!is_json(copy->entry, copy->entrylen))
		return MLC_VERDICT_CORRUPT;
	if (mlc_subxact_try(compare_json, &json) == NULL && json.same)
		return MLC_VERDICT_FRESH;
	return MLC_VERDICT_STALE;
}

MlcVerdict
mlc_copy_judge(const MlcCopy *copy, bool comparable)
{
	if (copy->type)
		return MLC_VERDICT_CORRUPT;
	if (copy->entry && !is_vouched_for(copy))
		return MLC_VERDICT_UNGUARDED;
	if (!copy->entry && copy->kind == MLC_GUARD_GARBAGE)
		return MLC_VERDICT_UNGUARDED;
	if (!mlc_copy_needs_row(copy))
		return MLC_VERDICT_NOTHING;
	if (may_be_missing(copy))
		return copy->row.state == MLC_ROW_FOUND ? MLC_VERDICT_MISSING :
			MLC_VERDICT_NOTHING;
	if (!comparable || copy->row.state == MLC_ROW_MANY || copy->row.state == MLC_ROW_UNKNOWN)
		return MLC_VERDICT_UNKNOWN;
	if (copy->entry == NULL)
		return copy->row.state == MLC_ROW_FOUND ? MLC_VERDICT_STALE :
			MLC_VERDICT_FRESH;

	/* It may also be the application's word for "no such row". */
	if (mlc_entry_is_wrapped(copy->entry, copy->entrylen))
		return MLC_VERDICT_UNKNOWN;
	if (copy->row.state != MLC_ROW_FOUND)
		return MLC_VERDICT_ORPHAN;
	return compare(copy);
}

uint64
mlc_copy_digest(const MlcCopy *copy)
{
	uint64		digest = 0;

	if (copy->entry)
		digest = hash_bytes_extended((const unsigned char *) copy->entry,
									 copy->entrylen, 1);
	if (copy->guard)
		digest = hash_combine64(digest,
								hash_bytes_extended((const unsigned char *) copy->guard,
													copy->guardlen, 2));
	return digest;
}

/* A later look may read more of the same row, so the contents count only where there is no xmin. */
uint64
mlc_row_digest(const MlcRow *row)
{
	if (row->state != MLC_ROW_FOUND)
		return 0;
	return TransactionIdIsNormal(row->xmin) ? row->xmin : hash_bytes_extended((const unsigned char *) row->payload, (int) row->len, 0);
}

const char *
mlc_verdict_name(MlcVerdict verdict)
{
	switch (verdict)
	{
		case MLC_VERDICT_FRESH:
			return "fresh";
		case MLC_VERDICT_STALE:
			return "stale";
		case MLC_VERDICT_MISSING:
			return "missing";
		case MLC_VERDICT_ORPHAN:
			return "orphan";
		case MLC_VERDICT_CORRUPT:
			return "corrupt";
		case MLC_VERDICT_UNGUARDED:
			return "unguarded";
		case MLC_VERDICT_UNKNOWN:
			return "unknown";
		case MLC_VERDICT_NOTHING:
			return "nothing";
	}
	return "?";
}
