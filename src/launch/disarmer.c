/*-------------------------------------------------------------------------
 *
 * launch/disarmer.c
 *	  The worker that disarms a database's Redis servers while no relay can feed them.
 *
 * A Redis serves on while its relay is merely stopped, since the slot keeps what it
 * misses.  Without a slot, or after a promotion, it may hold rows that nobody will ever
 * correct.  The relay cannot help then: PostgreSQL may keep it waiting for its slot, or
 * it may not run at all.  Beside outdated SQL objects the slot keeps all changes, but nobody
 * knows how long the relay will wait for the update.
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
#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/process.h"
#include "delivery/decode/catalogs.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/tenure.h"
#include "launch/disarmer.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "redis/calls_strong.h"
#include "delivery/relay/upkeep.h"
#include "shm/trouble.h"
#include "utils/inval.h"
#include "utils/resowner.h"

#define GRACE 1000				/* ms that a relay has to get ready */
#define LOOK_AGAIN 200			/* ms */

/* ---- in the launcher ---- */

/* Tells the worker of the outage.  Returns whether it has yet to deal with that. */
static bool
note_outage(MlcRelayShared *relay, bool failing)
{
	MlcOutage	outage = GetWALInsertionTimeLine() > 1 ? MLC_OUTAGE_PROMOTED : MLC_OUTAGE_NONE;
	bool		news;

	if (failing || relay->outdated || !mlc_slot_is_usable(relay->dbid))
		outage = MLC_OUTAGE_NO_DECODING;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	relay->outage = (relay->wanted || relay->impossible) && !relay->ready ? outage : MLC_OUTAGE_NONE;
	news = relay->outage > relay->disarmed_for;
	LWLockRelease(mlc_shared->lock);
	return news;
}

MlcWant
mlc_disarmer_wanted(MlcDemand *demand, bool failing)
{
	static int64 outage_since[MLC_MAX_RELAYS];	/* 0: there is none */
	int64	   *since = &outage_since[demand->number];
	int64		now = mlc_clock_ms();

	if (!note_outage(&mlc_shared->relays[demand->number], failing) || MLC_FAULT_SKIP("disarmer"))
		*since = 0;
	else if (*since == 0)
		*since = now;
	return *since != 0 && now - *since >= GRACE ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

/* ---- the worker ---- */

/* Reads what was applied.  False: the state is not of this system, or does not say. */
static bool
read_own_position(const MlcStateAnswer *state, MlcVersion *applied)
{
	return strtou64(state->sysid, NULL, 10) == GetSystemIdentifier() &&
		mlc_version_parse(state->applied, strlen(state->applied), applied);
}

/* Can a relay that starts from its slot make up for what this state lacks? */
static bool
can_catch_up(const MlcStateAnswer *state, MlcOutage outage)
{
	MlcVersion	applied;

	return outage == MLC_OUTAGE_PROMOTED && read_own_position(state, &applied) && applied.tli == GetWALInsertionTimeLine();
}

/* Was the state written by the server that this one was promoted from? */
static bool
is_of_old_primary(const MlcStateAnswer *state)
{
	MlcVersion	applied;

	return read_own_position(state, &applied) && applied.tli < GetWALInsertionTimeLine();
}

/* Goes on as far as it can.  True: the target is known to do no harm. */
static bool
disarm_target(MlcDestination *destination, MlcTarget *target, MlcOutage outage)
{
	MlcReply   *reply;
	MlcStateAnswer *state;

	if (GetCurrentTimestamp() < target->retry_at || !mlc_target_open(target))
		return false;
	(void) mlc_arming_suspend(target);
	if (!mlc_target_load_library(target) ||
		(destination->kind->recall_state && !destination->kind->recall_state(target)) ||
		(reply = mlc_target_call(target, mlc_call_state(target->server->ns))) == NULL)
		return false;
	state = mlc_call_read_state(reply);

	/*
	 * The claim tells an old primary of the promotion, even if nothing is
	 * armed.
	 */
	if ((!state->armed && !is_of_old_primary(state)) || can_catch_up(state, outage))
		return true;
	return mlc_tenure_claim(target) && mlc_target_call(target, mlc_call_close(target->server->ns, "unfed")) != NULL;
}

static void
report(MlcDestination *destination, const char *error)
{
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_REDIS_WITHOUT_RELAY, destination->server->name,
							  psprintf("No relay delivers to this Redis, and mlcache has not yet stopped it from serving hits. Its values may be stale, or come from commits that a failover has lost. %s",
									   error[0] ? error : "mlcache is trying to stop it."),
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
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_REDIS_WITHOUT_RELAY, destination->server->name);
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
	MlcOutage	outage;

	mlc_process_connect(relay->dbid);
	CreateAuxProcessResourceOwner();
	mlc_segment_stand_in();
	while ((outage = present_outage(relay)) != MLC_OUTAGE_NONE)
	{
		bool		done = true;

		(void) mlc_process_next_turn();
		AcceptInvalidationMessages();
		if (mlc_catalogs_have_changed())
			mlc_upkeep_load_servers();
		foreach_ptr(MlcDestination, destination, mlc_destinations)
			done &= disarm_destination(destination, outage);
		if (done)
			break;
		mlc_process_nap(LOOK_AGAIN);
	}
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_REDIS_WITHOUT_RELAY, NULL);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	if (!relay->ready)
		relay->disarmed_for = outage;
	LWLockRelease(mlc_shared->lock);
}
