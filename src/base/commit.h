/*-------------------------------------------------------------------------
 *
 * base/commit.h
 *	  Whether the commit of this transaction has anything to do for us, and how far it has come.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_BASE_COMMIT_H
#define MLC_BASE_COMMIT_H

#include "postgres.h"

/*
 * hooks.c skips all its steps at the commit of a transaction that has written nothing,
 * unless this is set.  So set it wherever you leave something for one of those steps.
 */
extern bool mlc_commit_has_work;

/* Sets that, and returns TopTransactionContext to keep the work in. */
extern MemoryContext mlc_commit_context(void);

/* The commit has written its keys and tags into WAL, if it had any. */
extern bool mlc_commit_is_logged;

/*
 * Around what may wait after a commit.  A process that finds the postmaster dead there would try to
 * roll back, and send its client a PANIC.  Between these calls it ends as in a crash.
 */
extern void mlc_commit_enter_epilogue(void);
extern void mlc_commit_leave_epilogue(void);

#endif							/* MLC_BASE_COMMIT_H */
