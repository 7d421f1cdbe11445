/*-------------------------------------------------------------------------
 *
 * model/keytype.c
 *	  What the types of its columns say about a key template.
 *
 * A Redis holds more than our entries: 'user_{id}' stands beside "user_session_9f8e".
 * Types tell the two apart, so they go wherever a template is kept for a later purge.
 *
 *-------------------------------------------------------------------------
 */
#include "model/keytype.h"
#include "model/printed.h"

/* In the order of MlcKeyType.  lua/void.lua knows them too. */
static const char letters[] = "tsilubd";

/* One byte of a set, or any number of them.  A template is a sequence of these. */
typedef struct KeyToken
{
	uint64		bytes[4];
	bool		repeats;
} KeyToken;

char
mlc_keytype_letter(MlcKeyType type)
{
	return letters[type == MLC_KEY_LIST ? MLC_KEY_TEXT : type];
}

static bool
is_list(const MlcTemplate *template, const MlcKeyPart *part)
{
	return part->is_column && part->column >= template->ncolumns;
}

bool
mlc_keytype_may_be_list(const MlcTemplate *template, int number)
{
	const MlcKeyPart *part = &template->parts[number];

	return part->is_column && !is_list(template, part) && strchr(part->text, '|') != NULL;
}

static void
remove_column(MlcTemplate *template, int column)
{
	template->ncolumns--;
	for (int i = column; i < template->ncolumns + template->nlists; i++)
	{
		template->columns[i] = template->columns[i + 1];
		template->types[i] = template->types[i + 1];
	}
	for (int i = 0; i < template->nparts; i++)
	{
		if (template->parts[i].is_column && template->parts[i].column > column)
			template->parts[i].column--;
	}
}

/* Unlike a column, a list that is written twice may have another word each time. */
void
mlc_keytype_make_list(MlcTemplate *template, int number)
{
	MlcKeyPart *part = &template->parts[number];
	int			uses = 0;

	for (int i = 0; i < template->nparts; i++)
		uses += template->parts[i].is_column && template->parts[i].column == part->column;
	if (uses == 1)
		remove_column(template, part->column);
	if (template->ncolumns + template->nlists == MLC_KEY_MAX_COLUMNS)
		return;
	part->column = template->ncolumns + template->nlists++;
	template->columns[part->column] = part->text;
	template->types[part->column] = MLC_KEY_LIST;
}

char *
mlc_keytype_signature(const char *text, const MlcTemplate *template)
{
	char		types[MLC_KEY_MAX_COLUMNS + 1] = {0};
	char		lists[MLC_KEY_MAX_COLUMNS * sizeof(" 65535")] = "";
	char		nulls[sizeof("?ffffffff")] = "";
	uint32		nullable = template->nullable;

	if (template->untyped)
		return pstrdup(text);
	for (int i = 0; i < template->ncolumns; i++)
	{
		types[i] = letters[template->types[i]];

		/* A text matches the spellings of NULL anyway. */
		if (template->types[i] == MLC_KEY_TEXT)
			nullable &= ~(1U << i);
	}
	if (nullable != 0)
		snprintf(nulls, sizeof(nulls), "?%x", nullable);
	for (int i = 0; i < template->nparts; i++)
	{
		if (is_list(template, &template->parts[i]))
			snprintf(lists + strlen(lists), sizeof(lists) - strlen(lists), " %d", i);
	}
	return psprintf("%s\t%s%s%s%s", text, types, template->verbatim ? "!" : "", lists, nulls);
}

char *
mlc_keytype_without_nulls(const char *signature)
{
	size_t		text_len = strlen(mlc_keytype_text(signature));

	return pnstrdup(signature, text_len + strcspn(signature + text_len, "?"));
}

char *
mlc_keytype_text(const char *signature)
{
	const char *tab = strrchr(signature, '\t');

	/* In a template, only the name of a column can hold a tab. */
	if (tab == NULL || strchr(tab, '}'))
		return pstrdup(signature);
	return pnstrdup(signature, tab - signature);
}

MlcTemplate *
mlc_keytype_parse(const char *signature)
{
	MlcKeyError error;
	char	   *text = mlc_keytype_text(signature);
	const char *types = signature + strlen(text);
	MlcTemplate *template = mlc_key_parse_any(text, &error);
	unsigned long nullable;

	pfree(text);
	if (template == NULL)
		return NULL;
	for (const char *blank = strchr(types, ' '); blank; blank = strchr(blank + 1, ' '))
	{
		long		number = strtol(blank, NULL, 10);

		if (number >= 0 && number < template->nparts && mlc_keytype_may_be_list(template, (int) number))
			mlc_keytype_make_list(template, (int) number);
	}
	template->untyped = *types == '\0' || (int) strspn(types + 1, letters) != template->ncolumns;
	if (template->untyped)
		return template;
	for (int i = 0; i < template->ncolumns; i++)
		template->types[i] = (MlcKeyType) (strchr(letters, types[1 + i]) - letters);
	template->verbatim = types[1 + template->ncolumns] == '!';
	nullable = strchr(types, '?') ? strtoul(strchr(types, '?') + 1, NULL, 16) : 0;
	for (int i = 0; i < template->ncolumns; i++)
		template->nullable |= nullable & (1U << i);
	return template;
}

bool
mlc_keytype_has_text(const MlcTemplate *template)
{
	for (int i = 0; i < template->ncolumns; i++)
	{
		if (template->types[i] == MLC_KEY_TEXT)
			return true;
	}
	return false;
}

uint32
mlc_keytype_broad_columns(const MlcTemplate *template)
{
	uint32		columns = 0;
	bool		follows_separator = false;

	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];

		if (part->is_column && template->types[part->column] == MLC_KEY_TEXT && !follows_separator)
			columns |= 1U << part->column;

		/*
		 * A separator is a byte that no value shows, so a verbatim template
		 * has none.
		 */
		follows_separator = !part->is_column && !mlc_key_text_has(template, part->text[part->len - 1]);
	}
	return columns;
}

/*
 * Between two separators there may be one text.  The values before it are read
 * from the left, and those behind it from the right.
 */
bool
mlc_keytype_is_delimited(const MlcTemplate *template)
{
	bool		behind_text = false;

	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];

		if (part->is_column)
		{
			bool		is_text = template->types[part->column] == MLC_KEY_TEXT;

			if (is_text && behind_text)
				return false;
			behind_text |= is_text;
		}
		else if (part->stop >= 0)
			behind_text = false;
		else if (i > 0 && i + 1 < template->nparts)
		{
			if (part->text[0] == '-' && template->types[part[1].column] == MLC_KEY_TEXT)
				return false;

			/* The literal must not look like more of a number or a date. */
			if (behind_text && strchr("0123456789-", part->text[part->len - 1]))
				return false;
			if (!behind_text && strchr("0123456789%", part->text[0]))
				return false;
		}
	}
	return true;
}

static void
add_byte(KeyToken *token, unsigned char byte)
{
	token->bytes[byte / 64] |= UINT64CONST(1) << (byte % 64);
}

/* Fills in a token, and returns the next one. */
static KeyToken *
put_token(KeyToken *token, const char *bytes, bool repeats)
{
	for (; *bytes != '\0'; bytes++)
		add_byte(token, *bytes);
	token->repeats = repeats;
	return token + 1;
}

/* The same for tokens that take all values of a column, and some more. */
static KeyToken *
put_value(KeyToken *token, const MlcTemplate *template, int column)
{
	switch (template->types[column])
	{
		case MLC_KEY_INT2:
		case MLC_KEY_INT4:
		case MLC_KEY_INT8:
			token = put_token(token, "-0123456789", false);
			return put_token(token, "0123456789", true);
		case MLC_KEY_UUID:
			for (const char *at = MLC_PRINTED_UUID; *at != '\0'; at++)
				token = put_token(token, *at == '-' ? "-" : "0123456789abcdef", false);
			return token;
		case MLC_KEY_BOOL:

			/*
			 * Of its other spellings, only a digit is a value of another
			 * narrow type.
			 */
			return put_token(token, template->verbatim ? "tf10" : "tf", false);
		case MLC_KEY_DATE:
			/* Past its first byte, it has a hyphen or the f of infinity. */
			token = put_token(token, "-0123456789i", false);
			token = put_token(token, "0123456789in", true);
			token = put_token(token, "-f", false);
			return put_token(token, "-0123456789 %BCinty", true);
		case MLC_KEY_LIST:
			return put_token(token, template->columns[column], true);
		case MLC_KEY_TEXT:
			break;
	}
	for (int byte = 0; byte <= PG_UINT8_MAX; byte++)
	{
		if (mlc_key_text_has(template, (char) byte))
			add_byte(token, byte);
	}
	return put_token(token, "", true);
}

/* Returns the *n tokens of a template, followed by one that takes nothing. */
static KeyToken *
tokenize(const MlcTemplate *template, int *n)
{
	size_t		room = 1;
	KeyToken   *tokens;
	KeyToken   *next;

	for (int i = 0; i < template->nparts; i++)
		room += template->parts[i].is_column ? MLC_PRINTED_MAX_LEN : (size_t) template->parts[i].len;
	tokens = next = palloc0(sizeof(KeyToken) * room);
	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];

		if (part->is_column)
			next = put_value(next, template, part->column);
		for (int k = 0; !part->is_column && k < part->len; k++)
			add_byte(next++, part->text[k]);
	}
	*n = (int) (next - tokens);
	return tokens;
}

static bool
share_a_byte(const KeyToken *a, const KeyToken *b)
{
	for (size_t i = 0; i < lengthof(a->bytes); i++)
	{
		if ((a->bytes[i] & b->bytes[i]) != 0)
			return true;
	}
	return false;
}

/* In round i, here[j] says that some text leads to token i of a and to token j of b. */
bool
mlc_keytype_overlap(const MlcTemplate *a, const MlcTemplate *b)
{
	int			an;
	int			bn;
	KeyToken   *as = tokenize(a, &an);
	KeyToken   *bs = tokenize(b, &bn);
	bool	   *here = palloc0(sizeof(bool) * (bn + 2));
	bool		overlap = false;

	here[0] = true;
	for (int i = 0; i <= an; i++)
	{
		bool	   *next = palloc0(sizeof(bool) * (bn + 2));

		for (int j = 0; j <= bn; j++)
		{
			bool		shared;

			if (!here[j])
				continue;
			shared = share_a_byte(&as[i], &bs[j]);
			here[j + 1] |= bs[j].repeats || (shared && as[i].repeats);
			next[j] |= as[i].repeats || (shared && bs[j].repeats);
			next[j + 1] |= shared;
		}
		overlap = here[bn];
		pfree(here);
		here = next;
	}
	pfree(here);
	pfree(as);
	pfree(bs);
	return overlap;
}

bool
mlc_keytype_same_literals(const MlcTemplate *a, const MlcTemplate *b)
{
	bool		same = a->nparts == b->nparts;

	for (int i = 0; same && i < a->nparts; i++)
	{
		const MlcKeyPart *p = &a->parts[i];
		const MlcKeyPart *q = &b->parts[i];

		same = p->is_column == q->is_column && is_list(a, p) == is_list(b, q) &&
			((p->is_column && !is_list(a, p)) || (p->len == q->len && memcmp(p->text, q->text, p->len) == 0));
	}
	return same;
}

bool
mlc_keytype_may_match(const char *glob, const MlcTemplate *template)
{
	const MlcKeyPart *head = &template->parts[0];

	return head->is_column ||
		memcmp(glob, head->text, Min(strcspn(glob, "*?[\\"), (size_t) head->len)) == 0;
}

bool
mlc_keytype_gains_text(const MlcTemplate *before, const MlcTemplate *after)
{
	for (int i = 0; i < Min(before->ncolumns, after->ncolumns); i++)
	{
		if (before->types[i] != MLC_KEY_TEXT && after->types[i] == MLC_KEY_TEXT)
			return true;
	}
	return false;
}
