/*-------------------------------------------------------------------------
 *
 * base/dry_run.c
 *	  Running work without keeping its changes or its locks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/dry_run.h"
#include "base/guc.h"
#include "base/subxact.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/resowner.h"

typedef struct Look
{
	void		(*work) (void *);
	void	   *arg;
} Look;

void
mlc_dry_run(void (*work) (void *), void *arg)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *error;

	CommandCounterIncrement();
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	(void) set_config_option("client_min_messages", "error", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	error = mlc_subxact_catch(work, arg);
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	if (error)
		ReThrowError(error);
}

static void
look_impatiently(void *arg)
{
	const Look *look = arg;

	mlc_guc_pin("lock_timeout", "1");
	look->work(look->arg);

	/* Our own timeout must not reach the user's statement. */
	CHECK_FOR_INTERRUPTS();
}

static void
look_and_unlock(void *look)
{
	mlc_dry_run(look_impatiently, look);
}

ErrorData *
mlc_dry_run_look(void (*work) (void *), void *arg)
{
	Look		look = {work, arg};

	return mlc_subxact_try(look_and_unlock, &look);
}
