/*-------------------------------------------------------------------------
 *
 * merge/divide.c
 *	  Dividing the changes of a row whose sum the table has refused.
 *
 * Changes that have no column in common are parted first, so that a thousand sales
 * of what is sold out do not take the views between them along.  The rest is halved.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "merge/divide.h"

/* Columns that have no merge rule any more count as one, with the number 0. */
static Bitmapset *
columns_of(const MlcMergeTable *table, const MlcChange *change)
{
	Bitmapset  *columns = NULL;

	foreach_ptr(MlcOperand, operand, change->operands)
	{
		const MlcMergeColumn *column = mlc_merge_column(table, operand->column);

		columns = bms_add_member(columns, column ? column->attnum : 0);
	}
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

void
mlc_divide_changes(const MlcMergeTable *table, List *changes, List *sides[2])
{
	Bitmapset  *tied = tied_columns(table, changes);

	sides[0] = sides[1] = NIL;
	foreach_ptr(MlcChange, change, changes)
	{
		int			side = bms_overlap(tied, columns_of(table, change)) ? 0 : 1;

		sides[side] = lappend(sides[side], change);
	}
	if (sides[0] == NIL || sides[1] == NIL)
	{
		sides[0] = list_copy_head(changes, list_length(changes) / 2);
		sides[1] = list_copy_tail(changes, list_length(changes) / 2);
	}
}
