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
#include "common/pg_prng.h"
#include "miscadmin.h"
#include "utils/resowner.h"

static ErrorData *
catch_error(void (*work) (void *), void *arg, void (*abort) (void))
{
	MemoryContext context = CurrentMemoryContext;
	ErrorData  *volatile error = NULL;
	bool		exits_on_error = ExitOnAnyError;

	/* An error that we expect must not end the session. */
	ExitOnAnyError = false;
	PG_TRY();
	{
		work(arg);
	}
	PG_CATCH();
	{
		HOLD_INTERRUPTS();
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		if (abort)
			abort();
		RESUME_INTERRUPTS();
	}
	PG_END_TRY();
	ExitOnAnyError = exits_on_error;
	MemoryContextSwitchTo(context);
	return error;
}

ErrorData *
mlc_subxact_catch(void (*work) (void *), void *arg)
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
	return error;
}

ErrorData *
mlc_subxact_try(void (*work) (void *), void *arg)
{
	ErrorData  *error = mlc_subxact_catch(work, arg);

	if (error && error->sqlerrcode == ERRCODE_QUERY_CANCELED)
		ReThrowError(error);
	return error;
}

ErrorData *
mlc_subxact_try_ddl(void (*work) (void *), void *arg)
{
	CommandCounterIncrement();
	return mlc_subxact_try(work, arg);
}

ErrorData *
mlc_subxact_try_lasting(void (*work) (void *), void *arg)
{
	ErrorData  *error = mlc_subxact_try_ddl(work, arg);

	if (error && mlc_subxact_is_transient(error))
		ReThrowError(error);
	return error;
}

ErrorData *
mlc_subxact_try_outside(void (*work) (void *), void *arg)
{
	return catch_error(work, arg, AbortOutOfAnyTransaction);
}

ErrorData *
mlc_subxact_try_pure(void (*work) (void *), void *arg)
{
	return catch_error(work, arg, NULL);
}

void
mlc_subxact_bisect(ErrorData *(*attempt) (void *, int, int), void *arg, int from, int to)
{
	ErrorData  *error = attempt(arg, from, to);
	int			bounds[] = {from, (from + to) / 2, to};
	int			first;

	if (error == NULL || to - from <= 1)
		return;

	/* By chance, so that the same items are not left over each time. */
	first = mlc_subxact_is_transient(error) && pg_prng_bool(&pg_global_prng_state);
	FreeErrorData(error);
	mlc_subxact_bisect(attempt, arg, bounds[first], bounds[first + 1]);
	mlc_subxact_bisect(attempt, arg, bounds[!first], bounds[!first + 1]);
}

bool
mlc_subxact_is_transient(const ErrorData *error)
{
	int			category = ERRCODE_TO_CATEGORY(error->sqlerrcode);

	return error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE ||
		category == ERRCODE_TRANSACTION_ROLLBACK ||
		category == ERRCODE_INSUFFICIENT_RESOURCES ||
		category == ERRCODE_OPERATOR_INTERVENTION ||
		category == ERRCODE_SYSTEM_ERROR;
}
