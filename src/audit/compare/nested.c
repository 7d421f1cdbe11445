/*-------------------------------------------------------------------------
 *
 * audit/compare/nested.c
 *	  Compares one field of a cached value with a column of JSON or an array.
 *
 * Applications add defaults to such values, and drop or sort their parts.  So a difference
 * is reported, but proves no key stale.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/compare/nested.h"
#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

typedef struct ParsedText
{
	const char *text;
	size_t		len;
	Jsonb	   *json;
} ParsedText;

/* ---- reading ---- */

static void
parse_json(void *arg)
{
	ParsedText *parsed = arg;

	if (pg_verifymbstr(parsed->text, (int) parsed->len, true))
		parsed->json = mlc_copy_parse_json(parsed->text, parsed->len);
}

/* The elements stay texts, so that no input function of a user's type is run. */
static void
parse_array(void *arg)
{
	ParsedText *parsed = arg;
	Datum		array = OidInputFunctionCall(F_ARRAY_IN, pnstrdup(parsed->text, parsed->len), TEXTOID, -1);
	char	   *json = TextDatumGetCString(DirectFunctionCall1(array_to_json, array));

	parsed->json = mlc_copy_parse_json(json, strlen(json));
}

/* Returns NULL if the parser refuses the text.  Its message would quote the value. */
static Jsonb *
try_parser(void (*parser) (void *), const char *text, size_t len)
{
	ParsedText	parsed = {text, len, NULL};

	/* A parser leaves kilobytes behind, and a value may have many texts. */
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache parser", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	ErrorData  *error = mlc_subxact_try_pure(parser, &parsed);

	if (error && ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_DATA_EXCEPTION &&
		ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_PROGRAM_LIMIT_EXCEEDED && error->sqlerrcode != ERRCODE_FEATURE_NOT_SUPPORTED)
		ReThrowError(error);
	MemoryContextSwitchTo(old);
	if (parsed.json)
		parsed.json = DatumGetJsonbPCopy(JsonbPGetDatum(parsed.json));
	MemoryContextDelete(context);
	return parsed.json;
}

Jsonb *
mlc_nested_parse(const char *text, size_t len)
{
	size_t		first = 0;

	while (first < len && isspace((unsigned char) text[first]))
		first++;
	if (first == len || strchr("{[\"", text[first]) == NULL)
		return NULL;
	return try_parser(parse_json, text, len);
}

Jsonb *
mlc_nested_parse_row(const MlcRow *row)
{
	if (row->state != MLC_ROW_FOUND)
		return NULL;
	return row->parsed ? row->parsed : mlc_nested_parse(row->payload, row->len);
}

/* Replaces a string by the JSON in it, however often that was encoded. */
static JsonbValue
decode_json(JsonbValue value)
{
	while (value.type == jbvString)
	{
		Jsonb	   *json = try_parser(parse_json, value.val.string.val, value.val.string.len);

		if (json == NULL)
			break;
		if (!JsonbExtractScalar(&json->root, &value))
			JsonbToJsonbValue(json, &value);
	}
	return value;
}

static JsonbValue
decode_array(JsonbValue value)
{
	Jsonb	   *json = value.type == jbvString ? try_parser(parse_array, value.val.string.val, value.val.string.len) : NULL;

	if (json)
		JsonbToJsonbValue(json, &value);
	return decode_json(value);
}

/* ---- comparing ---- */

static bool
is_same_json(JsonbValue cached, JsonbValue stored)
{
	cached = decode_json(cached);
	stored = decode_json(stored);
	return compareJsonbContainers(&JsonbValueToJsonb(&cached)->root, &JsonbValueToJsonb(&stored)->root) == 0;
}

static bool
is_array(const JsonbValue *value)
{
	return value->type == jbvBinary && JsonContainerIsArray(value->val.binary.data);
}

/* comparator is that of the elements, or NULL.  It descends at most so many dimensions. */
static bool
has_same_elements(MlcComparator comparator, const JsonbValue *cached, const JsonbValue *stored, int dimensions)
{
	uint32		size;

	CHECK_FOR_INTERRUPTS();
	if (dimensions == 0 || !is_array(cached) || !is_array(stored))
		return comparator ? mlc_scalar_compare(comparator, -1, cached, stored) == MLC_AGREE_EQUAL : is_same_json(*cached, *stored);
	size = JsonContainerSize(stored->val.binary.data);
	if (size != JsonContainerSize(cached->val.binary.data))
		return false;
	for (uint32 i = 0; i < size; i++)
	{
		if (!has_same_elements(comparator, getIthJsonbValueFromContainer(cached->val.binary.data, i),
							   getIthJsonbValueFromContainer(stored->val.binary.data, i), dimensions - 1))
			return false;
	}
	return true;
}

bool
mlc_nested_is_type(Oid type)
{
	return type == JSONOID || type == JSONBOID || type_is_array(type);
}

bool
mlc_nested_is_empty(JsonbValue value)
{
	value = decode_json(value);
	return value.type == jbvNull || (value.type == jbvBinary && JsonContainerSize(value.val.binary.data) == 0);
}

MlcAgreement
mlc_nested_compare(Oid type, JsonbValue cached, JsonbValue stored)
{
	Oid			element = get_element_type(type);

	if (!OidIsValid(element))
		return is_same_json(cached, stored) ? MLC_AGREE_EQUAL : MLC_AGREE_SIMILAR;
	cached = decode_array(cached);
	stored = decode_array(stored);
	return has_same_elements(mlc_scalar_comparator(element), &cached, &stored, MAXDIM) ? MLC_AGREE_EQUAL : MLC_AGREE_SIMILAR;
}

bool
mlc_nested_may_be_parsed(JsonbValue cached, JsonbValue stored)
{
	JsonbIterator *a;
	JsonbIterator *b;
	JsonbIteratorToken token;

	/* Some serializers write a null for an empty array or object. */
	if (cached.type == jbvNull)
		return mlc_nested_is_empty(stored);
	cached = decode_json(cached);
	stored = decode_json(stored);
	a = JsonbIteratorInit(&JsonbValueToJsonb(&cached)->root);
	b = JsonbIteratorInit(&JsonbValueToJsonb(&stored)->root);
	while ((token = JsonbIteratorNext(&a, &cached, false)) == JsonbIteratorNext(&b, &stored, false))
	{
		MlcComparator comparator = cached.type == jbvNumeric && stored.type == jbvNumeric ? mlc_scalar_comparator(NUMERICOID) : NULL;
		MlcAgreement agreement;

		CHECK_FOR_INTERRUPTS();
		if (token == WJB_DONE)
			return true;
		if (token != WJB_KEY && token != WJB_VALUE && token != WJB_ELEM)
			continue;
		agreement = mlc_scalar_compare(comparator, -1, &cached, &stored);
		if (agreement != MLC_AGREE_EQUAL && agreement != MLC_AGREE_CONVERTED)
			break;
	}
	return false;
}
