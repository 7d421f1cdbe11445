/*-------------------------------------------------------------------------
 *
 * writeback/flusher/flusher.c
 *	  The worker that applies the batches of all writers of a database.
 *
 * It runs only where tables have merge rules.  It is not part of the relay, since it
 * runs the triggers of users, and it goes on while Redis or the relay is away.
 *
 * Beside outdated SQL objects it waits for their update, and touches neither the tables nor
 * Redis.  All changes stay where they are.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/atomic.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/process.h"
#include "base/subxact.h"
#include "writeback/buffer/writer.h"
#include "writeback/flusher/flusher.h"
#include "writeback/flusher/pass.h"
#include "writeback/flusher/revisit.h"
#include "writeback/flusher/upkeep.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/owner.h"
#include "writeback/merge/parked.h"
#include "writeback/merge/table.h"
#include "writeback/merge/transaction.h"
#include "writeback/merge/trigger.h"
#include "writeback/merge/writer.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "rule/disguise.h"
#include "rule/objects.h"
#include "rule/spi.h"
#include "shm/trouble.h"
#include "writeback/site/seal.h"
#include "writeback/site/state.h"
#include "writeback/site/turn.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "storage/procarray.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define TICK 100				/* ms of sleep at most */
#define UPKEEP 1000				/* ms between two rounds of upkeep at least */
#define UPKEEP_SHARE 10			/* it takes one part in so many of the time */

/* The writers other than the queue. */
static const MlcWriter *const writers[] = {
	&mlc_buffer_writer,
	&mlc_site_writer,
	NULL
};

typedef struct WriterState
{
	const MlcWriter *writer;
	MlcTurn		turn;
	MlcStamp	tried;			/* as in MlcFlushShared */
	MlcStamp	served;
} WriterState;

static MlcFlushShared *shared;
static WriterState states[lengthof(writers)];
static MlcPass pass;
static int64 taken = 0;			/* from the queue since the last upkeep */

/* ---- starting and stopping ---- */

/* A flusher that hangs in a trigger, or keeps dying, cannot say so itself. */
static void
check_progress(MlcFlushShared *its, int number, bool wanted, TimestampTz now)
{
	static uint64 rounds[MLC_MAX_RELAYS];
	static TimestampTz moved_at[MLC_MAX_RELAYS];
	uint64		before = rounds[number];

	rounds[number] = pg_atomic_read_u64(&its->rounds);
	if (!wanted || rounds[number] != before || moved_at[number] == 0 || mlc_alert_lag == 0)
	{
		moved_at[number] = now;
		mlc_trouble_clear(its->dbid, MLC_FINDING_FLUSHER_STALLED, NULL);
	}
	else if (TimestampDifferenceExceeds(moved_at[number], now, Max(mlc_alert_lag, MLC_FLUSHER_RESTART)))
		(void) mlc_trouble_report(its->dbid, MLC_FINDING_FLUSHER_STALLED, "mlcache flusher",
								  "The worker that writes queued changes to their tables has made no progress for longer than mlcache.alert_lag.",
								  "SELECT pid, xact_start, wait_event FROM pg_stat_activity WHERE backend_type = 'mlcache flusher';");
}

MlcWant
mlc_flusher_wanted(MlcDemand *demand)
{
	MlcFlushShared *its = mlc_flush_of(&mlc_shared->relays[demand->number]);
	bool		wanted = pg_atomic_read_u64(&its->wanted) > pg_atomic_read_u64(&its->retired);

	mlc_owner_share_defaults();
	check_progress(its, demand->number, wanted, GetCurrentTimestamp());
	return wanted ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

static void
find_work(void *arg)
{
	bool	   *found = arg;
	const char *sql = "SELECT WHERE EXISTS (TABLE mlcache.merge_column) OR EXISTS (TABLE mlcache.merge_queue)"
	" OR EXISTS (TABLE mlcache.merge_rejected)"
	" OR EXISTS (SELECT FROM mlcache.merge_conflict JOIN pg_class c ON c.oid = relation)";

	/* Whoever is writing merge rules has asked for us before committing. */
	*found = mlc_merge_tables() != NIL ||
		!ConditionalLockRelationOid(mlc_merge_relid("merge_column"), ShareLock) ||
		mlc_spi_run(sql) != NIL;
	for (int i = 0; writers[i] && !*found; i++)
		*found = writers[i]->has_work && writers[i]->has_work();
}

void
mlc_flusher_resume(void)
{
	bool		found = false;

	/* Nobody else would ask for a flusher after the update. */
	if (mlc_objects_are_outdated())
		found = mlc_merge_trigger_tables() != NIL || mlc_site_exists();
	else
		find_work(&found);
	if (found)
		mlc_flush_want();
}

static void
leave(int code, Datum arg)
{
	pg_atomic_write_u32(&shared->pid, 0);
}

/* ---- the loop ---- */

static bool
is_asked(void)
{
	return pg_atomic_read_u64(&shared->asked) > pg_atomic_read_u64(&shared->tried);
}

static void
take_turn(void *arg)
{
	WriterState *state = arg;

	state->turn = state->writer->turn(is_asked());
}

static void
watch(void *arg)
{
	((WriterState *) arg)->writer->watch();
}

/* All that any writer had before this stamp has had its first try. */
static MlcStamp
tried_up_to(void)
{
	MlcStamp	tried = pass.reached;

	for (int i = 0; writers[i]; i++)
		tried = Min(tried, states[i].tried);
	return tried;
}

static bool
has_more(const WriterState *state)
{
	return state->turn == MLC_TURN_MORE || state->turn == MLC_TURN_BUSY;
}

/* Gives a turn to all writers, or to those that have more.  True: some still do. */
static bool
go_round(bool all)
{
	bool		more = false;

	for (int i = 0; writers[i]; i++)
	{
		WriterState *state = &states[i];
		MlcStamp	began = mlc_flush_stamp();

		state->writer = writers[i];
		SetCurrentStatementStartTimestamp();
		if (!all && !has_more(state))
		{
			ErrorData  *error = writers[i]->watch ? mlc_subxact_try_outside(watch, state) : NULL;

			if (error)
				mlc_pass_report(writers[i]->name, error);
			continue;
		}
		state->turn = MLC_TURN_STUCK;
		mlc_pass_report(writers[i]->name, mlc_subxact_try_outside(take_turn, state));
		more |= has_more(state);
		if (state->turn != MLC_TURN_MORE && state->turn != MLC_TURN_LATER)
			state->tried = began;
		if (state->turn == MLC_TURN_DONE || state->turn == MLC_TURN_BUSY)
			state->served = began;
	}
	if (all || pass.more)
	{
		pass = mlc_pass_run();
		taken += pass.taken;
		taken += mlc_revisit_refused(tried_up_to());
	}
	return more || pass.more;
}

/* A new flusher must not take back what the last one has told. */
static void
tell_progress(void)
{
	MlcStamp	undecided = mlc_parked_undecided();
	MlcStamp	tried = Min(tried_up_to(), undecided);
	MlcStamp	served = tried;

	for (int i = 0; writers[i]; i++)
		served = Min(served, states[i].served);
	mlc_atomic_raise(&shared->served, served);
	mlc_atomic_raise(&shared->tried, tried);
	ConditionVariableBroadcast(&shared->progress);
}

static void
find_horizon(void *arg)
{
	MlcStamp	least = pass.horizon;

	for (int i = 0; writers[i]; i++)
	{
		MlcStamp	horizon = writers[i]->horizon ? writers[i]->horizon() : least;

		least = Min(least, horizon);
	}
	*(MlcStamp *) arg = least;
}

static bool
is_wanted_by_open_transaction(void)
{
	TransactionId xid = pg_atomic_read_u32(&shared->wanted_by);
	bool		open;

	if (!TransactionIdIsValid(xid))
		return false;
	open = TransactionIdIsInProgress(xid);
	if (!open)
		(void) pg_atomic_compare_exchange_u32(&shared->wanted_by, &xid, InvalidTransactionId);
	return open;
}

/* Ends the process if there is nothing left to look after. */
static void
keep_up(void)
{
	MlcStamp	began = mlc_flush_stamp();
	MlcStamp	horizon = 0;
	bool		awaited = is_wanted_by_open_transaction();
	bool		needed = false;
	ErrorData  *error = mlc_transaction_try(find_work, &needed);

	/* A commit is visible before our caches hear of the tables that it made. */
	if (error == NULL && !needed && !awaited)
	{
		InvalidateSystemCaches();
		error = mlc_transaction_try(find_work, &needed);
	}
	if (error == NULL && !needed && !awaited)
	{
		mlc_merge_upkeep(began, taken);
		mlc_merge_upkeep_end();
		pg_atomic_write_u64(&shared->retired, began);
		tell_progress();
		proc_exit(0);
	}
	mlc_pass_report("writers", error ? error : mlc_transaction_try(find_horizon, &horizon));
	mlc_merge_upkeep(horizon, taken + mlc_seal_taken);
	taken = mlc_seal_taken = 0;
}

/* Does what is due, and returns the ms to sleep. */
static long
work(void)
{
	static int64 round_at = PG_INT32_MIN;
	static int64 upkeep_at = 0;
	static int64 upkeep_took = 0;
	bool		asked = is_asked();
	bool		held = MLC_FAULT_SKIP("flusher-turn");
	bool		due = asked || (!held && mlc_clock_ms() >= round_at + mlc_flush_interval);
	bool		more;
	int64		now;

	if (due)
		round_at = mlc_clock_ms();
	more = go_round(due);
	mlc_pass_show();
	now = mlc_clock_ms();
	if (now >= upkeep_at + Max(UPKEEP, upkeep_took * UPKEEP_SHARE))
	{
		upkeep_at = now;
		keep_up();
		upkeep_took = mlc_clock_ms() - now;
	}
	tell_progress();
	if (due)
		taken += mlc_revisit_busy(more || is_asked());

	/* Autovacuum knows only from this that the tables have changed. */
	(void) pgstat_report_stat(false);
	if (more || is_asked())
		return 0;
	now = mlc_clock_ms();
	return held ? TICK : Max(0, Min(TICK, round_at + mlc_flush_interval - now));
}

static bool
awaits_update(void)
{
	MemoryContext context = CurrentMemoryContext;
	bool		outdated;

	mlc_transaction_begin();
	outdated = mlc_objects_are_outdated();
	PopActiveSnapshot();
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	return outdated;
}

void
mlc_flusher_main(Datum arg)
{
	uint32		nobody = 0;
	bool		waits = true;

	mlc_process_connect(mlc_shared->relays[DatumGetInt32(arg)].dbid);
	mlc_disguise_pin_formats_for_process();
	SetConfigOption("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION);
	SetConfigOption("jit", "off", PGC_USERSET, PGC_S_SESSION);
	shared = mlc_flush_here();
	if (!pg_atomic_compare_exchange_u32(&shared->pid, &nobody, MyProcPid))
		return;
	on_shmem_exit(leave, (Datum) 0);
	shared->latch = MyLatch;

	/* A prepared transaction from before a restart may have deleted rows. */
	mlc_atomic_raise(&shared->deleter, U64FromFullTransactionId(ReadNextFullTransactionId()));
	for (;;)
	{
		(void) mlc_process_next_turn();
		waits = waits && awaits_update();
		mlc_process_nap(waits ? TICK : work());
		pg_atomic_fetch_add_u64(&shared->rounds, 1);
	}
}
