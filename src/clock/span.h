/*-------------------------------------------------------------------------
 *
 * clock/span.h
 *	  For how long a comparison with the running clock gives the same rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLOCK_SPAN_H
#define MLC_CLOCK_SPAN_H

#include "postgres.h"

#include "depend/recording.h"
#include "nodes/execnodes.h"

/* From _PG_init only. */
extern void mlc_span_init(void);

/*
 * Once the recording "has_spans", this answers for all that mlc_comparisons_find() finds in a plan that has
 * started.  Returns whether it has spans.  It may replace the functions of scans.
 *  Allocates in the current context, which is the executor's.
 */
extern bool mlc_span_start(MlcRecording *recording, PlanState *root);

/* Before such a plan runs in parallel, and after it is settled or has failed. */
extern void mlc_span_share(bool begins);

/* In a parallel worker, for any plan that has started. */
extern void mlc_span_start_worker(PlanState *root);

/* When the executor returns, for a scan that has run.  "shared": workers may have read some of its rows. */
extern void mlc_span_settle(MlcRecording *recording, PlanState *root, ScanState * scan, bool shared);

/* A condition for each row that passes a qual of the scan at any time in its spans, or NULL. */
extern Expr *mlc_span_widen(const ScanState * scan, Expr *qual);

/* At the end of the load: adds the spans to its values of the clock. */
extern void mlc_span_finish(MlcRecording *recording);

#endif							/* MLC_CLOCK_SPAN_H */
