/*-------------------------------------------------------------------------
 *
 * results/shadow.h
 *	  Follows a run that takes the place of a hit, and compares its rows with the entry.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_SHADOW_H
#define MLC_RESULTS_SHADOW_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "results/verify.h"

/* The session's comparison, or NULL. */
extern struct MlcShadowRun *mlc_shadowing;

/* Should the statement of this entry run as a trial load? */
extern bool mlc_shadow_needs_trial(const MlcEntry *entry);

/* For a client's statement that has started with a snapshot from after the lookup. */
extern void mlc_shadow_begin(QueryDesc *query, const MlcWithheld *hit);

/* The session does something else.  That ends a comparison, unless it happens inside its run. */
extern void mlc_shadow_interrupt(void);

/* Around any run of the executor while there is a comparison, and outside the calls of a load. */
extern void mlc_shadow_before_run(QueryDesc *query, ScanDirection direction);
extern void mlc_shadow_after_run(QueryDesc *query, uint64 count);

#endif							/* MLC_RESULTS_SHADOW_H */
