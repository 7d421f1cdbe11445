/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/attempt.h
 *	  Runs queries of our own in the place of a client's statement.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_INCREMENTAL_ATTEMPT_H
#define MLC_INCREMENTAL_ATTEMPT_H

#include "postgres.h"

#include "base/reason.h"
#include "datatype/timestamp.h"
#include "executor/execdesc.h"
#include "executor/tuptable.h"
#include "nodes/params.h"
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
#include "queries/resultcache/incremental/account.h"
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
 *
 * A large delta claims the account, and the caller must then call mlc_account_release().
 * If another session has the claim, the attempt fails with MLC_WHY_DELTA_BUSY.
 */
extern MlcReasonCode mlc_attempt(const MlcClientQuery *client, MlcKeyAccount *account,
								 TimestampTz deadline, void (*work) (void *), void *arg);

/* All that follows is for the work of an attempt. */

/* Ends the attempt with a reason whose message takes no argument. */
#define mlc_attempt_fail(reason) (mlc_attempt_raise(reason), pg_unreachable())
extern void mlc_attempt_raise(MlcReasonCode reason);

/* Checks for interrupts, and fails if plans and copies of entries take too much memory. */
extern void mlc_attempt_check_memory(void);

/* The memory for the rows of a delta, which may grow as large as a hash table of a run. */
extern MemoryContext mlc_attempt_delta_memory(void);

/* Counts a row of a delta.  Checks for interrupts, the size of that memory, and the claim. */
extern void mlc_attempt_count_row(void);

/* Returns an empty tuplestore, which obeys work_mem and lasts as long as the attempt. */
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

/* The same, but shows the executor to "started" before the first row, unless that is NULL. */
extern void mlc_attempt_run_watched(PlannedStmt *plan, void (*started) (QueryDesc *),
									MlcRowCallback callback, void *arg);

/* A callback that appends to the MlcTuples in a StringInfo, and fails if no entry can hold them. */
extern void mlc_attempt_append_row(TupleTableSlot *row, void *out);

#endif							/* MLC_INCREMENTAL_ATTEMPT_H */
