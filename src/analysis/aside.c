/*-------------------------------------------------------------------------
 *
 * analysis/aside.c
 *	  Work of our own in the middle of a client's statement, which must not notice it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "analysis/aside.h"
#include "base/subxact.h"
#include "utils/guc.h"

bool		mlc_aside = false;

int
mlc_aside_try(void (*work) (void *), void *arg)
{
	bool		outer = mlc_aside;
	int			messages = client_min_messages;
	ErrorData  *volatile error = NULL;

	Assert(IsTransactionState());
	if (IsInParallelMode())
		return ERRCODE_INVALID_TRANSACTION_STATE;
	mlc_aside = true;
	client_min_messages = ERROR;
	PG_TRY();
	{
		error = mlc_subxact_try(work, arg);
	}
	PG_FINALLY();
	{
		mlc_aside = outer;
		client_min_messages = messages;
	}
	PG_END_TRY();
	return error ? error->sqlerrcode : 0;
}
