/*-------------------------------------------------------------------------
 *
 * base/timelimit.c
 *	  Runs work under a time limit of its own.
 *
 * This is the library's one cancelling timer.  Workers may also borrow that of
 * statement_timeout, but in a session that one is the user's.
 *
 * Only a cancellation stops any code, and gets past WHEN OTHERS.  PostgreSQL has one flag
 * for all of them, so ours and the user's must never be pending together.  The timer
 * does not cancel while the user's is on its way, and once it has, SIGINT is put
 * aside until the work has ended.
 *
 * Must not: lose a cancellation, or let its own reach the caller.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "base/compat.h"
#include "base/conflict.h"
#include "base/fault.h"
#include "base/subxact.h"
#include "base/timelimit.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

/* The timer repeats, since the work may begin to wait, or may catch its cancellation. */
#define LOOK_EVERY_MS 5

/* Signal handlers use this, so other code changes it only while the timer is off. */
typedef struct TimedWork
{
	void		(*work) (void *);
	void	   *arg;
	MlcTimeLimit limit;
	volatile sig_atomic_t has_cancelled;
	volatile sig_atomic_t has_deferred; /* a SIGINT has come since */
	struct sigaction on_sigint; /* to put back, if has_cancelled */
} TimedWork;

typedef struct UserTimeout
{
	TimeoutId	timer;
	int			setting_ms;
} UserTimeout;

static TimeoutId timer = MAX_TIMEOUTS;
static TimedWork timed;

/* ---- signal handlers ---- */

static void
defer_sigint(int signal_number)
{
	/* lock_timeout sends this signal too, and ends only the work. */
	if (!get_timeout_indicator(LOCK_TIMEOUT, false))
		timed.has_deferred = true;
}

/* Is a cancellation pending, or have we interrupted the handler that is about to ask for one? */
static bool
is_being_cancelled(void)
{
	sigset_t	blocked;

	sigprocmask(SIG_BLOCK, NULL, &blocked);
	return QueryCancelPending || sigismember(&blocked, SIGINT);
}

static bool
must_end(void)
{
	if (mlc_conflict_is_deferred())
		return true;
	if (timed.has_cancelled)
		return true;
	if (timed.limit.only_waits && MyProc->waitLock == NULL)
		return false;
	if (GetCurrentTimestamp() >= timed.limit.deadline)
		return true;
	return timed.limit.yields && MyProc->waitLock != NULL;
}

static void
cancel_if_due(void)
{
	struct sigaction deferring = {.sa_handler = defer_sigint,.sa_flags = SA_RESTART};

	/* FATAL leaves the timer on. */
	if (proc_exit_inprogress || !must_end())
		return;
	if (!timed.has_cancelled)
	{
		sigemptyset(&deferring.sa_mask);
		sigaction(SIGINT, &deferring, &timed.on_sigint);
		if (is_being_cancelled())
		{
			sigaction(SIGINT, &timed.on_sigint, NULL);
			return;
		}
	}
	timed.has_cancelled = true;
	QueryCancelPending = true;
	InterruptPending = true;
}

/* ---- the work ---- */

static void
start_timer(void)
{
	TimestampTz first = timed.limit.deadline;

	if (timed.limit.yields)
		first = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), LOOK_EVERY_MS);
	enable_timeout_every(timer, first, LOOK_EVERY_MS);
}

/* Takes our cancellation back if it is still pending, and leaves those of others pending. */
static void
stop_timer(void)
{
	disable_timeout(timer, false);
	if (timed.has_cancelled)
	{
		QueryCancelPending = get_timeout_indicator(LOCK_TIMEOUT, false);
		sigaction(SIGINT, &timed.on_sigint, NULL);
	}
	if (timed.has_deferred && !MLC_FAULT_SKIP("timelimit-deferred"))
		(void) raise(SIGINT);
}

static void
run_with_timer(void *arg)
{
	start_timer();
	PG_TRY();
	{
		timed.work(timed.arg);
	}
	PG_FINALLY();
	{
		stop_timer();
	}
	PG_END_TRY();

	/* A lock timeout that came with the grant belongs to the work. */
	timed.has_cancelled = false;
	CHECK_FOR_INTERRUPTS();
}

/* Has statement_timeout fired, and left nothing for CHECK_FOR_INTERRUPTS() to find? */
static bool
statement_timeout_is_spent(void)
{
	return !get_timeout_active(STATEMENT_TIMEOUT) &&
		!get_timeout_indicator(STATEMENT_TIMEOUT, false);
}

ErrorData *
mlc_timelimit_catch(MlcTimeLimit *limit, void (*work) (void *), void *arg)
{
	const TimedWork fresh = {.work = work,.arg = arg,.limit = *limit};
	bool		had_timeout = get_timeout_active(STATEMENT_TIMEOUT);
	bool		is_inner;
	bool		is_cancelled;
	bool		defers_conflict;
	TimedWork	outer;
	ErrorData  *volatile error = NULL;

	if (timer == MAX_TIMEOUTS)
		timer = RegisterTimeout(USER_TIMEOUT, cancel_if_due);
	is_inner = get_timeout_active(timer);
	disable_timeout(timer, false);
	outer = timed;
	timed = fresh;
	defers_conflict = limit->yields && mlc_conflict_defer();
	PG_TRY();
	{
		CHECK_FOR_INTERRUPTS();
		if (limit->is_pure)
			error = mlc_subxact_try_pure(run_with_timer, NULL);
		else
			error = mlc_subxact_catch(run_with_timer, NULL);
	}
	PG_FINALLY();
	{
		limit->has_expired = timed.has_cancelled;
		timed = outer;
		if (defers_conflict)
			mlc_conflict_resume();
		if (is_inner)
			start_timer();
	}
	PG_END_TRY();

	is_cancelled = error != NULL && error->sqlerrcode == ERRCODE_QUERY_CANCELED;
	if (is_cancelled && !limit->has_expired)
		ReThrowError(error);
	limit->has_expired = is_cancelled;

	/* Timeouts that are due together raise only one error. */
	if (had_timeout && statement_timeout_is_spent())
	{
		QueryCancelPending = false;
		ereport(ERROR,
				(errcode(ERRCODE_QUERY_CANCELED),
				 errmsg("canceling statement due to statement timeout")));
	}
	CHECK_FOR_INTERRUPTS();
	return error;
}

bool
mlc_timelimit_run(void (*work) (void *), void *arg, int timeout)
{
	MlcTimeLimit limit = {.deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout)};
	ErrorData  *error = mlc_timelimit_catch(&limit, work, arg);

	if (error != NULL && !limit.has_expired)
		ReThrowError(error);
	return error == NULL;
}

int64
mlc_timelimit_spare_ms(double reserve)
{
	const UserTimeout timeouts[] = MLC_STATEMENT_TIMEOUTS;
	TimestampTz now = GetCurrentTimestamp();
	int64		spare_ms = PG_INT64_MAX;

	for (const UserTimeout *each = timeouts; each < timeouts + lengthof(timeouts); each++)
	{
		int64		left_ms = TimestampDifferenceMilliseconds(now, get_timeout_finish_time(each->timer));

		if (MLC_FAULT_SKIP("timelimit-late"))
			left_ms /= 4;
		if (get_timeout_active(each->timer))
			spare_ms = Min(spare_ms, left_ms - (int64) (reserve * each->setting_ms));
	}
	return spare_ms;
}
