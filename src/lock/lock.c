/*-------------------------------------------------------------------------
 *
 * lock/lock.c
 *	  Locks of this session.
 *
 * The order is PostgreSQL's lock manager (lock/manager.c), then Redis
 * (lock/remote.c), then the fencing token: drawn while the lock is held, it
 * is greater than that of every holder before.  Each lock has a cell in shared
 * memory (lock/registry.c), from which the keeper renews it.
 *
 * What the session holds stands in lock/held.c, which ends locks with their
 * transactions.  The next session of this server need not wait for the keeper
 * to tell Redis, since there sessions never block each other; a late release is
 * told from a present holder by the serial.
 *
 * Escalation: a session that holds more locks below one path than
 * mlcache.lock_escalation_threshold tries, without waiting, to take the path
 * itself, and gives the many back.
 *
 * Locks: none of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/process.h"
#include "lock/barrier.h"
#include "lock/fence.h"
#include "lock/followers.h"
#include "lock/held.h"
#include "lock/keeper.h"
#include "lock/lock.h"
#include "lock/manager.h"
#include "lock/remote.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "storage/proc.h"
#include "utils/builtins.h"

#define POLL_MIN 1				/* ms between two questions to Redis */
#define POLL_MAX 20
#define POLL_GRACE 2000			/* a waiter that does not ask again is gone */

static int64 last_serial = 0;
static int64 last_token = 0;

/* ---------- acquiring ---------- */

/* A request under way. */
typedef struct Attempt
{
	const MlcLockRequest *request;
	TimestampTz until;
	bool		waits;			/* entered into the wait-for graph */
} Attempt;

static void
report_deadlock(const char *cycle)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
			 errmsg("deadlock detected"),
			 errdetail("%s", cycle),
			 errhint("Sessions are named pg-PID-start; other owners name themselves.")));
}

/* Before this session waits in PostgreSQL's lock manager. */
static void
enter_wait(void *arg)
{
	Attempt    *attempt = arg;
	int64		left = TimestampDifferenceMilliseconds(GetCurrentTimestamp(),
													   attempt->until);
	char	   *cycle;

	/* nobody waits for a session that holds nothing */
	if (hash_get_num_entries(mlc_held) == 0 || MLC_FAULT_SKIP("lock-wait-graph"))
		return;
	attempt->waits = true;
	if (mlc_remote_wait(attempt->request->name, mlc_held_owner,
						attempt->request->shared, left + POLL_GRACE, &cycle))
		report_deadlock(cycle);
}

/* Asks Redis until it says yes; false: not in time. */
static bool
ask_redis(Attempt *attempt, MlcLockCell *cell)
{
	const MlcLockRequest *request = attempt->request;
	int64		pause = POLL_MIN;
	TimestampTz began = GetCurrentTimestamp();

	for (;;)
	{
		TimestampTz start = GetCurrentTimestamp();
		int64		left = attempt->until <= start ? 0 :
		TimestampDifferenceMilliseconds(start, attempt->until);
		char	   *cycle;

		pg_atomic_write_u64(&cell->deadline, start + request->ttl * 1000);
		attempt->waits |= left > 0;
		switch (mlc_remote_lock(request->name, mlc_held_owner, request->shared,
								request->ttl,
								left > 0 ? Min(left, POLL_GRACE) + POLL_GRACE : 0,
								cell->serial, &cycle))
		{
			case MLC_REMOTE_OK:
				attempt->waits = false;
				return true;
			case MLC_REMOTE_DEADLOCK:
				report_deadlock(cycle);
				break;
			case MLC_REMOTE_BUSY:
				break;
		}
		if (left <= 0)
			return false;
		if (LockTimeout > 0 &&
			TimestampDifferenceExceeds(began, GetCurrentTimestamp(), LockTimeout))
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("canceling statement due to lock timeout"),
					 errdetail("A program outside PostgreSQL is in the way of lock \"%s\".",
							   request->name)));
		mlc_process_nap(Min(pause, left));
		pause = Min(pause * 2, POLL_MAX);
	}
}

static MlcLockCell *
claim_cell(const MlcLockRequest *request, bool *start)
{
	MlcLockCell *cell = mlc_registry_claim(mlc_registry_keeper(), start);

	strlcpy(cell->name, request->name, sizeof(cell->name));
	strlcpy(cell->owner, mlc_held_owner, sizeof(cell->owner));
	cell->serial = ++last_serial;
	cell->shared = request->shared;
	cell->xact = request->xact;
	cell->ttl = request->ttl;
	return cell;
}

/* The keeper may sleep for longer than this lock lives. */
static void
tell_keeper(MlcLockCell *cell)
{
	TimestampTz renew = (TimestampTz) pg_atomic_read_u64(&cell->deadline) -
	cell->ttl * 1000 / 3 * 2;

	pg_memory_barrier();
	if (renew < (TimestampTz) pg_atomic_read_u64(&mlc_registry_keeper()->next_look))
		mlc_registry_wake();
}

/* Takes a lock that this session does not hold; 0: not in time. */
static int64
acquire_new(const MlcLockRequest *request)
{
	MlcLockCell *volatile cell;
	volatile bool locked = false;
	volatile bool asked = false;
	volatile int64 token = 0;
	Attempt		attempt = {request, 0, false};
	bool		start = false;

	attempt.until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(),
												request->wait);
	cell = claim_cell(request, &start);
	PG_TRY();
	{
		if (start && !mlc_keeper_start(mlc_registry_keeper()))
			mlc_process_report_lack(ERROR, MLC_KEEPER_TYPE, MyDatabaseId, "Nobody could renew the lock.", mlc_process_advice(0));
		if (mlc_manager_lock(request->name, request->shared, request->xact,
							 attempt.until, enter_wait, &attempt))
		{
			locked = true;
			asked = true;
			if (ask_redis(&attempt, cell))
			{
				MlcHeld    *lock;

				mlc_followers_await(mlc_barrier_acquire(request->name), cell);
				MLC_FAULT("lock-before-token");
				token = last_token = mlc_fence_next(request->shared);
				pg_atomic_write_u64(&cell->token, token);
				/* somebody else's may have been drawn before it then */
				if (mlc_registry_is_lost(cell))
					mlc_held_report_lost(request->name);
				lock = mlc_held_add(cell, request->name, request->shared);
				mlc_held_enter(lock, request->xact);
				pg_write_barrier();
				pg_atomic_write_u32(&cell->state, MLC_LOCK_HELD);
			}
		}
	}
	PG_CATCH();
	{
		if (locked && !request->xact)
			mlc_manager_unlock(request->name, request->shared, false);
		if (attempt.waits)
			mlc_remote_forget_wait(mlc_held_owner);
		if (asked)
			mlc_registry_abandon(cell); /* Redis may have said yes */
		else
			mlc_registry_vacate(cell);
		PG_RE_THROW();
	}
	PG_END_TRY();

	if (attempt.waits)
		mlc_remote_forget_wait(mlc_held_owner);
	if (token == 0)
	{
		if (locked)
			mlc_manager_unlock(request->name, request->shared, request->xact);
		mlc_registry_vacate(cell);
		return 0;
	}
	tell_keeper(cell);
	return token;
}

/* Takes once more what this session holds. */
static int64
acquire_again(const MlcLockRequest *request, MlcHeld *lock)
{
	mlc_held_check(lock);
	if (lock->shared && !request->shared)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("lock \"%s\" is held in shared mode", lock->name),
				 errdetail("Two holders that both ask for more would wait for each other."),
				 errhint("Release it first, or take it exclusively from the start.")));
	(void) mlc_manager_lock(lock->name, lock->shared, request->xact, 0, NULL,
							NULL);
	mlc_held_enter(lock, request->xact);
	return (int64) pg_atomic_read_u64(&lock->cell->token);
}

/* ---------- escalation ---------- */

/* Is this lock below the path, and could a lock on the path stand for it? */
static bool
is_below(MlcHeld *lock, const char *path, const MlcLockRequest *request)
{
	size_t		len = strlen(path);

	return strncmp(lock->name, path, len) == 0 && lock->name[len] == ':' &&
		(lock->sessions > 0) == !request->xact &&
		(lock->level > 0) == request->xact &&
		lock->shared == request->shared;
}

/* Gives back a lock for whose paths another one stands now. */
static void
give_back(MlcHeld *lock)
{
	while (lock->sessions > 0)
	{
		mlc_manager_unlock(lock->name, lock->shared, false);
		lock->sessions--;
	}
	/* a transaction's part in the lock manager ends with the transaction */
	mlc_held_drop(lock);
}

/*
 * Takes the path above instead, where many locks below it are held.  Returns
 * its token, or 0: it is not to be had now, or need not be.
 */
static int64
escalate(const MlcLockRequest *request)
{
	const char *colon = strrchr(request->name, ':');
	char		path[MLC_LOCK_NAME_LEN];
	MlcLockRequest above = *request;
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;
	MlcHeld    *cover;
	List	   *below = NIL;
	ListCell   *lc;
	int64		token;

	if (colon == NULL || mlc_lock_escalation_threshold == 0 ||
		hash_get_num_entries(mlc_held) < mlc_lock_escalation_threshold)
		return 0;
	strlcpy(path, request->name, colon - request->name + 1);
	if (mlc_held_find(path))
		return 0;				/* held in a weaker mode, or for a shorter
								 * time */
	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
		if (is_below(lock, path, request))
			below = lappend(below, lock);
	if (list_length(below) < mlc_lock_escalation_threshold)
		return 0;

	above.name = path;
	above.wait = 0;
	token = acquire_new(&above);
	if (token == 0)
		return 0;
	cover = mlc_held_find(path);
	mlc_held_verify(below);
	foreach(lc, below)
	{
		/*
		 * A lock from before the savepoint may outlive the path, and the loss
		 * of one is still to be told.
		 */
		lock = lfirst(lc);
		if (lock->level < cover->level || mlc_registry_is_lost(lock->cell))
			continue;
		cover->first_token = Min(cover->first_token, lock->first_token);
		give_back(lock);
	}
	return token;
}

int64
mlc_lock_acquire(const MlcLockRequest *request)
{
	MlcHeld    *lock;
	int64		token;

	mlc_segment_require();
	mlc_lock_check_name(request->name);
	if (RecoveryInProgress())
		ereport(ERROR,
				(errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
				 errmsg("there are no locks during recovery"),
				 errhint("Ask the primary.")));
	mlc_held_begin();
	lock = mlc_held_find(request->name);
	if (lock)
		return acquire_again(request, lock);
	lock = mlc_held_cover(request->name);
	if (lock && (request->xact || lock->sessions > 0) &&
		(!lock->shared || request->shared))
	{
		/*
		 * The transaction holds on to the path, should the session release
		 * it.
		 */
		if (request->xact && lock->level == 0)
			return acquire_again(request, lock);
		mlc_held_check_once(lock);
		return (int64) pg_atomic_read_u64(&lock->cell->token);
	}
	token = escalate(request);
	return token ? token : acquire_new(request);
}

/* ---------- releasing, renewing ---------- */

/* ERROR: it is not this session's.  Tells whose it is. */
static void
report_not_held(const char *name)
{
	MlcHeld    *cover = mlc_held_cover(name);
	int			pid = 0;

	if (cover)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot release \"%s\" alone", name),
				 errdetail("This session holds \"%s\", which stands for all that lies below it.",
						   cover->name),
				 errhint("SELECT mlcache.lock_release(%s);", quote_literal_cstr(cover->name))));
	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->ncells && pid == 0; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		if (pg_atomic_read_u32(&cell->state) == MLC_LOCK_HELD &&
			cell->dbid == MyDatabaseId && strcmp(cell->name, name) == 0)
			pid = cell->pid;
	}
	LWLockRelease(mlc_lock_shared->lock);
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("lock \"%s\" is not held by this session", name),
			 pid ? errdetail("It is held by the session with PID %d.", pid) : 0));
}

/* The lock, which must be this session's. */
static MlcHeld *
need_held(const char *name)
{
	MlcHeld    *lock;

	mlc_segment_require();
	mlc_lock_check_name(name);
	lock = mlc_held_find(name);
	if (lock && lock->level == 0 && !mlc_manager_holds(lock->name, lock->shared))
	{
		/* DISCARD ALL or pg_advisory_unlock_all() in this very transaction */
		mlc_held_drop(lock);
		lock = NULL;
	}
	if (lock == NULL)
		report_not_held(name);
	return lock;
}

void
mlc_lock_release(const char *name)
{
	MlcHeld    *lock = need_held(name);
	MlcLockCell *cell = lock->cell;
	bool		shared = lock->shared;
	bool		lost;

	if (lock->sessions == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot release \"%s\" before the transaction ends", name),
				 errdetail("It was taken with mlcache.lock_acquire_xact().")));
	if (--lock->sessions > 0 || lock->level > 0)
	{
		cell->xact = lock->sessions == 0;
		mlc_manager_unlock(name, shared, false);
		mlc_held_check(lock);
		return;
	}

	lost = mlc_registry_is_lost(cell);
	mlc_held_remove(name);
	PG_TRY();
	{
		lost |= !mlc_remote_unlock(name, mlc_held_owner, cell->serial);
	}
	PG_CATCH();
	{
		mlc_registry_abandon(cell);
		mlc_manager_unlock(name, shared, false);
		PG_RE_THROW();
	}
	PG_END_TRY();
	mlc_registry_vacate(cell);
	mlc_manager_unlock(name, shared, false);
	if (lost)
		mlc_held_report_lost(name);
}

TimestampTz
mlc_lock_renew(const char *name, int64 ttl)
{
	MlcHeld    *lock = need_held(name);
	MlcLockCell *cell = lock->cell;
	TimestampTz start = GetCurrentTimestamp();
	TimestampTz deadline;

	if (ttl == 0)
		ttl = cell->ttl;
	if (mlc_registry_is_lost(cell) ||
		!mlc_remote_renew(name, mlc_held_owner, ttl, cell->serial))
	{
		pg_atomic_write_u32(&cell->state, MLC_LOCK_LOST);
		mlc_held_report_lost(name);
	}
	deadline = start + ttl * 1000;
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	cell->ttl = ttl;
	pg_atomic_write_u64(&cell->deadline, deadline);
	LWLockRelease(mlc_lock_shared->lock);
	tell_keeper(cell);
	return deadline;
}

static MlcHeld *
find_by_token(int64 token)
{
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;

	if (mlc_held == NULL)
		return NULL;
	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
	{
		if ((int64) pg_atomic_read_u64(&lock->cell->token) == token)
		{
			hash_seq_term(&status);
			return lock;
		}
	}
	return NULL;
}

void
mlc_lock_check_token(int64 token, bool once)
{
	MlcHeld    *lock = find_by_token(token);

	if (lock && once)
		mlc_held_check_once(lock);
	else if (lock)
		mlc_held_check(lock);
}

bool
mlc_lock_lasts(const char *name, int64 token)
{
	MlcHeld    *lock = find_by_token(token);

	return mlc_lock_outlasts(lock ? lock->name : name, token, token);
}

bool
mlc_lock_outlasts(const char *name, int64 token, int64 newer)
{
	char		path[MLC_LOCK_NAME_LEN];

	if (newer > last_token || strlcpy(path, name, sizeof(path)) >= sizeof(path))
		return false;
	for (char *end = path + strlen(path); end; end = strrchr(path, ':'))
	{
		MlcHeld    *lock;

		*end = '\0';
		lock = mlc_held_find(path);
		if (lock && lock->first_token <= token &&
			token <= (int64) pg_atomic_read_u64(&lock->cell->token))
			return !mlc_registry_is_lost(lock->cell) &&
				mlc_remote_renew(path, mlc_held_owner, lock->cell->ttl,
								 lock->cell->serial);
	}
	return false;
}

void
mlc_lock_expect_programs(void)
{
	if (RecoveryInProgress() || IsInParallelMode() || mlc_registry_keeper()->in_use)
		return;
	(void) mlc_fence_next(false);	/* the sequence remembers it for good */
	(void) mlc_remote_provide();
	mlc_segment_wake_launcher();
}

void
mlc_lock_check_name(const char *name)
{
	size_t		len = strlen(name);
	const char *wrong = NULL;

	if (len == 0)
		wrong = "It must not be empty.";
	else if (len >= MLC_LOCK_NAME_LEN)
		wrong = "It must not be longer than 255 bytes.";
	else if (name[0] == ':' || name[len - 1] == ':' || strstr(name, "::"))
		wrong = "It is a path: no part of it between colons may be empty.";
	for (const char *p = name; *p && !wrong; p++)
		if ((unsigned char) *p < ' ' || *p == 0x7f || *p == '{' || *p == '}')
			wrong = "It must not contain braces or control characters.";
	if (wrong)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid name of a lock"),
				 errdetail("%s", wrong),
				 errhint("A name is a path like account:42.")));
}
