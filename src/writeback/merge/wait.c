/*-------------------------------------------------------------------------
 *
 * writeback/merge/wait.c
 *	  Waits for locks without making the application deadlock.
 *
 * PostgreSQL looks for a deadlock once in each wait, and cancels whoever finds it.  A
 * transaction that closes a cycle after our look would be the victim.  So a timer has this
 * process look again and again, well within the deadlock_timeout of the others.
 *
 * The timer also adds up the waits, since lock_timeout starts anew with each holder of a row.
 * Only the flusher has such a limit, at which it cancels itself.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/subxact.h"
#include "writeback/merge/probe.h"
#include "writeback/merge/transaction.h"
#include "writeback/merge/wait.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

/* In ms. */
#define LOOK_INTERVAL 5
#define PATIENCE_STEP 400
#define MAX_PATIENCE 4000
#define MAX_PERSISTENCE 30000

/* A session does not give up at once, since the other may be the flusher, which gives way. */
#define MAX_DEADLOCKS 40

typedef struct WatchedWork
{
	void		(*work) (void *);
	void	   *arg;
	MlcWait		earlier;		/* of a session: its last attempt, */
	int			deadlocks;		/* and how many have not got past that */
} WatchedWork;

static TimeoutId timer = MAX_TIMEOUTS;

/* While the timer runs, only its handler touches these. */
static MlcWait watched;
static TimestampTz looked_at;

/*
 * A signal handler.  Whoever grants the lock clears the pointer, but its memory stays.
 * The timer runs on in a process that is terminated, also after it has lost its PGPROC.
 */
static void
look(void)
{
	const volatile PGPROC *proc = MyProc;
	const		LOCK *lock = proc ? proc->waitLock : NULL;
	TimestampTz before = looked_at;

	looked_at = GetCurrentTimestamp();
	if (lock == NULL || watched.timed_out)
		return;
	watched.moved |= watched.mode != NoLock && memcmp(&watched.obstacle, &lock->tag, sizeof(LOCKTAG)) != 0;
	watched.obstacle = lock->tag;
	watched.mode = proc->waitLockMode;

	/* A stop point of the tests turns lock_timeout off. */
	if (watched.budget > 0 && LockTimeout > 0)
		watched.waited += (int) (Max(0, looked_at / 1000 - before / 1000));
	if (watched.waited > watched.budget)
	{
		watched.timed_out = true;
		QueryCancelPending = true;
		InterruptPending = true;
	}
	CheckDeadLockAlert();
}

static void
start_watching(void)
{
	if (timer == MAX_TIMEOUTS)
		timer = RegisterTimeout(USER_TIMEOUT, look);
	looked_at = GetCurrentTimestamp();
	enable_timeout_every(timer, TimestampTzPlusMilliseconds(looked_at, LOOK_INTERVAL), LOOK_INTERVAL);
}

static void
stop_watching(void)
{
	if (timer != MAX_TIMEOUTS)
		disable_timeout(timer, false);
	if (watched.timed_out)
		QueryCancelPending = false;
}

static void
run_watched(void *arg)
{
	WatchedWork *inner = arg;

	mlc_transaction_set("lock_timeout", psprintf("%d", watched.patience));
	mlc_transaction_set("deadlock_timeout", "1");
	mlc_transaction_set("log_lock_waits", "off");
	start_watching();
	inner->work(inner->arg);
	stop_watching();
}

/*
 * Behind another waiter, the lock names a version of the row.  That stays the same while
 * transactions take turns at SELECT FOR UPDATE, so it is replaced by the present holder.
 */
static void
name_holder(void *arg)
{
	MlcWait    *wait = arg;
	Oid			relid = wait->obstacle.locktag_field2;
	BlockNumber block = wait->obstacle.locktag_field3;
	Relation	relation;
	HeapTupleData tuple;
	HeapTupleHeaderData header;
	TransactionId holder;
	Buffer		buffer;

	wait->mode = NoLock;
	if (!ConditionalLockRelationOid(relid, AccessShareLock) || (relation = try_table_open(relid, NoLock)) == NULL)
		return;
	ItemPointerSet(&tuple.t_self, block, wait->obstacle.locktag_field4);
	if (relation->rd_tableam == GetHeapamTableAmRoutine() && block < RelationGetNumberOfBlocks(relation) &&
		heap_fetch(relation, SnapshotAny, &tuple, &buffer, false))
	{
		LockBuffer(buffer, BUFFER_LOCK_SHARE);
		header = *tuple.t_data;
		UnlockReleaseBuffer(buffer);
		holder = mlc_probe_locker(&header);
		SET_LOCKTAG_TRANSACTION(wait->obstacle, holder);
		if (TransactionIdIsValid(holder))
			wait->mode = ShareLock;
	}
	table_close(relation, NoLock);
}

ErrorData *
mlc_wait_try(void (*work) (void *), void *arg, MlcWait *wait)
{
	WatchedWork inner = {.work = work,.arg = arg};
	MlcWait		limits = {.patience = wait->patience,.budget = wait->budget};
	bool		nested = IsTransactionState();
	ErrorData  *(*attempt) (void (*) (void *), void *) = nested ? mlc_subxact_catch : mlc_transaction_try;
	ErrorData  *error;
	MlcWait		outer = {0};

	if (nested)
	{
		stop_watching();
		outer = watched;
		outer.timed_out = false;
	}
	watched = limits;
	error = attempt(run_watched, &inner);
	stop_watching();
	*wait = watched;
	watched = outer;
	if (nested)
		start_watching();
	if (error == NULL)
		return NULL;
	wait->timed_out |= error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE;
	wait->gave_way = wait->timed_out || ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_TRANSACTION_ROLLBACK;
	if (!wait->gave_way)
		return error;
	return wait->obstacle.locktag_type == LOCKTAG_TUPLE ? attempt(name_holder, wait) : NULL;
}

void
mlc_wait_for_obstacle(const MlcWait *earlier)
{
	if (earlier->mode == NoLock)
		return;
	(void) LockAcquire(&earlier->obstacle, earlier->mode, false, false);
	(void) LockRelease(&earlier->obstacle, earlier->mode, false);
}

static void
run_yielding(void *arg)
{
	WatchedWork *inner = arg;
	int			nestlevel = NewGUCNestLevel();

	/* Each look would be logged. */
	(void) set_config_option("log_lock_waits", "off", PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	start_watching();
	mlc_wait_for_obstacle(&inner->earlier);
	inner->deadlocks = 0;
	inner->work(inner->arg);
	AtEOXact_GUC(true, nestlevel);
}

void
mlc_wait_yielding(void (*work) (void *), void *arg)
{
	WatchedWork inner = {.work = work,.arg = arg};

	/* A trigger has called us from work that is watched already. */
	if (timer != MAX_TIMEOUTS && get_timeout_active(timer))
	{
		work(arg);
		return;
	}
	CommandCounterIncrement();
	for (;;)
	{
		ErrorData  *error;

		memset(&watched, 0, sizeof(watched));
		error = mlc_subxact_catch(run_yielding, &inner);
		stop_watching();
		if (error == NULL)
			return;
		if (error->sqlerrcode != ERRCODE_T_R_DEADLOCK_DETECTED || watched.mode == NoLock || ++inner.deadlocks > MAX_DEADLOCKS)
			ReThrowError(error);
		inner.earlier = watched;
		FreeErrorData(error);
	}
}

int
mlc_wait_patience(int holders)
{
	return Min(holders, MAX_PATIENCE / PATIENCE_STEP) * PATIENCE_STEP;
}

/* The age is at least what the holder before has taken. */
int64
mlc_wait_persistence(int64 age)
{
	return mlc_clock_ms() + Min(PATIENCE_STEP + 2 * age, MAX_PERSISTENCE);
}
