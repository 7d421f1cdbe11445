/*-------------------------------------------------------------------------
 *
 * writeback/merge/divide.c
 *	  Dividing the changes of a row whose sum the table has refused.
 *
 * Changes that have no column in common are parted, so that a thousand sales
 * of what is sold out do not take the views between them along.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "writeback/merge/divide.h"

/* Columns that have no merge rule any more count as one, with the number 0. */
static int
number_of(const MlcMergeTable *table, const MlcOperand *operand)
{
	const MlcMergeColumn *column = mlc_merge_column(table, operand->column);

	return column ? column->attnum : 0;
}

static Bitmapset *
columns_of(const MlcMergeTable *table, const MlcChange *change)
{
	Bitmapset  *columns = NULL;

	foreach_ptr(MlcOperand, operand, change->operands)
		columns = bms_add_member(columns, number_of(table, operand));
	return columns;
}

/* The columns of the first change, and all that other changes tie to these. */
static Bitmapset *
tied_columns(const MlcMergeTable *table, List *changes)
{
	Bitmapset  *tied = columns_of(table, linitial(changes));
	int			before;

	do
	{
		before = bms_num_members(tied);
		foreach_ptr(MlcChange, change, changes)
		{
			Bitmapset  *columns = columns_of(table, change);

			if (bms_overlap(tied, columns))
				tied = bms_add_members(tied, columns);
			bms_free(columns);
		}
	} while (bms_num_members(tied) > before);
	return tied;
}

List *
mlc_divide_by_columns(const MlcMergeTable *table, const MlcChange *change)
{
	List	   *rest = change->parts;
	List	   *shares = NIL;

	while (rest != NIL)
	{
		Bitmapset  *tied = tied_columns(table, rest);
		MlcChange  *share = mlc_change_make(change->key);
		List	   *others = NIL;

		share->since = change->since;
		share->may_insert = change->may_insert;
		foreach_ptr(MlcChange, part, rest)
		{
			if (part == linitial(rest) || bms_overlap(tied, columns_of(table, part)))
				share->parts = lappend(share->parts, part);
			else
				others = lappend(others, part);
		}
		foreach_ptr(MlcOperand, operand, change->operands)
			if (bms_is_member(number_of(table, operand), tied))
			share->operands = lappend(share->operands, operand);
		if (share->operands != NIL)
			shares = lappend(shares, share);
		rest = others;
	}
	return shares;
}

/* Only halving is rationed, since the number of columns bounds the rest. */
List *
mlc_divide(const MlcMergeTable *table, const MlcChange *change, int *halvings)
{
	List	   *sides = NIL;
	int			half = list_length(change->parts) / 2;

	foreach_ptr(MlcChange, share, mlc_divide_by_columns(table, change))
		sides = lappend(sides, share->parts);
	if (list_length(sides) > 1)
		return sides;
	if (half == 0 || *halvings == 0)
		return NIL;
	(*halvings)--;
	return list_make2(list_copy_head(change->parts, half), list_copy_tail(change->parts, half));
}
