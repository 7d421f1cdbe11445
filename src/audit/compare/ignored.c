/*-------------------------------------------------------------------------
 *
 * audit/compare/ignored.c
 *	  Tells whether a cached value holds more than the rows that were compared.
 *
 * Each object and array of a fresh value is a compared row, a column of one, or a wrapper around
 * one.  Any other may hold old rows, or lack new ones if it is empty.  A scalar that is no column
 * does not count, since wrappers have their expiry, and applications add computed fields.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/ignored.h"
#include "audit/compare/nested.h"
#include "base/list.h"
#include "miscadmin.h"

/* Is it an object or array, or a string that holds one? */
static bool
is_nested(JsonbValue value)
{
	while (value.type == jbvString)
	{
		Jsonb	   *json = mlc_nested_parse(value.val.string.val, value.val.string.len);

		if (json == NULL)
			return false;
		if (!JsonbExtractScalar(&json->root, &value))
			return true;
	}
	return value.type == jbvBinary;
}

/* Counts the objects and arrays directly inside a part.  In a row, its columns are left out. */
static int
count_nested(const MlcRowColumns *columns, const MlcValuePart *part, bool is_row)
{
	JsonbIterator *iterator = JsonbIteratorInit(part->container);
	JsonbIteratorToken token;
	JsonbValue	name = {.type = jbvNull};
	JsonbValue	value;
	int			count = 0;

	while ((token = JsonbIteratorNext(&iterator, &value, true)) != WJB_DONE)
	{
		CHECK_FOR_INTERRUPTS();
		if (token == WJB_KEY)
			name = value;
		if ((token != WJB_VALUE && token != WJB_ELEM) || (value.type != jbvString && value.type != jbvBinary))
			continue;
		if (!is_row || mlc_columns_named(columns, part->container, &name) == NULL)
			count += is_nested(value);
	}
	return count;
}

/* An object with the fields of a primary key is no mere wrapper, but a row of some table. */
static bool
has_primary_key(const MlcRowColumns *columns, const MlcValuePart *part)
{
	int			count = 0;

	foreach_ptr(MlcNamedField, field, mlc_columns_fields(columns, part->container))
		count += field->column->identifies;
	return count > 0 && count == columns->nprimary;
}

bool
mlc_ignored_any_part(const MlcRowColumns *columns, List *rows)
{
	int			nnested = 0;	/* directly inside the rows and their wrappers */
	int			naccounted = 0; /* those that are rows or wrappers themselves */

	foreach_ptr(MlcValuePart, row, rows)
	{
		row->is_accounted = true;
		naccounted += row->outer != NULL;
		nnested += count_nested(columns, row, true);
	}
	foreach_ptr(MlcValuePart, row, rows)
	{
		for (MlcValuePart *wrapper = row->outer; wrapper && !wrapper->is_accounted; wrapper = wrapper->outer)
		{
			if (has_primary_key(columns, wrapper))
				return true;
			wrapper->is_accounted = true;
			naccounted += wrapper->outer != NULL;
			nnested += count_nested(columns, wrapper, false);
		}
	}
	return nnested > naccounted;
}
