/*-------------------------------------------------------------------------
 *
 * model/tag.c
 *	  Tags that name columns: 'film:{film_id}'.
 *
 * Unlike a key, a tag is never taken apart again.  So values stand in it as they
 * are, which lets an application write 'user:' || email, and braces that enclose
 * no plain name are ordinary text.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "model/tag.h"

static bool
is_name_byte(unsigned char c, bool first)
{
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' || c >= 0x80 ||
		(!first && ((c >= '0' && c <= '9') || c == '$' || c == ' ' || c == '-'));
}

const char *
mlc_tag_next_column(const char *text, int *len)
{
	for (const char *at = strchr(text, '{'); at; at = strchr(at + 1, '{'))
	{
		int			n = 1;

		while (is_name_byte(at[n], n == 1))
			n++;
		*len = n + 1;
		if (n > 1 && at[n] == '}')
			return at;
	}
	return NULL;
}

MlcTemplate *
mlc_tag_parse(const char *tag)
{
	MlcTemplate *template = palloc0(sizeof(MlcTemplate));
	int			len;

	for (; (tag = mlc_tag_next_column(tag, &len)) != NULL; tag += len)
	{
		if (template->ncolumns == MLC_KEY_MAX_COLUMNS)
		{
			template->ncolumns = 0;
			break;
		}
		template->columns[template->ncolumns++] = pnstrdup(tag + 1, len - 2);
	}
	return template;
}

MlcRender
mlc_tag_render(const char *tag, const MlcTemplate *template,
			   const char *const *values, StringInfo out)
{
	int			start = out->len;

	for (int i = 0; i < template->ncolumns; i++)
	{
		int			len = 0;
		const char *column = mlc_tag_next_column(tag, &len);

		appendBinaryStringInfo(out, tag, column - tag);
		appendBinaryStringInfo(out, values[i], strnlen(values[i], MLC_TAG_MAX_LEN + 1));
		tag = column + len;
	}
	appendStringInfoString(out, tag);
	if (out->len - start <= MLC_TAG_MAX_LEN)
		return out->len > start ? MLC_RENDER_OK : MLC_RENDER_NULL;
	out->len = start;
	out->data[start] = '\0';
	return MLC_RENDER_TOO_LONG;
}

char *
mlc_tag_glob(const char *tag)
{
	StringInfoData glob;

	initStringInfo(&glob);
	while (*tag)
	{
		int			len;

		if (*tag == '{' && mlc_tag_next_column(tag, &len) == tag)
		{
			appendStringInfoChar(&glob, '*');
			tag += len;
			continue;
		}
		if (strchr("*?[]\\", *tag))
			appendStringInfoChar(&glob, '\\');
		appendStringInfoChar(&glob, *tag++);
	}
	return glob.data;
}
