/*-------------------------------------------------------------------------
 *
 * audit/compare/scalar.c
 *	  Compares one field of a cached value with its column.
 *
 * Libraries spell one value in many ways: 1.50 as "1.5", true as 1, a time with another offset.
 * Only the same value is equal.  What rounding or a time zone could explain is neither equal nor
 * unequal, since a change could explain it too.  A field that does not read as the column's type
 * says nothing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <float.h>
#include <math.h>

#include "audit/compare/scalar.h"
#include "base/subxact.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "common/string.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/datetime.h"
#include "utils/formatting.h"
#include "utils/lsyscache.h"

#define SHORTEST_CUT 20			/* characters of a text that may have been cut */
#define DOUBLE_ERROR 1e-15		/* relative, of a number that was a double */
#define PRINTED_ERROR 1e-13		/* of one that PHP has printed with 14 digits */
#define FLOAT_ERROR 1e-5		/* of a float that was printed with 6 digits */
#define CENTS 2					/* decimals */
#define LEAST_DIGITS 3			/* that a number keeps if tens are rounded
								 * away */
#define USECS_PER_MSEC 1000
#define ZONE_STEP (15 * SECS_PER_MINUTE)
#define FARTHEST_ZONE (14 * SECS_PER_HOUR)
#define DATE_LINE_WEST (-10 * USECS_PER_HOUR)	/* zones from here on have a
												 * twin */
#define DATE_LINE_EAST (13 * USECS_PER_HOUR)	/* that is a whole day apart */
#define UUID_DIGITS 32
#define DIGITS "0123456789"
#define ELLIPSIS "\xe2\x80\xa6" /* in UTF-8 */

/* The scale of a numeric is in the low 11 bits, with a sign. */
#define TYPMOD_SCALE(typmod) (((((typmod) - VARHDRSZ) & 0x7ff) ^ 1024) - 1024)

/* A date, a time of day, or both. */
typedef struct Moment
{
	bool		has_date;
	bool		has_time;
	bool		has_offset;
	int			day;			/* Julian */
	int64		time;			/* microseconds, less the offset */
	int64		unit;			/* of its last digit that is not zero */
	int64		printed_unit;	/* of its last digit */
} Moment;

typedef struct DecimalPair
{
	const char *texts[2];
	const char *unit;			/* NULL: they must be equal */
	bool		are_close;
} DecimalPair;

static MlcAgreement
agreement(bool is_equal)
{
	return is_equal ? MLC_AGREE_EQUAL : MLC_AGREE_UNEQUAL;
}

/* ---- numbers and booleans ---- */

static bool
read_number(const char *text, double *number)
{
	char	   *end;

	*number = strtod(text, &end);
	return end > text && *end == '\0' && isfinite(*number);
}

static Datum
read_decimal(const char *text)
{
	return DirectFunctionCall3(numeric_in, CStringGetDatum(text), ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
}

static void
compare_decimals(void *arg)
{
	DecimalPair *pair = arg;
	Datum		a = read_decimal(pair->texts[0]);
	Datum		b = read_decimal(pair->texts[1]);

	if (pair->unit)
	{
		Datum		apart = DirectFunctionCall1(numeric_abs, DirectFunctionCall2(numeric_sub, a, b));

		pair->are_close = DatumGetBool(DirectFunctionCall2(numeric_lt, apart, read_decimal(pair->unit)));
	}
	else
		pair->are_close = DatumGetBool(DirectFunctionCall2(numeric_eq, a, b));
}

/*
 * Are the numbers less than the unit apart, or without a unit equal?  A text that numeric
 * refuses, such as 0x10, is close to nothing.
 */
static bool
are_close_decimals(const char *cached, const char *stored, const char *unit)
{
	DecimalPair pair = {{cached, stored}, unit, false};
	ErrorData  *error;

	if (strcmp(cached, stored) == 0)
		return true;
	error = mlc_subxact_try_pure(compare_decimals, &pair);
	if (error && ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_DATA_EXCEPTION)
		ReThrowError(error);
	return pair.are_close;
}

/* type says which digits count.  Numbers within the relative error count as rounded. */
static MlcAgreement
compare_number(const char *cached, const char *stored, Oid type, double error)
{
	double		a;
	double		b;

	if (!read_number(cached, &a) || !read_number(stored, &b))
		return MLC_AGREE_UNKNOWN;
	if (type == FLOAT4OID && strtof(cached, NULL) == strtof(stored, NULL))
		return MLC_AGREE_EQUAL;
	if (a == b && (type == FLOAT8OID || are_close_decimals(cached, stored, NULL)))
		return MLC_AGREE_EQUAL;
	return fabs(a - b) <= fabs(b) * error ? MLC_AGREE_CONVERTED : MLC_AGREE_UNEQUAL;
}

/* JavaScript rounds long integers, but their last digits may also have changed. */
static MlcAgreement
compare_integer(const char *cached, const char *stored)
{
	return compare_number(cached, stored, NUMERICOID, DOUBLE_ERROR);
}

static MlcAgreement
compare_numeric(const char *cached, const char *stored)
{
	return compare_number(cached, stored, NUMERICOID, PRINTED_ERROR);
}

static MlcAgreement
compare_double(const char *cached, const char *stored)
{
	return compare_number(cached, stored, FLOAT8OID, FLOAT_ERROR);
}

static MlcAgreement
compare_float(const char *cached, const char *stored)
{
	return compare_number(cached, stored, FLOAT4OID, FLOAT_ERROR);
}

static MlcAgreement
compare_boolean(const char *cached, const char *stored)
{
	bool		a;
	bool		b;

	return parse_bool(cached, &a) && parse_bool(stored, &b) ? agreement(a == b) : MLC_AGREE_UNKNOWN;
}

/* ---- texts ---- */

/* Returns the length of the entity of HTML that begins here, such as &amp; or &#39;, or 0. */
static size_t
entity_length(const char *text)
{
	size_t		len = *text == '&' ? strspn(text + 1, "#abcdefghijklmnopqrstuvwxyz" DIGITS) : 0;

	return len > 0 && text[len + 1] == ';' ? len + strlen("&;") : 0;
}

/* The text in lower case, without blanks and punctuation, even if that is escaped for HTML. */
static char *
letters_of(const char *text)
{
	char	   *letters = str_tolower(text, strlen(text), DEFAULT_COLLATION_OID);
	char	   *to = letters;

	for (const char *at = letters; *at != '\0'; at++)
	{
		if (strncmp(at, ELLIPSIS, strlen(ELLIPSIS)) == 0)
			at += strlen(ELLIPSIS) - 1;
		else if (entity_length(at) > 0)
			at += entity_length(at) - 1;
		else if (IS_HIGHBIT_SET(*at) || isalnum((unsigned char) *at))
			*to++ = *at;
	}
	*to = '\0';
	return letters;
}

/* A text that may be cut need only be the beginning. */
static bool
letters_match(const char *cached, const char *stored)
{
	char	   *letters;

	if (pg_mbstrlen(cached) < SHORTEST_CUT && !strstr(cached, "...") && !strstr(cached, ELLIPSIS))
		return strcmp(letters_of(cached), letters_of(stored)) == 0;
	letters = letters_of(cached);
	return strncmp(letters, letters_of(stored), strlen(letters)) == 0;
}

static MlcAgreement
compare_text(const char *cached, const char *stored)
{
	if (strcmp(cached, stored) == 0)
		return MLC_AGREE_EQUAL;

	/* An entity may also stand for a letter, as &eacute; does. */
	for (const char *at = strchr(cached, '&'); at && !pg_is_ascii(stored); at = strchr(at + 1, '&'))
	{
		if (entity_length(at) > 0)
			return MLC_AGREE_SIMILAR;
	}
	return letters_match(cached, stored) ? MLC_AGREE_SIMILAR : MLC_AGREE_UNEQUAL;
}

static MlcAgreement
compare_padded(const char *cached, const char *stored)
{
	return compare_text(pnstrdup(cached, bpchartruelen(unconstify(char *, cached), (int) strlen(cached))),
						pnstrdup(stored, bpchartruelen(unconstify(char *, stored), (int) strlen(stored))));
}

static MlcAgreement
compare_uuid(const char *cached, const char *stored)
{
	char	   *digits = letters_of(cached);

	return strlen(digits) == UUID_DIGITS ? agreement(strcmp(digits, letters_of(stored)) == 0) : MLC_AGREE_UNKNOWN;
}

/* ---- dates and times ---- */

/* Passes over text of this shape, in which 9 is a digit.  Its runs of digits go to numbers. */
static bool
read_shape(const char **at, const char *shape, int *numbers)
{
	const char *text = *at;

	for (*numbers = 0; *shape != '\0'; shape++, text++)
	{
		if (*shape == '9' ? !isdigit((unsigned char) *text) : *text != *shape)
			return false;
		if (*shape == '9')
			*numbers = *numbers * 10 + (*text - '0');
		else
			*++numbers = 0;
	}
	*at = text;
	return true;
}

/* Reads what follows the seconds.  Returns false unless that is the rest of the text. */
static bool
read_fraction_and_offset(const char *at, Moment *moment)
{
	int64		unit = USECS_PER_SEC;
	int			sign;
	int			hours;
	int			minutes = 0;

	for (at += *at == '.'; isdigit((unsigned char) *at); at++)
	{
		unit /= 10;
		moment->time += (*at - '0') * unit;
		if (*at != '0')
			moment->unit = Max(unit, 2);
	}
	moment->printed_unit = unit;
	at += *at == ' ';
	moment->has_offset = *at != '\0';
	if (*at != '+' && *at != '-')
		return *at == '\0' || strcmp(at, "Z") == 0 || strcmp(at, "UTC") == 0;
	sign = *at++ == '-' ? -1 : 1;
	if (!read_shape(&at, "99", &hours))
		return false;
	at += *at == ':';
	(void) read_shape(&at, "99", &minutes);
	moment->time -= sign * (hours * USECS_PER_HOUR + minutes * USECS_PER_MINUTE);
	return *at == '\0';
}

/* Takes only ISO 8601.  PostgreSQL's own parser would guess at 1/2/3, and take "now". */
static bool
read_moment(const char *at, Moment *moment)
{
	int			parts[3];

	memset(moment, 0, sizeof(Moment));
	moment->unit = USECS_PER_SEC;
	moment->has_date = read_shape(&at, "9999-99-99", parts);
	if (moment->has_date)
	{
		moment->day = date2j(parts[0], parts[1], parts[2]);
		if (*at == '\0')
			return true;
		at += *at == 'T' || *at == ' ';
	}
	moment->has_time = read_shape(&at, "99:99:99", parts);
	if (!moment->has_time)
		return false;
	moment->time = parts[0] * USECS_PER_HOUR + parts[1] * USECS_PER_MINUTE + parts[2] * USECS_PER_SEC;
	return read_fraction_and_offset(at, moment);
}

/* A driver may turn a date into its local midnight.  east is the offset that its zone would have. */
static MlcAgreement
compare_midnight(int64 east)
{
	if (llabs(east) > (int64) FARTHEST_ZONE * USECS_PER_SEC)
		return MLC_AGREE_UNEQUAL;

	/* On an old date of birth, a zone may have had any offset. */
	if (east % ((int64) ZONE_STEP * USECS_PER_SEC) != 0)
		return MLC_AGREE_SIMILAR;

	/* Near the date line, it may be the midnight of another day. */
	return east > DATE_LINE_WEST && east < DATE_LINE_EAST ? MLC_AGREE_EQUAL : MLC_AGREE_SIMILAR;
}

/* A driver may give a time of day some date.  Times that are so many microseconds apart count as rounded. */
static MlcAgreement
compare_moment_within(const char *cached, const char *stored, int64 microseconds)
{
	const int64 step = (int64) ZONE_STEP * USECS_PER_SEC;
	Moment		a;
	Moment		b;
	int64		apart;

	if (!read_moment(cached, &a) || !read_moment(stored, &b) || (b.has_date && !a.has_date) || (b.has_time && !a.has_time))
		return MLC_AGREE_UNKNOWN;
	apart = b.time - a.time + (b.has_date ? (b.day - a.day) * USECS_PER_DAY : 0);

	/* An offset or rounding can move a time of day across midnight. */
	if (!b.has_date && (a.has_offset || llabs(apart) < USECS_PER_DAY) && llabs(apart) > USECS_PER_DAY / 2)
		apart -= apart > 0 ? USECS_PER_DAY : -USECS_PER_DAY;
	if (apart == 0)
		return MLC_AGREE_EQUAL;
	if (!b.has_time)
		return compare_midnight(apart);

	/*
	 * JavaScript has only milliseconds, and prints all three digits.  Other
	 * libraries may leave out digits just because they were zero.
	 */
	if (apart > 0 && apart < a.printed_unit)
		return a.printed_unit == USECS_PER_MSEC ? MLC_AGREE_EQUAL : MLC_AGREE_IN_PART;
	a.unit = Max(a.unit, microseconds);
	apart = llabs(apart);
	if (apart < a.unit)
		return MLC_AGREE_CONVERTED;
	if (!b.has_date || (a.has_offset && b.has_offset) || apart >= (int64) FARTHEST_ZONE * USECS_PER_SEC + a.unit)
		return MLC_AGREE_UNEQUAL;

	/* A timestamp without an offset may be of another zone. */
	return Min(apart % step, step - apart % step) < a.unit ? MLC_AGREE_SIMILAR : MLC_AGREE_UNEQUAL;
}

static MlcAgreement
compare_moment(const char *cached, const char *stored)
{
	return compare_moment_within(cached, stored, 0);
}

/* ---- any type ---- */

MlcComparator
mlc_scalar_comparator(Oid type)
{
	char		category;
	bool		is_preferred;

	switch (getBaseType(type))
	{
		case INT2OID:
		case INT4OID:
		case INT8OID:
			return compare_integer;
		case NUMERICOID:
			return compare_numeric;
		case FLOAT8OID:
			return compare_double;
		case FLOAT4OID:
			return compare_float;
		case BOOLOID:
			return compare_boolean;
		case BPCHAROID:
			return compare_padded;
		case UUIDOID:
			return compare_uuid;
		case DATEOID:
		case TIMEOID:
		case TIMESTAMPOID:
		case TIMESTAMPTZOID:
			return compare_moment;
		default:
			get_type_category_preferred(type, &category, &is_preferred);
			return category == TYPCATEGORY_STRING || category == TYPCATEGORY_ENUM ? compare_text : NULL;
	}
}

const char *
mlc_scalar_text(const JsonbValue *value)
{
	if (value->type == jbvString)
		return pnstrdup(value->val.string.val, value->val.string.len);
	if (value->type == jbvNumeric)
		return numeric_normalize(value->val.numeric);
	return value->val.boolean ? "true" : "false";
}

/* Libraries write a null for NaN and infinity, which no comparator reads, and some for an empty text. */
static bool
may_become_null(MlcComparator comparator, const char *stored)
{
	return stored[0] == '\0' || comparator(stored, stored) == MLC_AGREE_UNKNOWN;
}

/* A program that caches what it has written may keep more digits than the column. */
static bool
may_be_unrounded(MlcComparator comparator, int32 typmod, const char *cached, const char *stored)
{
	double		a;
	double		b;

	if (comparator == compare_moment && typmod >= 0)
		return compare_moment_within(cached, stored, (int64) (USECS_PER_SEC / pow(10, typmod))) != MLC_AGREE_UNEQUAL;
	if (!read_number(cached, &a) || !read_number(stored, &b))
		return false;
	if (comparator == compare_numeric && typmod >= VARHDRSZ)
		return fabs(a - b) <= pow(10, -TYPMOD_SCALE(typmod)) / 2 + fabs(a) * DOUBLE_ERROR;
	return comparator == compare_integer && fabs(a - b) < 1;
}

/* Returns the power of ten that the last digit of a number stands for, such as -2 for 16.80. */
static double
last_shown_place(const char *text, bool may_round_tens)
{
	const char *digits = text + strspn(text, "+- ");
	const char *point = digits + strspn(digits, DIGITS);
	int			decimals = *point == '.' ? (int) strspn(point + 1, DIGITS) : 0;
	const char *exponent = strpbrk(point, "eE");
	int			zeros = 0;

	if (exponent)
		return strtod(exponent + 1, NULL) - decimals;

	/* A number may be rounded to cents, and padded to its column's scale. */
	while (decimals > CENTS && point[decimals] == '0')
		decimals--;

	/* Python and Ruby print a whole number as 17.0. */
	if (decimals > 0 && strcmp(point, ".0") != 0)
		return -decimals;

	/* JSON does not tell 1230 from 1.23e3. */
	while (may_round_tens && point - digits - zeros > LEAST_DIGITS && point[-1 - zeros] == '0')
		zeros++;
	return zeros;
}

/* A program may have rounded the column to the digits that it shows, in any direction, or cut it there. */
static bool
may_be_rounded(MlcComparator comparator, const JsonbValue *cached, const char *stored)
{
	const char *text = mlc_scalar_text(cached);
	bool		has_fractions = comparator == compare_numeric || comparator == compare_double || comparator == compare_float;
	double		number;
	bool		is_float;

	/* Trailing zeros are shown digits too. */
	if (cached->type == jbvNumeric)
		text = DatumGetCString(DirectFunctionCall1(numeric_out, NumericGetDatum(cached->val.numeric)));
	if (!read_number(text, &number))
		return false;

	/*
	 * A binary fraction that is printed in full shows 16.81 as
	 * 16.809999999999999.
	 */
	is_float = fabs(number) <= FLT_MAX && (double) (float) number == number;
	if (strlen(text) > (is_float ? FLT_DECIMAL_DIG : DBL_DIG) + strlen(".") && strchr(text, '.') && text[strlen(text) - 1] != '0')
		text = psprintf("%.*g", is_float ? FLT_DIG : DBL_DIG, number);
	return are_close_decimals(text, stored, psprintf("1e%.0f", last_shown_place(text, has_fractions)));
}

bool
mlc_scalar_is_moment(MlcComparator comparator)
{
	return comparator == compare_moment;
}

bool
mlc_scalar_is_unrounded(MlcComparator comparator, const char *text)
{
	Moment		moment;
	double		number;
	int			ndigits;
	char	   *printed;

	if (comparator == compare_moment)
		return read_moment(text, &moment) && moment.unit < USECS_PER_MSEC;
	text += *text == '-';
	if (text[strspn(text, DIGITS)] != '\0' || !read_number(text, &number))
		return false;
	if (number < ldexp(1, DBL_MANT_DIG))
		return true;

	/* The nearest double, printed with as many digits, must give others. */
	ndigits = (int) strlen(text);
	while (text[ndigits - 1] == '0')
		ndigits--;
	printed = psprintf("%.*e", ndigits - 1, number);
	return printed[0] != text[0] || strncmp(printed + strlen("1."), text + 1, ndigits - 1) != 0;
}

bool
mlc_scalar_is_textual(MlcComparator comparator)
{
	return comparator == compare_text || comparator == compare_padded;
}

static bool
is_spelled_alike(const JsonbValue *cached, const JsonbValue *stored)
{
	if (cached->type == jbvBinary && stored->type == jbvBinary)
		return compareJsonbContainers(cached->val.binary.data, stored->val.binary.data) == 0;
	if (cached->type == jbvBinary || stored->type == jbvBinary)
		return false;
	if (cached->type == jbvNull || stored->type == jbvNull)
		return cached->type == stored->type;
	return strcmp(mlc_scalar_text(cached), mlc_scalar_text(stored)) == 0;
}

MlcAgreement
mlc_scalar_compare(MlcComparator comparator, int32 typmod, const JsonbValue *cached, const JsonbValue *stored)
{
	MlcAgreement result;

	if (is_spelled_alike(cached, stored))
		return MLC_AGREE_EQUAL;
	if (comparator == NULL || cached->type == jbvBinary || stored->type == jbvBinary)
		return MLC_AGREE_UNKNOWN;
	if (cached->type == jbvNull && may_become_null(comparator, mlc_scalar_text(stored)))
		return MLC_AGREE_SIMILAR;
	if (cached->type == jbvNull || stored->type == jbvNull)
		return MLC_AGREE_UNEQUAL;
	if (mlc_scalar_is_textual(comparator) && cached->type != jbvString)
		return MLC_AGREE_UNKNOWN;
	result = comparator(mlc_scalar_text(cached), mlc_scalar_text(stored));
	if (result != MLC_AGREE_UNEQUAL)
		return result;
	if (may_be_rounded(comparator, cached, mlc_scalar_text(stored)))
		return MLC_AGREE_CONVERTED;
	return may_be_unrounded(comparator, typmod, mlc_scalar_text(cached), mlc_scalar_text(stored)) ? MLC_AGREE_SIMILAR : MLC_AGREE_UNEQUAL;
}

bool
mlc_scalar_is_empty(MlcComparator comparator, const JsonbValue *value)
{
	if (value->type == jbvNull || value->type == jbvBinary)
		return false;
	if (value->type == jbvString && value->val.string.len == 0)
		return true;
	return comparator && !mlc_scalar_is_textual(comparator) && comparator(mlc_scalar_text(value), "0") == MLC_AGREE_EQUAL;
}
