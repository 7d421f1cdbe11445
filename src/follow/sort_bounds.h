/*-------------------------------------------------------------------------
 *
 * follow/sort_bounds.h
 *	  The conditions that follow from an ordered node not being read to its end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_SORT_BOUNDS_H
#define MLC_FOLLOW_SORT_BOUNDS_H

#include "postgres.h"

#include "follow/join.h"

/*
 * Adds them to the "bounds" of the scans in a plan that has run once and forwards, in the current
 * context.  They refer to the executor's present rows.  "has_workers": a Gather has launched any.
 */
extern void mlc_sort_bounds_find(PlanState *node, MlcScanLookup lookup, bool has_workers);

#endif							/* MLC_FOLLOW_SORT_BOUNDS_H */
