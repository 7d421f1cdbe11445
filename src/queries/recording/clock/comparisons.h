/*-------------------------------------------------------------------------
 *
 * queries/recording/clock/comparisons.h
 *	  Finds the comparisons of a table's times with the running clock in a plan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLOCK_COMPARISONS_H
#define MLC_CLOCK_COMPARISONS_H

#include "postgres.h"

#include "nodes/params.h"
#include "nodes/plannodes.h"

/* An inequality between a time of a row and the clock, also called a bound. */
typedef struct MlcClockComparison
{
	Expr	   *row;			/* the row's time, as the scan would compute
								 * it */
	Expr	   *clock;			/* the other operand */
	Oid			type;			/* as which the operands are compared */
	bool		admits;			/* more rows pass as the clock runs */

	/* The rest is set only by mlc_comparisons_find(). */
	const Plan *scan;			/* a scan of a table, or a BitmapIndexScan */
	const Expr *qual;			/* the scan's qual that has the comparison
								 * below only AND and OR; or NULL */
	bool		in_index;		/* "qual" is an index qual */
	bool		leader_only;	/* hidden from workers: above a Gather, or the
								 * clock is a parameter */
} MlcClockComparison;

/* The B-tree operator family of dates and timestamps. */
extern Oid	mlc_comparisons_family(void);

/*
 * Is the expression a timestamp that moves with each microsecond of the clock?
 * A rounded time repeats, and needs no span.  "params" may be NULL.
 */
extern bool mlc_comparisons_is_clock(const Node *node, ParamListInfo params);

/*
 * Is the expression a built-in <, <=, >= or > with the clock on one side?  If
 * so, sets the first four fields of *bound; if not, leaves them undefined.
 */
extern bool mlc_comparisons_match(Expr *expr, ParamListInfo params, MlcClockComparison *bound);

/* Is there a comparison with the clock anywhere in the expression? */
extern bool mlc_comparisons_contained(Expr *expr, ParamListInfo params);

/*
 * Lists an MlcClockComparison for each scan that feeds a comparison with the
 * clock, in the current context.  Unless "clocks" is NULL, *clocks gets the
 * clock operand of each such comparison.
 */
extern List *mlc_comparisons_find(PlannedStmt *stmt, ParamListInfo params, List **clocks);

#endif							/* MLC_CLOCK_COMPARISONS_H */
