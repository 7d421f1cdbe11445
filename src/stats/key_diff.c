/*-------------------------------------------------------------------------
 *
 * stats/key_diff.c
 *	  Finds the parameters, literals and settings that have made a key new.
 *
 * A key is one hash, and does not tell.  So a sample of the new keys is taken apart, and a shared table
 * remembers which values each part has had in each shape.  A part with few values is soon known with all
 * of them, and one that splits the entries keeps bringing new ones.  All parameters share their
 * values, and so do all literals, since a list of another length gives those behind it other numbers.
 *
 * Locks: none.  A lost update costs a wrong reason.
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

#define KNOWN (128 * 1024)		/* values */
#define MAX_NAMED 3				/* parts in one reason */
#define CONTEXT 40				/* bytes that show where a literal stands */

typedef struct SplitSearch
{
	uint64		shape;
	const MlcLookup *lookup;
	StringInfoData names;
	int			named;
	MlcReasonCode first;		/* the first part decides the cure */
} SplitSearch;

static uint16 *known;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	known = memory;
}

void
mlc_key_diff_init(void)
{
	static const MlcArea area = {.name = "mlcache key parts",.on_demand = KNOWN * sizeof(uint16),.attach = attach};

	mlc_area_want(&area);
}

static uint64
hash_text(const char *string)
{
	return string ? hash_bytes_extended((const unsigned char *) string, (int) strlen(string), 0) : 0;
}

/* Remembers the value in one of two places.  True if it is new, and the reason has room for its part. */
static bool
is_new(const SplitSearch *search, const char *part, uint64 value)
{
	uint64		hash = mlc_readtag_mix(mlc_readtag_mix(search->shape + hash_text(part)) ^ value);
	uint16	   *pair = &known[hash % (KNOWN / 2) * 2];
	uint16		bits = (uint16) (hash >> 48) | 1;
	bool		found = pair[0] == bits || pair[1] == bits;

	if (pair[0] != bits)
	{
		pair[1] = pair[0];
		pair[0] = bits;
	}
	return !found && search->named < MAX_NAMED;
}

static void
blame(SplitSearch *search, MlcReasonCode code, const char *part)
{
	if (search->named == 0)
		search->first = code;
	appendStringInfo(&search->names, "%s%s", search->named++ > 0 ? " and " : "", part);
}

static void
search_parameters(SplitSearch *search, ParamListInfo params)
{
	for (int i = 0; params && i < params->numParams; i++)
	{
		const ParamExternData *param = &params->params[i];
		int16		len;
		bool		by_value;

		get_typlenbyval(param->ptype, &len, &by_value);
		if (is_new(search, "$", param->isnull ? 0 : datum_image_hash(param->value, by_value, len)))
			blame(search, MLC_WHY_NEW_VALUES, psprintf("parameter $%d", i + 1));
	}
}

/* The last few words before a place in the statement, without their literals. */
static const char *
words_before(const MlcLookup *lookup, int location)
{
	MlcText		text = mlc_text_of(lookup->source, lookup->query->stmt_location, lookup->query->stmt_len);
	char	   *masked;
	int			len;
	int			start;

	text.end = text.start + Max(Min(location - (text.start - lookup->source), text.end - text.start), 0);
	len = (int) (text.end - text.start) + CONTEXT;

	masked = palloc(len);
	mlc_text_mask(text, masked, len);
	for (len = (int) strlen(masked); len > 0 && masked[len - 1] == ' ';)
		masked[--len] = '\0';
	start = len;
	for (int i = len - 1, words = 0; i >= Max(len - CONTEXT, 0) && words < 2; i--)
	{
		if (i > 0 && masked[i - 1] != ' ')
			continue;
		start = i;
		words++;
	}
	return masked + start;
}

static bool
hash_literals(Node *node, void *hash)
{
	const Const *value = (const Const *) node;

	if (node && IsA(node, Const) && !value->constisnull)
		*(uint64 *) hash = mlc_readtag_mix(*(uint64 *) hash + datum_image_hash(value->constvalue, value->constbyval, value->constlen));
	return expression_tree_walker(node, hash_literals, hash);
}

static bool
search_literals(Node *node, void *arg)
{
	SplitSearch *search = arg;
	uint64		hash = 0;
	int			location;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, search_literals, search, QTW_IGNORE_JOINALIASES);
	if (!IsA(node, Const) && !IsA(node, ArrayExpr))
		return expression_tree_walker(node, search_literals, search);
	location = exprLocation(IsA(node, Const) ? node : (Node *) ((ArrayExpr *) node)->elements);
	(void) hash_literals(node, &hash);
	if (location >= 0 && hash != 0 && is_new(search, "?", hash))
		blame(search, MLC_WHY_NEW_VALUES,
			  psprintf("the literal after \"%s\"", words_before(search->lookup, location)));
	return false;
}

static void
search_setting(SplitSearch *search, const char *name)
{
	if (is_new(search, name, hash_text(mlc_scope_setting(name))))
		blame(search, MLC_WHY_NEW_SETTING, psprintf("the setting \"%s\"", name));
}

const MlcReason *
mlc_key_diff_reason(uint64 shape, const MlcLookup *lookup)
{
	SplitSearch search = {.shape = shape,.lookup = lookup};
	bool		is_first = is_new(&search, "(shape)", 0);
	bool		has_new_text = is_new(&search, "(text)", lookup->fingerprint.low);
	const MlcKeyedSettings *defined = is_new(&search, "(settings)", mlc_key_settings().low) ? mlc_keyed_settings() : NULL;

	initStringInfo(&search.names);
	search.named = is_first ? MAX_NAMED : 0;
	search_parameters(&search, lookup->params);
	if (has_new_text)
		(void) search_literals((Node *) lookup->query, &search);
	foreach_ptr(char, name, mlc_entry_settings(lookup->key))
		search_setting(&search, name);
	for (int i = 0; defined && i < defined->count; i++)
		search_setting(&search, defined->all[i]->name);
	if (is_new(&search, "(login)", GetSessionUserId()))
		blame(&search, MLC_WHY_NEW_LOGIN, "the login role");
	if (is_first)
		return mlc_reason(MLC_WHY_FIRST_SENT);
	if (search.named > 0)
		return mlc_reason(search.first, search.names.data);
	return mlc_reason(has_new_text ? MLC_WHY_NEW_TEXT : MLC_WHY_NEW_COMBINATION);
}
