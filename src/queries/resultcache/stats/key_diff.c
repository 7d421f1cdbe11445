/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/key_diff.c
 *	  Finds the parameters, literals and settings that have made a key new.
 *
 * A key is one hash, and does not tell which of its parts has changed.  So a sample
 * of the new keys is taken apart, and a shared table remembers which values each
 * part has had in each shape.  A part with few values is soon known with all of
 * them, and one that splits the entries keeps bringing new ones.  All parameters
 * share their values, and so do all literals, since a list of another length gives
 * those behind it other numbers.
 *
 * Locks: none.  A lost update costs a wrong reason.
 *
 * Must not: put the value of a part into a reason.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/scope.h"
#include "queries/resultcache/stats/key_diff.h"
#include "queries/resultcache/store/entry.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"

#define KNOWN_VALUES (128 * 1024)	/* values */
#define MAX_BLAMED 3			/* parts in one reason */

/* Each search for a column may walk most of the statement, so there must be few. */
#define MAX_NAMED 8				/* new literals that get a name */
#define MAX_DISTANCE 16			/* nodes above a literal that may name it */

typedef struct KeyDiff
{
	uint64		shape;			/* keeps the values of shapes apart */
	List	   *path;			/* nodes above the current, outermost first */
	int			named;			/* literals so far, up to MAX_NAMED */
	StringInfoData names;		/* of the blamed parts, joined by "and" */
	int			blamed;			/* how many parts; MAX_BLAMED admits no more */
	MlcReasonCode first;		/* of the first part, which decides the hint */
} KeyDiff;

/* In shared memory: pairs of fingerprints, the more recent first.  0 is free. */
static uint16 *known_values;

void
mlc_key_diff_init(void)
{
	static const MlcArea area = {
		.name = "mlcache key parts",
		.on_demand = KNOWN_VALUES * sizeof(uint16),
		.memory = (void **) &known_values
	};

	mlc_area_want(&area);
}

static uint64
hash_text(const char *string)
{
	if (string == NULL)
		return 0;
	return hash_bytes_extended((const unsigned char *) string, (int) strlen(string), 0);
}

/*
 * Remembers that a part has had this value.  Returns true if the value is new, and
 * the reason has room for another part.
 */
static bool
note_value(const KeyDiff *diff, const char *part, uint64 value)
{
	uint64		hash = mlc_readtag_mix(mlc_readtag_mix(diff->shape + hash_text(part)) ^ value);
	uint16	   *pair = &known_values[hash % (KNOWN_VALUES / 2) * 2];
	uint16		bits = (uint16) (hash >> 48) | 1;
	bool		found = pair[0] == bits || pair[1] == bits;

	if (pair[0] != bits)
	{
		pair[1] = pair[0];
		pair[0] = bits;
	}
	return !found && diff->blamed < MAX_BLAMED;
}

/* Adds a part to the reason. */
static void
blame(KeyDiff *diff, MlcReasonCode code, const char *part)
{
	Assert(diff->blamed < MAX_BLAMED);

	/* Both ends of a range have one name. */
	if (strstr(diff->names.data, part) != NULL)
		return;
	if (diff->blamed == 0)
		diff->first = code;
	else
		appendStringInfoString(&diff->names, " and ");
	appendStringInfoString(&diff->names, part);
	diff->blamed++;
}

static MlcReasonCode
code_for_type(Oid type)
{
	if (type == TIMESTAMPTZOID || type == TIMESTAMPOID)
		return MLC_WHY_NEW_TIMES;
	return MLC_WHY_NEW_VALUES;
}

static void
search_parameters(KeyDiff *diff, ParamListInfo params)
{
	if (params == NULL)
		return;
	for (int i = 0; i < params->numParams; i++)
	{
		const ParamExternData *param = &params->params[i];
		int16		len;
		bool		by_value;
		uint64		hash = 0;

		get_typlenbyval(param->ptype, &len, &by_value);
		if (!param->isnull)
			hash = datum_image_hash(param->value, by_value, len);
		if (note_value(diff, "$", hash))
			blame(diff, code_for_type(param->ptype), psprintf("parameter $%d", i + 1));
	}
}

/* The name of the first column of this query that an expression has, or NULL. */
static const char *
first_column(Node *expression, const Query *query)
{
	foreach_ptr(Var, column, pull_vars_of_level(expression, 0))
	{
		if (IsA(column, Var) && column->varattno > 0)
			return get_rte_attribute_name(rt_fetch(column->varno, query->rtable), column->varattno);
	}
	return NULL;
}

/* The name that a node of this query gives the literals below it, or NULL. */
static const char *
name_from_node(Node *node, const Query *query)
{
	const char *column = NULL;

	if (node == query->limitCount)
		return "its LIMIT";
	if (node == query->limitOffset)
		return "its OFFSET";
	if (IsA(node, TargetEntry))
		column = ((TargetEntry *) node)->resname;
	else if (IsA(node, OpExpr) || IsA(node, ScalarArrayOpExpr) || IsA(node, DistinctExpr) ||
			 IsA(node, RowCompareExpr) || IsA(node, FuncExpr) || IsA(node, SubLink))
		column = first_column(node, query);

	/* The parser gives this name to an output column that has none. */
	if (column == NULL || strcmp(column, "?column?") == 0)
		return NULL;
	return psprintf("the literal for column \"%s\"", column);
}

/* Names the literal at the end of a path: by the nearest column, or else by a function. */
static const char *
name_literal(List *path)
{
	const Query *query = linitial(path);
	const char *name = NULL;
	Oid			function = InvalidOid;
	int			distance = list_length(path);

	foreach_ptr(Node, node, path)
	{
		const char *nearer = NULL;

		distance--;
		if (distance <= MAX_DISTANCE)
			nearer = name_from_node(node, query);
		if (nearer != NULL)
			name = nearer;
		if (IsA(node, Query))
			query = (Query *) node;
		if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcformat == COERCE_EXPLICIT_CALL)
			function = ((FuncExpr *) node)->funcid;
	}
	if (name != NULL)
		return name;
	if (OidIsValid(function))
		return psprintf("an argument of %s()", get_func_name(function));
	return "a literal that is compared with no column";
}

/* Tree walker that mixes all constants other than NULL into the uint64 at "arg". */
static bool
hash_literals(Node *node, void *arg)
{
	uint64	   *hash = arg;
	const Const *value = (const Const *) node;

	if (node == NULL)
		return false;
	if (IsA(node, Const) && !value->constisnull)
	{
		uint32		image = datum_image_hash(value->constvalue, value->constbyval, value->constlen);

		*hash = mlc_readtag_mix(*hash + image);
	}
	return expression_tree_walker(node, hash_literals, hash);
}

/* Blames a constant or an array if its value is new. */
static void
search_literal(KeyDiff *diff, Node *node)
{
	uint64		hash = 0;
	int			location;

	if (IsA(node, Const))
		location = exprLocation(node);
	else
		location = exprLocation((Node *) ((ArrayExpr *) node)->elements);
	(void) hash_literals(node, &hash);
	if (location < 0 || hash == 0 || !note_value(diff, "?", hash))
		return;
	if (diff->named == MAX_NAMED)
		return;
	diff->named++;
	blame(diff, code_for_type(exprType(node)), name_literal(diff->path));
}

/* Tree walker that blames new literals.  An array, as of an IN list, counts as one. */
static bool
search_literals(Node *node, void *arg)
{
	KeyDiff    *diff = arg;

	if (node == NULL)
		return false;
	diff->path = lappend(diff->path, node);
	if (IsA(node, Query))
		(void) query_tree_walker((Query *) node, search_literals, diff, QTW_IGNORE_JOINALIASES);
	else if (IsA(node, Const) || IsA(node, ArrayExpr))
		search_literal(diff, node);
	else
		(void) expression_tree_walker(node, search_literals, diff);
	diff->path = list_delete_last(diff->path);
	return false;
}

static void
search_setting(KeyDiff *diff, const char *name)
{
	if (note_value(diff, name, hash_text(mlc_scope_setting(name))))
		blame(diff, MLC_WHY_NEW_SETTING, psprintf("the setting \"%s\"", name));
}

const MlcReason *
mlc_key_diff_reason(uint64 shape, const MlcLookup *lookup)
{
	KeyDiff		diff = {.shape = shape};
	bool		is_first = note_value(&diff, "(shape)", 0);
	bool		has_new_text = note_value(&diff, "(text)", lookup->fingerprint.low);
	const MlcKeyedSettings *defined = NULL;

	if (note_value(&diff, "(settings)", mlc_key_settings().low))
		defined = mlc_keyed_settings();
	initStringInfo(&diff.names);

	/* All parts of a shape's first key are new: learn them, but blame none. */
	if (is_first)
		diff.blamed = MAX_BLAMED;
	search_parameters(&diff, lookup->params);
	if (has_new_text)
		(void) search_literals((Node *) lookup->query, &diff);
	foreach_ptr(char, name, mlc_entry_settings(lookup->key))
		search_setting(&diff, name);
	if (defined != NULL)
	{
		for (int i = 0; i < defined->count; i++)
			search_setting(&diff, defined->all[i]->name);
	}
	if (note_value(&diff, "(login)", GetSessionUserId()))
		blame(&diff, MLC_WHY_NEW_LOGIN, "the login role");
	if (is_first)
		return mlc_reason(MLC_WHY_FIRST_SENT);
	if (diff.blamed > 0)
		return mlc_reason(diff.first, diff.names.data);
	if (has_new_text)
		return mlc_reason(MLC_WHY_NEW_TEXT);
	return mlc_reason(MLC_WHY_NEW_COMBINATION);
}
