/*-------------------------------------------------------------------------
 *
 * audit/compare/fields.c
 *	  Compares the plain fields of an application's value with a row.
 *
 * Applications format prices and dates, and fill in defaults for nulls.  So only integers,
 * booleans and texts count, and only where both sides have a value that reads as one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "audit/compare/fields.h"
#include "audit/compare/scalar.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "model/printed.h"
#include "rule/rule.h"
#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

#define EXACT_LIMIT "9007199254740992"	/* of an integer that was a double */

static Oid
field_type(Oid type)
{
	switch (getBaseType(type))
	{
		case INT2OID:
		case INT4OID:
		case INT8OID:
			return INT8OID;
		case BOOLOID:
			return BOOLOID;
		case TEXTOID:
		case VARCHAROID:
			return TEXTOID;
		default:
			return InvalidOid;
	}
}

List *
mlc_fields_of(const MlcRule *rule)
{
	Relation	relation = relation_open(rule->relid, NoLock);
	Bitmapset  *primary = RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_PRIMARY_KEY);
	List	   *fields = NIL;

	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
	{
		Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), i);
		MlcField   *field;

		if (column->attisdropped || mlc_rule_key_has_column(rule, NameStr(column->attname)))
			continue;
		field = palloc(sizeof(MlcField));
		field->name = pstrdup(NameStr(column->attname));
		field->type = field_type(column->atttypid);
		field->is_id = bms_is_member(column->attnum - FirstLowInvalidHeapAttributeNumber, primary) &&
			(OidIsValid(field->type) || getBaseType(column->atttypid) == UUIDOID);
		fields = lappend(fields, field);
	}
	relation_close(relation, NoLock);
	return fields;
}

static bool
find_field(Jsonb *object, const MlcField *field, JsonbValue *value)
{
	return getKeyJsonValueFromContainer(&object->root, field->name, (int) strlen(field->name), value) != NULL;
}

/* The field as PostgreSQL would print it, or NULL if it does not read as its type. */
static const char *
field_text(Jsonb *object, const MlcField *field)
{
	JsonbValue	value;
	char	   *text;
	bool		truth;

	if (!find_field(object, field, &value))
		return NULL;
	if (value.type == jbvString)
		text = pnstrdup(value.val.string.val, value.val.string.len);
	else if (value.type == jbvNumeric && field->type != TEXTOID)
		text = numeric_normalize(value.val.numeric);
	else if (value.type == jbvBool && field->type == BOOLOID)
		return value.val.boolean ? "t" : "f";
	else
		return NULL;

	if (field->type == TEXTOID)
		return text;
	if (field->type == BOOLOID && parse_bool(text, &truth))
		return truth ? "t" : "f";
	if (field->type == INT8OID &&
		mlc_printed_integer(text, strlen(text), EXACT_LIMIT))
		return text;
	return NULL;
}

static bool
has_value(Jsonb *object, const MlcField *field, bool if_null)
{
	JsonbValue	value;

	return find_field(object, field, &value) && (value.type != jbvNull || if_null);
}

/* Returns the name of an id in the value that is not the row's, or NULL. */
static const char *
other_id(List *fields, Jsonb *value, Jsonb *row)
{
	foreach_ptr(MlcField, field, fields)
	{
		JsonbValue	cached;
		JsonbValue	stored;

		if (!field->is_id || !find_field(value, field, &cached) || !find_field(row, field, &stored) || cached.type == jbvNull)
			continue;

		/* The caller may have no right to confirm guesses about other types. */
		if (cached.type != jbvString && (cached.type != jbvNumeric || field->type != INT8OID))
			return field->name;
		if (strcmp(mlc_scalar_text(&cached), mlc_scalar_text(&stored)) != 0)
			return field->name;
	}
	return NULL;
}

MlcVerdict
mlc_fields_compare(List *fields, Jsonb *value, Jsonb *row, const char **differs)
{
	MlcVerdict	verdict = MLC_VERDICT_NOTHING;
	bool		has_unread = false;

	if (!JB_ROOT_IS_OBJECT(value))
		return MLC_VERDICT_NOTHING;
	foreach_ptr(MlcField, field, fields)
	{
		const char *cached = field_text(value, field);
		const char *stored = field_text(row, field);

		if (cached == NULL || stored == NULL)
		{
			/* Two nulls are equal.  Any other pair may hide an old value. */
			has_unread |= has_value(value, field, has_value(row, field, false));
			continue;
		}
		if (strcmp(cached, stored) != 0)
		{
			const char *id = other_id(fields, value, row);

			*differs = id ? id : field->name;
			if (id)
				return MLC_VERDICT_NOTHING;
			if (field->type != TEXTOID || !mlc_scalar_is_cut_or_recased(cached, stored))
				return MLC_VERDICT_STALE;
			has_unread = true;
		}
		verdict = MLC_VERDICT_FRESH;
	}
	return has_unread ? MLC_VERDICT_NOTHING : verdict;
}
