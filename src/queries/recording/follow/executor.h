/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/executor.h
 *	  Turns what the executor reads under a recording into tags.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_FOLLOW_EXECUTOR_H
#define MLC_FOLLOW_EXECUTOR_H

#include "postgres.h"

#include "base/compat.h"
#include "executor/executor.h"
#include "queries/recording/depend/recording.h"

/*
 * Begins to follow a statement.  Call after ExecutorStart, while a recording
 * is open.  May replace the functions of plan nodes, and may refuse the open
 * recordings.
 */
extern void mlc_follow_started(QueryDesc *query);

/*
 * Gives a node of a started plan another function, which stays whatever we put in front of it.
 * Returns the node's own, for the new one to call.
 */
extern ExecProcNodeMtd mlc_follow_interpose(PlanState *node, ExecProcNodeMtd function);

/*
 * Runs any statement through next_run.  If the statement is followed, adds
 * tags for what it has read to the recordings.  Refuses a recording that
 * fetches from a cursor older than itself.
 */
extern void mlc_follow_run(ExecutorRun_hook_type next_run, QueryDesc *query,
						   ScanDirection direction, uint64 count MLC_RUN_PARAMETER);

/*
 * Adds the tags of what the recording's running statements have read so far.
 * Call before a recording is registered from inside a statement.
 */
extern void mlc_follow_flush_tags(const MlcRecording *recording);

#endif							/* MLC_FOLLOW_EXECUTOR_H */
