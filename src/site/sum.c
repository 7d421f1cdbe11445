/*-------------------------------------------------------------------------
 *
 * site/sum.c
 *	  The arithmetic of sums, on text.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "site/sum.h"
#include "utils/builtins.h"

static Datum
parse(PGFunction input, const char *amount)
{
	return DirectFunctionCall3(input, CStringGetDatum(amount ? amount : "0"),
							   ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
}

const char *
mlc_sum_amount(Oid type, const char *value)
{
	if (value && type == INTERVALOID && value[0] != '@')
		return psprintf("@ %s", value);
	if (value && type == MONEYOID)
		return DatumGetCString(DirectFunctionCall1(numeric_out, DirectFunctionCall1(cash_numeric, parse(cash_in, value))));
	return value;
}

bool
mlc_sum_is_finite(const char *amount)
{
	return amount == NULL || strpbrk(amount, "0123456789") != NULL;
}

static const char *
compute(const char *a, const char *b, PGFunction on_numbers, PGFunction on_intervals)
{
	Datum		result;

	if (b == NULL)
		return a;
	if (b[0] == '@' || (a && a[0] == '@'))
	{
		result = DirectFunctionCall2(on_intervals, parse(interval_in, a), parse(interval_in, b));
		return mlc_sum_amount(INTERVALOID, DatumGetCString(DirectFunctionCall1(interval_out, result)));
	}
	result = DirectFunctionCall2(on_numbers, parse(numeric_in, a), parse(numeric_in, b));
	return DatumGetCString(DirectFunctionCall1(numeric_out, result));
}

const char *
mlc_sum_add(const char *a, const char *b)
{
	return a ? compute(a, b, numeric_add, interval_pl) : b;
}

const char *
mlc_sum_subtract(const char *a, const char *b)
{
	return compute(a, b, numeric_sub, interval_mi);
}

bool
mlc_sum_fits(Oid type, const char *amount)
{
	if (amount[0] == '@')
		return type == INTERVALOID;
	return type == INT2OID || type == INT4OID || type == INT8OID || type == NUMERICOID ||
		type == FLOAT4OID || type == FLOAT8OID || type == MONEYOID;
}

bool
mlc_sum_equal(const char *a, const char *b)
{
	return DatumGetBool(DirectFunctionCall2(numeric_eq, parse(numeric_in, a), parse(numeric_in, b)));
}
