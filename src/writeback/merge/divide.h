/*-------------------------------------------------------------------------
 *
 * writeback/merge/divide.h
 *	  Dividing the changes of a row whose sum the table has refused.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_DIVIDE_H
#define MLC_MERGE_DIVIDE_H

#include "postgres.h"

#include "writeback/merge/change.h"
#include "writeback/merge/table.h"

/*
 * Divides a gathered change into as many as can be made without parting the columns
 * of any of its parts.  Returns new changes, whose operands and parts keep their order.
 */
extern List *mlc_divide_by_columns(const MlcMergeTable *table, const MlcChange *change);

/*
 * Returns lists of the parts of a refused change, to be tried in turn: by columns, or
 * else its halves, which uses up one of the halvings.  NIL: it cannot be divided.
 */
extern List *mlc_divide(const MlcMergeTable *table, const MlcChange *change, int *halvings);

#endif							/* MLC_MERGE_DIVIDE_H */
