/*-------------------------------------------------------------------------
 *
 * lock/registry.c
 *	  The locks that sessions of this server hold, in shared memory.
 *
 * A fixed number of cells (mlcache.max_locks) and a free list.  A cell's
 * state is atomic, so that a commit callback hands a lock to the keeper
 * without taking anything.  A crash restart empties it all: what then stands
 * in Redis is an orphan (lock/keeper.c).
 *
 * Locks: MlcLockShared.lock is a leaf.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/guc.h"
#include "base/process.h"
#include "lock/registry.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "storage/shmem.h"

#define PATIENCE 1000			/* ms that the keeper has to tell Redis */

MlcLockShared *mlc_lock_shared = NULL;

static MlcKeeper *my_keeper = NULL;

/* Each lock may have an alias. */
static int
count_cells(void)
{
	return 2 * mlc_max_locks;
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	mlc_lock_shared = memory;
	mlc_lock_shared->lock = &locks->lock;
	mlc_lock_shared->ncells = count_cells();
}

void
mlc_registry_init(void)
{
	static MlcArea area = {.name = "mlcache locks",.tranche = "mlcache_locks",.attach = attach};

	area.on_demand = add_size(offsetof(MlcLockShared, cells), mul_size(count_cells(), sizeof(MlcLockCell)));

	/* Aliases must not take the room of other locks in PostgreSQL's table. */
	area.spare = add_size(hash_estimate_size(mlc_max_locks, sizeof(LOCK)), hash_estimate_size(mlc_max_locks, sizeof(PROCLOCK)));
	mlc_area_want(&area);
}

MlcKeeper *
mlc_registry_keeper(void)
{
	uint32		n;

	if (my_keeper)
		return my_keeper;
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	n = pg_atomic_read_u32(&mlc_lock_shared->nkeepers);
	for (uint32 i = 0; i < n && !my_keeper; i++)
		if (mlc_lock_shared->keepers[i].dbid == MyDatabaseId)
			my_keeper = &mlc_lock_shared->keepers[i];
	for (uint32 i = 0; i < MLC_MAX_KEEPERS && !my_keeper; i++)
	{
		if (OidIsValid(mlc_lock_shared->keepers[i].dbid))
			continue;
		my_keeper = &mlc_lock_shared->keepers[i];
		my_keeper->dbid = MyDatabaseId;
		pg_atomic_write_u32(&mlc_lock_shared->nkeepers, Max(n, i + 1));
	}
	LWLockRelease(mlc_lock_shared->lock);
	if (!my_keeper)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("too many databases with locks"),
				 errdetail("At most %d databases of a server can have locks.",
						   MLC_MAX_KEEPERS)));
	return my_keeper;
}

MlcKeeper *
mlc_registry_find_keeper(void)
{
	uint32		n = mlc_lock_shared ? pg_atomic_read_u32(&mlc_lock_shared->nkeepers) : 0;

	for (uint32 i = 0; i < n; i++)
		if (mlc_lock_shared->keepers[i].dbid == MyDatabaseId)
			return &mlc_lock_shared->keepers[i];
	return NULL;
}

void
mlc_registry_forget(MlcKeeper *keeper)
{
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < mlc_lock_shared->ncells; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		if (cell->dbid == keeper->dbid &&
			pg_atomic_read_u32(&cell->state) == MLC_LOCK_RELEASE)
			mlc_registry_vacate_locked(cell);
	}
	keeper->dbid = keeper->serverid = InvalidOid;
	keeper->in_use = keeper->orphans = keeper->has_programs = false;
	keeper->token_next = keeper->token_end = keeper->checks = 0;
	pg_atomic_write_u64(&keeper->program_at, 0);
	pg_atomic_write_u64(&keeper->barrier, 0);
	pg_atomic_write_u64(&keeper->followed, 0);
	LWLockRelease(mlc_lock_shared->lock);
}

/*
 * Frees the cells of ended locks that Redis could not be told of in time; their
 * keepers find them there later.  False: no lock has ended.  Under the lock.
 */
static bool
vacate_overdue(void)
{
	TimestampTz now = GetCurrentTimestamp();
	bool		ended = false;

	for (int i = 0; i < mlc_lock_shared->ncells; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		if (pg_atomic_read_u32(&cell->state) != MLC_LOCK_RELEASE)
			continue;
		ended = true;
		pg_read_barrier();
		if (now < (TimestampTz) pg_atomic_read_u64(&cell->kept_until))
			continue;
		for (int k = 0; k < MLC_MAX_KEEPERS; k++)
			if (mlc_lock_shared->keepers[k].dbid == cell->dbid)
				mlc_lock_shared->keepers[k].orphans = true;
		mlc_registry_vacate_locked(cell);
	}
	return ended;
}

MlcLockCell *
mlc_registry_claim(MlcKeeper *keeper, bool is_alias, bool *start)
{
	MlcLockCell *cell = NULL;
	int		   *claimed = &mlc_lock_shared->nclaimed[is_alias];

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	while (*claimed == mlc_max_locks && vacate_overdue() && *claimed == mlc_max_locks)
	{
		LWLockRelease(mlc_lock_shared->lock);
		mlc_process_nap(1);
		LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	}
	if (*claimed < mlc_max_locks)
	{
		(*claimed)++;
		cell = &mlc_lock_shared->cells[mlc_lock_shared->first_vacant];
		mlc_lock_shared->nused = Max(mlc_lock_shared->nused, mlc_lock_shared->first_vacant + 1);
		mlc_lock_shared->first_vacant += 1 + cell->skip;
		cell->dbid = MyDatabaseId;
		cell->pid = MyProcPid;
		cell->role = GetUserId();
		cell->login = GetSessionUserId();
		cell->is_alias = is_alias;
		cell->missed = 0;
		pg_atomic_write_u64(&cell->token, 0);
		pg_atomic_write_u64(&cell->deadline, 0);
		pg_atomic_write_u32(&cell->state, MLC_LOCK_PENDING);
		*start = !keeper->wanted;
		keeper->wanted = true;
	}
	LWLockRelease(mlc_lock_shared->lock);
	if (cell == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("too many locks are held"),
				 errdetail("The sessions of this server can hold %d locks at a time.",
						   mlc_max_locks),
				 errhint("Increase mlcache.max_locks and restart the server.")));
	return cell;
}

void
mlc_registry_errand(MlcLockCell *cell, int64 ttl, MlcLockErrand *errand)
{
	errand->cell = cell;
	strlcpy(errand->name, cell->name, sizeof(errand->name));
	strlcpy(errand->owner, cell->owner, sizeof(errand->owner));
	errand->serverid = cell->serverid;
	errand->shared = cell->shared;
	errand->serial = cell->serial;
	errand->ttl = ttl;
	errand->answer = -1;
	errand->lacks_copy = false;
	errand->missed = 0;
}

TimestampTz
mlc_registry_note_copies(const MlcLockErrand *errand, TimestampTz sent)
{
	TimestampTz former = (TimestampTz) pg_atomic_read_u64(&errand->cell->copied_until);
	TimestampTz until = TimestampTzPlusMilliseconds(sent, errand->ttl + MLC_LOCK_COPY_GRACE);

	/* A server that did not answer may have either. */
	if (errand->lacks_copy)
		until = Min(until, former);
	pg_atomic_write_u64(&errand->cell->copied_until, until);
	return until;
}

bool
mlc_registry_matches(MlcLockCell *cell, const MlcLockErrand *errand)
{
	return pg_atomic_read_u32(&cell->state) != MLC_LOCK_VACANT &&
		cell->serial == errand->serial && strcmp(cell->owner, errand->owner) == 0;
}

void
mlc_registry_vacate_locked(MlcLockCell *cell)
{
	pg_atomic_write_u32(&cell->state, MLC_LOCK_VACANT);
	mlc_lock_shared->nclaimed[cell->is_alias]--;
	cell->serial = 0;
	cell->skip = mlc_lock_shared->first_vacant - (cell - mlc_lock_shared->cells) - 1;
	mlc_lock_shared->first_vacant = cell - mlc_lock_shared->cells;
}

int64
mlc_registry_shortest_ttl(void)
{
	int64		shortest = INT_MAX;

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->nused; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		if (cell->dbid == MyDatabaseId && pg_atomic_read_u32(&cell->state) == MLC_LOCK_HELD)
			shortest = Min(shortest, cell->ttl);
	}
	LWLockRelease(mlc_lock_shared->lock);
	return shortest;
}

List *
mlc_registry_ended(bool of_all)
{
	List	   *errands = NIL;

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->nused; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		if (cell->dbid != MyDatabaseId || pg_atomic_read_u32(&cell->state) != MLC_LOCK_RELEASE)
			continue;
		if (!of_all && cell->pid != MyProcPid)
			continue;
		errands = lappend(errands, palloc(sizeof(MlcLockErrand)));
		mlc_registry_errand(cell, 0, llast(errands));
	}
	LWLockRelease(mlc_lock_shared->lock);
	return errands;
}

void
mlc_registry_abandon(MlcLockCell *cell)
{
	if (pg_atomic_read_u64(&cell->deadline) == 0)
	{
		LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
		mlc_registry_vacate_locked(cell);
		LWLockRelease(mlc_lock_shared->lock);
		return;
	}
	pg_atomic_write_u64(&cell->kept_until,
						TimestampTzPlusMilliseconds(GetCurrentTimestamp(), PATIENCE));
	pg_write_barrier();
	pg_atomic_write_u32(&cell->state, MLC_LOCK_RELEASE);
	mlc_registry_wake();
}

void
mlc_registry_wake(void)
{
	Latch	   *latch = my_keeper ? my_keeper->latch : NULL;

	if (latch)
		SetLatch(latch);
}

bool
mlc_registry_is_lost(MlcLockCell *cell)
{
	return pg_atomic_read_u32(&cell->state) == MLC_LOCK_LOST ||
		GetCurrentTimestamp() >= (TimestampTz) pg_atomic_read_u64(&cell->deadline);
}
