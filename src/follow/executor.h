/*-------------------------------------------------------------------------
 *
 * follow/executor.h
 *	  Turns what the executor reads under a recording into tags.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_EXECUTOR_H
#define MLC_FOLLOW_EXECUTOR_H

#include "postgres.h"

#include "base/compat.h"
#include "depend/recording.h"
#include "executor/executor.h"

/* Follows a statement that has been started under a recording. */
extern void mlc_follow_started(QueryDesc *query);

/* Runs any statement through next_run. */
extern void mlc_follow_run(ExecutorRun_hook_type next_run, QueryDesc *query, ScanDirection direction,
						   uint64 count MLC_RUN_PARAMETER);

/* Before a recording is registered from inside a statement: adds what the running statements have read so far. */
extern void mlc_follow_flush_tags(const MlcRecording *recording);

#endif							/* MLC_FOLLOW_EXECUTOR_H */
