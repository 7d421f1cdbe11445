/*-------------------------------------------------------------------------
 *
 * audit/keys/family.c
 *	  Groups the names of keys into families such as shop:product/#.
 *
 * Keys are split from the left, a token at a time.  A token is a word or one other character.
 * A word without digits is literal if three keys share it at that place.  Otherwise all up to the
 * next delimiter varies, and is shown as # if it is a number, else as *.  This needs no knowledge
 * of frameworks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/keys/family.h"
#include "base/clock.h"
#include "base/strings.h"
#include "miscadmin.h"
#include "model/rule.h"

/* What applications put between the parts of a key. */
#define DELIMITERS ":/|"

#define SHARED_BY 3				/* keys that make a word literal */
#define MOST_SIBLINGS 50		/* literal words at one place */
#define LONGEST_FAMILY 200		/* bytes, after which the rest varies */

/* How a key goes on at one place.  It is kept in the len of its key, where a token has more. */
#define VARIES_AS_NUMBER (-1)
#define VARIES_AS_TEXT (-2)

typedef struct KnownTokens
{
	char	  **tokens;			/* sorted */
	int			count;
} KnownTokens;

static bool
is_word_byte(char c)
{
	return IS_HIGHBIT_SET(c) || (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static int
token_length(const char *at)
{
	int			len = 0;

	while (is_word_byte(at[len]))
		len++;
	return len > 0 ? len : *at != '\0';
}

static int
compare_tokens(const MlcFamilyKey *a, const MlcFamilyKey *b)
{
	if (a->len != b->len)
		return a->len < b->len ? -1 : 1;
	return a->len > 0 ? memcmp(a->rest, b->rest, a->len) : 0;
}

static int
by_token(const void *a, const void *b)
{
	return compare_tokens(*(MlcFamilyKey *const *) a, *(MlcFamilyKey *const *) b);
}

static int
against_known(const void *sought, const void *element)
{
	const MlcFamilyKey *key = sought;
	const char *token = *(char *const *) element;
	int			order = strncmp(key->rest, token, key->len);

	return order != 0 ? order : -(token[key->len] != '\0');
}

static int
run_length(MlcFamilyKey **keys, int nkeys)
{
	int			n = 1;

	while (n < nkeys && compare_tokens(keys[0], keys[n]) == 0)
		n++;
	return n;
}

/* Is the token literal, given that so many keys have it and that a word needs the least? */
static bool
is_literal(const MlcFamilyKey *key, int sharing, int least, const KnownTokens *known)
{
	if (key->len == 0 || strchr(DELIMITERS, key->rest[0]))
		return true;
	for (int i = 0; i < key->len; i++)
	{
		if (key->rest[i] >= '0' && key->rest[i] <= '9')
			return false;
	}
	if (key->len > LONGEST_FAMILY)
		return false;
	return sharing >= least || bsearch(key, known->tokens, known->count, sizeof(char *), against_known) != NULL;
}

/* Many shared words at one place are values, such as the names of users.  Only the common ones stay. */
static int
least_sharing(MlcFamilyKey **keys, int nkeys, const KnownTokens *known)
{
	int			siblings = 0;

	for (int i = 0, n; i < nkeys; i += n)
	{
		n = run_length(keys + i, nkeys - i);
		siblings += n >= SHARED_BY && is_literal(keys[i], n, SHARED_BY, known);
	}
	return siblings > MOST_SIBLINGS ? 2 * nkeys / MOST_SIBLINGS + 1 : SHARED_BY;
}

static void
pass_value(MlcFamilyKey *key)
{
	size_t		len = strcspn(key->rest, DELIMITERS);

	key->len = strspn(key->rest, "0123456789") == len ? VARIES_AS_NUMBER : VARIES_AS_TEXT;
	key->rest += len;
}

/* Sorts the keys by how they go on. */
static void
read_tokens(MlcFamilyKey **keys, int nkeys, const KnownTokens *known)
{
	int			least;

	for (int i = 0; i < nkeys; i++)
		keys[i]->len = token_length(keys[i]->rest);
	qsort(keys, nkeys, sizeof(MlcFamilyKey *), by_token);
	least = least_sharing(keys, nkeys, known);
	for (int i = 0, n; i < nkeys; i += n)
	{
		n = run_length(keys + i, nkeys - i);
		for (int k = is_literal(keys[i], n, least, known) ? n : 0; k < n; k++)
			pass_value(keys[i + k]);
	}
	qsort(keys, nkeys, sizeof(MlcFamilyKey *), by_token);
}

static void
set_family(MlcFamilyKey **keys, int nkeys, const char *family)
{
	for (int i = 0; i < nkeys; i++)
		keys[i]->family = family;
}

/* The keys have this beginning of a family in common. */
static void
split(MlcFamilyKey **keys, int nkeys, const char *family, const KnownTokens *known, int64 deadline)
{
	CHECK_FOR_INTERRUPTS();
	if (strlen(family) > LONGEST_FAMILY || mlc_clock_ms() >= deadline)
	{
		set_family(keys, nkeys, psprintf("%s*", family));
		return;
	}
	read_tokens(keys, nkeys, known);
	for (int i = 0, n; i < nkeys; i += n)
	{
		int			len = keys[i]->len;
		const char *token = keys[i]->rest;

		n = run_length(keys + i, nkeys - i);
		for (int k = 0; k < n && len > 0; k++)
			keys[i + k]->rest += len;
		if (len == 0)
			set_family(keys + i, n, family);
		else if (len > 0)
			split(keys + i, n, psprintf("%s%s", family, pnstrdup(token, len)), known, deadline);
		else
			split(keys + i, n, psprintf("%s%c", family, len == VARIES_AS_NUMBER ? '#' : '*'), known, deadline);
	}
}

static KnownTokens
tokens_of(List *rules)
{
	List	   *tokens = NIL;
	KnownTokens known = {0};

	foreach_ptr(MlcRule, rule, rules)
	{
		for (int i = 0; i < rule->template->nparts; i++)
		{
			const MlcKeyPart *part = &rule->template->parts[i];

			for (const char *at = part->is_column ? "" : pnstrdup(part->text, part->len); *at != '\0'; at += token_length(at))
				tokens = lappend(tokens, pnstrdup(at, token_length(at)));
		}
	}
	known.tokens = palloc(sizeof(char *) * list_length(tokens));
	foreach_ptr(char, token, mlc_strings_sort_distinct(tokens))
		known.tokens[known.count++] = token;
	return known;
}

void
mlc_family_group(MlcFamilyKey **keys, int nkeys, List *rules, int64 deadline)
{
	KnownTokens known = tokens_of(rules);

	for (int i = 0; i < nkeys; i++)
		keys[i]->rest = keys[i]->name;
	split(keys, nkeys, "", &known, deadline);
}
