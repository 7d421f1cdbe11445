/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/ties.h
 *	  Proves that the rows of a plan node have no ties in some columns.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_PLAN_TIES_H
#define MLC_PLAN_TIES_H

#include "postgres.h"

#include "nodes/plannodes.h"

/* Are equal values of the expression also identical?  The numerics 1.0 and 1.00 are not. */
extern bool mlc_ties_are_identical(const Expr *expression);

/* Are equal values in this column of the node's target list, counted from 1, also identical? */
extern bool mlc_ties_are_identical_in(const Plan *plan, AttrNumber column);

/* Adds to "keys" those of the columns whose equal values are identical, and returns the set. */
extern Bitmapset *mlc_ties_add_keys(Bitmapset *keys, const Plan *plan,
									const AttrNumber *columns, int count);

/*
 * Can the node return two different rows that agree in these columns?  The statement's tables
 * are locked.  Allocates in the current context.
 */
extern bool mlc_ties_possible(const PlannedStmt *stmt, Plan *plan, const Bitmapset *keys);

/*
 * Can the node return two different rows that agree in the columns by which the query orders
 * them?  There may be no such column.  The statement's tables must be locked.
 */
extern bool mlc_ties_possible_in_order(const PlannedStmt *stmt, Plan *plan);

#endif							/* MLC_PLAN_TIES_H */
