/*-------------------------------------------------------------------------
 *
 * record/columns.h
 *	  The columns of a table on which a scan's result can depend.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_COLUMNS_H
#define MLC_RECORD_COLUMNS_H

#include "postgres.h"

#include "nodes/execnodes.h"

/* The index that an index scan of any kind reads, or NULL for another node. */
extern Relation mlc_columns_index(PlanState *node);

/* The variable that an expression is, apart from binary casts, or NULL. */
extern Var *mlc_columns_variable(Expr *expr);

/* The column of the scanned table that an expression of a scan is, or 0. */
extern AttrNumber mlc_columns_resolve(ScanState * scan, Expr *expr);

/*
 * The columns that a scan reads, offset by FirstLowInvalidHeapAttributeNumber.
 * "consumer" is the node that takes its rows on the side OUTER_VAR or INNER_VAR,
 * or NULL if all of its output counts.
 */
extern Bitmapset *mlc_columns_read(ScanState * scan, Plan *consumer, int side);

#endif							/* MLC_RECORD_COLUMNS_H */
