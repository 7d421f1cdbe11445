/*-------------------------------------------------------------------------
 *
 * base/subxact.c
 *	  Running work that may fail, without failing the transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/subxact.h"
#include "catalog/pg_extension.h"
#include "commands/extension.h"
#include "merge/table.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

typedef struct AttemptWork
{
	void		(*work) (void *);
	void	   *arg;
} AttemptWork;

static ErrorData *
catch_error(void (*work) (void *), void *arg, void (*abort) (void))
{
	MemoryContext context = CurrentMemoryContext;
	ErrorData  *volatile error = NULL;

	PG_TRY();
	{
		work(arg);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		abort();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	return error;
}

ErrorData *
mlc_attempt(void (*work) (void *), void *arg)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *error;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	error = catch_error(work, arg, RollbackAndReleaseCurrentSubTransaction);
	if (error == NULL)
		ReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	if (error && error->sqlerrcode == ERRCODE_QUERY_CANCELED)
		ReThrowError(error);
	return error;
}

ErrorData *
mlc_attempt_outside(void (*work) (void *), void *arg)
{
	return catch_error(work, arg, AbortOutOfAnyTransaction);
}

bool
mlc_attempt_may_pass(const ErrorData *error)
{
	int			category = ERRCODE_TO_CATEGORY(error->sqlerrcode);

	return error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE ||
		category == ERRCODE_TRANSACTION_ROLLBACK ||
		category == ERRCODE_INSUFFICIENT_RESOURCES ||
		category == ERRCODE_OPERATOR_INTERVENTION ||
		category == ERRCODE_SYSTEM_ERROR;
}

void
mlc_attempt_begin(void)
{
	MemoryContext context = CurrentMemoryContext;

	SetCurrentStatementStartTimestamp();
	StartTransactionCommand();

	/* DROP EXTENSION locks this first, so it cannot deadlock with us. */
	LockDatabaseObject(ExtensionRelationId, get_extension_oid("mlcache", true), 0, AccessShareLock);
	PushActiveSnapshot(GetTransactionSnapshot());
	MemoryContextSwitchTo(context);
}

static void
transact(void *arg)
{
	AttemptWork *inner = arg;

	mlc_attempt_begin();
	MemoryContextSwitchTo(CurTransactionContext);
	if (OidIsValid(mlc_merge_relid("merge_queue")))
		inner->work(inner->arg);

	/* VACUUM has popped it. */
	if (ActiveSnapshotSet())
		PopActiveSnapshot();
	CommitTransactionCommand();
}

ErrorData *
mlc_attempt_transaction(void (*work) (void *), void *arg)
{
	AttemptWork inner = {work, arg};

	return mlc_attempt_outside(transact, &inner);
}
