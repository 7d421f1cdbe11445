/*-------------------------------------------------------------------------
 *
 * writeback/site/sum.c
 *	  The arithmetic of sums, on text.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "writeback/site/bytes.h"
#include "writeback/site/state.h"
#include "writeback/site/sum.h"
#include "utils/builtins.h"

typedef struct SumWork
{
	const char *a;
	const char *b;
	bool		subtracts;
	const char *result;
} SumWork;

bool		mlc_sum_careful = false;

static Datum
parse(PGFunction input, const char *amount)
{
	return DirectFunctionCall3(input, CStringGetDatum(amount ? amount : "0"),
							   ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
}

static const char *
result_of(void (*compute) (void *), SumWork *work)
{
	if (work->a == mlc_bytes_unknown || work->b == mlc_bytes_unknown)
		return mlc_bytes_unknown;
	if (!mlc_sum_careful)
		compute(work);
	else if (mlc_site_attempt(compute, work) != NULL)
		return mlc_bytes_unknown;
	return work->result;
}

static void
read_money(void *argument)
{
	SumWork    *work = argument;

	work->result = DatumGetCString(DirectFunctionCall1(numeric_out, DirectFunctionCall1(cash_numeric, parse(cash_in, work->a))));
}

const char *
mlc_sum_amount(Oid type, const char *value)
{
	SumWork		work = {.a = value};

	if (value && value != mlc_bytes_unknown && type == INTERVALOID && value[0] != '@')
		return psprintf("@ %s", value);
	return value && type == MONEYOID ? result_of(read_money, &work) : value;
}

bool
mlc_sum_is_finite(const char *amount)
{
	return amount == NULL || strpbrk(amount, "0123456789") != NULL;
}

static void
compute(void *argument)
{
	SumWork    *work = argument;
	Datum		result;

	if (work->b[0] == '@' || (work->a && work->a[0] == '@'))
	{
		result = DirectFunctionCall2(work->subtracts ? interval_mi : interval_pl,
									 parse(interval_in, work->a), parse(interval_in, work->b));
		work->result = psprintf("@ %s", DatumGetCString(DirectFunctionCall1(interval_out, result)));
		return;
	}
	result = DirectFunctionCall2(work->subtracts ? numeric_sub : numeric_add,
								 parse(numeric_in, work->a), parse(numeric_in, work->b));
	work->result = DatumGetCString(DirectFunctionCall1(numeric_out, result));
}

const char *
mlc_sum_add(const char *a, const char *b)
{
	SumWork		work = {.a = a,.b = b};

	return a == NULL ? b : b == NULL ? a : result_of(compute, &work);
}

const char *
mlc_sum_subtract(const char *a, const char *b)
{
	SumWork		work = {.a = a,.b = b,.subtracts = true};

	return b == NULL ? a : result_of(compute, &work);
}

bool
mlc_sum_fits(Oid type, const char *amount)
{
	if (amount[0] == '@')
		return type == INTERVALOID;
	return type == INT2OID || type == INT4OID || type == INT8OID || type == NUMERICOID ||
		type == FLOAT4OID || type == FLOAT8OID || type == MONEYOID;
}

const char *
mlc_sum_trim(Oid type, const char *amount)
{
	size_t		length;

	if (amount == NULL || type == INTERVALOID || type == FLOAT4OID || type == FLOAT8OID || !strchr(amount, '.'))
		return amount;
	for (length = strlen(amount); amount[length - 1] == '0';)
		length--;
	return pnstrdup(amount, amount[length - 1] == '.' ? length - 1 : length);
}

bool
mlc_sum_equal(const char *a, const char *b)
{
	const char *difference = mlc_sum_subtract(a, b);

	return difference && difference[strspn(difference, "@ 0.:")] == '\0';
}
