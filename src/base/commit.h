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
 * Unless this is set, hooks.c skips the steps for DDL, locks, keys and tags at a commit, and
 * all steps if the transaction has written nothing.  So set it wherever you leave something
 * for one of those steps.  It is cleared when the transaction ends.
 */
extern bool mlc_commit_has_work;

/*
 * Each step that a writer's commit can skip begins with this, and says whether it has anything
 * to do.  A build with assertions runs those steps anyway, and so finds unannounced work.
 */
#define MLC_ASSERT_ANNOUNCED(has_work) Assert(mlc_commit_has_work || !(has_work))

/* Sets mlc_commit_has_work, and returns TopTransactionContext to keep the work in. */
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
