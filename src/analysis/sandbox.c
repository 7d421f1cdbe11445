/*-------------------------------------------------------------------------
 *
 * analysis/sandbox.c
 *	  Work of our own in the middle of a client's statement, which must not notice it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "analysis/sandbox.h"
#include "base/subxact.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/guc.h"

bool		mlc_in_sandbox = false;

typedef struct AsideWork
{
	void		(*work) (void *);
	void	   *arg;
} AsideWork;

static void
run_work(void *arg)
{
	const AsideWork *aside = arg;

	aside->work(aside->arg);

	/* A lock timeout that came with the grant must not strike the statement. */
	CHECK_FOR_INTERRUPTS();
}

int
mlc_sandbox_try(void (*work) (void *), void *arg)
{
	bool		outer = mlc_in_sandbox;
	int			messages = client_min_messages;
	int			lock_timeout = LockTimeout;
	AsideWork	aside = {work, arg};
	ErrorData  *volatile error = NULL;

	Assert(IsTransactionState());
	if (IsInParallelMode())
		return ERRCODE_INVALID_TRANSACTION_STATE;
	mlc_in_sandbox = true;
	client_min_messages = ERROR;
	LockTimeout = 1;			/* ms; the parser has no NOWAIT */
	PG_TRY();
	{
		/* Whoever watches the errors of the statement must not see ours. */
		error_context_stack = NULL;
		error = mlc_subxact_try(run_work, &aside);
	}
	PG_FINALLY();
	{
		mlc_in_sandbox = outer;
		client_min_messages = messages;
		LockTimeout = lock_timeout;
	}
	PG_END_TRY();
	return error ? error->sqlerrcode : 0;
}
