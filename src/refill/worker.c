/*-------------------------------------------------------------------------
 *
 * refill/worker.c
 *	  The refiller: the worker that loads missing replicated rows, and keys to refresh.
 *
 * The relay asks for it whenever it has armed a server or purged such a rule.  It makes
 * a job for each rule and armed server, and lets the jobs take turns, so that a large
 * or locked table holds up no other.  Between turns it loads the keys that the relay has
 * posted (refill/reload.c).  It exits when no job is left and no key has come for a while.
 *
 * What is missing is stored in Redis only.  After a crash the relay connects again and
 * asks again, so nothing here needs to survive one.
 *
 * Locks: MlcShared.lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/process.h"
#include "miscadmin.h"
#include "redis/server.h"
#include "refill/job.h"
#include "refill/reload.h"
#include "refill/worker.h"
#include "rule/disguise.h"
#include "rule/rule.h"
#include "shm/delivery.h"
#include "shm/segment.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define FIRST_PAUSE 10			/* ms, of a job that has to wait */
#define LONGEST_PAUSE 500
#define SERVER_WAIT 10000		/* ms that a job outlives its server's arming */
#define LINGER 3000				/* ms that it waits for more keys */
#define LINGER_PAUSE 50			/* ms between looks for jobs meanwhile */
#define RETRY 10000				/* ms after a failure, at least */
#define RETRY_FACTOR 20			/* or so many times what the attempt took */

typedef struct RefillTurn
{
	MlcRefill  *job;
	int32		rule;
	Oid			serverid;
	int64		busy;			/* us that it has worked */
	TimestampTz armed_at;		/* when its server was last seen armed */
	TimestampTz next_at;
	int			pause;			/* ms */
} RefillTurn;

static MlcRelayShared *my_relay = NULL;
static List *turns = NIL;
static uint64 seen = 0;			/* requests for jobs that it has heard */
static TimestampTz retry_at = 0;	/* 0: nothing has failed */

/* ---- in the launcher ---- */

MlcWant
mlc_refiller_wanted(MlcDemand *demand)
{
	MlcRelayShared *relay = &mlc_shared->relays[demand->number];
	TimestampTz now = GetCurrentTimestamp();
	bool		due;

	if (demand->runs)
		return MLC_WANT_NONE;
	LWLockAcquire(mlc_shared->lock, LW_SHARED);

	/* unchanged if the last one died */
	demand->work = relay->refills_seen + pg_atomic_read_u64(&mlc_reloads_of(relay)->posts);
	due = relay->refills_seen != pg_atomic_read_u64(&relay->refills_asked) ||
		(relay->refill_again_at != 0 && now >= relay->refill_again_at);
	due = relay->ready && ((due && !MLC_FAULT_SKIP("refill")) || mlc_reloads_are_posted(relay));
	LWLockRelease(mlc_shared->lock);
	return due ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

/* ---- jobs ---- */

static void
add_job(int32 rule, Oid serverid)
{
	MemoryContext old;
	RefillTurn *added;

	foreach_ptr(RefillTurn, turn, turns)
	{
		if (turn->rule == rule && turn->serverid == serverid)
			return;
	}
	old = MemoryContextSwitchTo(TopMemoryContext);
	added = palloc0(sizeof(RefillTurn));
	turns = lappend(turns, added);
	MemoryContextSwitchTo(old);
	added->job = mlc_refill_create(rule, serverid);
	added->rule = rule;
	added->serverid = serverid;
	added->armed_at = GetCurrentTimestamp();
}

/* Most of them find at their first step that nothing is missing. */
static void
add_jobs(void)
{
	MemoryContext context = CurrentMemoryContext;
	List	   *rules;
	ListCell   *lc;

	StartTransactionCommand();
	rules = mlc_rule_all();
	foreach(lc, mlc_server_all())
	{
		Oid			serverid = lfirst_oid(lc);
		ForeignServer *server = GetForeignServerExtended(serverid, FSV_MISSING_OK);

		if (server == NULL || !mlc_delivery_is_armed(serverid))
			continue;
		foreach_ptr(MlcRule, rule, rules)
		{
			if (rule->action == MLC_OP_REPLICATE &&
				mlc_rule_names(rule->servers, rule->nservers, server->servername))
				add_job(rule->id, serverid);
		}
	}
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
}

/* Lets a job take a step if it is due.  False: it is over. */
static bool
take_turn(RefillTurn *turn, uint64 asked)
{
	TimestampTz now = GetCurrentTimestamp();
	MlcRefillStep step = MLC_REFILL_WAIT;
	long		took;

	if (now < turn->next_at && !TimestampDifferenceExceeds(now, turn->next_at, RETRY * RETRY_FACTOR))
		return true;

	/* The relay asks again when it has armed the server. */
	if (mlc_delivery_is_armed(turn->serverid))
	{
		turn->armed_at = now;
		step = mlc_refill_step(turn->job, asked);
	}
	else if (TimestampDifferenceExceeds(turn->armed_at, now, SERVER_WAIT))
		return false;
	took = TimestampDifferenceMilliseconds(now, GetCurrentTimestamp());
	now = GetCurrentTimestamp();
	if (step == MLC_REFILL_MORE)
		pg_atomic_fetch_add_u64(&my_relay->refill_rounds, 1);
	if (step == MLC_REFILL_FAILED)
		retry_at = Max(retry_at, now + Max(RETRY * INT64CONST(1000), RETRY_FACTOR * turn->busy));
	turn->pause = step == MLC_REFILL_WAIT ? Min(Max(2 * turn->pause, FIRST_PAUSE), LONGEST_PAUSE) : 0;
	turn->busy += step == MLC_REFILL_WAIT ? 0 : took * INT64CONST(1000);

	/* A slow job leaves the others as much time as it takes. */
	turn->next_at = TimestampTzPlusMilliseconds(now, list_length(turns) > 1 ? Max(turn->pause, took) : turn->pause);
	return step == MLC_REFILL_MORE || step == MLC_REFILL_WAIT;
}

/* Gives each job its turn.  Returns the ms until the next one is due. */
static long
take_turns(uint64 asked)
{
	long		timeout = LONGEST_PAUSE;
	ListCell   *lc;

	foreach(lc, turns)
	{
		RefillTurn *turn = lfirst(lc);

		if (take_turn(turn, asked))
			timeout = Min(timeout, TimestampDifferenceMilliseconds(GetCurrentTimestamp(), turn->next_at));
		else
		{
			mlc_refill_destroy(turn->job);
			pfree(turn);
			turns = foreach_delete_current(turns, lc);
		}
		MemoryContextReset(CurrentMemoryContext);
	}
	return turns == NIL ? 0 : timeout;
}

/* Makes the jobs that are asked for, and runs them.  Returns ms as take_turns() does. */
static long
refill(void)
{
	uint64		asked = pg_atomic_read_u64(&my_relay->refills_asked);
	long		timeout;

	if ((asked != seen || (retry_at != 0 && GetCurrentTimestamp() >= retry_at)) && !MLC_FAULT_SKIP("refill"))
	{
		seen = asked;
		retry_at = 0;
		add_jobs();
	}
	else if (turns == NIL)
		return 0;
	timeout = take_turns(asked);
	if (turns != NIL)
		return timeout;
	if (retry_at == 0)
		mlc_refill_forget_failures();
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	my_relay->refills_seen = seen;
	my_relay->refill_again_at = retry_at;
	LWLockRelease(mlc_shared->lock);
	return 0;
}

/* ---- the process ---- */

static void
forget_me(int code, Datum arg)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	my_relay->refiller_pid = 0;
	mlc_reloads_of(my_relay)->refiller = NULL;
	LWLockRelease(mlc_shared->lock);
}

/* False: another one runs. */
static bool
announce_me(void)
{
	bool		alone;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	alone = my_relay->refiller_pid == 0;
	if (alone)
	{
		my_relay->refiller_pid = MyProcPid;
		mlc_reloads_of(my_relay)->refiller = MyLatch;
		seen = my_relay->refills_seen;
		retry_at = my_relay->refill_again_at;
	}
	LWLockRelease(mlc_shared->lock);
	if (alone)
		on_shmem_exit(forget_me, (Datum) 0);
	return alone;
}

void
mlc_refiller_main(Datum arg)
{
	int64		stay_until = 0;

	my_relay = &mlc_shared->relays[DatumGetInt32(arg)];
	mlc_process_connect(my_relay->dbid);
	if (!announce_me())
		return;
	ProcessConfigFile(PGC_SIGHUP);
	mlc_disguise_pin_formats_for_process();
	for (;;)
	{
		long		timeout;

		(void) mlc_process_next_turn();
		if (mlc_reloads_are_posted(my_relay))
		{
			mlc_reload_run(mlc_reloads_of(my_relay));
			mlc_reloads_return(my_relay);
			stay_until = mlc_clock_ms() + LINGER;
		}
		timeout = refill();
		if (turns == NIL && mlc_clock_ms() >= stay_until)
			return;

		/* A wait for Redis or a lock may have reset the latch. */
		mlc_process_nap(mlc_reloads_are_posted(my_relay) ? 0 : turns == NIL ? LINGER_PAUSE : timeout);
	}
}
