/*-------------------------------------------------------------------------
 *
 * ddl/file_text.c
 *	  From a file of rules, as an editor has saved it, to JSON.
 *
 * A text reaches us converted from the client's encoding, which need not be the file's, and
 * ends at the first zero byte.  So the file's bytes may come in base64 instead.  An array in JSON
 * has brackets, and is never taken for that.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "ddl/file_text.h"
#include "executor/spi.h"
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"

#define UTF8_BOM "\xef\xbb\xbf"
#define BLANKS " \t\r\n"
#define BASE64_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/="

/* jsonb keeps only the last of the fields with one name, and json all. */
#define FIND_REPEATED_FIELD \
	"SELECT number, name FROM pg_catalog.json_array_elements($1) WITH ORDINALITY e (entry, number)," \
	"  LATERAL (VALUES (1, entry), (2, entry OPERATOR(pg_catalog.->) 'merge')) o (depth, object)," \
	"  pg_catalog.json_object_keys(CASE WHEN pg_catalog.json_typeof(object) OPERATOR(pg_catalog.=) 'object' THEN object END) name" \
	" GROUP BY number, depth, name HAVING pg_catalog.count(*) OPERATOR(pg_catalog.>) 1 ORDER BY 1, 2 LIMIT 1"

/* ---- encodings ---- */

static const char *
without_bom(const char *text)
{
	while (strncmp(text, UTF8_BOM, strlen(UTF8_BOM)) == 0)
		text += strlen(UTF8_BOM);
	return text;
}

/* The encoding is wrong at this offset of the file, which has been converted to UTF-8 up to there. */
static void
refuse_encoding(const char *utf8, int offset)
{
	int			line = 1;

	for (int i = 0; i < offset; i++)
		line += utf8[i] == '\n';
	ereport(ERROR,
			(errcode(ERRCODE_CHARACTER_NOT_IN_REPERTOIRE),
			 errmsg("the encoding of the file of rules is neither UTF-8 nor UTF-16, in line %d", line),
			 errhint("Save the file as UTF-8, without NUL characters.")));
}

/* Returns the text in the database's encoding. */
static char *
from_utf8(const char *utf8, int len)
{
	int			valid = pg_encoding_verifymbstr(PG_UTF8, utf8, len);
	const char *text;

	if (valid < len)
		refuse_encoding(utf8, valid);
	text = without_bom(pnstrdup(utf8, len));
	return pg_any_to_server(text, (int) strlen(text), PG_UTF8);
}

static pg_wchar
utf16_unit(const unsigned char *bytes, bool big_endian)
{
	return big_endian ? (bytes[0] << 8) | bytes[1] : (bytes[1] << 8) | bytes[0];
}

/* Half a surrogate pair becomes invalid UTF-8, and is refused as that. */
static char *
from_utf16(const unsigned char *bytes, int len, bool big_endian)
{
	StringInfo	utf8 = makeStringInfo();

	for (int i = 0; i + 1 < len; i += 2)
	{
		pg_wchar	code = utf16_unit(bytes + i, big_endian);
		pg_wchar	next = i + 3 < len ? utf16_unit(bytes + i + 2, big_endian) : 0;
		unsigned char character[MAX_MULTIBYTE_CHAR_LEN];

		if (is_utf16_surrogate_first(code) && is_utf16_surrogate_second(next))
		{
			code = surrogate_pair_to_codepoint(code, next);
			i += 2;
		}
		(void) unicode_to_utf8(code, character);
		appendBinaryStringInfo(utf8, (char *) character, pg_utf_mblen(character));
	}
	if (len % 2 != 0)
		refuse_encoding(utf8->data, utf8->len);
	return from_utf8(utf8->data, utf8->len);
}

/* JSON begins with a character of ASCII, so UTF-16 shows even without a byte order mark (RFC 4627, section 3). */
static char *
from_base64(const char *base64)
{
	bytea	   *file = DatumGetByteaPP(DirectFunctionCall2(binary_decode, CStringGetTextDatum(base64), CStringGetTextDatum("base64")));
	const unsigned char *bytes = (const unsigned char *) VARDATA_ANY(file);
	int			len = (int) VARSIZE_ANY_EXHDR(file);

	if (len >= 2 && (bytes[0] == 0 || utf16_unit(bytes, true) == 0xFEFF))
		return from_utf16(bytes, len, true);
	if (len >= 2 && (bytes[1] == 0 || utf16_unit(bytes, false) == 0xFEFF))
		return from_utf16(bytes, len, false);
	return from_utf8((const char *) bytes, len);
}

static void
convert_to_client(void *arg)
{
	const char **text = arg;

	*text = pg_server_to_client(*text, (int) strlen(*text));
}

/* A client with an encoding such as WIN1252 passes on the bytes of a file in UTF-8 as if each were a letter. */
static const char *
from_text(const char *text)
{
	const char *sent = text;
	int			len;

	if (pg_encoding_max_length(pg_get_client_encoding()) > 1 || mlc_subxact_try(convert_to_client, &sent) != NULL)
		return without_bom(text);
	len = (int) strlen(sent);
	return pg_encoding_verifymbstr(PG_UTF8, sent, len) == len ? from_utf8(sent, len) : text;
}

/* ---- JSON ---- */

static void
check_fields_are_distinct(const char *array)
{
	Oid			type = JSONOID;
	Datum		json = CStringGetTextDatum(array);

	SPI_connect();
	if (SPI_execute_with_args(FIND_REPEATED_FIELD, 1, &type, &json, NULL, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not look for repeated fields");
	if (SPI_processed > 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("entry %s has the field \"%s\" twice",
						SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1),
						SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 2)),
				 errhint("If two entries have run together, put \"}, {\" between them.")));
	SPI_finish();
}

Jsonb *
mlc_file_text_parse(const char *file)
{
	const char *text = file[strspn(file, BASE64_DIGITS BLANKS)] == '\0' ? from_base64(file) : from_text(file);
	Jsonb	   *json;

	if (text[strspn(text, BLANKS)] == '\0')
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the file of rules is empty, or could not be read"),
				 errhint("To deploy no rules, write [] into the file.")));
	json = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(text)));
	if (JB_ROOT_IS_ARRAY(json) && !JB_ROOT_IS_SCALAR(json))
		check_fields_are_distinct(text);
	return json;
}
