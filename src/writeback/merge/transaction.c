/*-------------------------------------------------------------------------
 *
 * writeback/merge/transaction.c
 *	  A worker's transactions on the tables of write-back.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/subxact.h"
#include "catalog/pg_extension.h"
#include "commands/extension.h"
#include "rule/objects.h"
#include "writeback/merge/transaction.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

typedef struct TransactionWork
{
	void		(*work) (void *);
	void	   *arg;
} TransactionWork;

void
mlc_transaction_begin(void)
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
	TransactionWork *inner = arg;

	mlc_transaction_begin();
	MemoryContextSwitchTo(CurTransactionContext);
	if (mlc_objects_are_current())
		inner->work(inner->arg);

	/* VACUUM has popped it. */
	if (ActiveSnapshotSet())
		PopActiveSnapshot();
	CommitTransactionCommand();
}

ErrorData *
mlc_transaction_try(void (*work) (void *), void *arg)
{
	TransactionWork inner = {work, arg};

	return mlc_subxact_try_outside(transact, &inner);
}

void
mlc_transaction_set(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}
