/*-------------------------------------------------------------------------
 *
 * audit/compare/comparison.h
 *	  Compares an application's values with their rows, in two looks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_COMPARISON_H
#define MLC_AUDIT_COMPARISON_H

#include "postgres.h"

#include "audit/compare/comparison_state.h"

#define MLC_COMPARISON_PAGE 128 /* keys */
#define MLC_COMPARISON_PAUSE 1000	/* ms for the application's own deletions */

/* In the current context. */
extern void mlc_comparison_begin(MlcComparison *comparison);

/* The first look at a page of keys.  remote must last until the end, and is NULL for given values. */
extern void mlc_comparison_look(MlcComparison *comparison, MlcRemote *remote, MlcCopy *copies, int n);

/* Between the steps of a scan: looks again at the suspects that have had their pause. */
extern void mlc_comparison_confirm(MlcComparison *comparison);

/* Ends the first look.  Only then is nsuspects complete. */
extern void mlc_comparison_end_look(MlcComparison *comparison);

/* The second look.  It adds each suspect to the progress. */
extern void mlc_comparison_look_again(MlcComparison *comparison);
extern void mlc_comparison_end(MlcComparison *comparison);

#endif							/* MLC_AUDIT_COMPARISON_H */
