/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/sandbox.c
 *	  Runs work of our own in the middle of a client's statement, unnoticed.
 *
 * To judge a load we parse, compile and compute things that the statement itself
 * might not.  A subtransaction catches the errors of that work.
 *
 * Locks: the work waits at most a millisecond for a heavyweight lock.
 *
 * Must not: send the client a notice, or swallow a cancellation.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/conflict.h"
#include "base/subxact.h"
#include "miscadmin.h"
#include "queries/recording/analysis/sandbox.h"
#include "storage/proc.h"
#include "utils/guc.h"

bool		mlc_in_sandbox = false;

/* The arguments of mlc_sandbox_try(), on their way to run_work(). */
typedef struct SandboxWork
{
	void		(*work) (void *);
	void	   *arg;
} SandboxWork;

static void
run_work(void *arg)
{
	const SandboxWork *job = arg;

	job->work(job->arg);

	/* A lock timeout that came with the grant must not strike the statement. */
	CHECK_FOR_INTERRUPTS();
}

int
mlc_sandbox_try(void (*work) (void *), void *arg)
{
	bool		saved_in_sandbox = mlc_in_sandbox;
	int			saved_min_messages = client_min_messages;
	int			saved_lock_timeout = LockTimeout;
	bool		defers_conflict;
	SandboxWork job = {work, arg};
	ErrorData  *volatile error = NULL;

	Assert(IsTransactionState());

	/* Parallel mode may forbid a subtransaction. */
	if (IsInParallelMode())
		return ERRCODE_INVALID_TRANSACTION_STATE;
	mlc_in_sandbox = true;
	client_min_messages = ERROR;
	LockTimeout = 1;			/* ms; the parser has no NOWAIT */
	defers_conflict = mlc_conflict_defer();
	PG_TRY();
	{
		CHECK_FOR_INTERRUPTS();

		/* Whoever watches the errors of the statement must not see ours. */
		error_context_stack = NULL;
		error = mlc_subxact_try(run_work, &job);
	}
	PG_FINALLY();
	{
		mlc_in_sandbox = saved_in_sandbox;
		client_min_messages = saved_min_messages;
		LockTimeout = saved_lock_timeout;
		if (defers_conflict)
			mlc_conflict_resume();
	}
	PG_END_TRY();

	if (error == NULL)
		return 0;
	return error->sqlerrcode;
}
