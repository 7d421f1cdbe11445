/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/scan_columns.h
 *	  The columns of a table on which a scan's result can depend.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_SCAN_COLUMNS_H
#define MLC_PLAN_SCAN_COLUMNS_H

#include "postgres.h"

#include "access/sysattr.h"
#include "nodes/execnodes.h"

/* The member that stands for a column in the sets here.  System columns have negative numbers. */
#define MLC_COLUMNS_MEMBER(attno) ((attno) - FirstLowInvalidHeapAttributeNumber)

/* If the expression is a Var, perhaps below binary casts, returns that Var; else NULL. */
extern Var *mlc_columns_variable(Expr *expr);

/* If an operand of an index qual is a column of the index, returns its number; else 0. */
extern AttrNumber mlc_columns_index_key(Expr *operand);

/* If an expression of a scan is a user column of the table, returns its number; else 0. */
extern AttrNumber mlc_columns_resolve(ScanState *scan, Expr *expr);

/*
 * The columns that a scan reads, offset by FirstLowInvalidHeapAttributeNumber.
 * "consumer" is the node that takes its rows on the side OUTER_VAR or INNER_VAR,
 * or NULL if all of its output counts.
 */
extern Bitmapset *mlc_columns_read(ScanState *scan, Plan *consumer, int side);

/* Returns the set of columns that decide which rows a scan returns, and in what order. */
extern Bitmapset *mlc_columns_deciding(ScanState *scan);

/*
 * Returns an integer list with the table's column for each position of a scan's output, or 0
 * where the output is no plain column.  Adds the inputs of those positions to *deciding.
 */
extern List *mlc_columns_returned(ScanState *scan, Bitmapset **deciding);

/*
 * Follows columns one node up.  "carried" gives the table's column for each position of the
 * child's output, as from mlc_columns_returned().  Returns that list for the node's output, or
 * NIL if the node does not hand rows on one by one.  Adds the columns that the node looks at to
 * *deciding.
 */
extern List *mlc_columns_carry(PlanState *node, PlanState *child, List *carried,
							   Bitmapset **deciding);

/*
 * Returns a copy of a scan's expressions whose Vars are the table's, with varno 1 as in
 * pg_index.
 */
extern Node *mlc_columns_as_stored(ScanState *scan, Node *node);

#endif							/* MLC_PLAN_SCAN_COLUMNS_H */
