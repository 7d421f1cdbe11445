/*-------------------------------------------------------------------------
 *
 * audit/compare/fields.c
 *	  Compares the plain fields of an application's value with a row.
 *
 * Applications format prices and dates, and fill in defaults for nulls.  So only integers,
 * booleans and texts count, and only where both sides have a value that reads as one.  Even these
 * may be spelled out for display, so a difference here never makes a value stale.  That takes vote.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/fields.h"
#include "catalog/pg_type.h"
#include "model/printed.h"
#include "utils/builtins.h"

#define EXACT_LIMIT "9007199254740992"	/* of an integer that was a double */

/* The field as PostgreSQL would print it, or NULL if it does not read as its type. */
static const char *
field_text(Jsonb *object, const MlcRowColumn *column)
{
	JsonbValue	value;
	const char *text;
	bool		truth;

	if (!mlc_columns_value(column, object, &value) || value.type == jbvNull || value.type == jbvBinary)
		return NULL;
	text = mlc_scalar_text(&value);
	switch (column->type)
	{
		case TEXTOID:
		case VARCHAROID:
			return value.type == jbvString ? text : NULL;
		case BOOLOID:
			if (!parse_bool(text, &truth))
				return NULL;
			return truth ? "t" : "f";
		case INT2OID:
		case INT4OID:
		case INT8OID:
			return mlc_printed_integer(text, strlen(text), EXACT_LIMIT) ? text : NULL;
		default:
			return NULL;
	}
}

static bool
has_value(Jsonb *object, const MlcRowColumn *column, bool if_null)
{
	JsonbValue	value;

	return mlc_columns_value(column, object, &value) && (value.type != jbvNull || if_null);
}

bool
mlc_fields_compare(const MlcRowColumns *columns, Jsonb *value, Jsonb *row, const MlcRowColumn **differs)
{
	bool		has_equal = false;
	bool		has_unread = false;

	*differs = NULL;
	if (!JB_ROOT_IS_OBJECT(value))
		return false;
	for (int i = 0; i < columns->count; i++)
	{
		const MlcRowColumn *column = &columns->sorted[i];
		const char *cached;
		const char *stored;

		if (column->in_template)
			continue;
		cached = field_text(value, column);
		stored = field_text(row, column);

		/* Two nulls are equal.  Any other unread pair may hide an old value. */
		if (cached == NULL || stored == NULL)
			has_unread |= has_value(value, column, has_value(row, column, false));
		else if (strcmp(cached, stored) == 0)
			has_equal = true;
		else if (*differs == NULL || column->attnum < (*differs)->attnum)
			*differs = column;
	}
	return has_equal && !has_unread && *differs == NULL;
}
