/*-------------------------------------------------------------------------
 *
 * rule/json_size.c
 *	  How much memory a value takes to be written as JSON.
 *
 * That can be far more than the value itself: a control character takes six bytes, a NULL in
 * an array is stored as one bit, and the number 1e10000 as a few bytes.  PostgreSQL's functions
 * cannot be stopped halfway, so such values are measured first.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "base/compat.h"
#include "catalog/pg_type.h"
#include "rule/json_size.h"
#include "utils/array.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"

#define SMALL 512				/* bytes that are not worth measuring */
#define SMALL_TEXT (64 * 1024)
#define ELEMENT_BYTES 16		/* an array is taken apart first */

/* The header of a numeric on disk, which numeric.c in PostgreSQL keeps to itself. */
#define NUMERIC_IS_SHORT 0x8000 /* or NaN or infinite */
#define SHORT_WEIGHT(header) ((header) & 0x0040 ? 0 : (header) & 0x003F)
#define SHORT_SCALE(header) (((header) & 0x1F80) >> 7)
#define LONG_SCALE(header) ((header) & 0x3FFF)
#define DIGITS_A_WEIGHT 4

Size
mlc_json_size_of_text(const char *text, Size len)
{
	Size		n = len;

	for (Size i = 0; i < len; i++)
	{
		unsigned char c = text[i];

		n += c < '\b' || (c > '\r' && c < ' ') ? 5 : c < ' ' || c == '"' || c == '\\';
	}
	return n;
}

/* The digits that it stands for, whether they are stored or not. */
static Size
count_digits(Numeric number)
{
	const char *data = VARDATA_ANY(number);
	uint16		header;
	int16		weight;

	memcpy(&header, data, sizeof(header));
	if (header & NUMERIC_IS_SHORT)
		return SHORT_WEIGHT(header) * DIGITS_A_WEIGHT + SHORT_SCALE(header);
	memcpy(&weight, data + sizeof(header), sizeof(weight));
	return Max(weight, 0) * DIGITS_A_WEIGHT + LONG_SCALE(header);
}

static Size
size_of_jsonb(Jsonb *jsonb)
{
	JsonbIterator *iterator = JsonbIteratorInit(&jsonb->root);
	Size		size = VARSIZE(jsonb);
	bool		has_long_text = size > SMALL_TEXT;
	JsonbValue	item;
	JsonbIteratorToken token;

	while ((token = JsonbIteratorNext(&iterator, &item, false)) != WJB_DONE)
	{
		if (token != WJB_KEY && token != WJB_VALUE && token != WJB_ELEM)
			continue;
		if (item.type == jbvNumeric)
			size += count_digits(item.val.numeric);
		else if (item.type == jbvString && has_long_text)
			size += mlc_json_size_of_text(item.val.string.val, item.val.string.len) - item.val.string.len;
	}
	return size;
}

Size
mlc_json_size(Datum *value, Oid type)
{
	Size		raw = toast_raw_datum_size(*value);
	bool		is_text;
	void	   *whole;

	if (raw <= SMALL)
		return raw;
	type = getBaseType(type);
	is_text = type == TEXTOID || type == VARCHAROID || type == BPCHAROID;
	if (is_text ? raw <= SMALL_TEXT : type != JSONBOID && !type_is_array(type))
		return raw;
	whole = PG_DETOAST_DATUM(*value);
	*value = PointerGetDatum(whole);
	if (is_text)
		return mlc_json_size_of_text(VARDATA(whole), raw - VARHDRSZ);
	if (type == JSONBOID)
		return size_of_jsonb(whole);
	return raw + (Size) ArrayGetNItems(ARR_NDIM((ArrayType *) whole), ARR_DIMS((ArrayType *) whole)) * ELEMENT_BYTES;
}
