/*-------------------------------------------------------------------------
 *
 * writeback/site/bytes.c
 *	  Numbers and strings as batches, stamps and the outbox hold them.
 *
 * A number has its sign in the lowest bit and takes seven bits a byte.  A string is
 * its length, -1 for NULL, and UTF-8.  Neither depends on the machine or the database.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/utf8.h"
#include "libpq/pqformat.h"
#include "writeback/site/bytes.h"
#include "utils/builtins.h"

bool		mlc_bytes_garbled = false;
const char	mlc_bytes_unknown[] = "(not available at this site)";

static void
require(bool condition)
{
	if (!condition)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("data that mlcache keeps for sites is malformed")));
}

void
mlc_bytes_put_number(StringInfo out, int64 number)
{
	uint64		bits = number < 0 ? ~((uint64) number << 1) : (uint64) number << 1;

	for (; bits >= 0x80; bits >>= 7)
		appendStringInfoCharMacro(out, (char) (bits | 0x80));
	appendStringInfoCharMacro(out, (char) bits);
}

void
mlc_bytes_put_string(StringInfo out, const char *string)
{
	size_t		length;

	if (string == NULL || string == mlc_bytes_unknown)
	{
		mlc_bytes_put_number(out, string ? -2 : -1);
		return;
	}
	mlc_utf8_prepare();
	length = mlc_utf8_length(string, strlen(string));
	mlc_bytes_put_number(out, length);
	enlargeStringInfo(out, Min(length, MaxAllocSize));
	out->len += mlc_utf8_encode(string, strlen(string), out->data + out->len);
}

int64
mlc_bytes_number(StringInfo in)
{
	uint64		bits = 0;
	uint8		byte = 0x80;

	for (int shift = 0; byte & 0x80; shift += 7)
	{
		require(shift < 64 && in->cursor < in->len);
		byte = in->data[in->cursor++];
		bits |= (uint64) (byte & 0x7f) << shift;
	}
	return (int64) (bits & 1 ? ~(bits >> 1) : bits >> 1);
}

int
mlc_bytes_index(StringInfo in, int limit)
{
	int64		index = mlc_bytes_number(in);

	require(index >= 0 && index < limit);
	return index;
}

char *
mlc_bytes_string(StringInfo in)
{
	int64		length = mlc_bytes_number(in);
	const char *utf8;
	char	   *string;
	size_t		size;

	if (length == -1)
		return NULL;
	mlc_bytes_garbled |= length == -2;
	if (length == -2)
		return unconstify(char *, &mlc_bytes_unknown[0]);
	require(length >= 0 && length <= in->len - in->cursor);
	utf8 = pq_getmsgbytes(in, length);
	mlc_utf8_prepare();
	size = mlc_utf8_decode(utf8, length, NULL);
	string = palloc(size + 1);
	string[mlc_utf8_decode(utf8, length, string)] = '\0';

	/* A byte that is no part of a character comes behind a zero byte. */
	for (size_t i = strlen(string); i + 1 < size; i += strlen(string + i))
	{
		string[i] = string[i + 1] = '?';
		mlc_bytes_garbled = true;
	}
	return string;
}

char *
mlc_bytes_name(StringInfo in)
{
	char	   *name = mlc_bytes_string(in);

	require(name != NULL);
	return name;
}

StringInfo
mlc_bytes_of(Datum bytes)
{
	bytea	   *copy = DatumGetByteaPCopy(bytes);
	StringInfo	in = palloc0(sizeof(StringInfoData));

	in->data = VARDATA(copy);
	in->len = VARSIZE(copy) - VARHDRSZ;
	return in;
}

Datum
mlc_bytes_datum(const StringInfoData *buffer)
{
	return PointerGetDatum(cstring_to_text_with_len(buffer->data, buffer->len));
}

bool
mlc_bytes_equal(const StringInfoData *a, const StringInfoData *b)
{
	return a->len == b->len && memcmp(a->data, b->data, a->len) == 0;
}
