/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/shadow.h
 *	  Follows a run that takes the place of a hit, and compares its rows with the entry.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RESULTS_SHADOW_H
#define MLC_RESULTS_SHADOW_H

#include "postgres.h"

#include "executor/execdesc.h"
#include "queries/resultcache/results/verify.h"

/* The session's comparison, or NULL. */
extern struct MlcShadowRun *mlc_shadowing;

/* Should the statement of this entry run as a trial load? */
extern bool mlc_shadow_needs_trial(const MlcEntry *entry);

/*
 * Begins to compare a client's statement with a copy of the withheld entry.
 * The statement must have started, with a snapshot from after the lookup.
 */
extern void mlc_shadow_begin(QueryDesc *query, const MlcWithheld *hit);

/* Ends a comparison that is between fetches, because the session does something else. */
extern void mlc_shadow_interrupt(void);

/*
 * Leads the rows of the compared statement through the checksum.  While
 * mlc_shadowing is set, call this before any run of the executor, and before
 * mlc_miss_before_run().
 */
extern void mlc_shadow_before_run(QueryDesc *query, ScanDirection direction);

/*
 * Gives the verdict after the last fetch.  While mlc_shadowing is set, call
 * this after any run of the executor, and after mlc_miss_after_run().  "count"
 * is the run's limit of rows, or 0.
 */
extern void mlc_shadow_after_run(QueryDesc *query, uint64 count);

#endif							/* MLC_RESULTS_SHADOW_H */
