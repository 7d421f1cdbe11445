/*-------------------------------------------------------------------------
 *
 * launch/supervisor.c
 *	  Starts, watches and restarts the launcher's workers.
 *
 * Each kind of worker is a row of "kinds".  Its own room says only when one is
 * wanted, and what it does.  When a worker finds no free process, one of a lower
 * priority is ended to make room, and none of a lower priority is started.
 *
 * Nobody announces that a process or a slot has become free, or that a command waits
 * for the workers to leave a database, so there are at least two rounds a second.
 *
 * Locks: MlcShared.lock, briefly.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "audit/worker.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "ddl/capacity.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/tenure.h"
#include "writeback/flusher/flusher.h"
#include "launch/disarmer.h"
#include "launch/farewell.h"
#include "launch/scout.h"
#include "launch/supervisor.h"
#include "launch/tracker.h"
#include "launch/uninstall.h"
#include "lock/keeper.h"
#include "writeback/merge/flush.h"
#include "near/granter.h"
#include "near/holds.h"
#include "shm/trouble.h"
#include "refill/worker.h"
#include "delivery/remote/upstream.h"
#include "storage/procarray.h"

#define TICK 500				/* ms between two rounds, at most */
#define DRAIN 1500				/* ms that a relay has to deliver before it
								 * leaves */
#define FAILING 3200			/* ms of backoff, which take six deaths in a
								 * row */
#define NEVER (-1)
#define MAX_ENTRIES Max(Max(MLC_MAX_RELAYS, MLC_MAX_UPSTREAMS), Max(MLC_MAX_KEEPERS, MLC_MAX_DIRECTORIES))

/* There is one worker for each of these.  Its argument is the number of the entry. */
typedef enum WorkerScope
{
	PER_DATABASE,				/* MlcShared.relays */
	PER_KEEPER,					/* MlcLockShared.keepers */
	PER_DIRECTORY,				/* the servers with near caches */
	PER_UPSTREAM,				/* the primaries of foreign tables */
	PER_INSTANCE				/* one in all; its argument is its database */
} WorkerScope;

typedef enum WorkerPriority
{
	PRIORITY_HIGH,
	PRIORITY_MEDIUM,
	PRIORITY_LOW
} WorkerPriority;

/* All times are in ms. */
typedef struct WorkerKind
{
	const char *type;			/* backend_type */
	const char *function;
	bool		(*start) (int number);	/* instead, if sessions start it too */
	WorkerScope scope;
	WorkerPriority priority;
	MlcWant		(*wanted) (MlcDemand *demand);
	pid_t		(*pid) (MlcRelayShared *relay); /* if it outlives a launcher */
	int			delay;			/* from one start to the next */
	int			backoff;		/* if set, the delay counts from the exit, and
								 * doubles up to this */
	int			preempt_after;	/* a restart ends no other worker until it is
								 * so late; or NEVER */

	/* What health() says while no process is free for it. */
	MlcFindingKind finding;
	const char *subject;		/* NULL: the type */
	const char *effect;			/* NULL: it has no finding */
	int			report_after;
} WorkerKind;

/* What the launcher knows of one worker. */
typedef struct Child
{
	MlcDemand	demand;
	BackgroundWorkerHandle *handle;
	uint64		work;			/* demand.work at the last start */
	int64		started_at;
	int64		retry_at;
	int			backoff;
	int64		lacking_since;	/* a worker process; 0: it is not */
	bool		reported;		/* that lack */
} Child;

typedef struct SupervisedDatabase
{
	Oid			dbid;
	int64		unwelcome_since;	/* 0: workers are welcome */
	bool		lacks_slot;
} SupervisedDatabase;

static MlcWant relay_wanted(MlcDemand *demand);
static MlcWant disarmer_wanted(MlcDemand *demand);
static MlcWant reader_wanted(MlcDemand *demand);
static bool stop(int k, int number);
static pid_t relay_pid(MlcRelayShared *relay);
static pid_t flusher_pid(MlcRelayShared *relay);
static pid_t refiller_pid(MlcRelayShared *relay);

/* Their rows. */
#define RELAY 0
#define READER 1

/* They are started from the top, and give way from the bottom. */
static const WorkerKind kinds[] = {
	{
		.type = "mlcache relay",.function = "mlc_relay_main",.scope = PER_DATABASE,.priority = PRIORITY_HIGH,
		.wanted = relay_wanted,.pid = relay_pid,.delay = 100,.backoff = 10000,
		.finding = MLC_FINDING_NO_WORKER_FOR_RELAY,.effect = "No changes reach the caches.",.report_after = 2500
	},
	{
		.type = "mlcache reader",.function = "mlc_reader_main",.scope = PER_UPSTREAM,.priority = PRIORITY_HIGH,
		.wanted = reader_wanted,.delay = 1000,
		.finding = MLC_FINDING_NO_WORKER_FOR_READER,.effect = "Changes of foreign tables delete no keys."
	},
	{
		.type = "mlcache flusher",.function = "mlc_flusher_main",.scope = PER_DATABASE,.priority = PRIORITY_HIGH,
		.wanted = mlc_flusher_wanted,.pid = flusher_pid,.delay = MLC_FLUSHER_RESTART,
		.finding = MLC_FINDING_NO_WORKER_FOR_FLUSHER,.effect = "Write-back changes do not reach their tables."
	},
	{
		.type = MLC_KEEPER_TYPE,.start = mlc_keeper_revive,.scope = PER_KEEPER,.priority = PRIORITY_HIGH,
		.wanted = mlc_keeper_wanted,.delay = 2000,.preempt_after = NEVER
	},
	{
		.type = "mlcache farewell",.function = "mlc_farewell_main",.scope = PER_INSTANCE,.priority = PRIORITY_HIGH,
		.wanted = mlc_farewell_wanted,.delay = 2000,.preempt_after = 30000,
		.finding = MLC_FINDING_OLD_REDIS_NOT_CLEARED,.subject = "max_worker_processes",.effect = "mlcache's entries are not removed from a Redis that it no longer uses."
	},
	{
		.type = "mlcache scout",.function = "mlc_scout_main",.scope = PER_INSTANCE,.priority = PRIORITY_HIGH,
		.wanted = mlc_scout_wanted
	},
	{
		.type = "mlcache granter",.function = "mlc_granter_main",.scope = PER_DIRECTORY,.priority = PRIORITY_HIGH,
		.wanted = mlc_granter_wanted,.delay = 1000,
		.finding = MLC_FINDING_NO_HOLDS,.effect = "Near caches cannot keep keys of strong rules, and read them from Redis."
	},
	{
		.type = "mlcache disarmer",.function = "mlc_disarmer_main",.scope = PER_DATABASE,.priority = PRIORITY_MEDIUM,
		.wanted = disarmer_wanted,.delay = 2000,
		.finding = MLC_FINDING_REDIS_WITHOUT_RELAY,.subject = "max_worker_processes",
		.effect = "mlcache cannot stop the Redis servers from serving hits, which may be stale."
	},
	{
		.type = "mlcache refiller",.function = "mlc_refiller_main",.scope = PER_DATABASE,.priority = PRIORITY_MEDIUM,
		.wanted = mlc_refiller_wanted,.pid = refiller_pid,.delay = 1000,
		.finding = MLC_FINDING_NO_WORKER_FOR_REFILLER,.effect = "The actions \"replicate\" and \"refresh\" do not load missing rows."
	},
	{
		.type = "mlcache tracker",.function = "mlc_tracker_main",.scope = PER_DATABASE,.priority = PRIORITY_MEDIUM,
		.wanted = mlc_tracker_wanted,.delay = 1000,
		.finding = MLC_FINDING_NO_WORKER_FOR_TRACKER,.effect = "Subscribed tables are not checked for missed changes, and reads with min_version or max_age can fail for all tables."
	},
	{
		.type = "mlcache monitor",.function = "mlc_monitor_main",.scope = PER_DATABASE,.priority = PRIORITY_LOW,
		.wanted = mlc_monitor_wanted,.delay = 10000,
		.finding = MLC_FINDING_TOO_FEW_WORKERS,.effect = "That database raises no alerts.",.report_after = 3000
	},
	{
		.type = "mlcache auditor",.function = "mlc_auditor_main",.scope = PER_DATABASE,.priority = PRIORITY_LOW,
		.wanted = mlc_auditor_wanted,.delay = 10000,
		.finding = MLC_FINDING_TOO_FEW_WORKERS,.effect = "That database has no background audit.",.report_after = 3000
	}
};

#define NKINDS ((int) lengthof(kinds))

static Child children[NKINDS][MAX_ENTRIES];
static SupervisedDatabase databases[MLC_MAX_RELAYS];

/* Of this round. */
static WorkerPriority shortage; /* lower priorities than this must give way */
static long timeout;

/* ---- what the rows refer to ---- */

static pid_t
relay_pid(MlcRelayShared *relay)
{
	return relay->pid;
}

static pid_t
flusher_pid(MlcRelayShared *relay)
{
	return (pid_t) pg_atomic_read_u32(&mlc_flush_of(relay)->pid);
}

static pid_t
refiller_pid(MlcRelayShared *relay)
{
	return relay->refiller_pid;
}

/* Keeps health() up to date about the relay's slot, and logs when it begins to lack. */
static void
report_slot(SupervisedDatabase *database, bool lacks)
{
	const WorkerKind *kind = &kinds[RELAY];

	if (lacks)
		(void) mlc_trouble_report(database->dbid, MLC_FINDING_NO_SLOT_FOR_RELAY, kind->type,
								  psprintf("All replication slots are in use. %s", kind->effect), mlc_capacity_more_slots());
	else
		mlc_trouble_clear(database->dbid, MLC_FINDING_NO_SLOT_FOR_RELAY, kind->type);
	if (lacks && !database->lacks_slot)
		ereport(WARNING,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("no free replication slot for the %s of database %u", kind->type, database->dbid),
				 errdetail("%s", kind->effect),
				 errhint("%s", mlc_capacity_more_slots())));
	database->lacks_slot = lacks;
}

/* attach() asks for a relay by raising "wanted", and so does the scout. */
static MlcWant
relay_wanted(MlcDemand *demand)
{
	MlcRelayShared *relay = &mlc_shared->relays[demand->number];
	SupervisedDatabase *database = &databases[demand->number];
	Child	   *child = &children[RELAY][demand->number];
	bool		wanted = false;

	if (!demand->runs)
	{
		bool		retired;

		mlc_uninstall_finish(relay);
		LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
		wanted = relay->wanted;
		retired = relay->retired;
		relay->retired = false;
		LWLockRelease(mlc_shared->lock);
		if (wanted)
			mlc_slot_give_up(relay->dbid);
		wanted &= mlc_relay_enabled;

		/* One that left of its own accord has not failed. */
		if (retired || !wanted)
			child->retry_at = child->backoff = 0;
	}
	report_slot(database, wanted && !mlc_capacity_has_slot(relay->dbid));
	return wanted && !database->lacks_slot ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

static MlcWant
disarmer_wanted(MlcDemand *demand)
{
	return mlc_disarmer_wanted(demand, children[RELAY][demand->number].backoff >= FAILING);
}

/* A reader may be waiting for its primary, so it cannot be left to end by itself. */
static MlcWant
reader_wanted(MlcDemand *demand)
{
	MlcWant		want = mlc_upstream_wanted(demand);

	if (want == MLC_WANT_NONE)
		(void) stop(READER, demand->number);
	else if (mlc_process_is_unwelcome(demand->dbid))
		return MLC_WANT_NONE;
	return want;
}

/* ---- one worker ---- */

/* That of a worker which an earlier launcher may have started; 0: none runs. */
static pid_t
announced_pid(int k, int number)
{
	return kinds[k].pid && OidIsValid(databases[number].dbid) ? kinds[k].pid(&mlc_shared->relays[number]) : 0;
}

static bool
runs(int k, int number)
{
	return children[k][number].handle != NULL || announced_pid(k, number) != 0;
}

/* Ends it, without waiting.  False: none runs. */
static bool
stop(int k, int number)
{
	Child	   *child = &children[k][number];
	pid_t		pid = announced_pid(k, number);

	if (child->handle)
		TerminateBackgroundWorker(child->handle);
	else if (pid != 0)
		(void) kill(pid, SIGTERM);
	else
		return false;
	child->retry_at = 0;		/* it has not failed */
	return true;
}

/* False: no process is free for it. */
static bool
start(const WorkerKind *kind, Child *child, int64 now)
{
	MlcDemand  *demand = &child->demand;
	Datum		arg = kind->scope == PER_INSTANCE ? ObjectIdGetDatum(demand->dbid) : Int32GetDatum(demand->number);

	if (kind->priority > shortage ||
		!(kind->start ? kind->start(demand->number) :
		  mlc_process_start(kind->type, kind->function, demand->dbid, arg, &child->handle)))
		return false;
	child->work = demand->work;
	child->started_at = now;
	child->retry_at = now + kind->delay;
	return true;
}

/* Decides when the next may start, after one has ended. */
static void
back_off(const WorkerKind *kind, Child *child, bool sent_away, int64 now)
{
	/* One that ran for a while failed for a new reason. */
	if (now - child->started_at >= kind->backoff)
		child->backoff = 0;
	child->backoff = sent_away ? 0 : Min(Max(2 * child->backoff, kind->delay), kind->backoff);
	child->retry_at = now + child->backoff;
	if (child->backoff > 0 && MLC_FAULT_SKIP("launcher-backoff-clock"))
		child->retry_at = PG_INT64_MAX / 2;
}

/* Keeps health() up to date about the lack of a process, and logs its beginning. */
static void
report(const WorkerKind *kind, Child *child, bool lacks, int64 now)
{
	const char *subject = kind->subject ? kind->subject : kind->type;
	Oid			dbid = child->demand.dbid;
	bool		reported = child->reported;

	if (!lacks || child->lacking_since == 0)
		child->lacking_since = lacks ? now : 0;
	child->reported = lacks && now - child->lacking_since >= kind->report_after;
	if (child->reported)
	{
		char	   *advice = mlc_capacity_more_workers();

		(void) mlc_trouble_report(dbid, kind->finding, subject, psprintf(MLC_NO_WORKER "%s", kind->effect), advice);
		if (!reported)
			mlc_process_report_lack(WARNING, kind->type, dbid, kind->effect, advice);
	}
	/* One that never expires may be left from an earlier launcher. */
	else if (reported || mlc_findings[kind->finding].lifetime == 0)
		mlc_trouble_clear(dbid, kind->finding, subject);
}

static void
supervise(int k, int number)
{
	const WorkerKind *kind = &kinds[k];
	Child	   *child = &children[k][number];
	MlcDemand  *demand = &child->demand;
	bool		welcome = kind->scope != PER_DATABASE || databases[number].unwelcome_since == 0;
	int64		now = mlc_clock_ms();
	bool		lacks = false;
	MlcWant		want;
	bool		repeated;

	demand->number = number;
	demand->ended = child->handle != NULL && !mlc_process_runs(&child->handle);
	demand->runs = runs(k, number);
	if (demand->ended && kind->backoff > 0)
		back_off(kind, child, !welcome || child->retry_at == 0, now);

	want = welcome ? kind->wanted(demand) : MLC_WANT_NONE;
	repeated = want == MLC_WANT_AFTER_DELAY && demand->work == child->work;
	if (want != MLC_WANT_NONE && !demand->runs)
	{
		if (repeated && now < child->retry_at)
			timeout = Min(timeout, child->retry_at - now + 1);
		else if (!OidIsValid(demand->dbid) || mlc_process_database_exists(demand->dbid))
			lacks = !start(kind, child, now);
	}
	if (lacks && (!repeated || (kind->preempt_after != NEVER && now >= child->retry_at + kind->preempt_after)))
		shortage = Min(shortage, kind->priority);
	if (kind->effect)
		report(kind, child, lacks, now);
}

/* ---- all workers ---- */

/* Ends the workers of a database, when it is time, if a command needs it to itself. */
static void
watch_database(int number)
{
	SupervisedDatabase *database = &databases[number];
	MlcRelayShared *relay = &mlc_shared->relays[number];
	int64		now = mlc_clock_ms();
	bool		drained = pg_atomic_read_u64(&relay->applied_lsn) >= pg_atomic_read_u64(&relay->want_lsn);

	if (!mlc_process_is_unwelcome(database->dbid))
	{
		database->unwelcome_since = 0;
		relay->dropping = false;
		return;
	}
	if (database->unwelcome_since == 0)
		database->unwelcome_since = now;

	/*
	 * A command without the rights fails within moments, and one that finds
	 * sessions other than its own fails whatever we do.
	 */
	if (!relay->dropping &&
		(now - database->unwelcome_since < (drained ? TICK / 2 : DRAIN) || CountDBConnections(database->dbid) > 1))
		return;
	for (int k = NKINDS - 1; k >= 0; k--)
		if (kinds[k].scope == PER_DATABASE)
			(void) stop(k, number);
	for (int i = 0; i < MLC_MAX_UPSTREAMS; i++)
		if (children[READER][i].demand.dbid == database->dbid)
			(void) stop(READER, i);
}

/* Begins anew if the entry has gone to another database. */
static void
assign_database(int number, Oid dbid)
{
	if (databases[number].dbid == dbid)
		return;
	databases[number] = (SupervisedDatabase)
	{
		.dbid = dbid
	};
	for (int k = 0; k < NKINDS; k++)
		if (kinds[k].scope == PER_DATABASE)
			children[k][number] = (Child)
		{
			.demand.dbid = dbid
		};
}

static bool
has_entry(WorkerScope scope, uint32 number)
{
	if (scope == PER_DATABASE)
		return number < MLC_MAX_RELAYS && OidIsValid(databases[number].dbid);
	if (scope == PER_UPSTREAM)
		return number < MLC_MAX_UPSTREAMS;
	if (scope == PER_KEEPER)
		return number < pg_atomic_read_u32(&mlc_lock_shared->nkeepers);
	return number < (scope == PER_DIRECTORY ? pg_atomic_read_u32(&mlc_holds->ndirectories) : 1);
}

/* Ends one worker that must give way; the same one until it is gone.  False: there is none. */
static bool
make_room(void)
{
	for (int k = NKINDS - 1; k >= 0 && kinds[k].priority > shortage; k--)
		for (int i = MAX_ENTRIES - 1; i >= 0; i--)
			if (stop(k, i))
				return true;
	return false;
}

/* Is a process about to become free?  Those of the whole instance do one short job. */
static bool
any_passing(void)
{
	for (int k = 0; k < NKINDS; k++)
		if (kinds[k].scope == PER_INSTANCE && runs(k, 0))
			return true;
	return false;
}

/* Tells sessions how the workers of a database are. */
static void
publish(int number, bool room_soon)
{
	MlcRelayShared *relay = &mlc_shared->relays[number];
	bool		attended = false;
	bool		lacks_monitor = false;

	for (int k = 0; k < NKINDS; k++)
	{
		attended |= kinds[k].scope == PER_DATABASE && runs(k, number);
		lacks_monitor |= kinds[k].finding == MLC_FINDING_TOO_FEW_WORKERS && children[k][number].reported;
	}
	relay->attended = attended;
	relay->lacks_worker = children[RELAY][number].reported ||
		(children[RELAY][number].lacking_since != 0 && !room_soon);
	relay->lacks_monitor = lacks_monitor;
	if (relay->lacks_worker)
		ConditionVariableBroadcast(&relay->progress);
}

long
mlc_supervisor_round(void)
{
	bool		room_soon;

	shortage = PRIORITY_LOW;
	timeout = TICK;
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
	{
		assign_database(i, mlc_shared->relays[i].dbid);
		if (has_entry(PER_DATABASE, i))
			watch_database(i);
	}
	for (int k = 0; k < NKINDS; k++)
		for (int i = 0; i < MAX_ENTRIES; i++)
			if (has_entry(kinds[k].scope, i))
				supervise(k, i);
	room_soon = make_room() || any_passing();
	mlc_lock_shared->crowded = shortage < PRIORITY_LOW;
	for (int i = 0; i < MLC_MAX_RELAYS; i++)
		if (has_entry(PER_DATABASE, i))
			publish(i, room_soon);
	return timeout;
}
