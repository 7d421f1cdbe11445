/*-------------------------------------------------------------------------
 *
 * model/printed.h
 *	  Recognizes the texts that PostgreSQL prints for the types of a key.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MODEL_PRINTED_H
#define MLC_MODEL_PRINTED_H

#include "c.h"

#define MLC_PRINTED_UUID "ffffffff-ffff-ffff-ffff-ffffffffffff"
#define MLC_PRINTED_MAX_LEN (sizeof(MLC_PRINTED_UUID) - 1)	/* of any type but text */

static inline size_t
mlc_printed_digits(const char *text, size_t len)
{
	size_t		n = 0;

	while (n < len && text[n] >= '0' && text[n] <= '9')
		n++;
	return n;
}

static inline bool
mlc_printed_equals(const char *text, size_t len, const char *word)
{
	return len == strlen(word) && memcmp(text, word, len) == 0;
}

/* limit is the magnitude of the type's lowest value, which is one more than its highest. */
static inline bool
mlc_printed_integer(const char *text, size_t len, const char *limit)
{
	bool		negative = len > 0 && text[0] == '-';
	int			order;

	text += negative;
	len -= negative;
	if (len == 0 || mlc_printed_digits(text, len) != len)
		return false;
	if (text[0] == '0')
		return len == 1 && !negative;
	if (len != strlen(limit))
		return len < strlen(limit);
	order = memcmp(text, limit, len);
	return order < 0 || (order == 0 && negative);
}

/* In a picture, 9 stands for a digit and f for a hexadecimal one in lower case. */
static inline bool
mlc_printed_like(const char *text, size_t len, const char *picture)
{
	if (len != strlen(picture))
		return false;
	for (size_t i = 0; i < len; i++)
	{
		bool		digit = text[i] >= '0' && text[i] <= '9';
		bool		hex = digit || (text[i] >= 'a' && text[i] <= 'f');

		if (text[i] != picture[i] && !(picture[i] == '9' && digit) && !(picture[i] == 'f' && hex))
			return false;
	}
	return true;
}

/* Keys are rendered with DateStyle ISO. */
static inline bool
mlc_printed_date(const char *text, size_t len, bool verbatim)
{
	size_t		year = mlc_printed_digits(text, len);
	const char *rest = text + year;

	if (mlc_printed_equals(text, len, "infinity") || mlc_printed_equals(text, len, "-infinity"))
		return true;
	if (year < 4 || year > 7)
		return false;
	if (!mlc_printed_like(rest, len - year, "-99-99") &&
		!mlc_printed_like(rest, len - year, verbatim ? "-99-99 BC" : "-99-99%20BC"))
		return false;
	return memcmp(rest, "-01", 3) >= 0 && memcmp(rest, "-12", 3) <= 0 &&
		memcmp(rest + 3, "-01", 3) >= 0 && memcmp(rest + 3, "-31", 3) <= 0;
}

#endif							/* MLC_MODEL_PRINTED_H */
