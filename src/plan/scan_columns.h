/*-------------------------------------------------------------------------
 *
 * plan/scan_columns.h
 *	  The columns of a table on which a scan's result can depend.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_SCAN_COLUMNS_H
#define MLC_PLAN_SCAN_COLUMNS_H

#include "postgres.h"

#include "access/sysattr.h"
#include "nodes/execnodes.h"

/* A column as a member of the sets here. */
#define MLC_COLUMNS_MEMBER(attno) ((attno) - FirstLowInvalidHeapAttributeNumber)

/* The variable that an expression is, apart from binary casts, or NULL. */
extern Var *mlc_columns_variable(Expr *expr);

/* The column of the index that an operand of one of its key quals is, or 0. */
extern AttrNumber mlc_columns_index_key(Expr *operand);

/* The column of the scanned table that an expression of a scan is, or 0. */
extern AttrNumber mlc_columns_resolve(ScanState * scan, Expr *expr);

/*
 * The columns that a scan reads, offset by FirstLowInvalidHeapAttributeNumber.
 * "consumer" is the node that takes its rows on the side OUTER_VAR or INNER_VAR,
 * or NULL if all of its output counts.
 */
extern Bitmapset *mlc_columns_read(ScanState * scan, Plan *consumer, int side);

/* Those of them that decide which rows it returns, and in what order. */
extern Bitmapset *mlc_columns_deciding(ScanState * scan);

/* For each position of a scan's output, the column that it is, or 0.  Adds the inputs of the others to *deciding. */
extern List *mlc_columns_returned(ScanState * scan, Bitmapset **deciding);

/*
 * Turns such a list for a child's output into that for the node's, and adds the columns that the
 * node looks at to *deciding.  NIL if the node does not hand rows on one by one.
 */
extern List *mlc_columns_carry(PlanState *node, PlanState *child, List *carried, Bitmapset **deciding);

/* A copy of expressions of a scan that refers to its table as pg_index does. */
extern Node *mlc_columns_as_stored(ScanState * scan, Node *node);

#endif							/* MLC_PLAN_SCAN_COLUMNS_H */
