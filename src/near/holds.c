/*-------------------------------------------------------------------------
 *
 * near/holds.c
 *	  The holds that this server has granted, in shared memory.
 *
 * A hold is a lease (Gray and Cheriton, "Leases", 1989): a cache may use its
 * copies for a fixed time from the moment it asked.  Each hold is noted here before
 * the cache hears of it.  So whatever happens to Redis, a commit knows when the
 * last one is over.
 *
 * Locks: its own, a leaf.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/clock.h"
#include "base/guc.h"
#include "miscadmin.h"
#include "near/holds.h"
#include "shm/segment.h"

MlcHolds   *mlc_holds = NULL;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	mlc_holds = memory;
	mlc_holds->lock = &locks->lock;
	for (int i = 0; i < MLC_MAX_DIRECTORIES; i++)
		ConditionVariableInit(&mlc_holds->directories[i].heard);
}

static const MlcArea area = {
	.name = "mlcache holds",
	.on_demand = sizeof(MlcHolds),
	.tranche = "mlcache_holds",
	.attach = attach
};

void
mlc_holds_init(void)
{
	mlc_area_want(&area);
}

/* ---- directories ---- */

MlcDirectory *
mlc_holds_directory(Oid serverid)
{
	for (uint32 i = 0; i < pg_atomic_read_u32(&mlc_holds->ndirectories); i++)
		if (mlc_holds->directories[i].dbid == MyDatabaseId &&
			mlc_holds->directories[i].serverid == serverid)
			return &mlc_holds->directories[i];
	return NULL;
}

static void
reset_counters(MlcDirectory *directory)
{
	for (int c = 0; c < MLC_NEAR_COUNTERS; c++)
		pg_atomic_write_u64(&directory->counters[c], 0);
}

/* An idle entry keeps its counters for as long as there are unused ones. */
static MlcDirectory *
free_directory(void)
{
	if (pg_atomic_read_u32(&mlc_holds->ndirectories) < MLC_MAX_DIRECTORIES)
		return &mlc_holds->directories[pg_atomic_fetch_add_u32(&mlc_holds->ndirectories, 1)];
	for (int i = 0; i < MLC_MAX_DIRECTORIES; i++)
	{
		MlcDirectory *directory = &mlc_holds->directories[i];

		if (directory->pid == 0 && !directory->wanted && directory->until <= mlc_clock_ms())
			return directory;
	}
	return NULL;
}

void
mlc_holds_want(Oid serverid)
{
	MlcDirectory *directory;
	bool		wake = false;

	if (mlc_hold_time == 0)
		return;
	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	directory = mlc_holds_directory(serverid);
	if (directory == NULL && (directory = free_directory()) != NULL)
	{
		directory->dbid = MyDatabaseId;
		directory->serverid = serverid;
		reset_counters(directory);
	}
	if (directory && directory->pid == 0 && !directory->wanted)
		wake = directory->wanted = true;
	LWLockRelease(mlc_holds->lock);
	if (wake)
		mlc_segment_wake_launcher();
}

void
mlc_holds_reset_stats(void)
{
	for (int i = 0; i < MLC_MAX_DIRECTORIES; i++)
		if (mlc_holds->directories[i].dbid == MyDatabaseId)
			reset_counters(&mlc_holds->directories[i]);
}

/* ---- seats ---- */

MlcSeat *
mlc_holds_seat(int64 number)
{
	MlcSeat    *seat = &mlc_holds->seats[(uint64) number % MLC_MAX_SEATS];

	return seat->number == number ? seat : NULL;
}

static MlcSeat *
new_seat(MlcDirectory *directory, const char *name, int64 now)
{
	for (int i = 0; i < MLC_MAX_SEATS; i++)
	{
		MlcSeat    *seat = &mlc_holds->seats[++mlc_holds->last_seat % MLC_MAX_SEATS];

		if (seat->until > now || (seat->directory && seat->directory->pid != 0))
			continue;
		seat->number = mlc_holds->last_seat;
		seat->directory = directory;
		seat->acked = 0;
		strlcpy(seat->name, name, sizeof(seat->name));
		return seat;
	}
	return NULL;
}

int64
mlc_holds_grant(MlcDirectory *directory, int64 number, const char *name, int length)
{
	MlcSeat    *seat = NULL;
	int64		granted = 0;
	int64		now;

	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	now = mlc_clock_ms();
	if (!directory->revoked)
		seat = number == 0 ? new_seat(directory, name, now) : mlc_holds_seat(number);

	/* Commits may have passed by a hold that has run out. */
	if (seat && seat->directory == directory && (number == 0 || seat->until > now))
	{
		seat->until = Max(seat->until, now + mlc_holds_with_drift(length));
		directory->until = Max(directory->until, seat->until);
		granted = seat->number;
		mlc_holds_count(directory, MLC_NEAR_GRANTS, 1);
	}
	LWLockRelease(mlc_holds->lock);
	return granted;
}

void
mlc_holds_acknowledge(MlcDirectory *directory, int64 number, int64 message)
{
	MlcSeat    *seat;

	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	seat = mlc_holds_seat(number);
	if (seat && seat->directory == directory)
	{
		seat->acked = Max(seat->acked, message);
		if (message == PG_INT64_MAX)
			seat->until = 0;
	}
	LWLockRelease(mlc_holds->lock);
}

int
mlc_holds_expire(MlcDirectory *directory, int64 seats[MLC_MAX_SEATS])
{
	int64		now = mlc_clock_ms();
	int			n = 0;

	LWLockAcquire(mlc_holds->lock, LW_EXCLUSIVE);
	directory->until = 0;
	for (int i = 0; i < MLC_MAX_SEATS; i++)
	{
		MlcSeat    *seat = &mlc_holds->seats[i];

		if (seat->directory != directory)
			continue;
		if (seat->until > now)
			directory->until = Max(directory->until, seat->until);
		else
		{
			seats[n++] = seat->number;
			seat->directory = NULL;
		}
	}
	LWLockRelease(mlc_holds->lock);
	return n;
}
