/*-------------------------------------------------------------------------
 *
 * audit/rows_count.c
 *	  Counts the rows of keys, to tell whether cached lists hold them all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/rows.h"
#include "audit/rows_state.h"
#include "miscadmin.h"
#include "rule/access.h"
#include "utils/array.h"

/* The values that one column has in the keys, as an array. */
static Datum
column_of_keys(MlcRows *rows, int number, const List *keys)
{
	MlcKeyColumn *column = &rows->columns[number];
	Datum	   *values = palloc(sizeof(Datum) * list_length(keys));

	for (int i = 0; i < list_length(keys); i++)
		values[i] = InputFunctionCall(&column->input, ((char **) list_nth(keys, i))[number], column->ioparam, column->typmod);
	return PointerGetDatum(construct_array(values, list_length(keys), column->type, column->len, column->byval, column->align));
}

static void
count_in_table(MlcRows *rows, const List *keys, int64 limit, int64 *counts)
{
	MemoryContext context = CurrentMemoryContext;
	Oid			types[MLC_KEY_MAX_COLUMNS];
	Datum		arrays[MLC_KEY_MAX_COLUMNS];
	int			rc;

	for (int i = 0; i < rows->ncolumns; i++)
	{
		types[i] = rows->columns[i].array_type;
		arrays[i] = column_of_keys(rows, i, keys);
	}
	rc = SPI_execute_with_args(mlc_rows_count_query(rows, limit), rows->ncolumns, types, arrays, NULL, true, 0);
	if (rc != SPI_OK_SELECT)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not count the rows of '%s': %s", rows->rule->key, SPI_result_code_string(rc))));
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		bool		isnull;
		int64		number = DatumGetInt64(SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &isnull));

		counts[number - 1] = DatumGetInt64(SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 2, &isnull));
	}
	SPI_freetuptable(SPI_tuptable);
	MemoryContextSwitchTo(context);
}

int64 *
mlc_rows_count(MlcRows *rows, const List *keys, int64 limit)
{
	int64	   *counts = palloc0(sizeof(int64) * list_length(keys));
	MlcDisguise disguise;

	if (keys == NIL)
		return counts;
	mlc_rows_switch_role(&disguise, rows);
	if (rows->lookup)
		mlc_remote_lookup_count(rows->lookup, keys, limit, counts);
	else if (!mlc_access_hides_rows(rows->rule, GetUserId()))
		count_in_table(rows, keys, limit, counts);
	mlc_disguise_take_off(&disguise);
	return counts;
}
