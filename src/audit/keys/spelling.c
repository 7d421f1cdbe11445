/*-------------------------------------------------------------------------
 *
 * audit/keys/spelling.c
 *	  Recognizes a template that is spelled nearly like the keys in Redis.
 *
 * Template and key are compared word by word, where a word is a run of letters or of digits.
 * A cache that is merely empty must not look misspelled, so keys that only share a prefix with
 * the template, or that go on after its end, are not near it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/keys/spelling.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#define LONGEST_NAME 250		/* bytes */
#define MOST_STEPS 200			/* ends of values that are tried for one name */
#define UUID_DIGITS 32
#define SHORTEST_TYPO 4			/* letters of a word that may have one */

/* Behind such a word, a row's name is the key of something else than its cached value. */
static const char *const other_uses[] = {"lock", "locks", "mutex", "limit", "rate", "ratelimit", "throttle", "session", "job", "queue"};

struct MlcSpelling
{
	const MlcTemplate *template;
	const char *table;
	char	  **literals;		/* by part; NULL for a column */

	/* The state of one comparison. */
	const char **values;		/* by part: where it begins in the name */
	int		   *lens;
	int			steps;
};

/* ---- words ---- */

static bool
is_digit(char c)
{
	return c >= '0' && c <= '9';
}

static bool
is_letter(char c)
{
	return IS_HIGHBIT_SET(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static const char *
skip_punctuation(const char *at)
{
	while (*at != '\0' && !is_letter(*at) && !is_digit(*at))
		at++;
	return at;
}

static int
word_length(const char *word)
{
	int			len = 0;

	while (is_digit(word[0]) ? is_digit(word[len]) : is_letter(word[len]))
		len++;
	return len;
}

static const char *
next_word(const char *word)
{
	return skip_punctuation(word + word_length(word));
}

static bool
is_same_word(const char *a, const char *b)
{
	return word_length(a) == word_length(b) && pg_strncasecmp(a, b, word_length(a)) == 0;
}

/* Do the words differ by a plural, by a missing letter after the first, or by two letters that have changed places? */
static bool
is_typo(const char *a, const char *b)
{
	int			shorter = word_length(a);
	int			longer = word_length(b);
	int			same = 0;

	if (shorter > longer)
		return is_typo(b, a);
	if (longer < SHORTEST_TYPO || longer > shorter + 2 || !is_letter(*a) || !is_letter(*b))
		return false;
	while (same < shorter && pg_ascii_tolower(a[same]) == pg_ascii_tolower(b[same]))
		same++;
	if (longer == shorter + 2)
		return same >= shorter - 1 && pg_strncasecmp(b + shorter, "es", 2) == 0;
	if (longer == shorter + 1)
		return same > 0 && pg_strncasecmp(a + same, b + same + 1, shorter - same) == 0;

	/*
	 * One other letter makes another word of a short one, as in "cart" and
	 * "card".
	 */
	if (same < shorter && shorter > SHORTEST_TYPO + 1 && pg_strncasecmp(a + same + 1, b + same + 1, shorter - same - 1) == 0)
		return true;
	return same + 1 < shorter && a[same] == b[same + 1] && a[same + 1] == b[same] &&
		pg_strncasecmp(a + same + 2, b + same + 2, shorter - same - 2) == 0;
}

/* ---- a name against the template ---- */

MlcSpelling *
mlc_spelling_prepare(const MlcRule *rule)
{
	const MlcTemplate *template = rule->template;
	MlcSpelling *spelling = palloc(sizeof(MlcSpelling));
	const char *table = get_rel_name(rule->relid);

	spelling->template = template;
	spelling->table = table ? table : "";
	spelling->literals = palloc0(sizeof(char *) * template->nparts);
	spelling->values = palloc0(sizeof(char *) * template->nparts);
	spelling->lens = palloc0(sizeof(int) * template->nparts);
	for (int i = 0; i < template->nparts; i++)
	{
		if (!template->parts[i].is_column)
			spelling->literals[i] = pnstrdup(template->parts[i].text, template->parts[i].len);
	}
	return spelling;
}

/* Appends a value as PostgreSQL prints it, where other languages spell its type differently. */
static void
append_value(StringInfo key, MlcKeyType type, const char *value, int len)
{
	if (type == MLC_KEY_BOOL && (is_same_word(value, "true") || is_same_word(value, "false")) && len == word_length(value))
		len = 1;
	for (int i = 0; i < len; i++)
	{
		if (type == MLC_KEY_UUID && len == UUID_DIGITS && (i == 8 || i == 12 || i == 16 || i == 20))
			appendStringInfoChar(key, '-');
		if (type == MLC_KEY_UUID || type == MLC_KEY_BOOL)
			appendStringInfoChar(key, (char) pg_ascii_tolower(value[i]));
		else
			appendStringInfoChar(key, value[i]);
	}
}

/* The template's key for the values that were found, or NULL if its columns cannot hold them. */
static char *
render(const MlcSpelling *spelling)
{
	StringInfoData key;

	initStringInfo(&key);
	for (int i = 0; i < spelling->template->nparts; i++)
	{
		if (spelling->literals[i])
			appendStringInfoString(&key, spelling->literals[i]);
		else
			append_value(&key, spelling->template->types[spelling->template->parts[i].column], spelling->values[i], spelling->lens[i]);
	}
	if (mlc_key_gives(spelling->template, key.data, key.len))
		return key.data;
	pfree(key.data);
	return NULL;
}

/* Matches the rest of a name.  literal is what is left of this part, or NULL for all of it. */
static char *
match_from(MlcSpelling *spelling, int part, const char *literal, const char *at, bool has_typo)
{
	at = skip_punctuation(at);
	if (part == spelling->template->nparts)
		return *at == '\0' ? render(spelling) : NULL;
	if (spelling->literals[part] == NULL)
	{
		for (const char *word = at; *word != '\0' && ++spelling->steps < MOST_STEPS; word = next_word(word))
		{
			char	   *key;

			spelling->values[part] = at;
			spelling->lens[part] = (int) (word - at) + word_length(word);
			key = match_from(spelling, part + 1, NULL, at + spelling->lens[part], has_typo);
			if (key)
				return key;
		}
		return NULL;
	}
	for (const char *word = skip_punctuation(literal ? literal : spelling->literals[part]); *word != '\0'; word = next_word(word))
	{
		if (!is_same_word(word, at))
		{
			if (has_typo || !is_typo(word, at))
				return NULL;
			has_typo = true;
		}
		at = next_word(at);
	}
	return match_from(spelling, part + 1, NULL, at, has_typo);
}

/* Where both have a prefix of their own, only the table's name says that they mean the same rows. */
static bool
names_table(const MlcSpelling *spelling, const char *word)
{
	for (const char *at = skip_punctuation(spelling->table); *at != '\0'; at = next_word(at))
	{
		if (is_same_word(word, at) || is_typo(word, at))
			return true;
	}
	return false;
}

static bool
names_other_use(const char *word)
{
	for (size_t i = 0; i < lengthof(other_uses); i++)
	{
		if (is_same_word(word, other_uses[i]))
			return true;
	}
	return false;
}

char *
mlc_spelling_correct(MlcSpelling *spelling, const char *name, bool *of_prefix)
{
	const char *head = skip_punctuation(spelling->literals[0] ? spelling->literals[0] : "");
	const char *first = skip_punctuation(name);

	spelling->steps = 0;
	*of_prefix = false;
	if (strlen(name) > LONGEST_NAME)
		return NULL;
	if (*head == '\0')
		return match_from(spelling, 0, NULL, name, false);
	for (const char *word = head; *word != '\0'; word = next_word(word))
	{
		/* Django's keys begin with the number of a version. */
		bool		follows_version = is_digit(*head) && is_digit(*first) && word == next_word(head);
		bool		takes_prefix = word == head || (!is_same_word(head, first) && (follows_version || names_table(spelling, word)));

		for (const char *at = first; *at != '\0' && (at == first || takes_prefix); at = next_word(at))
		{
			char	   *key = match_from(spelling, 0, word, at, false);

			*of_prefix = word != head || at != first;
			if (key)
				return key;
			if (names_other_use(at))
				break;
		}
	}
	return NULL;
}
