/*-------------------------------------------------------------------------
 *
 * writeback/merge/change.c
 *	  Making changes, gathering them by key, and storing them as arrays.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "catalog/pg_type.h"
#include "writeback/merge/change.h"
#include "utils/array.h"
#include "utils/builtins.h"

MlcChange *
mlc_change_make(const char *key)
{
	MlcChange  *change = palloc0(sizeof(MlcChange));

	change->key = key;
	change->may_insert = true;
	return change;
}

MlcOperand *
mlc_change_add(MlcChange *change, const char *column, const char *value, MlcStamp stamp)
{
	MlcOperand *operand = palloc0(sizeof(MlcOperand));

	operand->column = column;
	operand->value = value;
	operand->stamp = stamp;
	change->operands = lappend(change->operands, operand);
	return operand;
}

/* Sorts the cells of one list.  Those with the same key keep their order. */
static int
by_key(const ListCell *a, const ListCell *b)
{
	const ListCell *x = lfirst(a);
	const ListCell *y = lfirst(b);
	int			order = strcmp(((MlcChange *) lfirst(x))->key, ((MlcChange *) lfirst(y))->key);

	return order != 0 ? order : (x > y) - (x < y);
}

List *
mlc_change_gather(List *changes)
{
	List	   *cells = NIL;
	List	   *gathered = NIL;
	MlcChange  *whole = NULL;
	ListCell   *lc;

	foreach(lc, changes)
		cells = lappend(cells, lc);
	list_sort(cells, by_key);
	foreach(lc, cells)
	{
		MlcChange  *part = lfirst((ListCell *) lfirst(lc));

		if (whole == NULL || strcmp(whole->key, part->key) != 0)
		{
			whole = mlc_change_make(part->key);
			whole->may_insert = false;
			whole->since = part->since;
			gathered = lappend(gathered, whole);
		}
		whole->operands = list_concat(whole->operands, part->operands);
		whole->parts = lappend(whole->parts, part);
		whole->may_insert |= part->may_insert;
		whole->since = Min(whole->since, part->since);
		whole->holders = Max(whole->holders, part->holders);
	}
	return gathered;
}

List *
mlc_change_select(const MlcChange *change, bool saw_row)
{
	List	   *selected = NIL;

	foreach_ptr(MlcOperand, operand, change->operands)
		if (operand->saw_row == saw_row)
		selected = lappend(selected, operand);
	return selected;
}

void
mlc_change_pack(const MlcChange *change, Datum *arrays)
{
	int			n = list_length(change->operands);
	int			first = 1;
	Datum	   *columns = palloc(sizeof(Datum) * n);
	Datum	   *values = palloc(sizeof(Datum) * n);
	Datum	   *stamps = palloc(sizeof(Datum) * n);
	bool	   *nulls = palloc(sizeof(bool) * n);

	for (int i = 0; i < n; i++)
	{
		MlcOperand *operand = list_nth(change->operands, i);

		columns[i] = CStringGetTextDatum(operand->column);
		nulls[i] = operand->value == NULL;
		values[i] = nulls[i] ? (Datum) 0 : CStringGetTextDatum(operand->value);
		stamps[i] = Int64GetDatum(operand->saw_row ? -operand->stamp : operand->stamp);
	}
	arrays[0] = PointerGetDatum(construct_array(columns, n, TEXTOID, -1, false, TYPALIGN_INT));
	arrays[1] = PointerGetDatum(construct_md_array(values, nulls, 1, &n, &first,
												   TEXTOID, -1, false, TYPALIGN_INT));
	arrays[2] = PointerGetDatum(construct_array(stamps, n, INT8OID, sizeof(int64),
												FLOAT8PASSBYVAL, TYPALIGN_DOUBLE));
}

MlcChange *
mlc_change_unpack(Datum key, const Datum *arrays)
{
	MlcChange  *change = mlc_change_make(TextDatumGetCString(key));
	Datum	   *columns;
	Datum	   *values;
	Datum	   *stamps;
	bool	   *nulls;
	int			n[3];

	deconstruct_array(DatumGetArrayTypeP(arrays[0]), TEXTOID, -1, false, TYPALIGN_INT, &columns, NULL, &n[0]);
	deconstruct_array(DatumGetArrayTypeP(arrays[1]), TEXTOID, -1, false, TYPALIGN_INT, &values, &nulls, &n[1]);
	deconstruct_array(DatumGetArrayTypeP(arrays[2]), INT8OID, sizeof(int64), FLOAT8PASSBYVAL,
					  TYPALIGN_DOUBLE, &stamps, NULL, &n[2]);
	if (n[0] != n[1] || n[0] != n[2])
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("the arrays of a stored change differ in length")));
	for (int i = 0; i < n[0]; i++)
	{
		MlcStamp	stamp = DatumGetInt64(stamps[i]);
		MlcOperand *operand = mlc_change_add(change, TextDatumGetCString(columns[i]),
											 nulls[i] ? NULL : TextDatumGetCString(values[i]), stamp < 0 ? -stamp : stamp);

		operand->saw_row = stamp < 0;
	}
	return change;
}
