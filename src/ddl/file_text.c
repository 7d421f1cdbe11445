/*-------------------------------------------------------------------------
 *
 * ddl/file_text.c
 *	  From a file of rules, as an editor has saved it, to text and to JSON.
 *
 * This is the only decoder of such files; the sidecar calls it too.  It does not guess: a file
 * is UTF-8, unless its byte order mark says that it is UTF-16.
 *
 * A text reaches us converted from the client's encoding, which need not be the file's, and
 * ends at the first zero byte.  So the file's bytes may come in base64 instead.  An array in JSON
 * has brackets, and is never taken for that.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <iconv.h>

#include "base/subxact.h"
#include "catalog/pg_type.h"
#include "ddl/file_text.h"
#include "executor/spi.h"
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

/* The file has been converted to UTF-8 up to this offset, where its first wrong character is. */
static void
refuse_encoding(const char *utf8, int offset, bool is_nul)
{
	int			line = 1;

	for (int i = 0; i < offset; i++)
		line += utf8[i] == '\n' || (utf8[i] == '\r' && utf8[i + 1] != '\n');
	ereport(ERROR,
			(errcode(ERRCODE_CHARACTER_NOT_IN_REPERTOIRE),
			 errmsg("the file of rules is neither UTF-8 nor UTF-16 with a byte order mark, in line %d", line),
			 is_nul ?
			 errdetail("The line has a NUL character. The file may be UTF-16 without the mark, or UTF-32.") :
			 errdetail("The line has invalid bytes. The file may be in a Windows code page, or damaged."),
			 errhint("Save the file as UTF-8.")));
}

char *
mlc_file_text_decode(const bytea *file)
{
	char	   *in = VARDATA_ANY(file);
	size_t		in_left = VARSIZE_ANY_EXHDR(file);
	bool		has_utf16_bom = in_left >= 2 && (memcmp(in, "\xff\xfe", 2) == 0 || memcmp(in, "\xfe\xff", 2) == 0);
	size_t		out_left = 2 * in_left;
	char	   *utf8 = palloc0(out_left + 1);
	char	   *out = utf8;
	iconv_t		converter = iconv_open("UTF-8", has_utf16_bom ? "UTF-16" : "UTF-8");
	const char *text;
	int			valid;

	if ((intptr_t) converter == -1)
		ereport(ERROR, (errcode(ERRCODE_SYSTEM_ERROR), errmsg("could not open iconv for the file of rules: %m")));
	(void) iconv(converter, &in, &in_left, &out, &out_left);
	(void) iconv_close(converter);

	/* iconv stops at invalid bytes, but passes on a NUL. */
	valid = pg_encoding_verifymbstr(PG_UTF8, utf8, (int) (out - utf8));
	if (utf8 + valid < out || in_left > 0)
		refuse_encoding(utf8, valid, utf8 + valid < out && utf8[valid] == '\0');
	text = without_bom(utf8);
	return pg_any_to_server(text, (int) strlen(text), PG_UTF8);
}

static char *
from_base64(const char *base64)
{
	Datum		bytes = DirectFunctionCall2(binary_decode, CStringGetTextDatum(base64), CStringGetTextDatum("base64"));

	return mlc_file_text_decode(DatumGetByteaPP(bytes));
}

static void
convert_to_client(void *arg)
{
	const char **text = arg;

	*text = pg_server_to_client(*text, (int) strlen(*text));
}

/*
 * A client with an encoding such as WIN1252 passes on the bytes of a file in UTF-8 as if each were a
 * letter.  PostgreSQL sees nothing wrong in that, and the rules would be for other keys.
 */
static void
check_client_encoding(const char *text)
{
	const char *sent = text;

	if (pg_encoding_max_length(pg_get_client_encoding()) > 1 || mlc_subxact_try(convert_to_client, &sent) != NULL)
		return;
	if (pg_verify_mbstr(PG_UTF8, sent, (int) strlen(sent), true) &&
		strcmp(sent, pg_server_to_any(text, (int) strlen(text), PG_UTF8)) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_CHARACTER_NOT_IN_REPERTOIRE),
				 errmsg("the rules seem to be UTF-8, but the client's encoding is %s", pg_get_client_encoding_name()),
				 errhint("SET client_encoding = 'UTF8', or pass the file in base64.")));
}

static const char *
from_text(const char *text)
{
	check_client_encoding(text);
	return without_bom(text);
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

Jsonb *
mlc_file_text_parse_jsonb(Jsonb *rules)
{
	JsonbValue	scalar;

	if (JsonbExtractScalar(&rules->root, &scalar) && scalar.type == jbvString)
		return mlc_file_text_parse(pnstrdup(scalar.val.string.val, scalar.val.string.len));
	check_client_encoding(JsonbToCString(NULL, &rules->root, (int) VARSIZE(rules)));
	return rules;
}
