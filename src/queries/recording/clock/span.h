/*-------------------------------------------------------------------------
 *
 * queries/recording/clock/span.h
 *	  For how long a comparison with the running clock gives the same rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_CLOCK_SPAN_H
#define MLC_CLOCK_SPAN_H

#include "postgres.h"

#include "nodes/execnodes.h"
#include "queries/recording/depend/recording.h"

/*
 * If the recording "has_spans", begins a span for each comparison that
 * mlc_comparisons_find() finds in a started plan.  Returns true if there are
 * some and all got a span.  If one gets none, the load depends on the exact
 * time.  May replace the quals and functions of scans.  The current context
 * must be the executor's.
 */
extern bool mlc_span_start(MlcRecording *recording, PlanState *root);

/*
 * Asks this backend's workers to report their spans.  Call with true before a
 * plan with spans runs in parallel, and with false after its spans are flushed
 * or it has failed.  Pairs of calls may be nested.
 */
extern void mlc_span_share(bool begins);

/*
 * In a parallel worker: begins the spans of a started plan, if the leader
 * asks.
 */
extern void mlc_span_start_worker(PlanState *root);

/*
 * Adds the spans of a scan that has run to the recording, or else the exact
 * time.  Call when the executor returns; may search the scan's index.
 * "shared": workers may have read some of the rows.
 */
extern void mlc_span_flush(MlcRecording *recording, PlanState *root, ScanState *scan, bool shared);

/*
 * Returns an expression that holds for each row that passes a qual of the scan
 * at any time in its spans, or NULL if none is known.
 */
extern Expr *mlc_span_widen(const ScanState *scan, Expr *qual);

/*
 * At the end of a load: turns each span into two clock expressions, whose
 * values a reader must share to get a hit.
 */
extern void mlc_span_finish(MlcRecording *recording);

#endif							/* MLC_CLOCK_SPAN_H */
