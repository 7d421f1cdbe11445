/*-------------------------------------------------------------------------
 *
 * launch/disarmer.c
 *	  The worker that disarms a database's Redis servers while no relay can feed them.
 *
 * A Redis serves on while its relay is merely stopped, since the slot keeps what it
 * misses.  Without a slot, or after a promotion, it may hold rows that nobody will ever
 * correct.  The relay cannot help then: PostgreSQL may keep it waiting for its slot, or
 * it may not run at all.
 *
 * A server is claimed first, as by a relay, so a copy of the database leaves the Redis
 * of its original alone.  Nothing is removed.  If a relay has just armed the server, it
 * notices and arms it again.
 *
 * Locks: MlcShared.lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/process.h"
#include "decode/catalogs.h"
#include "decode/slot.h"
#include "deliver/tenure.h"
#include "launch/disarmer.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "redis/calls_strong.h"
#include "relay/upkeep.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#define GRACE 1000				/* ms that a relay has to get ready */
#define RESTART 2000			/* ms from one start to the next */
#define LOOK_AGAIN 200			/* ms */

static const MlcTroubleKind unfed = {.name = "Redis serves without a relay",.critical = true,.lifetime = 10};

/* The launcher's; same index as the relays. */
static struct
{
	BackgroundWorkerHandle *handle;
	TimestampTz started_at;
	TimestampTz outage_since;	/* 0: there is none */
}			children[MLC_MAX_RELAYS];

/* ---- in the launcher ---- */

bool
mlc_disarmer_runs(MlcRelayShared *relay)
{
	return mlc_process_runs(&children[relay - mlc_shared->relays].handle);
}

void
mlc_disarmer_stop(MlcRelayShared *relay)
{
	if (mlc_disarmer_runs(relay))
		TerminateBackgroundWorker(children[relay - mlc_shared->relays].handle);
}

/* Tells the worker of the outage.  Returns whether it has yet to deal with that. */
static bool
note_outage(MlcRelayShared *relay, bool failing)
{
	MlcOutage	outage = GetWALInsertionTimeLine() > 1 ? MLC_OUTAGE_PROMOTED : MLC_OUTAGE_NONE;
	bool		news;

	if (failing || !mlc_slot_is_usable(relay->dbid))
		outage = MLC_OUTAGE_NO_DECODING;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->outage = (relay->wanted || relay->impossible) && !relay->ready ? outage : MLC_OUTAGE_NONE;
	news = relay->outage > relay->disarmed_for;
	LWLockRelease(mlc_shared->lock);
	return news;
}

bool
mlc_disarmer_tend(MlcRelayShared *relay, bool failing)
{
	int			number = relay - mlc_shared->relays;
	TimestampTz now = GetCurrentTimestamp();
	TimestampTz *since = &children[number].outage_since;

	if (!note_outage(relay, failing) || MLC_FAULT_SKIP("disarmer"))
	{
		*since = 0;
		return true;
	}
	if (*since == 0 || now < *since)
		*since = now;
	if (mlc_disarmer_runs(relay) || !TimestampDifferenceExceeds(*since, now, GRACE) ||
		(now >= children[number].started_at &&
		 !TimestampDifferenceExceeds(children[number].started_at, now, RESTART)))
		return true;
	if (!mlc_process_start("mlcache disarmer", "mlc_disarmer_main", relay->dbid, Int32GetDatum(number),
						   &children[number].handle))
	{
		(void) mlc_trouble_report(relay->dbid, &unfed, "max_worker_processes",
								  "No worker process is free to disarm the Redis servers, so they may give old rows.",
								  "Increase max_worker_processes and restart the server.");
		return false;
	}
	mlc_trouble_clear(relay->dbid, &unfed, "max_worker_processes");
	children[number].started_at = now;
	return true;
}

/* ---- the worker ---- */

/* Can a relay that starts from its slot make up for what this state lacks? */
static bool
can_catch_up(const MlcStateAnswer *state, MlcOutage outage)
{
	MlcVersion	applied;

	return outage == MLC_OUTAGE_PROMOTED &&
		strtou64(state->sysid, NULL, 10) == GetSystemIdentifier() &&
		mlc_version_parse(state->applied, strlen(state->applied), &applied) &&
		applied.tli == GetWALInsertionTimeLine();
}

/* Goes on as far as it can.  True: the target is known to do no harm. */
static bool
disarm_target(MlcDestination *destination, MlcTarget *target, MlcOutage outage)
{
	MlcReply   *reply;
	MlcStateAnswer *state;

	if (GetCurrentTimestamp() < target->retry_at || !mlc_target_open(target) || !mlc_target_load_library(target) ||
		(destination->kind->recall_state && !destination->kind->recall_state(target)) ||
		(reply = mlc_target_call(target, mlc_call_state(target->server->ns))) == NULL)
		return false;
	state = mlc_call_read_state(reply);
	if (!state->armed || can_catch_up(state, outage))
		return true;
	return mlc_tenure_claim(target) && mlc_target_call(target, mlc_call_close(target->server->ns, "unfed")) != NULL;
}

static void
report(MlcDestination *destination, const char *error)
{
	(void) mlc_trouble_report(MyDatabaseId, &unfed, destination->server->name,
							  psprintf("It may give old rows, or those of commits that were lost, until it is disarmed. %s",
									   error[0] ? error : "That is under way."),
							  "SELECT * FROM mlcache.check_setup();");
}

/* The same for all targets of a destination.  Keeps health() up to date. */
static bool
disarm_destination(MlcDestination *destination, MlcOutage outage)
{
	const char *error = destination->unsure ? destination->kind->discover(destination) : NULL;
	bool		done = !destination->unsure;

	foreach_ptr(MlcTarget, target, destination->unsure ? NIL : destination->targets)
	{
		if (disarm_target(destination, target, outage))
			continue;
		done = false;

		/*
		 * Nothing is known while the first connection is being opened.  If
		 * another database feeds it, health() says that instead.
		 */
		if (target->connection != 0 && !target->tenure->refused)
			error = target->stat->error;
	}
	if (error)
		report(destination, error);
	else
		mlc_trouble_clear(MyDatabaseId, &unfed, destination->server->name);
	return done;
}

/* The outage that is still to be dealt with, if the launcher is the one that started us. */
static MlcOutage
present_outage(MlcRelayShared *relay)
{
	MlcOutage	outage;

	LWLockAcquire(mlc_shared->lock, LW_SHARED);
	outage = relay->ready || mlc_shared->launcher_pid != MyBgworkerEntry->bgw_notify_pid ?
		MLC_OUTAGE_NONE : relay->outage;
	LWLockRelease(mlc_shared->lock);
	return outage;
}

void
mlc_disarmer_main(Datum arg)
{
	MlcRelayShared *relay = &mlc_shared->relays[DatumGetInt32(arg)];
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache disarmer", ALLOCSET_DEFAULT_SIZES);
	MlcOutage	outage;

	mlc_process_connect(relay->dbid);
	CreateAuxProcessResourceOwner();
	mlc_segment_stand_in();
	mlc_catalogs_watch();
	while ((outage = present_outage(relay)) != MLC_OUTAGE_NONE)
	{
		bool		done = true;

		MemoryContextSwitchTo(context);
		MemoryContextReset(context);
		AcceptInvalidationMessages();
		if (mlc_catalogs_have_changed())
			mlc_upkeep_load_servers();
		foreach_ptr(MlcDestination, destination, mlc_destinations)
			done &= disarm_destination(destination, outage);
		if (done)
			break;
		mlc_process_nap(LOOK_AGAIN);
	}
	mlc_trouble_clear(MyDatabaseId, &unfed, NULL);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	if (!relay->ready)
		relay->disarmed_for = outage;
	LWLockRelease(mlc_shared->lock);
}
