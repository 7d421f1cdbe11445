/*-------------------------------------------------------------------------
 *
 * lock/held.c
 *	  Which locks this session holds, and how they end with its transactions,
 *	  its savepoints and itself.
 *
 * A lock that ends so is handed to the keeper through its cell's state: no
 * waiting, no allocation, no error in a callback.  PostgreSQL's part ends by
 * itself.
 *
 * Locks: none of its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/fault.h"
#include "lock/barrier.h"
#include "lock/held.h"
#include "lock/manager.h"
#include "lock/orphan.h"
#include "lock/remote.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

HTAB	   *mlc_held = NULL;
char		mlc_held_owner[MLC_LOCK_OWNER_LEN];

static void
leave_all(int code, Datum arg)
{
	HASH_SEQ_STATUS status;
	MlcHeld    *lock;

	hash_seq_init(&status, mlc_held);
	while ((lock = hash_seq_search(&status)) != NULL)
	{
		mlc_registry_abandon(lock->cell);
		mlc_held_remove(lock->name);
	}
}

void
mlc_held_begin(void)
{
	HASHCTL		ctl;

	if (mlc_held)
		return;
	memset(&ctl, 0, sizeof(ctl));
	ctl.keysize = MLC_LOCK_NAME_LEN;
	ctl.entrysize = sizeof(MlcHeld);
	ctl.hcxt = TopMemoryContext;
	snprintf(mlc_held_owner, sizeof(mlc_held_owner), "pg-%d-%llx%s", MyProcPid,
			 (unsigned long long) MyStartTimestamp, mlc_orphan_mark());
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
mlc_held_drop(MlcHeld *lock)
{
	mlc_registry_abandon(lock->cell);
	mlc_held_remove(lock->name);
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
			 errdetail("Redis does not know it any more, or could not be asked before its time to live was over. Somebody else may have held it since."),
			 errhint("Release it, and do the work it guarded again; mlcache.fence_check() keeps late writes out.")));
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

MlcHeld *
mlc_held_add(MlcLockCell *cell, const char *name, bool shared)
{
	MlcHeld    *lock = hash_search(mlc_held, name, HASH_ENTER, NULL);

	lock->cell = cell;
	lock->shared = shared;
	lock->told = false;
	lock->sessions = lock->level = 0;
	lock->first_token = (int64) pg_atomic_read_u64(&cell->token);
	lock->asked_in = GetCurrentStatementStartTimestamp();
	return lock;
}

void
mlc_held_remove(const char *name)
{
	mlc_barrier_release(name);
	(void) hash_search(mlc_held, name, HASH_REMOVE, NULL);
}

void
mlc_held_enter(MlcHeld *lock, bool xact)
{
	if (!xact)
		lock->sessions++;
	else if (lock->level == 0)
		lock->level = GetCurrentTransactionNestLevel();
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
				 errdetail("Nobody would renew them.")));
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

		/*
		 * DISCARD ALL takes the lock manager's part away, and lets the next
		 * holder in before we know
		 */
		if (lock->level == 0 &&
			(lock->sessions == 0 ||
			 (level == 1 && !mlc_manager_holds(lock->name, lock->shared))))
			mlc_held_drop(lock);
		else if (level == 1)
			mlc_barrier_release(lock->name);
	}
}

void
mlc_held_before_commit(bool prepare)
{
	if (mlc_held_any())
		(prepare ? refuse_prepare : check_all) ();
}

void
mlc_held_end(void)
{
	if (mlc_held_any())
		end_level(1);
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
