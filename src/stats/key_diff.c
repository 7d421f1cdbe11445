/*-------------------------------------------------------------------------
 *
 * stats/key_diff.c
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
#include "base/list.h"
#include "depend/keyed_settings.h"
#include "depend/scope.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "stats/key_diff.h"
#include "store/entry.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"

#define KNOWN_VALUES (128 * 1024)	/* values */
#define MAX_BLAMED 3			/* parts in one reason */
#define CONTEXT_BYTES 40		/* bytes that show where a literal stands */

typedef struct KeyDiff
{
	uint64		shape;			/* keeps the values of shapes apart */
	const MlcLookup *lookup;	/* the statement whose key is new */
	StringInfoData names;		/* of the blamed parts, joined by "and" */
	int			blamed;			/* how many parts; MAX_BLAMED admits no more */
	MlcReasonCode first;		/* of the first part, which decides the hint */
} KeyDiff;

/* In shared memory: pairs of fingerprints, the more recent first.  0 is free. */
static uint16 *known_values;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	known_values = memory;
}

void
mlc_key_diff_init(void)
{
	static const MlcArea area = {
		.name = "mlcache key parts",
		.on_demand = KNOWN_VALUES * sizeof(uint16),
		.attach = attach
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

	if (diff->blamed == 0)
		diff->first = code;
	else
		appendStringInfoString(&diff->names, " and ");
	appendStringInfoString(&diff->names, part);
	diff->blamed++;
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
			blame(diff, MLC_WHY_NEW_VALUES, psprintf("parameter $%d", i + 1));
	}
}

/* The last few words before a place in the statement, without their literals. */
static const char *
words_before(const MlcLookup *lookup, int location)
{
	const Query *query = lookup->query;
	MlcText		text = mlc_text_of(lookup->source, query->stmt_location, query->stmt_len);
	ptrdiff_t	offset = location - (text.start - lookup->source);
	char	   *masked;
	int			len;
	int			start;

	text.end = text.start + Max(Min(offset, text.end - text.start), 0);
	len = (int) (text.end - text.start) + CONTEXT_BYTES;

	masked = palloc(len);
	mlc_text_mask(text, masked, len);
	len = (int) strlen(masked);
	while (len > 0 && masked[len - 1] == ' ')
		masked[--len] = '\0';

	/* Cut only at the start of a word, which splits no character. */
	start = len;
	for (int i = len - 1, words = 0; i >= Max(len - CONTEXT_BYTES, 0) && words < 2; i--)
	{
		if (i > 0 && masked[i - 1] != ' ')
			continue;
		start = i;
		words++;
	}
	return masked + start;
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

/* Tree walker that blames new literals.  An array, as of an IN list, counts as one. */
static bool
search_literals(Node *node, void *arg)
{
	KeyDiff    *diff = arg;
	uint64		hash = 0;
	int			location;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, search_literals, diff, QTW_IGNORE_JOINALIASES);
	if (!IsA(node, Const) && !IsA(node, ArrayExpr))
		return expression_tree_walker(node, search_literals, diff);

	if (IsA(node, Const))
		location = exprLocation(node);
	else
		location = exprLocation((Node *) ((ArrayExpr *) node)->elements);
	(void) hash_literals(node, &hash);
	if (location < 0 || hash == 0)
		return false;
	if (note_value(diff, "?", hash))
		blame(diff, MLC_WHY_NEW_VALUES,
			  psprintf("the literal after \"%s\"", words_before(diff->lookup, location)));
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
	KeyDiff		diff = {.shape = shape,.lookup = lookup};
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
