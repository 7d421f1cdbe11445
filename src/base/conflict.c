/*-------------------------------------------------------------------------
 *
 * base/conflict.c
 *	  Keeps a conflict with recovery from striking inside a subtransaction of ours.
 *
 * A standby cancels a statement that stands in the way of replay.  Within a subtransaction
 * it ends the whole session instead.  So while ours is open, the signal is put aside.
 *
 * Many things share SIGUSR1, and parallel workers need it.  A conflict is known by its
 * sender, the startup process.  Another signal of an auxiliary process is rare, and ends
 * our work for nothing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "base/conflict.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"

static struct sigaction on_sigusr1;
static volatile sig_atomic_t is_deferred = false;

static bool
is_auxiliary(pid_t pid)
{
	for (int i = MaxBackends; i < MaxBackends + NUM_AUXILIARY_PROCS; i++)
	{
		if (ProcGlobal->allProcs[i].pid == pid)
			return pid != 0;
	}
	return false;
}

static void
handle_sigusr1(int signal_number, siginfo_t * info, void *context)
{
	int			saved_errno = errno;

	if (is_auxiliary(info->si_pid))
		is_deferred = true;

	/*
	 * The usual handler would find the conflict, whoever has sent a later
	 * signal.
	 */
	if (is_deferred && !proc_exit_inprogress)
		SetLatch(MyLatch);
	else if (on_sigusr1.sa_flags & SA_SIGINFO)
		on_sigusr1.sa_sigaction(signal_number, info, context);
	else
		on_sigusr1.sa_handler(signal_number);
	errno = saved_errno;
}

bool
mlc_conflict_defer(void)
{
	struct sigaction ours;

	if (!RecoveryInProgress() || IsSubTransaction() || MLC_FAULT_SKIP("standby-conflict"))
		return false;
	sigaction(SIGUSR1, NULL, &on_sigusr1);
	ours = on_sigusr1;
	ours.sa_sigaction = handle_sigusr1;
	ours.sa_flags |= SA_SIGINFO;
	sigaction(SIGUSR1, &ours, NULL);
	return true;
}

bool
mlc_conflict_is_deferred(void)
{
	return is_deferred;
}

void
mlc_conflict_resume(void)
{
	sigaction(SIGUSR1, &on_sigusr1, NULL);
	if (is_deferred)
		(void) raise(SIGUSR1);
	is_deferred = false;
}
