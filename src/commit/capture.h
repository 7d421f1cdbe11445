/*-------------------------------------------------------------------------
 *
 * commit/capture.h
 *	  Shows invalidate/writes.c the rows that a statement writes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_COMMIT_CAPTURE_H
#define MLC_COMMIT_CAPTURE_H

#include "postgres.h"

#include "executor/execdesc.h"

typedef void (*MlcTargetHook) (ResultRelInfo *target, EState *estate);

/*
 * After the executor has started a statement that writes.  Whether the result cache is on or
 * not, hook is called for each target, and for a partition after the first row routed to it.
 */
extern void mlc_capture_start(QueryDesc *query, MlcTargetHook hook);

#endif							/* MLC_COMMIT_CAPTURE_H */
