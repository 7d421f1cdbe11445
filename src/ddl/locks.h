/*-------------------------------------------------------------------------
 *
 * ddl/locks.h
 *	  Locking tables of a running application, and giving way to it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_LOCKS_H
#define MLC_DDL_LOCKS_H

#include "postgres.h"

#include "fmgr.h"
#include "model/rule.h"
#include "nodes/pg_list.h"
#include "storage/lock.h"
#include "storage/lockdefs.h"

typedef struct MlcTableLock
{
	Oid			relid;
	LOCKMODE	mode;
} MlcTableLock;

/* Append to a list of MlcTableLock.  The second adds the table's partitions too. */
extern List *mlc_locks_add(List *locks, Oid relid, LOCKMODE mode);
extern List *mlc_locks_add_tree(List *locks, Oid relid, LOCKMODE mode);

/* Appends the locks that parsing the rule's loader or query takes. */
extern List *mlc_locks_add_reads(List *locks, const MlcRule *rule);

/* Does this transaction hold the lock, or a stronger one? */
extern bool mlc_locks_holds(Oid relid, LOCKMODE mode);

/* The other transactions whose locks on the relation conflict with this mode. */
extern VirtualTransactionId *mlc_locks_holders(Oid relid, LOCKMODE mode, int *count);

/*
 * Runs work in a subtransaction.  If it needs a lock that is not free, it is rolled back, and
 * runs again once all that it has asked for is locked.  Within other such work this is a plain
 * call.  Raises 55P03 after lock_timeout, and 40P01 if the application waits for an older
 * lock of this transaction, so that giving way does not help.
 */
extern void mlc_locks_run(void (*work) (void *), void *arg);

/* The same, but returns false after it has backed out of a few deadlocks. */
extern bool mlc_locks_try(void (*work) (void *), void *arg);

/*
 * Takes the locks and runs work.  It waits in their queues, which blocks all who come later, so
 * it is not for an application's tables.  It backs out of a deadlock, and begins again.
 * Raises as mlc_locks_run() does.
 */
extern void mlc_locks_run_queued(List *locks, void (*work) (void *), void *arg);

/* As mlc_locks_run(), for the body of an SQL function. */
extern Datum mlc_locks_call(PGFunction body, FunctionCallInfo fcinfo);

/*
 * Runs work that can be left for later.  It looks for a moment at which all its locks are free,
 * and queues for none.  Returns false if none has come in 100 ms, and raises any other error.
 */
extern bool mlc_locks_run_briefly(void (*work) (void *), void *arg);

/*
 * The same for a worker that holds no lock.  It queues up to 100 ms for each, so it gets past
 * short transactions that always overlap.  A lock that it has waited for in vain is added to
 * *missed, in TopMemoryContext.  Work that needs one of those does not queue.
 */
extern bool mlc_locks_run_in_background(void (*work) (void *), void *arg, List **missed);

/* Removes those of the missed locks whose holders have all let go since. */
extern void mlc_locks_prune_missed(List **missed);

/* Takes locks for the work under way.  Outside any, it waits as mlc_locks_run() does. */
extern void mlc_locks_need(List *locks);
extern void mlc_locks_need_one(Oid relid, LOCKMODE mode);

/* Releases locks that the work under way has taken, however often. */
extern void mlc_locks_release(List *locks);

/*
 * For work that can be split by table.  Without wait it returns false unless all locks are
 * free.  With wait it also raises 55P03 if they are never free together.
 */
extern bool mlc_locks_acquire(List *locks, bool wait);

/*
 * Runs work once, in a subtransaction, with ordinary waits.  If these end in a deadlock, this
 * process is the victim: that error is returned, and any other is raised.
 */
extern ErrorData *mlc_locks_run_as_victim(void (*work) (void *), void *arg);

/* Does this transaction keep writers from a table that others can see? */
extern bool mlc_locks_block_writers(void);

/* Lowers lock_timeout to so many ms, until the current GUC nest level ends.  0 changes nothing. */
extern void mlc_locks_limit_waits(int timeout);

/* Raises 40P01 if a holder, of the table or of a partition, waits for this process. */
extern void mlc_locks_check_deadlock(const MlcTableLock *lock);

/* For a process that has polled since this mlc_clock_ms(): the same now and then, and lock_timeout. */
extern void mlc_locks_check_wait(const MlcTableLock *lock, int64 since);

#endif							/* MLC_DDL_LOCKS_H */
