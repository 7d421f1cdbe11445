/*-------------------------------------------------------------------------
 *
 * ddl/locks.c
 *	  Locking tables of a running application, and giving way to it.
 *
 * Whoever waits in a lock's queue blocks all who come later, and whoever holds one lock while
 * it waits for the next invites a deadlock.  So our work takes only locks that are free.  If
 * one is not, the work is rolled back, which releases them all.  The next attempt comes when
 * those who held the lock have ended.  It begins by taking every lock that the work has asked
 * for, the busy one first, and waits a little longer for them each time.
 *
 * The victim of a deadlock is the process that finds it, and a session looks once, after
 * deadlock_timeout.  We look ten times as often, for as long as we wait.  That covers the
 * locks that PostgreSQL takes for us, and those that our transaction had before.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/process.h"
#include "base/subxact.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "ddl/locks.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "rule/uses.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#define FIRST_PATIENCE 20		/* ms */
#define BRIEF_PATIENCE 100		/* ms */
#define CHECKS 10				/* for a deadlock, in each deadlock_timeout */
#define REST 4					/* times as long as an attempt has waited */
#define MAX_ORDERS 5			/* in which background work queues for its
								 * locks */
#define MAX_CLASHES 20			/* see is_clash() */
#define FEW_CLASHES 5

/* Work that needs locks, and what its attempts have found out. */
typedef struct LockedWork
{
	void		(*work) (void *);
	void	   *arg;
	bool		brief;			/* no wait is longer than BRIEF_PATIENCE */
	bool		divisible;		/* the user can do it one table at a time */
	bool		optional;		/* the caller has another way */
	bool		unlimited;		/* it stays in the queue until its turn */
	MemoryContext context;		/* of the locks */
	List	   *locks;			/* all that it has asked for */
	MlcTableLock *busy;			/* the one that has ended the last attempt */
	bool		started;		/* that attempt got all locks known before it */
	int			patience;		/* ms that an attempt waits for them */
	int64		began;			/* mlc_clock_ms() */
} LockedWork;

/* A lock that background work has waited for in vain, and one who held it then. */
struct MissedLock
{
	MlcTableLock lock;
	VirtualTransactionId holder;
};

static LockedWork *current = NULL;

/* ---- lists of locks ---- */

List *
mlc_locks_add(List *locks, Oid relid, LOCKMODE mode)
{
	MlcTableLock *lock = palloc(sizeof(MlcTableLock));

	lock->relid = relid;
	lock->mode = mode;
	return lappend(locks, lock);
}

List *
mlc_locks_add_tree(List *locks, Oid relid, LOCKMODE mode)
{
	ListCell   *lc;

	if (get_rel_relkind(relid) != RELKIND_PARTITIONED_TABLE)
		return mlc_locks_add(locks, relid, mode);
	foreach(lc, find_all_inheritors(relid, NoLock, NULL))
		locks = mlc_locks_add(locks, lfirst_oid(lc), mode);
	return locks;
}

List *
mlc_locks_add_reads(List *locks, const MlcRule *rule)
{
	foreach_ptr(MlcUse, use, mlc_uses_of_rule(rule)->all)
	{
		if (use->class == RelationRelationId && (rule->document || !use->in_text))
			locks = mlc_locks_add(locks, use->object, AccessShareLock);
	}
	return locks;
}

/* Does the first mode keep out all that the second does? */
static bool
covers(LOCKMODE held, LOCKMODE wanted)
{
	for (LOCKMODE other = AccessShareLock; other <= MaxLockMode; other++)
	{
		if (DoLockModesConflict(wanted, other) && !DoLockModesConflict(held, other))
			return false;
	}
	return true;
}

bool
mlc_locks_holds(Oid relid, LOCKMODE mode)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	for (LOCKMODE held = mode; held <= MaxLockMode; held++)
	{
		if (mlc_lock_held_by_me(&tag, held) && covers(held, mode))
			return true;
	}
	return false;
}

bool
mlc_locks_block_writers(void)
{
	bool		blocks = false;

	foreach_ptr(void, row, mlc_spi_run("SELECT relation FROM pg_locks JOIN pg_class c ON c.oid = relation"
									   " WHERE pid = pg_backend_pid() AND relkind IN ('r', 'p') AND relpersistence <> 't' AND mode IN"
									   " ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')"))
	{
		Relation	table = RelationIdGetRelation(atooid(((char **) row)[0]));

		blocks |= table->rd_createSubid == InvalidSubTransactionId;
		RelationClose(table);
	}
	return blocks;
}

/* Before PostgreSQL 17 a conditional request fails behind waiters, even those that wait for us. */
static bool
take_if_free(const MlcTableLock *lock)
{
	return mlc_locks_holds(lock->relid, lock->mode) || ConditionalLockRelationOid(lock->relid, lock->mode);
}

/* ---- timeouts and deadlocks ---- */

void
mlc_locks_limit_waits(int timeout)
{
	if (timeout > 0 && (LockTimeout == 0 || timeout < LockTimeout))
		mlc_guc_pin("lock_timeout", psprintf("%d", timeout));
}

static bool
anybody_waits_for_us(void)
{
	return mlc_spi_run("SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))") != NIL;
}

static bool
holder_waits_for_us(const MlcTableLock *lock)
{
	StringInfo	relids = makeStringInfo();
	StringInfo	modes = makeStringInfo();

	foreach_ptr(MlcTableLock, member, mlc_locks_add_tree(NIL, lock->relid, lock->mode))
		appendStringInfo(relids, ",%u", member->relid);
	for (LOCKMODE mode = AccessShareLock; mode <= MaxLockMode; mode++)
	{
		if (DoLockModesConflict(mode, lock->mode))
			appendStringInfo(modes, ",%s", GetLockmodeName(DEFAULT_LOCKMETHOD, mode));
	}
	return mlc_spi_run(psprintf("WITH RECURSIVE locks AS MATERIALIZED (TABLE pg_locks), waiting (pid) AS (SELECT pg_backend_pid() UNION"
								"  SELECT l.pid FROM locks l, waiting w WHERE NOT granted AND w.pid = ANY (pg_blocking_pids(l.pid)))"
								" SELECT FROM locks JOIN waiting USING (pid) WHERE granted AND pid <> pg_backend_pid()"
								" AND database = %u AND relation = ANY ('{%s}') AND mode = ANY ('{%s}')",
								MyDatabaseId, relids->data + 1, modes->data + 1)) != NIL;
}

void
mlc_locks_check_deadlock(const MlcTableLock *lock)
{
	if (holder_waits_for_us(lock))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
				 errmsg("deadlock detected"),
				 errdetail("A transaction that uses table \"%s\" waits for this one.", get_rel_name(lock->relid)),
				 errhint("Try again, in a transaction that does nothing else.")));
}

/* The ms that are left of lock_timeout, or 0 if there is none.  Raises 55P03 once it is over. */
static int
time_left(const MlcTableLock *lock, int64 since)
{
	int64		left = since + LockTimeout - mlc_clock_ms();

	if (LockTimeout == 0)
		return 0;
	if (left <= 0)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout"),
				 errdetail("Table \"%s\" is in use.", get_rel_name(lock->relid))));
	return (int) left;
}

void
mlc_locks_check_wait(const MlcTableLock *lock, int64 since)
{
	static int64 checked_at = 0;
	int64		now = mlc_clock_ms();

	(void) time_left(lock, since);
	if (now - Max(since, checked_at) < DeadlockTimeout)
		return;
	checked_at = now;
	mlc_locks_check_deadlock(lock);
}

/* In a signal handler. */
static void
ask_for_deadlock_check(void)
{
	if (MyProc != NULL && MyProc->waitLock != NULL)
		CheckDeadLockAlert();
}

/* Runs work in a subtransaction, with the frequent checks.  Returns its error, or NULL. */
static ErrorData *
run_checked(void (*work) (void *), void *arg, LockedWork *owner)
{
	static TimeoutId timer = MAX_TIMEOUTS;
	LockedWork *outer = current;
	int			period = Max(DeadlockTimeout / CHECKS, 1);
	int			nestlevel;
	bool		starts_timer;
	ErrorData  *volatile error = NULL;

	if (timer == MAX_TIMEOUTS)
		timer = RegisterTimeout(USER_TIMEOUT, ask_for_deadlock_check);
	CommandCounterIncrement();

	/* PostgreSQL would log each check. */
	nestlevel = NewGUCNestLevel();
	(void) set_config_option("log_lock_waits", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	starts_timer = !get_timeout_active(timer) && !MLC_FAULT_SKIP("ddl-deadlock-checks");
	if (starts_timer)
		enable_timeout_every(timer, TimestampTzPlusMilliseconds(GetCurrentTimestamp(), period), period);
	current = owner;
	PG_TRY();
	{
		error = mlc_subxact_try(work, arg);
	}
	PG_FINALLY();
	{
		/* FATAL may skip this, since the exit of a process uses neither. */
		current = outer;
		if (starts_timer)
			disable_timeout(timer, false);
	}
	PG_END_TRY();
	AtEOXact_GUC(true, nestlevel);
	return error;
}

static bool
is_deadlock(const ErrorData *error)
{
	return error->sqlerrcode == ERRCODE_T_R_DEADLOCK_DETECTED;
}

ErrorData *
mlc_locks_run_as_victim(void (*work) (void *), void *arg)
{
	ErrorData  *error = run_checked(work, arg, current);

	if (error && !is_deadlock(error))
		ReThrowError(error);
	return error;
}

/* ---- one attempt ---- */

/* Waits in the queue for so many ms, if any, and then raises 55P03. */
static void
queue_for(const MlcTableLock *lock, int patience)
{
	int			nestlevel;

	if (patience <= 0)
		ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE), errmsg("table \"%s\" is in use", get_rel_name(lock->relid))));
	nestlevel = NewGUCNestLevel();
	mlc_locks_limit_waits(patience);
	LockRelationOid(lock->relid, lock->mode);

	/* The timeout may have come together with the lock. */
	CHECK_FOR_INTERRUPTS();
	AtEOXact_GUC(true, nestlevel);
}

/* Waits for so many ms in all, or for each lock if the work is brief. */
static void
take_all(LockedWork *work, List *locks, int patience)
{
	int64		began = mlc_clock_ms();

	foreach_ptr(MlcTableLock, lock, locks)
	{
		work->busy = lock;
		if (!take_if_free(lock))
		{
			/* A holder that already waits for us may look before we do. */
			if (work->unlimited)
				mlc_locks_check_deadlock(lock);
			queue_for(lock, work->brief ? patience : (int) (began + patience - mlc_clock_ms()));
		}
		if (work->divisible)
			patience = Min(patience, DeadlockTimeout / 2);
	}
	work->busy = NULL;
}

static void
attempt_in_subtransaction(void *arg)
{
	LockedWork *work = arg;
	int			nestlevel = NewGUCNestLevel();

	if (work->brief)
		mlc_locks_limit_waits(BRIEF_PATIENCE);
	work->started = false;
	take_all(work, work->locks, work->patience);
	work->started = true;
	if (work->work)
		work->work(work->arg);

	/* Our own timeout must not reach the user's statement. */
	CHECK_FOR_INTERRUPTS();
	AtEOXact_GUC(true, nestlevel);
}

/* Returns NULL, or the error by which it has missed a lock.  Raises any other. */
static ErrorData *
attempt(LockedWork *work)
{
	ErrorData  *error;

	work->context = CurrentMemoryContext;
	error = run_checked(attempt_in_subtransaction, work, work);
	if (error && error->sqlerrcode != ERRCODE_LOCK_NOT_AVAILABLE && !is_deadlock(error))
		ReThrowError(error);
	return error;
}

/* Returns the work's entry for the table, which now has at least this mode. */
static MlcTableLock *
remember(LockedWork *work, const MlcTableLock *lock)
{
	MemoryContext old;

	foreach_ptr(MlcTableLock, known, work->locks)
	{
		if (known->relid != lock->relid || !covers(lock->mode, known->mode))
			continue;
		known->mode = lock->mode;
		return known;
	}
	old = MemoryContextSwitchTo(work->context);
	work->locks = mlc_locks_add(work->locks, lock->relid, lock->mode);
	MemoryContextSwitchTo(old);
	return llast(work->locks);
}

/* ---- attempts until one succeeds ---- */

VirtualTransactionId *
mlc_locks_holders(Oid relid, LOCKMODE mode, int *count)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	return GetLockConflicts(&tag, mode, count);
}

/* Waits for the transactions that hold the busy lock now, and keeps nobody out meanwhile. */
static void
await_holders(void *arg)
{
	const LockedWork *work = arg;
	const MlcTableLock *lock = work->busy;
	MlcTableLock weak = {lock->relid, Min(lock->mode, ShareUpdateExclusiveLock)};
	VirtualTransactionId *holders;
	int			count;

	mlc_locks_check_deadlock(lock);
	holders = mlc_locks_holders(lock->relid, lock->mode, &count);
	for (int i = 0; i < count; i++)
	{
		int			nestlevel = NewGUCNestLevel();

		/*
		 * Autovacuum yields only to a waiter in the queue.  This mode blocks
		 * no reader or writer.
		 */
		mlc_locks_limit_waits(time_left(lock, work->began));
		LockRelationOid(weak.relid, weak.mode);
		UnlockRelationOid(weak.relid, weak.mode);
		(void) VirtualXactLock(holders[i], true);
		AtEOXact_GUC(true, nestlevel);
	}
	pfree(holders);
}

/* False if the order stays as it is. */
static bool
put_busy_first(LockedWork *work)
{
	if (work->busy == linitial(work->locks))
		return false;

	/* Writers lock a partition after its parent, and so must we. */
	if (get_rel_relispartition(work->busy->relid) && work->patience <= DeadlockTimeout)
		return false;
	work->locks = lcons(work->busy, list_delete_ptr(work->locks, work->busy));
	return true;
}

static void
give_way(LockedWork *work, int64 attempt_began)
{
	int64		now = mlc_clock_ms();
	int64		rest_until = now + REST * Min(now - attempt_began, work->patience);
	ErrorData  *deadlock = mlc_locks_run_as_victim(await_holders, work);
	int			left;

	if (deadlock)
		ReThrowError(deadlock);
	do
	{
		mlc_process_nap(work->patience > 0 ? FIRST_PATIENCE : 1);
		left = time_left(work->busy, work->began);
	} while (mlc_clock_ms() < rest_until);

	/*
	 * Transactions may overlap without end.  Only a longer stay in the queue
	 * gets past them.
	 */
	work->patience = Max(FIRST_PATIENCE, 2 * Min(work->patience, INT_MAX / 2));
	if (left > 0)
		work->patience = Min(work->patience, left);
	(void) put_busy_first(work);
}

/* Transactions that take two tables in opposite orders may never leave both free. */
static bool
is_clash(const LockedWork *work, const ErrorData *error)
{
	return is_deadlock(error) || (work->divisible && work->busy != linitial(work->locks));
}

/* False if optional work is given up. */
static bool
persist(LockedWork *work)
{
	int			clashes = 0;

	work->began = mlc_clock_ms();
	for (;;)
	{
		int64		attempt_began = mlc_clock_ms();
		ErrorData  *error = attempt(work);

		if (error == NULL)
			return true;
		clashes += is_clash(work, error);
		if (work->optional && clashes == FEW_CLASHES)
			return false;
		if (work->busy == NULL)
		{
			/*
			 * It was a lock that PostgreSQL takes by itself.  Go on if the
			 * rollback has ended a deadlock.
			 */
			if (!is_deadlock(error) || clashes == MAX_CLASHES || anybody_waits_for_us())
				ReThrowError(error);
		}
		else if (clashes < MAX_CLASHES)
			give_way(work, attempt_began);
		else
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("could not lock table \"%s\" together with the others", get_rel_name(work->busy->relid)),
					 errdetail("In %d attempts, the tables were never all free at the same moment.", MAX_CLASHES),
					 work->divisible ?
					 errhint("Handle one table in each transaction, as mlcache.watch_schema() does outside a transaction block.") :
					 errhint("Pause the transactions that use several of these tables, or try again when they are less busy.")));
		FreeErrorData(error);
	}
}

void
mlc_locks_run(void (*work) (void *), void *arg)
{
	LockedWork	locked = {.work = work,.arg = arg};

	if (current)
		work(arg);
	else
		(void) persist(&locked);
}

bool
mlc_locks_try(void (*work) (void *), void *arg)
{
	LockedWork	locked = {.work = work,.arg = arg,.optional = true};

	if (current == NULL)
		return persist(&locked);
	work(arg);
	return true;
}

void
mlc_locks_run_queued(List *locks, void (*work) (void *), void *arg)
{
	LockedWork	locked = {.work = work,.arg = arg,.locks = list_copy(locks),.began = mlc_clock_ms()};
	ErrorData  *error;
	int			clashes = 0;

	/*
	 * The first attempt finds a busy lock, to wait for while we hold no
	 * other.
	 */
	while ((error = attempt(&locked)) != NULL)
	{
		if (locked.unlimited || locked.busy == NULL)
		{
			if (!is_deadlock(error))
				ReThrowError(error);

			/*
			 * Whoever still waits for us may be part of the deadlock, which
			 * the rollback has then not ended.
			 */
			if (anybody_waits_for_us() && ++clashes == MAX_CLASHES)
				ReThrowError(error);

			/* Those whom we have held up take their other locks first. */
			mlc_process_nap(FIRST_PATIENCE);
		}
		FreeErrorData(error);
		if (locked.busy != NULL)
		{
			(void) time_left(locked.busy, locked.began);
			(void) put_busy_first(&locked);
		}
		locked.unlimited = true;
		locked.patience = INT_MAX;
	}
}

typedef struct LockedCall
{
	PGFunction	body;
	FunctionCallInfo fcinfo;
	Datum		result;
} LockedCall;

static void
call_body(void *arg)
{
	LockedCall *call = arg;

	call->result = call->body(call->fcinfo);
}

Datum
mlc_locks_call(PGFunction body, FunctionCallInfo fcinfo)
{
	LockedCall	call = {.body = body,.fcinfo = fcinfo};

	mlc_locks_run(call_body, &call);
	return call.result;
}

bool
mlc_locks_run_briefly(void (*work) (void *), void *arg)
{
	static int64 failed_at = 0;
	LockedWork	locked = {.work = work,.arg = arg,.brief = true};
	int64		deadline = 0;
	ErrorData  *error;

	while ((error = attempt(&locked)) != NULL)
	{
		int64		now = mlc_clock_ms();

		FreeErrorData(error);

		/* A hundred documents of one busy table must not add their waits up. */
		if (deadline == 0)
			deadline = now - failed_at > REST * BRIEF_PATIENCE ? now + BRIEF_PATIENCE : now;
		if (locked.busy == NULL || now >= deadline)
			break;
		mlc_process_nap(1);
	}
	if (error == NULL)
		return true;
	failed_at = mlc_clock_ms();
	return false;
}

static void
note_missed(List **missed, const MlcTableLock *lock)
{
	int			count;
	VirtualTransactionId *holders = mlc_locks_holders(lock->relid, lock->mode, &count);
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	for (int i = 0; i < count; i++)
	{
		struct MissedLock *miss = palloc(sizeof(struct MissedLock));

		miss->lock = *lock;
		miss->holder = holders[i];
		*missed = lappend(*missed, miss);
	}
	MemoryContextSwitchTo(old);
}

static bool
is_still_held(const struct MissedLock *miss)
{
	int			count;
	VirtualTransactionId *holders = mlc_locks_holders(miss->lock.relid, miss->lock.mode, &count);
	bool		held = false;

	for (int i = 0; i < count; i++)
		held |= VirtualTransactionIdEquals(holders[i], miss->holder);
	pfree(holders);
	return held;
}

void
mlc_locks_prune_missed(List **missed)
{
	ListCell   *lc;

	foreach(lc, *missed)
	{
		if (is_still_held(lfirst(lc)))
			continue;
		pfree(lfirst(lc));
		*missed = foreach_delete_current(*missed, lc);
	}
}

static bool
includes_any(List *locks, List *missed)
{
	foreach_ptr(MlcTableLock, lock, locks)
	{
		foreach_ptr(struct MissedLock, miss, missed)
		{
			if (lock->relid == miss->lock.relid && covers(lock->mode, miss->lock.mode))
				return true;
		}
	}
	return false;
}

bool
mlc_locks_run_in_background(void (*work) (void *), void *arg, List **missed)
{
	LockedWork	locked = {.work = work,.arg = arg,.brief = true,.patience = BRIEF_PATIENCE};
	int			orders = 0;
	ErrorData  *error;

	while ((error = attempt(&locked)) != NULL)
	{
		FreeErrorData(error);

		/* Whoever keeps even readers out is a migration, and is left to end. */
		if (locked.busy == NULL || locked.busy->mode == AccessShareLock || includes_any(locked.locks, *missed))
			return false;

		/*
		 * The holders may have waited for a lock that we had taken before, so
		 * another order is worth a try.
		 */
		if (!put_busy_first(&locked) && !locked.started)
			break;
		if (!locked.started && ++orders == MAX_ORDERS)
			break;
	}
	if (error == NULL)
		return true;
	note_missed(missed, locked.busy);
	return false;
}

static void
need_locks(void *locks)
{
	List	   *missing = NIL;

	Assert(current != NULL);
	foreach_ptr(MlcTableLock, lock, (List *) locks)
	{
		if (!mlc_locks_holds(lock->relid, lock->mode))
			missing = lappend(missing, remember(current, lock));
	}
	take_all(current, missing, 0);
}

void
mlc_locks_need(List *locks)
{
	foreach_ptr(MlcTableLock, lock, locks)
	{
		if (mlc_locks_holds(lock->relid, lock->mode))
			continue;
		mlc_locks_run(need_locks, locks);
		return;
	}
}

void
mlc_locks_need_one(Oid relid, LOCKMODE mode)
{
	mlc_locks_need(mlc_locks_add(NIL, relid, mode));
}

void
mlc_locks_release(List *locks)
{
	foreach_ptr(MlcTableLock, lock, locks)
	{
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, lock->relid);
		while (mlc_lock_held_by_me(&tag, lock->mode) && LockRelease(&tag, lock->mode, false))
			CHECK_FOR_INTERRUPTS();
	}
}

bool
mlc_locks_acquire(List *locks, bool wait)
{
	LockedWork	locked = {.locks = list_copy(locks),.divisible = true};

	if (locks == NIL)
		return true;
	if (!wait)
		return attempt(&locked) == NULL;
	return persist(&locked);
}
