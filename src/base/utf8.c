/*-------------------------------------------------------------------------
 *
 * base/utf8.c
 *	  Converts between the database's encoding and the UTF-8 that Redis holds.
 *
 * Keys and payloads are in the database's encoding everywhere in PostgreSQL, and
 * are converted where they enter or leave a connection.  Both directions must
 * be exact and must never fail, since a lost invalidation is a stale entry.
 *
 * A character that does not come back from Unicode as itself goes out byte by
 * byte, as the private-use characters U+10FF80 to U+10FFFF.  In SQL_ASCII, what
 * is valid UTF-8 goes out as it is, and other bytes are escaped in that way.
 *
 * A byte from Redis that is no part of a character of the database comes in
 * behind a zero byte.  So it is never valid text and is not served, yet a name
 * that holds it can be sent back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/utf8.h"
#include "catalog/pg_conversion.h"
#include "catalog/pg_namespace.h"
#include "fmgr.h"
#include "mb/pg_wchar.h"
#include "utils/memutils.h"

#define ESCAPE_BASE 0x10FF00	/* plus the byte */
#define ESCAPE_LEN 4

/* Holds what any one character becomes, with a terminator. */
#define PIECE_SIZE (MAX_MULTIBYTE_CHAR_LEN * MAX_CONVERSION_GROWTH + 1)

#define REMEMBERED 1021			/* characters, in each direction */

typedef struct Remembered
{
	uint32		code;			/* the bytes of a character; 0: none */
	int			len;
	char		result[MAX_MULTIBYTE_CHAR_LEN];
} Remembered;

typedef struct Conversion
{
	int			from;
	int			to;
	FmgrInfo	function;		/* fn_oid is 0 where PostgreSQL has none */
	Remembered	remembered[REMEMBERED];
} Conversion;

/* Converts the character that text begins with, and says how long it was. */
typedef int (*ConvertChar) (const char *text, size_t len, char *piece, int *used);

bool		mlc_utf8_converts = false;

static Conversion outward;
static Conversion inward;

static void
look_up(Conversion *conversion, int from, int to)
{
	Oid			function = FindDefaultConversion(PG_CATALOG_NAMESPACE, from, to);

	conversion->from = from;
	conversion->to = to;
	if (OidIsValid(function))
		fmgr_info_cxt(function, &conversion->function, TopMemoryContext);
}

void
mlc_utf8_prepare(void)
{
	if (mlc_utf8_converts || GetDatabaseEncoding() == PG_UTF8)
		return;
	look_up(&outward, GetDatabaseEncoding(), PG_UTF8);
	look_up(&inward, PG_UTF8, GetDatabaseEncoding());
	mlc_utf8_converts = true;
}

/* The length of the first character; not positive where it is invalid. */
static int
char_length(int encoding, const char *text, size_t len)
{
	return pg_encoding_verifymbchar(encoding == PG_SQL_ASCII ? PG_UTF8 : encoding,
									text, Min(len, MAX_MULTIBYTE_CHAR_LEN));
}

/* Converts one valid character.  Returns the length, or 0 if it has no form. */
static int
apply(Conversion *conversion, const char *text, int len, char *piece)
{
	if (outward.from == PG_SQL_ASCII)
	{
		memcpy(piece, text, len);
		return len;
	}
	if (!OidIsValid(conversion->function.fn_oid) ||
		DatumGetInt32(FunctionCall6(&conversion->function,
									Int32GetDatum(conversion->from),
									Int32GetDatum(conversion->to),
									CStringGetDatum(text), CStringGetDatum(piece),
									Int32GetDatum(len), BoolGetDatum(true))) != len)
		return 0;
	return strlen(piece);
}

/* The same, but only if it becomes one character that converts back to it. */
static int
apply_exactly(Conversion *there, Conversion *back, const char *text, int len,
			  char *piece)
{
	char		again[PIECE_SIZE];
	uint32		code = 0;
	Remembered *known;

	for (int i = 0; i < len; i++)
		code = (code << 8) | (unsigned char) text[i];
	known = &there->remembered[code % REMEMBERED];
	if (known->code != code)
	{
		int			n = apply(there, text, len, piece);
		bool		exact = n > 0 && char_length(there->to, piece, n) == n &&
		apply(back, piece, n, again) == len && memcmp(again, text, len) == 0;

		known->code = code;
		known->len = exact ? n : 0;
		memcpy(known->result, piece, known->len);
	}
	memcpy(piece, known->result, sizeof(known->result));
	return known->len;
}

static bool
is_escape(const char *utf8, int len)
{
	return len == ESCAPE_LEN &&
		utf8_to_unicode((const unsigned char *) utf8) >= ESCAPE_BASE + 0x80;
}

static int
encode_char(const char *text, size_t len, char *piece, int *used)
{
	int			n;

	if (!IS_HIGHBIT_SET(text[0]))
	{
		*used = text[0] == '\0' && len > 1 && IS_HIGHBIT_SET(text[1]) ? 2 : 1;
		piece[0] = text[*used - 1];
		return 1;
	}
	*used = char_length(outward.from, text, len);
	n = *used > 0 ? apply_exactly(&outward, &inward, text, *used, piece) : 0;
	if (n > 0 && !is_escape(piece, n))
		return n;
	*used = Max(*used, 1);
	for (int i = 0; i < *used; i++)
		unicode_to_utf8(ESCAPE_BASE + (unsigned char) text[i],
						(unsigned char *) piece + ESCAPE_LEN * i);
	return ESCAPE_LEN * *used;
}

static int
decode_char(const char *utf8, size_t len, char *piece, int *used)
{
	int			n;

	*used = char_length(PG_UTF8, utf8, len);
	if (is_escape(utf8, *used))
	{
		piece[0] = (char) (utf8_to_unicode((const unsigned char *) utf8) - ESCAPE_BASE);
		return 1;
	}
	n = *used > 1 ? apply_exactly(&inward, &outward, utf8, *used, piece) : 0;
	if (n > 0)
		return n;
	*used = 1;
	piece[0] = '\0';
	piece[1] = utf8[0];
	if (utf8[0] != '\0')
		return 2;
	if (len == 1 || !IS_HIGHBIT_SET(utf8[1]))
		return 1;

	/* A character behind a real zero byte would look like an escaped byte. */
	*used = 2;
	piece[2] = utf8[1];
	return 3;
}

static size_t
convert(ConvertChar convert_char, const char *text, size_t len, char *out)
{
	const char *end = text + len;
	size_t		total = 0;

	while (text < end)
	{
		char		piece[PIECE_SIZE];
		const char *from = text;
		size_t		n;
		int			used;

		while (text < end && ((signed char) *text > 0 || !mlc_utf8_converts))
			text++;
		n = text - from;
		if (n == 0)
		{
			n = convert_char(text, end - text, piece, &used);
			from = piece;
			text += used;
		}
		if (out)
			memcpy(out + total, from, n);
		total += n;
	}
	return total;
}

size_t
mlc_utf8_encode(const char *text, size_t len, char *out)
{
	return convert(encode_char, text, len, out);
}

size_t
mlc_utf8_decode(const char *utf8, size_t len, char *out)
{
	return convert(decode_char, utf8, len, out);
}

uint32
mlc_utf8_fold(MlcUtf8Fold fold, uint32 hash, const char *text, size_t len)
{
	char		piece[PIECE_SIZE];
	int			used;

	if (!mlc_utf8_converts)
		return fold(hash, text, len);
	for (size_t at = 0; at < len; at += used)
		hash = fold(hash, piece, encode_char(text + at, len - at, piece, &used));
	return hash;
}

bool
mlc_utf8_test(MlcUtf8Test test, const char *a, size_t alen, const char *b,
			  size_t blen)
{
	char	   *both;
	bool		result;

	if (!mlc_utf8_converts)
		return test(a, alen, b, blen);
	both = palloc(ESCAPE_LEN * (alen + blen));
	alen = mlc_utf8_encode(a, alen, both);
	blen = mlc_utf8_encode(b, blen, both + alen);
	result = test(both, alen, both + alen, blen);
	pfree(both);
	return result;
}
