/*-------------------------------------------------------------------------
 *
 * record/bounds.h
 *	  The conditions that follow from an ordered node not being read to its end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_BOUNDS_H
#define MLC_RECORD_BOUNDS_H

#include "postgres.h"

#include "record/join.h"

/*
 * Adds them to the "bounds" of the scans in a plan that has run once and forwards, in the current
 * context.  They refer to the executor's present rows.  "has_workers": a Gather has launched any.
 */
extern void mlc_bounds_find(PlanState *node, MlcScanLookup lookup, bool has_workers);

#endif							/* MLC_RECORD_BOUNDS_H */
