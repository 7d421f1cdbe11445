/*-------------------------------------------------------------------------
 *
 * resultcache/incremental/attempt.h
 *	  Runs queries of our own in the place of a client's statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ATTEMPT_H
#define MLC_INCREMENTAL_ATTEMPT_H

#include "postgres.h"

#include "base/reason.h"
#include "datatype/timestamp.h"
#include "executor/tuptable.h"
#include "nodes/params.h"
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
#include "utils/queryenvironment.h"
#include "utils/tuplestore.h"

/* The client's statement. */
typedef struct MlcClientQuery
{
	Query	   *query;			/* rewritten, and not to be changed */
	const char *text;			/* what the query's locations refer to */
	ParamListInfo params;
} MlcClientQuery;

typedef void (*MlcRowCallback) (TupleTableSlot *row, void *arg);

/*
 * Runs work(arg) in the current memory context.  Returns MLC_WHY_NONE, or why
 * the work has failed and was rolled back.  Attempts do not nest.
 */
extern MlcReasonCode mlc_attempt(const MlcClientQuery *client, TimestampTz deadline,
								 void (*work) (void *), void *arg);

/* All that follows is for the work of an attempt. */

/* Ends the attempt with a reason whose message takes no argument. */
#define mlc_attempt_fail(reason) (mlc_attempt_raise(reason), pg_unreachable())
extern void mlc_attempt_raise(MlcReasonCode reason);

/* Checks for interrupts, and fails if the attempt's memory has grown too large. */
extern void mlc_attempt_check_memory(void);

/* Returns an empty tuplestore that stays in memory. */
extern Tuplestorestate *mlc_attempt_tuplestore(void);

/* Lets the following queries read a tuplestore under a name, in place of an earlier one. */
extern void mlc_attempt_provide(char *name, TupleDesc desc, Tuplestorestate *rows);

/* The client's parameters, which are part of the key.  May be NULL. */
extern ParamListInfo mlc_attempt_params(void);

/* Plans a copy of a query with the client's parameters.  Needs a recording. */
extern PlannedStmt *mlc_attempt_plan(Query *query, int cursor_options);

/*
 * Runs a plan under the active snapshot and the open recording.  The callback
 * gets each row, in a memory context that is reset afterwards.
 */
extern void mlc_attempt_run(PlannedStmt *plan, MlcRowCallback callback, void *arg);

/* A callback that appends to the MlcTuples in a StringInfo, and fails if no entry can hold them. */
extern void mlc_attempt_append_row(TupleTableSlot *row, void *out);

#endif							/* MLC_INCREMENTAL_ATTEMPT_H */
