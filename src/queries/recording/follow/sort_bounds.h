/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/sort_bounds.h
 *	  Derives quals from an ordered node that was not read to its end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_SORT_BOUNDS_H
#define MLC_FOLLOW_SORT_BOUNDS_H

#include "postgres.h"

#include "queries/recording/follow/join.h"

/*
 * Adds the qual "sorts no later than the last row read" to the "bounds" of the
 * scans at or below a node, which must have run once and forwards.  The quals
 * are in the current context and point into the executor's present rows.
 * "has_workers": a Gather has launched workers.
 */
extern void mlc_sort_bounds_find(PlanState *node, MlcScanLookup lookup, bool has_workers);

#endif							/* MLC_FOLLOW_SORT_BOUNDS_H */
