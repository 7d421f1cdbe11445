/*-------------------------------------------------------------------------
 *
 * writeback/buffer/describe.c
 *	  Describes the merging columns in the words of lua/merge_kinds.lua.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "writeback/buffer/describe.h"
#include "catalog/pg_type.h"
#include "datatype/timestamp.h"
#include "writeback/merge/table.h"
#include "writeback/merge/write.h"
#include "utils/lsyscache.h"

bool		mlc_describe_all_closed = false;

static List *
kind(char *name, char *size, char *scale)
{
	return list_make3(name, size, scale);
}

static List *
numeric_kind(int32 typmod)
{
	/* The low 11 bits are the scale, with a sign. */
	int			scale = (((typmod - VARHDRSZ) & 0x7ff) ^ 1024) - 1024;
	int			digits = ((typmod - VARHDRSZ) >> 16) - scale;

	if (typmod < 0)
		return kind("numeric", "", "");
	return kind("numeric", digits > 0 ? psprintf("1%0*d", digits, 0) : "1", psprintf("%d", scale));
}

static List *
kind_of(Oid type, int32 typmod)
{
	char	   *length = typmod < 0 ? "" : psprintf("%d", typmod - VARHDRSZ);
	char	   *precision = psprintf("%d", typmod < 0 ? MAX_TIMESTAMP_PRECISION : typmod);

	switch (type)
	{
		case INT2OID:
			return kind("integer", "32768", "");
		case INT4OID:
			return kind("integer", "2147483648", "");
		case INT8OID:
			return kind("integer", "9223372036854775808", "");
		case NUMERICOID:
			return numeric_kind(typmod);
		case FLOAT4OID:
			return kind("number", psprintf("340282%033d", 0), "");
		case FLOAT8OID:
			return kind("number", psprintf("179769%0303d", 0), "");
		case MONEYOID:
			return kind("number", "92233720368547758", "2");
		case TEXTOID:
		case VARCHAROID:
			return kind("text", length, "");
		case BPCHAROID:
			return kind("other", length, "");
		case BOOLOID:
			return kind("boolean", "", "");
		case UUIDOID:
			return kind("uuid", "", "");
		case DATEOID:
			return kind("date", "", "");
		case TIMESTAMPOID:
			return kind("timestamp", "", precision);
		case TIMESTAMPTZOID:
			return kind("timestamptz", "", precision);
		case JSONOID:
		case JSONBOID:
			return kind("json", "", "");
		default:
			return kind("other", "", "");
	}
}

static List *
describe(const MlcRule *rule, const MlcMergeColumn *column)
{
	Oid			element = get_element_type(column->type);
	List	   *words = kind_of(OidIsValid(element) ? element : column->type, column->typmod);

	if (element == JSONOID || element == JSONBOID)
		linitial(words) = "other";
	if (OidIsValid(element))
		linitial(words) = psprintf("%s[]", (char *) linitial(words));
	return list_concat(list_make3(psprintf("%d", rule->id), pstrdup(column->name),
								  pstrdup(mlc_merge_how_name(column->how))), words);
}

List *
mlc_describe_columns(const char *server)
{
	List	   *words = NIL;
	ListCell   *lc;

	foreach(lc, mlc_merge_tables())
	{
		MlcMergeTable *table = lfirst(lc);

		if (!mlc_rule_names(table->rule->servers, table->rule->nservers, server))
			continue;
		/* The byte 1 separates the parts of a field's name in a batch. */
		for (int i = 0; i < table->ncolumns; i++)
			if (strchr(table->columns[i].name, '\1') == NULL)
				words = list_concat(words, describe(table->rule, &table->columns[i]));
		if (mlc_describe_all_closed || mlc_write_is_closed(table->rule->id))
			words = list_concat(words, list_concat(list_make3(psprintf("%d", table->rule->id), "", "closed"), kind("", "", "")));
	}
	return words;
}
