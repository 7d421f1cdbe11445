/*-------------------------------------------------------------------------
 *
 * clock/comparisons.h
 *	  Finds the comparisons of a table's times with the running clock in a plan.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLOCK_COMPARISONS_H
#define MLC_CLOCK_COMPARISONS_H

#include "postgres.h"

#include "nodes/params.h"
#include "nodes/plannodes.h"

typedef struct MlcClockComparison
{
	Expr	   *row;			/* as the scan would compute it */
	Expr	   *clock;
	Oid			type;			/* as which they are compared */
	bool		admits;			/* more rows pass as the clock runs */

	/* The rest is set only by mlc_comparisons_find(). */
	const Plan *scan;			/* or a BitmapIndexScan */
	const Expr *qual;			/* of that, in which only AND and OR stand
								 * above it; or NULL */
	bool		in_index;
	bool		leader_only;	/* workers do not see it: it stands above a
								 * Gather, or its clock is a parameter */
} MlcClockComparison;

/* The B-tree operator family of dates and timestamps. */
extern Oid	mlc_comparisons_family(void);

/* Does it move with each microsecond?  What is rounded repeats, and needs no span. */
extern bool mlc_comparisons_is_clock(const Node *node, ParamListInfo params);

extern bool mlc_comparisons_match(Expr *expr, ParamListInfo params, MlcClockComparison *bound);

/* Is there one anywhere in the expression? */
extern bool mlc_comparisons_contained(Expr *expr, ParamListInfo params);

/*
 * Returns an MlcClockComparison for each scan that feeds such a comparison, in the current context.  Unless
 * "clocks" is NULL, it gets the node of the clock of each comparison.
 */
extern List *mlc_comparisons_find(PlannedStmt *stmt, ParamListInfo params, List **clocks);

#endif							/* MLC_CLOCK_COMPARISONS_H */
