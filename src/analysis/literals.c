/*-------------------------------------------------------------------------
 *
 * analysis/literals.c
 *	  What the parser has frozen into the constants of a query.
 *
 * The tree says which literals have become times, and where each stands in the text.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "analysis/literals.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rule/types.h"
#include "utils/lsyscache.h"

typedef struct LiteralWalk
{
	const char *text;
	size_t		length;
	int			found;
} LiteralWalk;

/* The content of the string that begins here.  NULL if it may hold other letters than it shows. */
static char *
content_at(const char *start)
{
	const char *tag_end;
	const char *end;
	const char *next;

	if (*start == 'E' || *start == 'e')
		start++;
	if (*start != '$' && *start != '\'')
		return NULL;
	tag_end = *start == '$' ? strchr(start + 1, '$') : start;
	end = tag_end ? strstr(tag_end + 1, pnstrdup(start, tag_end + 1 - start)) : NULL;
	if (end == NULL)
		return NULL;

	/* Drivers escape the quotes of a range in an array. */
	for (const char *at = start; at < end; at++)
		if (at[0] == '\\' && at[1] != '\\' && at[1] != '"')
			return NULL;

	/* A string may go on in a later line. */
	next = end + 1;
	while (next += strspn(next, " \t\n\r\f\v"), strncmp(next, "--", 2) == 0)
		next += strcspn(next, "\n\r");
	return *next == '\'' ? NULL : pnstrdup(tag_end + 1, end - tag_end - 1);
}

static int
judge_time(Oid type, const char *content)
{
	/* A time without a date and an offset gets that which its zone has today. */
	if (content == NULL || mlc_type_input_has_clock(content) || (type == TIMETZOID && strpbrk(content, "+-") == NULL))
		return MLC_LITERAL_CLOCK;
	return type == DATEOID || type == TIMEOID || type == TIMESTAMPOID ? 0 : MLC_LITERAL_ZONED;
}

static bool
visit(Node *node, void *arg)
{
	LiteralWalk *walk = arg;
	const Const *literal = (const Const *) node;
	MlcTypeParts parts;
	Oid			input;
	Oid			parameter;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, visit, walk, QTW_IGNORE_JOINALIASES);

	/* transform_null_equals makes the one of the other. */
	if (IsA(node, NullTest) || (IsA(node, Const) && literal->constisnull))
		walk->found |= MLC_LITERAL_FORMATTED;
	if (!IsA(node, Const))
		return expression_tree_walker(node, visit, walk);
	if (literal->constisnull || literal->location < 0)
		return false;
	parts = mlc_type_parts(literal->consttype);
	getTypeInputInfo(literal->consttype, &input, &parameter);
	if (func_volatile(input) != PROVOLATILE_IMMUTABLE)
		walk->found |= MLC_LITERAL_FORMATTED;
	if (parts.domains != NIL && contain_mutable_functions((Node *) mlc_type_checks(literal->consttype)))
		walk->found |= MLC_LITERAL_CHECKED;
	if (parts.naming != NIL)
		walk->found |= MLC_LITERAL_NAMING;

	/* Another extension may have planned the query under another text. */
	if (parts.time && (size_t) literal->location >= walk->length)
		walk->found |= MLC_LITERAL_CLOCK;
	else if (parts.time)
		walk->found |= judge_time(literal->consttype, content_at(walk->text + literal->location));
	return false;
}

int
mlc_literals_of(Query *query, const char *text)
{
	LiteralWalk walk = {text, strlen(text), strchr(text, '\\') ? MLC_LITERAL_FORMATTED : 0};

	(void) visit((Node *) query, &walk);
	return walk.found;
}
