/*-------------------------------------------------------------------------
 *
 * read/respell.c
 *	  Keys that name a row, but are not escaped as its rule escapes them.
 *
 * "user:a%40b" and "user:New York" match no template, so they may be free keys.  Where no
 * such key is set, NULL would say that the row does not exist.  So the row is read, and not
 * cached, since its changes reach only the rule's own spelling.  A colon is never taken for
 * a part of a value, since "user:bob:session" is how programs name their free keys.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "base/subxact.h"
#include "mb/pg_wchar.h"
#include "read/fill.h"
#include "read/respell.h"
#include "read/rewrite.h"
#include "rule/match.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"

/* Undoes each %XX in place.  False if that gives no valid text. */
static bool
decode(char *value)
{
	char	   *to = value;

	for (const char *from = value; *from; from++)
	{
		if (*from == '%' && strspn(from + 1, "0123456789abcdefABCDEF") >= 2)
		{
			(void) hex_decode(from + 1, 2, to++);
			from += 2;
		}
		else
			*to++ = *from;
	}
	*to = '\0';
	return pg_verifymbstr(value, (int) (to - value), true);
}

/* A value ends where the next literal first comes, and the last one before the key's last literal. */
static char *
respell(const MlcTemplate *template, const char *key)
{
	const char *values[MLC_KEY_MAX_COLUMNS] = {NULL};
	StringInfoData spelled;

	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];
		int			tail = i + 1 < template->nparts ? part[1].len : 0;
		const char *end;
		char	   *value;

		if (!part->is_column)
		{
			if (strncmp(key, part->text, part->len) != 0)
				return NULL;
			key += part->len;
			continue;
		}
		end = i + 2 < template->nparts ? strstr(key, pnstrdup(part[1].text, tail)) :
			key + Max((int) strlen(key) - tail, 0);
		value = end ? pnstrdup(key, end - key) : NULL;
		if (value == NULL || strchr(value, ':') || !decode(value) ||
			(values[part->column] && strcmp(values[part->column], value) != 0))
			return NULL;
		values[part->column] = value;
		key = end;
	}
	initStringInfo(&spelled);
	return *key == '\0' && mlc_key_render(template, values, &spelled) == MLC_RENDER_OK ? spelled.data : NULL;
}

char *
mlc_respell_key(const char *key, uint32 keylen, MlcRule **rule)
{
	const char *whole = pnstrdup(key, keylen);

	foreach_ptr(MlcRule, each, mlc_match_rules(whole))
	{
		char	   *spelled = each->template->nlists == 0 ? respell(each->template, whole) : NULL;

		if (spelled && (*rule = mlc_match_key(spelled, strlen(spelled))) != NULL)
			return spelled;
	}
	return NULL;
}

bool
mlc_respell_means_no_row(const ErrorData *error)
{
	return ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_DATA_EXCEPTION ||
		error->sqlerrcode == ERRCODE_CHECK_VIOLATION || error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE;
}

static void
load(void *arg)
{
	MlcRead    *row = arg;
	MlcRewriteWatch watch;

	row->rule = mlc_match_require(row->key, row->keylen);
	mlc_rewrite_watch(&watch);
	do
	{
		(void) mlc_fill_push_snapshot(false);
		MLC_FAULT("get-snapshot");
		mlc_fill_load(row);
		PopActiveSnapshot();
	} while (mlc_rewrite_missed(&watch));
}

void
mlc_respell_load(MlcRead *read)
{
	MlcRead		row = {.state = MLC_READ_ROW};
	ErrorData  *error;

	if ((row.key = mlc_respell_key(read->key, read->keylen, &row.rule)) == NULL)
		return;
	row.keylen = strlen(row.key);
	error = mlc_subxact_try(load, &row);
	if (error && !mlc_respell_means_no_row(error))
		ReThrowError(error);
	if (error || row.value == NULL)
		return;
	read->value = row.value;
	read->source = MLC_FROM_ROW;
}
