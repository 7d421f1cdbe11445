/*-------------------------------------------------------------------------
 *
 * base/commit.c
 *	  Whether the commit of this transaction has anything to do for us, and how far it has come.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "base/commit.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"
#include "utils/memutils.h"

bool		mlc_commit_has_work = true; /* the first ends the login */
bool		mlc_commit_is_logged = false;

MemoryContext
mlc_commit_context(void)
{
	mlc_commit_has_work = true;
	return TopTransactionContext;
}

static void
end_without_postmaster(int code, Datum arg)
{
	if (IsUnderPostmaster && !PostmasterIsAliveInternal())
		_exit(2);
}

/* The latest callback runs first, and the one for temporary tables rolls back too. */
pg_attribute_hot void
mlc_commit_enter_epilogue(void)
{
	before_shmem_exit(end_without_postmaster, 0);
}

pg_attribute_hot void
mlc_commit_leave_epilogue(void)
{
	cancel_before_shmem_exit(end_without_postmaster, 0);
}
