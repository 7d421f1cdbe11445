/*-------------------------------------------------------------------------
 *
 * lock/keeper.c
 *	  The worker "mlcache lock keeper" of one database.
 *
 * It renews each lock when a third of its ttl is over; one that Redis no
 * longer knows, or that could not be renewed until its ttl was over, is lost,
 * and its session is told at its next use: it is never taken again silently.
 * It releases what sessions hand to it: the locks of transactions that have
 * ended, and those of sessions that are gone.  All that is due goes to Redis
 * in one pipeline.
 *
 * The first lock starts it, and it leaves when none has been held for a while.
 * In a database without a relay it stays while there is a worker to spare,
 * since nobody else would give a restarted Redis the functions that programs
 * outside call.
 *
 * Locks: MlcLockShared.lock while cells are read or changed; never while Redis
 * is asked.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/process.h"
#include "lock/fence.h"
#include "lock/forget.h"
#include "lock/keeper.h"
#include "lock/owner.h"
#include "lock/remote.h"
#include "lock/servers.h"
#include "lock/shutdown.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "storage/ipc.h"

#define IDLE_MAX 2000			/* ms without a lock until it may leave */
#define TICK 500				/* ms between two looks, at most */
#define RETRY 200				/* ms until Redis is asked again */
#define ROOM_WAIT 5000			/* ms that a session waits for a worker */
#define START_WAIT 1000			/* ms after which a start counts as failed */
#define PIPELINE 1024			/* errands at a time */

static MlcKeeper *me = NULL;

/* ---------- starting ---------- */

/* For whoever has set "wanted". */
static bool
start(MlcKeeper *keeper)
{
	if (mlc_process_start(MLC_KEEPER_TYPE, "mlc_keeper_main", keeper->dbid,
						  Int32GetDatum((int32) (keeper - mlc_lock_shared->keepers)),
						  NULL))
		return true;
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	keeper->wanted = keeper->pid != 0;
	LWLockRelease(mlc_lock_shared->lock);
	return false;
}

bool
mlc_keeper_start(MlcKeeper *keeper)
{
	TimestampTz began = GetCurrentTimestamp();

	if (start(keeper))
		return true;
	mlc_segment_wake_launcher();
	while (keeper->latch == NULL)
	{
		if (TimestampDifferenceExceeds(began, GetCurrentTimestamp(), ROOM_WAIT))
			return false;
		mlc_process_nap(10);
	}
	return true;
}

bool
mlc_keeper_revive(int number)
{
	MlcKeeper  *keeper = &mlc_lock_shared->keepers[number];
	bool		mine;

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	mine = !keeper->wanted;
	keeper->wanted = true;
	LWLockRelease(mlc_lock_shared->lock);
	return !mine || start(keeper);
}

/* Has the database a cell; with ended, be it of an ended lock?  Under the lock. */
static bool
has_cells(Oid dbid, bool ended)
{
	for (int i = 0; i < mlc_lock_shared->ncells; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];
		uint32		state = pg_atomic_read_u32(&cell->state);

		if (cell->dbid == dbid && state != MLC_LOCK_VACANT &&
			(ended || state != MLC_LOCK_RELEASE))
			return true;
	}
	return false;
}

static bool
has_relay(Oid dbid)
{
	MlcRelayShared *relay = mlc_segment_relay(dbid, false);

	return relay != NULL && relay->latch != NULL;
}

/*
 * The postmaster forgets a worker that it could not fork, so a start that brings no keeper
 * is given up.  If that one was only slow, take_office() lets the first of the two stay.
 */
static void
give_up_start(int number)
{
	static int64 awaited_since[MLC_MAX_KEEPERS];
	MlcKeeper  *keeper = &mlc_lock_shared->keepers[number];

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	if (!keeper->wanted || keeper->pid != 0)
		awaited_since[number] = 0;
	else if (awaited_since[number] == 0)
		awaited_since[number] = mlc_clock_us();
	else if (mlc_clock_ms_since(awaited_since[number]) >= START_WAIT)
	{
		keeper->wanted = false;
		awaited_since[number] = 0;
	}
	LWLockRelease(mlc_lock_shared->lock);
}

MlcWant
mlc_keeper_wanted(MlcDemand *demand)
{
	MlcKeeper  *keeper = &mlc_lock_shared->keepers[demand->number];
	Oid			dbid;
	bool		urgent;
	bool		chores;
	bool		in_use;

	give_up_start(demand->number);
	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	dbid = keeper->wanted ? InvalidOid : keeper->dbid;
	urgent = OidIsValid(dbid) && has_cells(dbid, true);
	chores = keeper->orphans || keeper->checks >= MLC_FORGET_CHECKS;
	in_use = keeper->in_use;
	LWLockRelease(mlc_lock_shared->lock);

	if (!OidIsValid(dbid) || mlc_process_is_unwelcome(dbid))
		return MLC_WANT_NONE;
	if (!mlc_process_database_exists(dbid))
		mlc_registry_forget(keeper);
	else if (urgent)
		return MLC_WANT_NOW;
	else if (!mlc_lock_shared->crowded && (chores || (in_use && !has_relay(dbid))))
		return MLC_WANT_AFTER_DELAY;
	return MLC_WANT_NONE;
}

void
mlc_keeper_resume(void)
{
	MlcKeeper  *keeper;

	if (!mlc_fence_was_used())
		return;
	keeper = mlc_registry_keeper();
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	keeper->in_use = keeper->orphans = true;
	keeper->checks = MLC_FORGET_CHECKS;

	/* A program may hold a lock from before the start. */
	pg_atomic_write_u64(&keeper->program_at, mlc_clock_ms());
	LWLockRelease(mlc_lock_shared->lock);
	mlc_segment_wake_launcher();
}

bool
mlc_keeper_copies_to(Oid serverid)
{
	MlcKeeper  *keeper = mlc_registry_find_keeper();

	return keeper && OidIsValid(keeper->serverid) && keeper->serverid != serverid;
}

uint32
mlc_keeper_request_copies(void)
{
	MlcKeeper  *keeper;
	uint32		request;

	if (mlc_registry_find_keeper() == NULL)
		return 0;
	keeper = mlc_registry_keeper();
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	request = pg_atomic_add_fetch_u32(&keeper->armings, 1);
	keeper->orphans = true;
	LWLockRelease(mlc_lock_shared->lock);
	mlc_registry_wake();
	mlc_segment_wake_launcher();
	return request;
}

bool
mlc_keeper_has_copied(Oid serverid, uint32 request)
{
	uint64		targets = mlc_servers_catching_up(serverid);
	bool		copied = true;

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->nused && copied; i++)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[i];

		if (cell->dbid != MyDatabaseId || pg_atomic_read_u32(&cell->state) != MLC_LOCK_HELD)
			continue;
		pg_read_barrier();
		if (cell->serverid != serverid && !mlc_registry_is_lost(cell))
			copied = (int32) (cell->armings - request) >= 0 && (cell->missed & targets) == 0;
	}
	LWLockRelease(mlc_lock_shared->lock);
	return copied;
}

bool
mlc_keeper_runs(Oid dbid)
{
	bool		runs = false;

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < MLC_MAX_KEEPERS; i++)
		runs |= mlc_lock_shared->keepers[i].dbid == dbid &&
			mlc_lock_shared->keepers[i].wanted;
	LWLockRelease(mlc_lock_shared->lock);
	return runs;
}

/* ---------- renewing and releasing ---------- */

/* One look at all cells of the database. */
typedef struct Round
{
	int			at;				/* the cell to go on with */
	bool		used;			/* is there any lock? */
	TimestampTz next;			/* when the next round is due */
	uint32		armings;		/* as of its start */
	int			n;
	MlcLockErrand errands[PIPELINE];
} Round;

/* Collects what is due, as much as one pipeline takes. */
static void
collect(Round *round)
{
	TimestampTz now = GetCurrentTimestamp();

	round->n = 0;
	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	while (round->at < mlc_lock_shared->nused && round->n < PIPELINE)
	{
		MlcLockCell *cell = &mlc_lock_shared->cells[round->at++];
		MlcLockErrand *errand = &round->errands[round->n];
		uint32		state = pg_atomic_read_u32(&cell->state);

		if (state == MLC_LOCK_VACANT || cell->dbid != MyDatabaseId)
			continue;
		round->used = true;
		pg_read_barrier();
		if (state == MLC_LOCK_HELD && now < mlc_registry_renewal(cell) && cell->armings == round->armings &&
			cell->missed == 0)
			round->next = Min(round->next, Max(now + 10000, mlc_registry_renewal(cell)));
		else if (state == MLC_LOCK_HELD || state == MLC_LOCK_RELEASE)
		{
			mlc_registry_errand(cell, state == MLC_LOCK_HELD ? cell->ttl : 0, errand);
			if (state == MLC_LOCK_HELD && mlc_registry_is_lost(cell))
				errand->answer = 0;
			round->n++;
		}
	}
	LWLockRelease(mlc_lock_shared->lock);
}

/*
 * Enters the answer to an errand that was sent no earlier than "sent" into its
 * cell.  True: the lock is lost.  Under the lock.
 */
static bool
settle(Round *round, const MlcLockErrand *errand, TimestampTz sent)
{
	MlcLockCell *cell = errand->cell;
	TimestampTz deadline = pg_atomic_read_u64(&cell->deadline);
	TimestampTz renewed = TimestampTzPlusMilliseconds(sent, errand->ttl);
	uint32		held = MLC_LOCK_HELD;
	bool		all_answered = errand->answer >= 0 && !errand->lacks_copy && errand->missed == 0;

	if (!mlc_registry_matches(cell, errand))
		return false;
	if (errand->ttl > 0)
	{
		/* The session may be releasing it by now. */
		if (pg_atomic_read_u32(&cell->state) != MLC_LOCK_HELD)
			return false;
		cell->armings = round->armings;
		cell->missed = errand->missed;
	}
	if (!all_answered)
		round->next = Min(round->next, TimestampTzPlusMilliseconds(sent, RETRY));
	if (errand->ttl == 0)
	{
		if (all_answered || sent >= deadline)
			mlc_registry_vacate_locked(cell);
		else
			pg_atomic_write_u64(&cell->kept_until, 0);
	}
	else if (errand->answer == 0)
		return pg_atomic_compare_exchange_u32(&cell->state, &held, MLC_LOCK_LOST);
	else if (errand->answer > 0 && mlc_registry_note_copies(errand, sent) < renewed)
		round->next = Min(round->next, TimestampTzPlusMilliseconds(sent, RETRY));
	else if (errand->answer > 0)
	{
		/* If the session has set another ttl, Redis may have either. */
		pg_atomic_write_u64(&cell->deadline,
							cell->ttl == errand->ttl ? renewed : Min(renewed, deadline));
		round->next = Min(round->next, mlc_registry_renewal(cell));
	}
	return false;
}

static void
run_errands(Round *round)
{
	TimestampTz sent = GetCurrentTimestamp();
	int			losers[PIPELINE];

	StartTransactionCommand();
	MLC_FAULT("keeper-before-redis");
	if (!MLC_FAULT_SKIP("keeper-renews"))
		mlc_remote_run(round->errands, round->n);
	CommitTransactionCommand();

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	for (int i = 0; i < round->n; i++)
		losers[i] = settle(round, &round->errands[i], sent) ?
			round->errands[i].cell->pid : 0;
	LWLockRelease(mlc_lock_shared->lock);
	for (int i = 0; i < round->n; i++)
		if (losers[i] != 0)
			ereport(LOG,
					(errmsg("mlcache lock \"%s\" of process %d is lost",
							round->errands[i].name, losers[i])));
}

static void
look(Round *round)
{
	/* Whoever takes a lock while we look must wake us. */
	pg_atomic_write_u64(&me->next_look, PG_INT64_MAX);
	pg_memory_barrier();
	if (round->armings != pg_atomic_read_u32(&me->armings))
	{
		/* A server is back, so our failures to reach it count no more. */
		round->armings = pg_atomic_read_u32(&me->armings);
		mlc_link_invalidated();
	}
	round->at = 0;
	round->used = false;
	round->next = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), TICK);
	while (round->at < mlc_lock_shared->nused)
	{
		collect(round);
		if (round->n > 0)
			run_errands(round);
	}
	pg_atomic_write_u64(&me->next_look, round->next);
}

/* ---------- chores ---------- */

static bool reaping = false;	/* are orphans yet to be released? */

/*
 * An orphan is a lock that Redis still has of a session that holds it no more.
 *
 * A restart of PostgreSQL leaves such orphans, and so does a cell that was used
 * again before Redis could be told.  A session claims its cell before it asks
 * Redis, so a lock that is seen in Redis first and has no cell afterwards is
 * over.  That holds for this server's sessions only.  A copy of the server, or
 * the primary that it has replaced, may be alive and use the same namespace, so
 * the locks of other servers (lock/owner.c) are left to their ttl.
 */
static bool
is_orphan(const MlcLockErrand *errand)
{
	bool		orphan = mlc_owner_is_local(errand->owner);

	LWLockAcquire(mlc_lock_shared->lock, LW_SHARED);
	for (int i = 0; i < mlc_lock_shared->nused && orphan; i++)
		orphan = !mlc_registry_matches(&mlc_lock_shared->cells[i], errand);
	LWLockRelease(mlc_lock_shared->lock);
	return orphan;
}

/* Returns false if Redis did not answer.  Needs a transaction. */
static bool
release_orphans(void)
{
	List	   *found = NIL;
	MlcLockErrand *orphans;
	int			n = 0;
	ListCell   *lc;

	if (!mlc_remote_scan(&found))
		return false;
	orphans = palloc(sizeof(MlcLockErrand) * list_length(found));
	foreach(lc, found)
	{
		MlcLockErrand *errand = lfirst(lc);

		if (is_orphan(errand))
			orphans[n++] = *errand;
	}
	mlc_remote_run(orphans, n);
	for (int i = 0; i < n; i++)
		if (orphans[i].answer < 0)
			return false;
	return true;
}

static void
reap_orphans(void)
{
	static TimestampTz tried_at = 0;

	if (!reaping)
	{
		LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
		reaping = me->orphans;
		me->orphans = false;
		LWLockRelease(mlc_lock_shared->lock);
	}
	if (!reaping ||
		!TimestampDifferenceExceeds(tried_at, GetCurrentTimestamp(), TICK))
		return;
	StartTransactionCommand();
	reaping = !release_orphans();
	CommitTransactionCommand();
	tried_at = GetCurrentTimestamp();
}

/* Sees to it that programs find the lock functions.  False: there is no need. */
static bool
provide(void)
{
	static TimestampTz provided_at = 0;
	static bool needed = false;

	if (has_relay(MyDatabaseId))
		return false;
	if (!TimestampDifferenceExceeds(provided_at, GetCurrentTimestamp(), TICK))
		return needed;
	provided_at = GetCurrentTimestamp();
	StartTransactionCommand();
	needed = mlc_fence_was_used() && mlc_remote_provide();
	CommitTransactionCommand();

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	me->in_use = needed;
	/* If the extension is created anew, its sequence must learn of any use. */
	if (!needed)
		me->token_next = me->token_end;
	LWLockRelease(mlc_lock_shared->lock);
	return needed;
}

/* ---------- the worker ---------- */

/* Becomes the keeper, unless another has.  Returns its database, or else InvalidOid. */
static Oid
take_office(MlcKeeper *keeper)
{
	Oid			dbid;

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	dbid = keeper->pid == 0 ? keeper->dbid : InvalidOid;
	if (OidIsValid(dbid))
	{
		me = keeper;
		me->pid = MyProcPid;
		me->wanted = true;
	}
	LWLockRelease(mlc_lock_shared->lock);
	return dbid;
}

/* From now on the entry may be a successor's.  Under the lock. */
static void
resign(void)
{
	me->latch = NULL;
	me->pid = 0;
	me->wanted = false;
	me->orphans |= reaping;
	me = NULL;
}

static void
forget_me(int code, Datum arg)
{
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	if (me)
		resign();
	LWLockRelease(mlc_lock_shared->lock);
	mlc_segment_wake_launcher();
}

static void
release_at_shutdown(int code, Datum arg)
{
	mlc_shutdown_release(true);
}

/* Resigns, unless has_cells() says that there is work. */
static bool
leave(bool ended)
{
	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	if (!has_cells(MyDatabaseId, ended))
		resign();
	LWLockRelease(mlc_lock_shared->lock);
	return me == NULL;
}

void
mlc_keeper_main(Datum arg)
{
	TimestampTz busy_at = GetCurrentTimestamp();
	Round	   *round = palloc0(sizeof(Round));
	Oid			dbid = take_office(&mlc_lock_shared->keepers[DatumGetInt32(arg)]);

	if (!OidIsValid(dbid))
		return;
	on_shmem_exit(forget_me, (Datum) 0);
	mlc_process_connect(dbid);
	before_shmem_exit(release_at_shutdown, (Datum) 0);

	LWLockAcquire(mlc_lock_shared->lock, LW_EXCLUSIVE);
	me->latch = MyLatch;
	LWLockRelease(mlc_lock_shared->lock);

	for (;;)
	{
		bool		hurry = false;
		bool		useful;

		(void) mlc_process_reload();
		look(round);
		if (mlc_process_is_unwelcome(MyDatabaseId) && leave(false))
			return;
		reap_orphans();
		useful = provide() || reaping;
		useful |= mlc_forget_step(me, &hurry);
		if (round->used)
			busy_at = GetCurrentTimestamp();
		else if ((!useful || mlc_lock_shared->crowded) &&
				 TimestampDifferenceExceeds(busy_at, GetCurrentTimestamp(), IDLE_MAX) &&
				 leave(true))
			return;
		mlc_process_nap(hurry ? 1 :
						TimestampDifferenceMilliseconds(GetCurrentTimestamp(), round->next) + 1);
	}
}
