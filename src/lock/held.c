/*-------------------------------------------------------------------------
 *
 * lock/held.c
 *	  Which locks this session holds, and how they end with its transactions,
 *	  its savepoints and itself.
 *
 * An entry owns its lock's state from the first step of taking it to the last of
 * releasing it, and mlc_held_drop() is the only end.  That hands the cell to the keeper,
 * so no callback waits for Redis.  read/README.md has the states and their transitions.
 *
 * Locks: none of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/commit.h"
#include "base/fault.h"
#include "lock/barrier.h"
#include "lock/held.h"
#include "lock/manager.h"
#include "lock/owner.h"
#include "lock/remote.h"
#include "lock/shutdown.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

HTAB	   *mlc_held = NULL;

static const char *owner = NULL;	/* what Redis knows this session by */
static int64 last_serial = 0;
static dlist_head of_session = DLIST_STATIC_INIT(of_session);

static void
leave_all(int code, Datum arg)
{
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;

	mlc_held_reconcile();
	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
		mlc_held_drop(lock);
	mlc_shutdown_release(false);
}

void
mlc_held_begin(void)
{
	HASHCTL		ctl;

	mlc_held_reconcile();
	if (mlc_held)
		return;
	memset(&ctl, 0, sizeof(ctl));
	ctl.keysize = MLC_LOCK_NAME_LEN;
	ctl.entrysize = sizeof(MlcHeld);
	ctl.hcxt = TopMemoryContext;
	owner = mlc_owner_name();
	mlc_held = hash_create("mlcache locks", 16, &ctl,
						   HASH_ELEM | HASH_STRINGS | HASH_CONTEXT);
	before_shmem_exit(leave_all, (Datum) 0);
}

MlcHeld *
mlc_held_find(const char *name)
{
	return mlc_held ? hash_search(mlc_held, name, HASH_FIND, NULL) : NULL;
}

void
mlc_held_report_lost(const char *name)
{
	MlcHeld    *lock = mlc_held_find(name);

	if (lock)
		lock->told = true;
	ereport(ERROR,
			(errcode(MLC_ERRCODE_LOCK_LOST),
			 errmsg("lock \"%s\" has been lost", name),
			 errdetail("Redis no longer has the lock, or could not be reached before its ttl ran out. Somebody else may have held it since."),
			 errhint("Roll back or release the lock, take it again, and repeat the work.")));
}

void
mlc_held_verify(List *locks)
{
	MlcLockErrand *errands = palloc(sizeof(MlcLockErrand) * list_length(locks));
	int			n = 0;
	ListCell   *lc;

	foreach(lc, locks)
	{
		MlcHeld    *lock = lfirst(lc);

		lock->asked_in = GetCurrentStatementStartTimestamp();
		if (!mlc_registry_is_lost(lock->cell))
			mlc_registry_errand(lock->cell, lock->cell->ttl, &errands[n++]);
	}
	mlc_remote_run(errands, n);
	for (int i = 0; i < n; i++)
		if (errands[i].answer == 0)
			pg_atomic_write_u32(&errands[i].cell->state, MLC_LOCK_LOST);
	pfree(errands);
}

void
mlc_held_check_once(MlcHeld *lock)
{
	if (lock->asked_in != GetCurrentStatementStartTimestamp() ||
		mlc_registry_is_lost(lock->cell))
		mlc_held_check(lock);
}

void
mlc_held_check(MlcHeld *lock)
{
	mlc_held_verify(list_make1(lock));
	if (mlc_registry_is_lost(lock->cell))
		mlc_held_report_lost(lock->name);
}

MlcHeld *
mlc_held_cover(const char *name)
{
	char		path[MLC_LOCK_NAME_LEN];

	for (const char *p = strchr(name, ':'); p; p = strchr(p + 1, ':'))
	{
		MlcHeld    *lock;

		strlcpy(path, name, p - name + 1);
		lock = mlc_held_find(path);
		if (lock)
			return lock;
	}
	return NULL;
}

/* ---------- transitions ---------- */

MlcHeld *
mlc_held_add(const char *name, bool shared, bool is_alias, int64 ttl, bool *start)
{
	MlcHeld    *lock = hash_search(mlc_held, name, HASH_ENTER, NULL);
	MlcLockCell *cell;

	memset(&lock->cell, 0, sizeof(MlcHeld) - offsetof(MlcHeld, cell));
	lock->shared = shared;
	lock->level = GetCurrentTransactionNestLevel();
	lock->cell = cell = mlc_registry_claim(mlc_registry_keeper(), is_alias, start);
	strlcpy(cell->name, name, sizeof(cell->name));
	strlcpy(cell->owner, owner, sizeof(cell->owner));
	cell->serial = ++last_serial;
	cell->shared = shared;
	cell->xact = true;
	cell->ttl = ttl;
	return lock;
}

static void
set_sessions(MlcHeld *lock, int sessions)
{
	if (lock->sessions == 0 && sessions > 0)
		dlist_push_head(&of_session, &lock->node);
	if (lock->sessions > 0 && sessions == 0)
	{
		dlist_delete(&lock->node);
		hash_destroy(lock->members);
		lock->members = NULL;
	}
	lock->sessions = sessions;
	lock->cell->xact = sessions == 0;
}

void
mlc_held_enter(MlcHeld *lock, bool xact)
{
	mlc_manager_lock_again(lock->name, lock->shared, xact);
	if (!xact)
		set_sessions(lock, lock->sessions + 1);
	else if (lock->level == 0)
		lock->level = GetCurrentTransactionNestLevel();
}

void
mlc_held_grant(MlcHeld *lock, int64 token, bool xact)
{
	if (!xact)
	{
		mlc_held_enter(lock, false);
		mlc_manager_unlock(lock->name, lock->shared, true);
		lock->level = 0;
	}
	mlc_barrier_hold(lock->name, lock->shared);
	lock->granted = true;
	lock->asked_in = GetCurrentStatementStartTimestamp();
	mlc_held_set_token(lock, token);
}

void
mlc_held_set_token(MlcHeld *lock, int64 token)
{
	lock->first_token = token;
	pg_atomic_write_u64(&lock->cell->token, token);
}

void
mlc_held_drop(MlcHeld *lock)
{
	if (lock->granted)
		mlc_barrier_release(lock->name, lock->shared);
	else
		mlc_remote_forget_wait(owner, false);
	for (; lock->sessions > 0; set_sessions(lock, lock->sessions - 1))
		mlc_manager_unlock(lock->name, lock->shared, false);
	if (lock->cell)
		mlc_registry_abandon(lock->cell);
	(void) hash_search(mlc_held, lock->name, HASH_REMOVE, NULL);
}

void
mlc_held_leave(MlcHeld *lock)
{
	char	   *name = pstrdup(lock->name);
	bool		shared = lock->shared;
	bool		last = lock->sessions == 1 && lock->level == 0;
	bool		lost;

	/* While Redis is told, it is the transaction's again. */
	if (last)
		mlc_held_enter(lock, true);
	mlc_manager_unlock(name, shared, false);
	set_sessions(lock, lock->sessions - 1);
	if (!last)
	{
		mlc_held_check(lock);
		return;
	}
	lost = mlc_registry_is_lost(lock->cell);
	pg_atomic_write_u32(&lock->cell->state, MLC_LOCK_PENDING);
	lost |= !mlc_remote_tell(lock->cell, 0);
	mlc_held_drop(lock);
	mlc_manager_unlock(name, shared, true);
	if (lost)
		mlc_held_report_lost(name);
}

/* They are taken away all at once, so a look at one tells. */
void
mlc_held_reconcile(void)
{
	while (!dlist_is_empty(&of_session))
	{
		MlcHeld    *lock = dlist_head_element(MlcHeld, node, &of_session);

		if (mlc_manager_session_holds(lock->name, lock->shared))
			return;
		set_sessions(lock, 0);
		if (lock->level == 0)
			mlc_held_drop(lock);
	}
}

/* ---------- transactions ---------- */

bool
mlc_held_or_fenced(void)
{
	return mlc_held_any() || mlc_barrier_fenced_in == GetCurrentTransactionStartTimestamp();
}

/*
 * The transaction must not commit what a lost lock has guarded.  A session's lock
 * stops no commit once its loss is known, so that the failure can be recorded.
 */
static void
check_all(void)
{
	bool		writes = TransactionIdIsValid(GetTopTransactionIdIfAny());
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;
	List	   *locks = NIL;
	ListCell   *lc;

	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
		if (lock->level > 0 || (writes && !lock->told))
			locks = lappend(locks, lock);
	if (locks == NIL || MLC_FAULT_SKIP("lock-check-at-commit"))
		return;
	mlc_held_verify(locks);
	foreach(lc, locks)
	{
		lock = lfirst(lc);
		if (mlc_registry_is_lost(lock->cell))
			mlc_held_report_lost(lock->name);
	}
}

static void
refuse_prepare(void)
{
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;

	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
	{
		if (lock->level == 0)
			continue;
		hash_seq_term(&status);
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has taken mlcache locks"),
				 errdetail("Locks are renewed only while their session lives, and a prepared transaction can outlive it.")));
	}
}

/* What was taken at this nest level or below has ended. */
static void
end_level(int level)
{
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;

	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
	{
		if (lock->level >= level)
			lock->level = 0;
		if (lock->level == 0 && lock->sessions == 0)
			mlc_held_drop(lock);
	}
}

void
mlc_held_before_commit(bool prepare)
{
	MLC_ASSERT_ANNOUNCED(mlc_held != NULL);
	mlc_held_reconcile();
	if (!mlc_held_any())
		return;
	if (prepare)
		refuse_prepare();
	check_all();
}

void
mlc_held_end(void)
{
	MLC_ASSERT_ANNOUNCED(mlc_held != NULL);
	mlc_held_reconcile();
	if (mlc_held_any())
		end_level(1);
	mlc_barrier_end_releases();
}

void
mlc_held_end_subxact(bool committed)
{
	int			level = GetCurrentTransactionNestLevel();
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;

	if (!mlc_held_any())
		return;
	if (!committed)
	{
		end_level(level);
		return;
	}
	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
		if (lock->level == level)
			lock->level = level - 1;
}
