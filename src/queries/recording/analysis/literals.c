/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/literals.c
 *	  What the parser has frozen into the constants of a query.
 *
 * After analysis, 'now' is a timestamp like any other.  But the tree says which
 * literals have become times, and where each stands in the text, so we read them
 * there.
 *
 * Locks: none of ours.
 *
 * Must not: take a time for fixed whose literal cannot be read.  It counts as the
 * clock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/recording/analysis/literals.h"
#include "rule/types.h"
#include "utils/lsyscache.h"

typedef struct LiteralWalk
{
	const char *text;			/* what the query's locations refer to */
	size_t		length;			/* of the text, in bytes */
	int			found;			/* MLC_LITERAL_ bits so far */
} LiteralWalk;

/* Skips white space and comments that end with their line. */
static const char *
skip_space(const char *at)
{
	for (;;)
	{
		at += strspn(at, " \t\n\r\f\v");
		if (strncmp(at, "--", 2) != 0)
			return at;
		at += strcspn(at, "\n\r");
	}
}

/*
 * Returns a copy of the content of the string literal that begins here.  Returns
 * NULL if there is none, or if escapes or a continuation may hide some of its
 * letters.
 */
static char *
content_at(const char *start)
{
	const char *quote_end;		/* the last character of ' or $name$ */
	const char *content;
	const char *end;

	if (*start == 'E' || *start == 'e')
		start++;
	if (*start == '\'')
		quote_end = start;
	else if (*start == '$')
		quote_end = strchr(start + 1, '$');
	else
		return NULL;
	if (quote_end == NULL)
		return NULL;
	content = quote_end + 1;
	end = strstr(content, pnstrdup(start, content - start));
	if (end == NULL)
		return NULL;

	/* Accept only the escapes with which drivers quote a range in an array. */
	for (const char *at = start; at < end; at++)
	{
		if (at[0] != '\\')
			continue;
		if (at[1] != '\\' && at[1] != '"')
			return NULL;
	}

	/* A string may go on after a doubled quote, or in a later line. */
	if (*skip_space(end + 1) == '\'')
		return NULL;
	return pnstrdup(content, end - content);
}

/* The bits for a literal whose type holds a date or time.  NULL is an unknown content. */
static int
classify_time(Oid type, const char *content)
{
	if (content == NULL || mlc_type_input_has_clock(content))
		return MLC_LITERAL_CLOCK;

	/* A time without a date or offset gets the offset of its zone today. */
	if (type == TIMETZOID && strpbrk(content, "+-") == NULL)
		return MLC_LITERAL_CLOCK;
	if (type == DATEOID || type == TIMEOID || type == TIMESTAMPOID)
		return 0;
	return MLC_LITERAL_ZONED;
}

/* The bits for a constant that the parser has made from the text. */
static int
classify_literal(const LiteralWalk *walk, const Const *literal)
{
	Oid			type = literal->consttype;
	MlcTypeParts parts = mlc_type_parts(type);
	int			found = 0;
	Oid			input;
	Oid			parameter;

	Assert(!literal->constisnull && literal->location >= 0);

	getTypeInputInfo(type, &input, &parameter);
	if (func_volatile(input) != PROVOLATILE_IMMUTABLE)
		found |= MLC_LITERAL_FORMATTED;
	if (parts.domains != NIL && contain_mutable_functions((Node *) mlc_type_checks(type)))
		found |= MLC_LITERAL_CHECKED;
	if (parts.naming != NIL)
		found |= MLC_LITERAL_NAMING;
	if (!parts.time)
		return found;

	/* Another extension may have planned the query under another text. */
	if ((size_t) literal->location >= walk->length)
		return found | MLC_LITERAL_CLOCK;
	return found | classify_time(type, content_at(walk->text + literal->location));
}

/* Tree walker that collects the bits of all literals in a LiteralWalk. */
static bool
find_literals(Node *node, void *arg)
{
	LiteralWalk *walk = arg;
	const Const *literal = (const Const *) node;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, find_literals, walk, QTW_IGNORE_JOINALIASES);

	/* transform_null_equals decides if "= NULL" gives a test or a constant. */
	if (IsA(node, NullTest))
		walk->found |= MLC_LITERAL_FORMATTED;
	if (!IsA(node, Const))
		return expression_tree_walker(node, find_literals, walk);
	if (literal->constisnull)
		walk->found |= MLC_LITERAL_FORMATTED;
	else if (literal->location >= 0)
		walk->found |= classify_literal(walk, literal);
	return false;
}

int
mlc_literals_of(Query *query, const char *text)
{
	LiteralWalk walk = {.text = text,.length = strlen(text)};

	/* Settings decide what a backslash means. */
	if (strchr(text, '\\') != NULL)
		walk.found = MLC_LITERAL_FORMATTED;
	(void) find_literals((Node *) query, &walk);
	return walk.found;
}
