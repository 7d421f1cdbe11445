/*-------------------------------------------------------------------------
 *
 * merge/divide.h
 *	  Dividing the changes of a row whose sum the table has refused.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_MERGE_DIVIDE_H
#define MLC_MERGE_DIVIDE_H

#include "postgres.h"

#include "merge/change.h"
#include "merge/table.h"

/* Makes two lists of two or more changes.  Neither is empty, and each keeps the order. */
extern void mlc_divide_changes(const MlcMergeTable *table, List *changes, List *sides[2]);

#endif							/* MLC_MERGE_DIVIDE_H */
