/*-------------------------------------------------------------------------
 *
 * model/spellings.c
 *	  The usual spellings of a value in the key of an application.
 *
 * An application prints a value as its own language does, and nobody tells us which that is.
 * So a row gives a key for each spelling of a boolean, a NULL, a char(n) and a numeric.
 *
 * All combinations are rendered while they give at most MLC_KEY_MAX_VARIANTS keys.  Beyond that,
 * the values of one kind are spelled alike, as they are if one language prints them.  That leaves
 * at most 6 * 5 * 2 * 3 combinations, however many columns there are.
 *
 * Touches neither catalogs nor Redis; compiles with FRONTEND for the fuzzers.
 *
 *-------------------------------------------------------------------------
 */
#include "model/printed.h"
#include "model/spellings.h"

#define PADDED_SPELLINGS 2
#define DECIMAL_SPELLINGS 3
#define MOST_COMBINATIONS 180

/* PostgreSQL; Ruby, JavaScript and Go; Python; a number; PHP, whose true is that number too. */
static const MlcSpelledValue true_value = {MLC_SPELL_BOOLEAN, 4, {"t", "true", "True", "1"}};
static const MlcSpelledValue false_value = {MLC_SPELL_BOOLEAN, 5, {"f", "false", "False", "0", ""}};

/* JavaScript and JSON; Python; Go; Ruby's inspect; SQL; psql, Ruby and PHP. */
static const MlcSpelledValue null_value = {MLC_SPELL_NULL, 6, {"null", "None", "<nil>", "nil", "NULL", ""}};

/* Is the part a literal whose first or last byte is no part of a word or number? */
static bool
is_separator(const MlcKeyPart *part, bool at_end)
{
	char		byte = part->text[at_end ? part->len - 1 : 0];
	bool		is_letter = (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') || IS_HIGHBIT_SET(byte);

	return !part->is_column && !is_letter && mlc_printed_digits(&byte, 1) == 0;
}

/*
 * An empty value must leave a gap that shows, as in "cart:" or "a::b".  Otherwise 'user{id}:posts'
 * would give "user:posts", which is a key of another form.  A text can be empty anyway.
 */
static bool
may_be_empty(const MlcTemplate *template, int column)
{
	if (template->types[column] == MLC_KEY_TEXT)
		return true;
	for (int i = 0; i < template->nparts; i++)
	{
		const MlcKeyPart *part = &template->parts[i];

		if (!part->is_column || part->column != column)
			continue;
		if (i > 0 && !is_separator(part - 1, true))
			return false;
		if (i + 1 < template->nparts && !is_separator(part + 1, false))
			return false;
	}
	return true;
}

/* How many of these words can stand in the column.  The empty one comes last. */
static int
count_usable(const MlcSpelledValue *words, const MlcTemplate *template, int column)
{
	if (words->texts[words->count - 1][0] == '\0' && !may_be_empty(template, column))
		return words->count - 1;
	return words->count;
}

/* ---- from a key to a value ---- */

static bool
is_spelled(const MlcSpelledValue *words, const MlcTemplate *template, int column, const char *text, size_t len)
{
	if (!template->verbatim)
		return false;
	for (int i = 0; i < words->count; i++)
	{
		if (mlc_printed_equals(text, len, words->texts[i]))
			return i < count_usable(words, template, column);
	}
	return false;
}

bool
mlc_spellings_is_null(const MlcTemplate *template, int column, const char *text, size_t len)
{
	return (template->nullable & (1U << column)) != 0 && is_spelled(&null_value, template, column, text, len);
}

const char *
mlc_spellings_boolean(const MlcTemplate *template, int column, const char *text, size_t len)
{
	if (template->types[column] != MLC_KEY_BOOL)
		return NULL;
	if (is_spelled(&true_value, template, column, text, len))
		return "t";
	return is_spelled(&false_value, template, column, text, len) ? "f" : NULL;
}

/* ---- from a value to keys ---- */

static size_t
length_without(const char *text, char trailing)
{
	size_t		len = strlen(text);

	while (len > 0 && text[len - 1] == trailing)
		len--;
	return len;
}

static void
spell_padded(MlcSpelledValue *value, const char *text)
{
	size_t		len = length_without(text, ' ');

	value->kind = MLC_SPELL_PADDED;
	if (text[len] != '\0')
		value->texts[value->count++] = pnstrdup(text, len);
}

/* 10.50 is also 10.5.  10.00 is also 10.0, as Ruby and Python print a float, and 10. */
static void
spell_decimal(MlcSpelledValue *value, const char *text)
{
	size_t		whole = strspn(text, "-0123456789");
	size_t		len = text[whole] == '.' ? length_without(text, '0') : whole;

	/* NaN and the infinities have one spelling. */
	if (text[whole] != '.' && text[whole] != '\0')
		return;
	value->kind = MLC_SPELL_DECIMAL;
	if (len <= whole + 1)
	{
		value->texts[value->count++] = psprintf("%.*s.0", (int) whole, text);
		value->texts[value->count++] = pnstrdup(text, whole);
	}
	else if (text[len] != '\0')
		value->texts[value->count++] = pnstrdup(text, len);
}

static void
spell(MlcSpelledValue *value, const MlcTemplate *template, int column, const char *text)
{
	if (text == NULL || template->types[column] == MLC_KEY_BOOL)
	{
		*value = text == NULL ? null_value : text[0] == 't' ? true_value : false_value;
		value->count = count_usable(value, template, column);
		return;
	}
	value->kind = MLC_SPELL_PLAIN;
	value->count = 1;
	value->texts[0] = text;
	if (template->padded & (1U << column))
		spell_padded(value, text);
	else if (template->decimal &(1U << column))
		spell_decimal(value, text);
}

void
mlc_spellings_begin(MlcSpellings *spellings, const MlcTemplate *template, const char *const *values,
					int keys_a_way)
{
	int64		keys = keys_a_way;

	spellings->ncolumns = template->ncolumns;
	for (int i = 0; i < template->ncolumns; i++)
	{
		spell(&spellings->values[i], template, i, values[i]);
		spellings->current[i] = spellings->values[i].texts[0];
		keys *= spellings->values[i].count;
	}
	spellings->by_kind = keys > MLC_KEY_MAX_VARIANTS;
	memset(spellings->choices, 0, sizeof(spellings->choices));
}

static int
choice_of(const MlcSpellings *spellings, int column)
{
	return spellings->by_kind ? (int) spellings->values[column].kind : column;
}

/* Has a value that goes by this choice one more spelling? */
static bool
can_advance(const MlcSpellings *spellings, int choice)
{
	for (int i = 0; i < spellings->ncolumns; i++)
	{
		if (choice_of(spellings, i) == choice && spellings->choices[choice] + 1 < spellings->values[i].count)
			return true;
	}
	return false;
}

/* The choices count like the digits of a number.  A value that has run out of spellings keeps its last one. */
bool
mlc_spellings_next(MlcSpellings *spellings)
{
	int			nchoices = spellings->by_kind ? MLC_SPELL_DECIMAL + 1 : spellings->ncolumns;
	int			choice = 0;

	while (choice < nchoices && !can_advance(spellings, choice))
		spellings->choices[choice++] = 0;
	if (choice == nchoices)
		return false;
	spellings->choices[choice]++;
	for (int i = 0; i < spellings->ncolumns; i++)
	{
		const MlcSpelledValue *value = &spellings->values[i];

		spellings->current[i] = value->texts[Min(spellings->choices[choice_of(spellings, i)], value->count - 1)];
	}
	return true;
}

int
mlc_spellings_most_ways(const MlcTemplate *template)
{
	int64		combinations = 1;

	for (int i = 0; template->verbatim && i < template->ncolumns; i++)
	{
		if (template->nullable & (1U << i))
			combinations *= null_value.count;
		else if (template->types[i] == MLC_KEY_BOOL)
			combinations *= false_value.count;
		else if (template->padded & (1U << i))
			combinations *= PADDED_SPELLINGS;
		else if (template->decimal &(1U << i))
			combinations *= DECIMAL_SPELLINGS;
	}
	return (int) Min(combinations, MOST_COMBINATIONS);
}
