/*-------------------------------------------------------------------------
 *
 * record/plan.h
 *	  Turns what the executor reads under a recording into tags.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_RECORD_PLAN_H
#define MLC_RECORD_PLAN_H

#include "postgres.h"

#include "base/compat.h"
#include "executor/executor.h"

/* Follows a statement that has been started under a recording. */
extern void mlc_record_started(QueryDesc *query);

/* Runs any statement through next_run. */
extern void mlc_record_run(ExecutorRun_hook_type next_run, QueryDesc *query, ScanDirection direction,
						   uint64 count MLC_RUN_PARAMETER);

#endif							/* MLC_RECORD_PLAN_H */
