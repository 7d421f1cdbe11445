/*-------------------------------------------------------------------------
 *
 * rule/mention.c
 *	  The names of relations, functions and operators in a body that is a string.
 *
 * PostgreSQL records no dependencies for such a body.  Parsing it would take its
 * language's compiler, could fail, and would run the checks of domains.  So this
 * only splits it into tokens, and judges a name by its neighbours.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <ctype.h>

#include "base/compat.h"
#include "base/strings.h"
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "parser/parser.h"
#include "parser/scansup.h"
#include "rule/mention.h"
#include "rule/types.h"
#include "utils/formatting.h"

#define DEPTH_MAX 64			/* parentheses whose clause is remembered */
#define BLANKS " \t\n\r\f"
#define OPERATOR_SIGNS "+-*/<>=~!@#%^&|`?"

typedef struct MentionScan
{
	const char *at;
	bool		in_strings;
	bool		expects_relation;
	bool		in_message;		/* after RAISE, which adds nothing to a result */
	bool		at_statement;	/* this token may begin a statement */
	bool		before_statement;	/* the next one may */
	int			depth;
	bool		in_from[DEPTH_MAX]; /* a comma begins another relation */
	const char *operand;		/* a FROM here is that of IS DISTINCT FROM */
	bool		after_is;		/* the last word was IS or NOT */
	uint64		in_call;		/* a bit for each depth: FROM parts the
								 * arguments of extract() or its kin */
} MentionScan;

static bool
begins_name(char c)
{
	return c == '"' || c == '_' || IS_HIGHBIT_SET(c) || isalpha((unsigned char) c);
}

static const char *
skip_string(const char *at, bool escapes)
{
	for (at++; *at && (*at != '\'' || at[1] == '\''); at++)
		if (*at == '\'' || (escapes && *at == '\\' && at[1]))
			at++;
	return *at ? at + 1 : at;
}

/* Skips a string in dollar quotes, or else just the dollar. */
static const char *
skip_dollars(const char *at)
{
	const char *end = at + 1;

	while (*end != '"' && (begins_name(*end) || (end > at + 1 && isdigit((unsigned char) *end))))
		end++;
	if (*end != '$')
		return at + 1;
	for (const char *close = end + 1; (close = strchr(close, '$')) != NULL; close++)
	{
		CHECK_FOR_INTERRUPTS();
		if (strncmp(close, at, end + 1 - at) == 0)
			return close + (end + 1 - at);
	}
	return at + strlen(at);
}

static const char *
skip_comment(const char *at)
{
	int			depth = 0;

	do
	{
		int			step = strncmp(at, "/*", 2) == 0 ? 1 : strncmp(at, "*/", 2) == 0 ? -1 : 0;

		depth += step;
		at += step != 0 ? 2 : 1;
	} while (*at && depth > 0);
	return at;
}

/* Skips white space, and the comments that do not count. */
static void
skip_blanks(MentionScan *scan)
{
	for (;;)
	{
		scan->at += strspn(scan->at, BLANKS);
		if (!scan->in_strings && strncmp(scan->at, "--", 2) == 0)
			scan->at += strcspn(scan->at, "\n\r");
		else if (!scan->in_strings && strncmp(scan->at, "/*", 2) == 0)
			scan->at = skip_comment(scan->at);
		else
			return;
	}
}

static char *
read_identifier(MentionScan *scan)
{
	const char *at = scan->at;
	StringInfoData name;

	if (*at == '"')
	{
		initStringInfo(&name);
		for (at++; *at && (*at != '"' || at[1] == '"'); at++)
		{
			at += *at == '"';
			appendStringInfoChar(&name, *at);
		}
		at += *at == '"';
		truncate_identifier(name.data, name.len, false);
	}
	else
	{
		while (*at != '"' && (begins_name(*at) || isdigit((unsigned char) *at) || (*at == '$' && !scan->in_strings)))
			at++;
		name.data = downcase_truncate_identifier(scan->at, (int) (at - scan->at), false);
	}
	scan->at = at;
	return name.data;
}

/* Reads an identifier, and the blanks after it. */
static char *
read_name(MentionScan *scan)
{
	char	   *name = read_identifier(scan);

	skip_blanks(scan);
	return name;
}

static bool
is_one_of(const char *word, const char *words)
{
	char		padded[NAMEDATALEN + 2];

	snprintf(padded, sizeof(padded), " %s ", word);
	return strstr(words, padded) != NULL;
}

static bool *
in_from(MentionScan *scan)
{
	return &scan->in_from[Min(scan->depth, DEPTH_MAX - 1)];
}

static uint64
depth_bit(int depth)
{
	return depth < DEPTH_MAX ? UINT64CONST(1) << depth : 0;
}

/* Is this word, which began at "start", a FROM that a value follows?  Pieces of dynamic SQL cannot tell. */
static bool
is_value_from(MentionScan *scan, const char *word, const char *start)
{
	if (scan->after_is && strcmp(word, "distinct") == 0)
		scan->operand = scan->at;
	scan->after_is = is_one_of(word, " is not ") && pg_strncasecmp(scan->at, "distinct", 8) == 0;
	if (*scan->at == '(' && is_one_of(word, " extract overlay substring trim "))
		scan->in_call |= depth_bit(scan->depth + 1);
	else if (strcmp(word, "select") == 0)
		scan->in_call &= ~depth_bit(scan->depth);
	return !scan->in_strings && strcmp(word, "from") == 0 && (start == scan->operand || (scan->in_call & depth_bit(scan->depth)));
}

/* Follows a keyword that begins or ends FROM.  False if the word is none. */
static bool
follow_keyword(MentionScan *scan, const char *word)
{
	/* FROM goes on after WITH ORDINALITY and WITH TIME ZONE. */
	if (strcmp(word, "with") == 0 && !scan->expects_relation &&
		(pg_strncasecmp(scan->at, "ordinality", 10) == 0 || pg_strncasecmp(scan->at, "time", 4) == 0))
		return true;
	if (is_one_of(word, " from join table "))
		*in_from(scan) = scan->expects_relation = true;
	else if (is_one_of(word, " select perform values with where group having window order limit into loop "))
		*in_from(scan) = scan->expects_relation = false;
	else
		return is_one_of(word, " only lateral ");
	return true;
}

static void
follow_sign(MentionScan *scan)
{
	char		sign = *scan->at;

	scan->at = sign == '\'' && !scan->in_strings ? skip_string(scan->at, false) : scan->at + 1;
	scan->before_statement = sign == ';';
	if (sign == '(')
	{
		scan->depth++;
		*in_from(scan) = scan->expects_relation;
		return;
	}
	if (sign == ')' && scan->depth > 0)
		scan->in_call &= ~depth_bit(scan->depth--);
	else if (sign == ';')
		*in_from(scan) = scan->in_message = false;
	scan->expects_relation = sign == ',' && *in_from(scan);
}

/* It ends as in PostgreSQL's scanner: "a<-1" has the operator "<". */
static MlcMention *
read_operator(MentionScan *scan)
{
	MlcMention *mention = palloc0(sizeof(MlcMention));
	const char *at = scan->at;
	size_t		len = 1;

	while (len < NAMEDATALEN - 1 && at[len] && strchr(OPERATOR_SIGNS, at[len]) &&
		   strncmp(at + len, "--", 2) != 0 && strncmp(at + len, "/*", 2) != 0)
		len++;
	while (len > 1 && strchr("+-", at[len - 1]) && strspn(at, "+-*/<>=") >= len)
		len--;
	mention->kind = MLC_MENTION_OPERATOR;
	mention->name = pnstrdup(at, len);
	scan->at += len;
	return mention;
}

/* What "('a.b')" or "('a.b', ..." has in quotes; otherwise NULL. */
static char *
first_argument(const char *at)
{
	const char *text = at + 1 + strspn(at + 1, BLANKS);
	const char *end;
	char		next;

	if (*text++ != '\'' || (end = strchr(text, '\'')) == NULL)
		return NULL;
	next = end[1 + strspn(end + 1, BLANKS)];
	return next == ')' || next == ',' ? pnstrdup(text, Min(end - text, 1000)) : NULL;
}

/* Is the next word one that follows a column, as in "THEN copy END"?  It reads a copy of the scan. */
static bool
continues_expression(MentionScan scan)
{
	return is_one_of(read_name(&scan), " end else when and or is isnull notnull not in between like ilike collate at ");
}

/* Reads a name with its qualifiers.  NULL if it says nothing. */
static MlcMention *
read_mention(MentionScan *scan, char before)
{
	MlcMention *mention = palloc0(sizeof(MlcMention));
	const char *start = scan->at;
	bool		quoted = *scan->at == '"';

	mention->name = read_name(scan);
	while (*scan->at == '.')
	{
		scan->at++;
		skip_blanks(scan);

		/* The rest of a relation's name is yet to be filled in. */
		if (!begins_name(*scan->at) && scan->expects_relation)
			return NULL;
		if (!begins_name(*scan->at))
			break;
		mention->outer = mention->schema;
		mention->schema = mention->name;
		mention->name = read_name(scan);
	}
	quoted |= mention->schema != NULL;
	mention->is_command = scan->at_statement && !quoted && begins_name(*scan->at) && !continues_expression(*scan);
	scan->before_statement = !quoted && is_one_of(mention->name, " begin then else loop ");
	if (!quoted && (is_value_from(scan, mention->name, start) || follow_keyword(scan, mention->name)))
		return NULL;
	mention->kind = *scan->at == '(' ? MLC_MENTION_FUNCTION :
		scan->expects_relation ? MLC_MENTION_RELATION : MLC_MENTION_WORD;
	mention->argument = *scan->at == '(' ? first_argument(scan->at) : NULL;
	scan->expects_relation = false;
	scan->in_message |= !quoted && strcmp(mention->name, "raise") == 0;
	if (mention->kind != MLC_MENTION_WORD)
		return mention;
	if (before == '\'' && *scan->at == '\'' && scan->in_strings)
	{
		mention->kind = MLC_MENTION_STRING;
		mention->argument = pnstrdup(start, Min(scan->at - start, NAMEDATALEN - 1));
	}
	else if (mention->schema || before == '.')
		mention->kind = MLC_MENTION_FIELD;
	else if (quoted)
		mention->kind = MLC_MENTION_QUOTED;
	return scan->in_message ? NULL : mention;
}

List *
mlc_mention_all(const char *text, bool in_strings)
{
	MentionScan scan = {.at = text,.in_strings = in_strings,.before_statement = true};
	List	   *mentions = NIL;

	for (skip_blanks(&scan); *scan.at; skip_blanks(&scan))
	{
		MlcMention *mention;

		CHECK_FOR_INTERRUPTS();
		scan.at_statement = scan.before_statement;
		scan.before_statement = false;
		if (in_strings && scan.expects_relation && !scan.in_message && strchr("%'$", *scan.at))
		{
			mention = palloc0(sizeof(MlcMention));
			mention->kind = MLC_MENTION_GAP;
			mention->name = "";
			mentions = lappend(mentions, mention);
			scan.expects_relation = false;
		}
		if (!in_strings && pg_strncasecmp(scan.at, "e'", 2) == 0)
			scan.at = skip_string(scan.at + 1, true);
		else if (!in_strings && *scan.at == '$')
			scan.at = skip_dollars(scan.at);
		else if (strchr(OPERATOR_SIGNS, *scan.at))
			mentions = lappend(mentions, read_operator(&scan));
		else if (!begins_name(*scan.at))
			follow_sign(&scan);
		else if ((mention = read_mention(&scan, scan.at > text ? scan.at[-1] : ' ')) != NULL)
			mentions = lappend(mentions, mention);
	}
	return mentions;
}

/* A string or comment may have a lone double quote, so each is tried as an opening one. */
List *
mlc_mention_words(const char *text, bool *escaped)
{
	List	   *words = NIL;

	for (const char *at = text; *at;)
	{
		MentionScan scan = {.at = at};

		CHECK_FOR_INTERRUPTS();
		*escaped |= pg_strncasecmp(at, "u&\"", 3) == 0;
		if (begins_name(*at))
			words = lappend(words, read_identifier(&scan));
		at = *at == '"' ? at + strspn(at, "\"") : Max(scan.at, at + 1);
	}
	return mlc_strings_sort_distinct(words);
}

static bool
is_word_byte(char c)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_';
}

bool
mlc_mention_has_lower(const char *text, const char *name)
{
	for (const char *at = strstr(text, name); at; at = strstr(at + 1, name))
	{
		size_t		len = strlen(name);

		/* A long name may be what the parser has left of a longer word. */
		if ((at == text || !is_word_byte(at[-1])) && (!is_word_byte(at[len]) || len >= NAMEDATALEN - MAX_MULTIBYTE_CHAR_LEN))
			return true;
	}
	return false;
}

bool
mlc_mention_has_name(const char *text, const char *name)
{
	return mlc_mention_has_lower(asc_tolower(text, strlen(text)), asc_tolower(name, strlen(name)));
}

/*
 * Adds what a string in single quotes holds, with its continuations on later lines, and
 * returns its end.  An escape that may stand for a letter is taken for "now".
 */
static const char *
read_string(const char *at, bool escapes, bool unicode, StringInfo content)
{
	const char *end;

	do
	{
		end = skip_string(at, escapes);
		for (at++; at < end - 1; at++)
		{
			if (*at != '\\' || !(escapes || unicode))
				appendStringInfoChar(content, *at);
			else if (unicode || strchr("xuU1", *++at))
				appendStringInfoString(content, " now ");
			else
				appendStringInfoChar(content, strchr("bfnrt", *at) ? ' ' : *at);
		}
		at = end + strspn(end, BLANKS);
	} while (*at == '\'');
	return end;
}

List *
mlc_mention_clock_strings(const char *text)
{
	MentionScan scan = {.at = text};
	List	   *strings = NIL;
	StringInfoData content;

	initStringInfo(&content);
	for (skip_blanks(&scan); *scan.at; skip_blanks(&scan))
	{
		const char *at = scan.at;

		CHECK_FOR_INTERRUPTS();
		resetStringInfo(&content);
		if (*at == '\'')
			scan.at = read_string(at, MLC_STRINGS_HAVE_ESCAPES, false, &content);
		else if (pg_strncasecmp(at, "e'", 2) == 0)
			scan.at = read_string(at + 1, true, false, &content);
		else if (pg_strncasecmp(at, "u&'", 3) == 0)
			scan.at = read_string(at + 2, false, true, &content);
		else if (*at == '$')
		{
			scan.at = skip_dollars(at);
			appendBinaryStringInfo(&content, at, (int) (scan.at - at));
		}
		else if (begins_name(*at))
		{
			char	   *name = read_name(&scan);

			scan.in_message |= *at != '"' && strcmp(name, "raise") == 0;
			pfree(name);
		}
		else if (*scan.at++ == ';')
			scan.in_message = false;
		if (!scan.in_message && mlc_type_input_has_clock(content.data))
		{
			MlcClockString *string = palloc(sizeof(MlcClockString));

			string->location = (int) (at - text);
			string->content = pstrdup(content.data);
			strings = lappend(strings, string);
		}
	}
	pfree(content.data);
	return strings;
}
