/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/attempt.c
 *	  Runs queries of our own in the place of a client's statement.
 *
 * An attempt may fail where the statement would not, since it joins rows that
 * never existed together, and its plans may be bad.  So it runs in a
 * subtransaction and under a deadline, and the statement runs if it fails.
 *
 * Unlike work in queries/recording/analysis/sandbox.c, these queries pass the judge: their result
 * goes to the client.  They run as the client's role and under its settings.
 *
 * Locks: an attempt that waits for a heavyweight lock ends within milliseconds, and none
 * keeps a lock.  The hit takes those of the statement's own plan.
 *
 * Must not: change a setting, send a message, or swallow a cancellation.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/timelimit.h"
#include "executor/executor.h"
#include "jit/jit.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/judge/effects.h"
#include "queries/resultcache/incremental/attempt.h"
#include "queries/resultcache/incremental/usage.h"
#include "queries/resultcache/store/tuples.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/wait_event.h"

/* For plans, and copies of entries.  All that grows with the number of rows obeys work_mem. */
#define MAX_BYTES ((Size) 64 * 1024 * 1024)

/* A delta beyond either of these takes long enough that only one session should compute it. */
#define LARGE_ROWS 4096
#define LARGE_BYTES ((Size) 1024 * 1024)

/* Larger blocks would waste much of a small work_mem. */
#define DELTA_BLOCK_SIZE ((Size) 32 * 1024)

typedef struct RunningAttempt
{
	const MlcClientQuery *client;
	MlcKeyAccount *account;
	TimestampTz deadline;
	void		(*work) (void *);
	void	   *arg;
	MemoryContext memory;		/* the contexts below it obey work_mem */
	MemoryContext delta_memory;
	int64		delta_rows;		/* so far, with equal ones */
	MemoryContext tuplestore_memory;
	List	   *all_tuplestores;	/* also those that have no name */
	QueryEnvironment *tuplestores;
	MlcReasonCode failure;
} RunningAttempt;

typedef struct CallbackReceiver
{
	DestReceiver receiver;		/* must be first */
	QueryDesc  *query;
	MlcRowCallback callback;
	void	   *arg;
} CallbackReceiver;

static RunningAttempt attempt;

/* For tests: waits for an interrupt, and may then act as a user who cancels at that moment. */
static void
stall(void)
{
	while (!InterruptPending)
		(void) WaitLatch(NULL, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, 5, PG_WAIT_EXTENSION);
	if (MLC_FAULT_SKIP("delta-late-cancel"))
		(void) raise(SIGINT);
	CHECK_FOR_INTERRUPTS();
}

static void
run_work(void *arg)
{
	ErrorContextCallback messages;

	MLC_FAULT("delta-attempt");
	while (MLC_FAULT_SKIP("delta-stall"))
		stall();
	mlc_effects_listen(&messages);
	attempt.work(attempt.arg);

	/* After an error, the resource owner removes their files. */
	foreach_ptr(Tuplestorestate, store, attempt.all_tuplestores)
		tuplestore_end(store);
	error_context_stack = messages.previous;
	if (!MLC_FAULT_SKIP("delta-unlock"))
		LockReleaseCurrentOwner(NULL, 0);
}

MlcReasonCode
mlc_attempt(const MlcClientQuery *client, MlcKeyAccount *account, TimestampTz deadline,
			void (*work) (void *), void *arg)
{
	MlcTimeLimit limit = {.deadline = deadline,.yields = !MLC_FAULT_SKIP("delta-lock-timeout")};
	ErrorData  *error;

	attempt.client = client;
	attempt.account = account;
	attempt.deadline = deadline;
	attempt.work = work;
	attempt.arg = arg;
	attempt.memory = CurrentMemoryContext;
	attempt.delta_memory = AllocSetContextCreate(attempt.memory, "mlcache delta", 0,
												 ALLOCSET_DEFAULT_INITSIZE, DELTA_BLOCK_SIZE);
	attempt.delta_rows = 0;
	attempt.tuplestore_memory = AllocSetContextCreate(attempt.memory, "mlcache tuplestores",
													  ALLOCSET_DEFAULT_SIZES);
	attempt.all_tuplestores = NIL;
	attempt.tuplestores = create_queryEnv();
	attempt.failure = MLC_WHY_NONE;
	mlc_usage_begin();
	error = mlc_timelimit_catch(&limit, run_work, NULL);
	mlc_usage_end();
	if (error == NULL || attempt.failure != MLC_WHY_NONE)
		return attempt.failure;

	/* The message could show the values of rows.  The client hears nothing. */
	if (client_min_messages > DEBUG1)
		ereport(DEBUG1,
				(errmsg_internal("mlcache: incremental maintenance failed with SQLSTATE %s in %s",
								 unpack_sql_state(error->sqlerrcode), error->funcname)));
	if (limit.has_expired)
		return MLC_WHY_DELTA_TIME;
	return MLC_WHY_DELTA_ERROR;
}

void
mlc_attempt_raise(MlcReasonCode reason)
{
	Assert(reason != MLC_WHY_NONE);
	attempt.failure = reason;
	elog(ERROR, "the result cannot be maintained");
}

void
mlc_attempt_check_memory(void)
{
	CHECK_FOR_INTERRUPTS();
	if (MemoryContextMemAllocated(attempt.memory, false) > MAX_BYTES)
		mlc_attempt_fail(MLC_WHY_DELTA_SIZE);
}

MemoryContext
mlc_attempt_delta_memory(void)
{
	return attempt.delta_memory;
}

void
mlc_attempt_count_row(void)
{
	Size		bytes = MemoryContextMemAllocated(attempt.delta_memory, false);

	CHECK_FOR_INTERRUPTS();
	attempt.delta_rows++;
	if (attempt.delta_rows > LARGE_ROWS || bytes > LARGE_BYTES)
	{
		if (!mlc_account_claim(attempt.account, attempt.deadline))
			mlc_attempt_fail(MLC_WHY_DELTA_BUSY);
	}
	if (bytes > get_hash_memory_limit() && !MLC_FAULT_SKIP("delta-memory"))
		mlc_attempt_fail(MLC_WHY_DELTA_MEMORY);
}

Tuplestorestate *
mlc_attempt_tuplestore(void)
{
	MemoryContext old = MemoryContextSwitchTo(attempt.tuplestore_memory);
	Tuplestorestate *store = tuplestore_begin_heap(false, false, work_mem);

	attempt.all_tuplestores = lappend(attempt.all_tuplestores, store);
	MemoryContextSwitchTo(old);
	return store;
}

void
mlc_attempt_provide(char *name, TupleDesc desc, Tuplestorestate *rows)
{
	EphemeralNamedRelation named = palloc0(sizeof(EphemeralNamedRelationData));

	named->md.name = name;
	named->md.tupdesc = desc;
	named->md.enrtype = ENR_NAMED_TUPLESTORE;
	named->md.enrtuples = (double) tuplestore_tuple_count(rows);
	named->reldata = rows;
	unregister_ENR(attempt.tuplestores, name);
	register_ENR(attempt.tuplestores, named);
}

ParamListInfo
mlc_attempt_params(void)
{
	return attempt.client->params;
}

/* Walker that tells the planner how many rows the tuplestores have. */
static bool
set_row_counts(Node *node, void *arg)
{
	if (node == NULL || !IsA(node, Query))
		return expression_tree_walker(node, set_row_counts, NULL);
	foreach_ptr(RangeTblEntry, rte, ((Query *) node)->rtable)
	{
		EphemeralNamedRelation named = NULL;

		if (rte->rtekind == RTE_NAMEDTUPLESTORE)
			named = get_ENR(attempt.tuplestores, rte->enrname);
		if (named != NULL)
			rte->enrtuples = Max(named->md.enrtuples, 1);
	}
	return query_tree_walker((Query *) node, set_row_counts, NULL, QTW_IGNORE_JOINALIASES);
}

PlannedStmt *
mlc_attempt_plan(Query *query, int cursor_options)
{
	PlannedStmt *plan;

	Assert(mlc_recording != NULL);
	mlc_attempt_check_memory();
	query = copyObjectImpl(query);
	(void) set_row_counts((Node *) query, NULL);

	/* pg_stat_statements counts the client's statement, and not ours. */
	query->queryId = 0;
	plan = planner(query, attempt.client->text, cursor_options,
				   attempt.client->params MLC_PLAN_NO_EXPLAIN);

	/*
	 * Compiling cannot be interrupted, and our queries can take far longer to
	 * compile.
	 */
	if (!MLC_FAULT_SKIP("delta-jit"))
		plan->jitFlags = PGJIT_NONE;
	return plan;
}

static bool
receive_row(TupleTableSlot *row, DestReceiver *self)
{
	CallbackReceiver *receiver = (CallbackReceiver *) self;
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(receiver->query->estate));

	slot_getallattrs(row);
	receiver->callback(row, receiver->arg);
	MemoryContextSwitchTo(old);
	return true;
}

void
mlc_attempt_run(PlannedStmt *plan, MlcRowCallback callback, void *arg)
{
	mlc_attempt_run_watched(plan, NULL, callback, arg);
}

void
mlc_attempt_run_watched(PlannedStmt *plan, void (*started) (QueryDesc *), MlcRowCallback callback,
						void *arg)
{
	CallbackReceiver receiver = {.receiver = *None_Receiver,.callback = callback,.arg = arg};
	QueryDesc  *query = CreateQueryDesc(plan, attempt.client->text, GetActiveSnapshot(),
										InvalidSnapshot, &receiver.receiver,
										attempt.client->params, attempt.tuplestores, 0);

	receiver.receiver.receiveSlot = receive_row;
	receiver.query = query;

	/* The statement's key holds all that this plan was made of. */
	mlc_recording->keyed_plan = plan;
	ExecutorStart(query, 0);
	if (mlc_recording->refusal != NULL)
		mlc_attempt_fail(MLC_WHY_DELTA_ERROR);
	if (started != NULL)
		started(query);
	ExecutorRun(query, ForwardScanDirection, 0 MLC_RUN_ONCE);
	ExecutorFinish(query);
	ExecutorEnd(query);
	FreeQueryDesc(query);
}

void
mlc_attempt_append_row(TupleTableSlot *row, void *out)
{
	if (!mlc_tuples_append(out, row, mlc_l1_largest_stamped()))
		mlc_attempt_fail(MLC_WHY_DELTA_SIZE);
}
