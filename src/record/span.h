/*-------------------------------------------------------------------------
 *
 * record/span.h
 *	  For how long a comparison with the running clock gives the same rows.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_SPAN_H
#define MLC_RECORD_SPAN_H

#include "postgres.h"

#include "record/recording.h"
#include "record/scan.h"

/* The nodes of the running clock that only bound a scan of this plan.  Spans answer for them once "has_spans" is set. */
extern List *mlc_span_clocks(PlannedStmt *stmt);

/* Once it has started, with its MlcReadScans.  Allocates in the current context, which is the executor's. */
extern void mlc_span_start(MlcRecording *recording, PlanState *root, List *scans);

/* When the executor returns, for a scan that has run.  "unseen": workers have read some of its rows. */
extern void mlc_span_settle(MlcRecording *recording, PlanState *root, const MlcReadScan *scan, bool unseen);

/* Returns a condition that holds for each row that passes a qual of the scan at any time in its spans. */
extern Expr *mlc_span_widen(const MlcReadScan *scan, Expr *qual);

/* At the end of the load: adds the spans to its values of the clock. */
extern void mlc_span_finish(MlcRecording *recording);

#endif							/* MLC_RECORD_SPAN_H */
