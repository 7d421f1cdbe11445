/*-------------------------------------------------------------------------
 *
 * rule/equal.c
 *	  Compares a column of a key by the equality of its own type.
 *
 * The "=" of pg_catalog compares citext as text, which misses both the index and
 * the row, and it does not compare most other types of extensions at all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "rule/equal.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

static bool
may_name(Oid operator)
{
	Oid			schema = GetSysCacheOid1(OPEROID, Anum_pg_operator_oprnamespace,
										 ObjectIdGetDatum(operator));

	return mlc_schema_aclcheck(schema, GetUserId(), ACL_USAGE) == ACLCHECK_OK;
}

void
mlc_equal_append(const MlcRule *rule, int column, const char *value,
				 StringInfo query)
{
	const char *name = rule->template->columns[column];
	char	   *left = psprintf("r.%s", quote_identifier(name));
	Oid			type = get_atttype(rule->relid, get_attnum(rule->relid, name));
	Oid			equal = lookup_type_cache(type, TYPECACHE_EQ_OPR)->eq_opr;

	/* This casts both sides, so that no operator made later fits better. */
	if (equal >= FirstNormalObjectId && may_name(equal))
		generate_operator_clause(query, left, type, equal, value, type);
	else
		appendStringInfo(query, "%s OPERATOR(pg_catalog.=) %s", left, value);
}

bool
mlc_equal_is_exact(Oid type, Oid collation)
{
	switch (type)
	{
		case BOOLOID:
		case CHAROID:
		case NAMEOID:
		case INT2OID:
		case INT4OID:
		case INT8OID:
		case OIDOID:
		case UUIDOID:
		case BYTEAOID:
		case DATEOID:
		case TIMEOID:
		case TIMESTAMPOID:
		case TIMESTAMPTZOID:
		case MACADDROID:
			return true;
		case TEXTOID:
		case VARCHAROID:
			return !OidIsValid(collation) ||
				get_collation_isdeterministic(collation);
		default:
			return get_typtype(type) == TYPTYPE_ENUM;
	}
}

int
mlc_equal_width(Oid type, int32 typmod)
{
	type = getBaseTypeAndTypmod(type, &typmod);
	if (type == BPCHAROID && typmod >= 0)
		return typmod - VARHDRSZ;

	/* The low 11 bits are the scale, with a sign. */
	if (type == NUMERICOID && typmod >= 0)
		return Max((((typmod - VARHDRSZ) & 0x7ff) ^ 1024) - 1024, 0);
	return mlc_equal_is_exact(type, InvalidOid) ? 0 : -1;
}
