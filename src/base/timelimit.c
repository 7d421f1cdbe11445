/*-------------------------------------------------------------------------
 *
 * base/timelimit.c
 *	  Runs work under a time limit of its own.
 *
 * Workers borrow the timer of statement_timeout.  In a session that one is the user's.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/subxact.h"
#include "base/timelimit.h"
#include "miscadmin.h"
#include "utils/timeout.h"

typedef struct TimedWork
{
	void		(*work) (void *);
	void	   *arg;
	int			timeout;
} TimedWork;

static TimeoutId timer = MAX_TIMEOUTS;
static volatile sig_atomic_t has_cancelled = false;

/* A signal handler.  A cancellation that is pending already stays the user's. */
static void
cancel_work(void)
{
	has_cancelled = !QueryCancelPending;
	QueryCancelPending = true;
	InterruptPending = true;
}

static void
run_with_timer(void *arg)
{
	TimedWork  *timed = arg;

	enable_timeout_after(timer, timed->timeout);
	PG_TRY();
	{
		timed->work(timed->arg);
	}
	PG_FINALLY();
	{
		disable_timeout(timer, false);
	}
	PG_END_TRY();

	/* A timer that fired at the last moment must not cancel the caller. */
	CHECK_FOR_INTERRUPTS();
}

bool
mlc_timelimit_run(void (*work) (void *), void *arg, int timeout)
{
	TimedWork	timed = {work, arg, timeout};
	ErrorData  *error;

	if (timer == MAX_TIMEOUTS)
		timer = RegisterTimeout(USER_TIMEOUT, cancel_work);
	if (get_timeout_active(timer))
	{
		work(arg);
		return true;
	}
	has_cancelled = false;
	error = mlc_subxact_catch(run_with_timer, &timed);
	if (error == NULL)
		return true;
	if (!has_cancelled || error->sqlerrcode != ERRCODE_QUERY_CANCELED)
		ReThrowError(error);
	return false;
}
