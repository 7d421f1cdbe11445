/*-------------------------------------------------------------------------
 *
 * queries/watch/capture.h
 *	  Shows queries/resultcache/invalidate/writes.c the rows that a statement writes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_QUERIES_WATCH_CAPTURE_H
#define MLC_QUERIES_WATCH_CAPTURE_H

#include "postgres.h"

#include "executor/execdesc.h"

/* Called for a table or partition that a statement writes. */
typedef void (*MlcTargetHook) (ResultRelInfo *target, EState *estate);

/*
 * Arranges to capture the rows of a writing statement that the executor has
 * just started.  Whether the result cache is on or not, "hook" is called for
 * each target, and for a partition after the first row routed to it.
 */
extern void mlc_capture_start(QueryDesc *query, MlcTargetHook hook);

#endif							/* MLC_QUERIES_WATCH_CAPTURE_H */
