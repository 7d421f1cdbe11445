/*-------------------------------------------------------------------------
 *
 * read/canonical.c
 *	  One name for all spellings of a key.
 *
 * Each value is read by its column's type, as for a load, and printed again.  Where equal
 * values can print differently, as in citext, the type's hash stands for the value.
 *
 * Must not: look at the row.  It may not exist yet, its spelling may change, and whoever waited
 * for an mlcache lock with a lock on the table would be in the way of the holder's DDL.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "document/view.h"
#include "model/keytype.h"
#include "read/canonical.h"
#include "read/respell.h"
#include "rule/disguise.h"
#include "rule/equal.h"
#include "rule/match.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

typedef struct CanonicalKey
{
	const char *key;			/* matches a rule's template */
	const char *result;
} CanonicalKey;

static char *
canonical_value(const MlcRule *rule, int column, char *text)
{
	AttrNumber	attnum = get_attnum(rule->relid, rule->template->columns[column]);
	Oid			type;
	int32		typmod;
	Oid			collation;
	Oid			function;
	Oid			ioparam;
	bool		is_varlena;
	Datum		value;

	/* The read will report that the column is gone. */
	if (attnum == InvalidAttrNumber)
		return text;
	get_atttypetypmodcoll(rule->relid, attnum, &type, &typmod, &collation);

	/*
	 * A document's parameter has no length, and takes the collation of what
	 * it is compared with.
	 */
	if (rule->document)
	{
		Oid			loose = OidIsValid(collation) ? mlc_view_loose_collation(rule->relid, column + 1) : InvalidOid;

		typmod = -1;
		if (OidIsValid(loose))
			collation = loose;
	}
	type = getBaseTypeAndTypmod(type, &typmod);
	getTypeInputInfo(type, &function, &ioparam);
	value = OidInputFunctionCall(function, text, ioparam, typmod);

	/* The hash of a numeric leaves out the sign. */
	if (type == NUMERICOID && typmod < 0)
		value = DirectFunctionCall1(numeric_trim_scale, value);
	function = lookup_type_cache(type, TYPECACHE_HASH_EXTENDED_PROC)->hash_extended_proc;
	if (OidIsValid(function) && type != NUMERICOID && (mlc_equal_width(type, typmod) < 0 || !mlc_equal_is_exact(TEXTOID, collation)))
	{
		Datum		hash = OidFunctionCall2Coll(function, collation, value, UInt64GetDatum(0));

		return psprintf("~%016llx", (unsigned long long) DatumGetUInt64(hash));
	}
	getTypeOutputInfo(type, &function, &is_varlena);
	return OidOutputFunctionCall(function, value);
}

static void
render_canonical(void *arg)
{
	CanonicalKey *call = arg;
	MlcRule    *rule = mlc_match_require(call->key, strlen(call->key));
	const MlcTemplate *template = rule->template;
	char	   *values[MLC_KEY_MAX_COLUMNS];
	MlcDisguise disguise;
	StringInfo	result = makeStringInfo();

	if (!mlc_key_match(template, call->key, strlen(call->key), values))
		return;
	mlc_disguise_put_on(&disguise, rule->relid);
	for (int i = 0; i < template->ncolumns; i++)
		values[i] = canonical_value(rule, i, values[i]);
	mlc_disguise_take_off(&disguise);
	if (mlc_key_render(template, (const char *const *) values, result) == MLC_RENDER_OK)
		call->result = result->data;
}

const char *
mlc_canonical_key(const char *key)
{
	MlcRule    *rule = mlc_match_key(key, strlen(key));
	CanonicalKey call = {.key = key};
	const MlcTemplate *template;
	ErrorData  *error;

	if (rule == NULL)
		call.key = mlc_respell_key(key, strlen(key), &rule);
	if (call.key == NULL)
		return NULL;

	/*
	 * Integers, uuids and the like show at a glance that they are printed
	 * right.
	 */
	template = rule->template;
	if (template->nlists == 0 && !mlc_keytype_has_text(template) && mlc_key_gives(template, call.key, strlen(call.key)))
		return call.key;
	error = mlc_subxact_try(render_canonical, &call);
	if (error && !mlc_respell_means_no_row(error))
		ReThrowError(error);
	return call.result;
}
