/*-------------------------------------------------------------------------
 *
 * incremental/attempt.c
 *	  Runs queries of our own in the place of a client's statement.
 *
 * An attempt may fail where the statement would not, since it joins rows that
 * never existed together, and its plans may be bad.  So it runs in a
 * subtransaction and under a deadline, and the statement runs if it fails.
 *
 * Unlike work in analysis/sandbox.c, these queries pass the judge: their result
 * goes to the client.  They run as the client's role and under its settings.
 *
 * Locks: an attempt waits at most a millisecond for a heavyweight lock.
 *
 * Must not: swallow a cancellation.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/subxact.h"
#include "depend/recording.h"
#include "executor/executor.h"
#include "incremental/attempt.h"
#include "judge/effects.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "store/tuples.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"

#define MAX_BYTES ((Size) 64 * 1024 * 1024)

typedef struct RunningAttempt
{
	const MlcClientQuery *client;
	TimestampTz deadline;
	void		(*work) (void *);
	void	   *arg;
	int			saved_lock_timeout;
	MemoryContext memory;		/* the executors below it obey work_mem */
	MemoryContext tuplestore_memory;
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

/* The deadline has asked for a cancellation, and nobody else had. */
static volatile sig_atomic_t is_overdue = false;

/* Runs in a signal handler.  Unlike other errors, a cancellation gets past WHEN OTHERS. */
static void
cancel_attempt(void)
{
	is_overdue = !QueryCancelPending;
	QueryCancelPending = true;
	InterruptPending = true;
}

static TimeoutId
deadline_timer(void)
{
	static TimeoutId timer = MAX_TIMEOUTS;

	if (timer == MAX_TIMEOUTS)
		timer = RegisterTimeout(USER_TIMEOUT, cancel_attempt);
	return timer;
}

static pg_noinline void
run_work(void)
{
	ErrorContextCallback messages;

	if (!MLC_FAULT_SKIP("delta-lock-timeout"))
		LockTimeout = 1;
	enable_timeout_at(deadline_timer(), attempt.deadline);
	while (MLC_FAULT_SKIP("delta-stall"))
		CHECK_FOR_INTERRUPTS();
	mlc_effects_listen(&messages);
	attempt.work(attempt.arg);
	error_context_stack = messages.previous;

	/* A lock timeout that came with the grant must not strike later. */
	CHECK_FOR_INTERRUPTS();
}

static void
stop_timers(void)
{
	LockTimeout = attempt.saved_lock_timeout;
	disable_timeout(deadline_timer(), false);

	/* A deadline that has just passed must not strike the statement. */
	if (is_overdue && QueryCancelPending)
		is_overdue = QueryCancelPending = false;
}

static void
run_until_deadline(void *arg)
{
	PG_TRY();
	{
		run_work();
	}
	PG_CATCH();
	{
		stop_timers();
		PG_RE_THROW();
	}
	PG_END_TRY();
	stop_timers();
}

MlcReasonCode
mlc_attempt(const MlcClientQuery *client, TimestampTz deadline, void (*work) (void *), void *arg)
{
	bool		has_timeout = get_timeout_active(STATEMENT_TIMEOUT);
	ErrorData  *error;

	CHECK_FOR_INTERRUPTS();
	attempt.client = client;
	attempt.deadline = deadline;
	attempt.work = work;
	attempt.arg = arg;
	attempt.saved_lock_timeout = LockTimeout;
	attempt.memory = CurrentMemoryContext;
	attempt.tuplestore_memory = AllocSetContextCreate(attempt.memory, "mlcache tuplestores",
													  ALLOCSET_DEFAULT_SIZES);
	attempt.tuplestores = create_queryEnv();
	attempt.failure = MLC_WHY_NONE;
	is_overdue = false;
	error = mlc_subxact_catch(run_until_deadline, NULL);
	if (error != NULL && error->sqlerrcode == ERRCODE_QUERY_CANCELED && !is_overdue)
		ReThrowError(error);

	/* Two cancellations that are due together raise only one error. */
	if (has_timeout && !get_timeout_active(STATEMENT_TIMEOUT))
		enable_timeout_after(STATEMENT_TIMEOUT, 0);

	if (error == NULL || attempt.failure != MLC_WHY_NONE)
		return attempt.failure;

	/* The message could show the values of rows. */
	ereport(DEBUG1,
			(errmsg_internal("mlcache: incremental maintenance failed with SQLSTATE %s in %s",
							 unpack_sql_state(error->sqlerrcode), error->funcname)));
	if (is_overdue)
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
	Size		bytes = MemoryContextMemAllocated(attempt.memory, false) +
	MemoryContextMemAllocated(attempt.tuplestore_memory, true);

	CHECK_FOR_INTERRUPTS();
	if (bytes > MAX_BYTES)
		mlc_attempt_fail(MLC_WHY_DELTA_SIZE);
}

Tuplestorestate *
mlc_attempt_tuplestore(void)
{
	MemoryContext old = MemoryContextSwitchTo(attempt.tuplestore_memory);
	Tuplestorestate *store = tuplestore_begin_heap(false, false, MAX_KILOBYTES);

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
	Assert(mlc_recording != NULL);
	mlc_attempt_check_memory();
	query = copyObjectImpl(query);
	(void) set_row_counts((Node *) query, NULL);

	/* pg_stat_statements counts the client's statement, and not ours. */
	query->queryId = 0;
	return planner(query, attempt.client->text, cursor_options,
				   attempt.client->params MLC_PLAN_NO_EXPLAIN);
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
