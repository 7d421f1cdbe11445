/*-------------------------------------------------------------------------
 *
 * delivery/relay/flow.c
 *	  The batch that is in flight to all destinations.
 *
 * Its keys are closed in L1 before the first command and opened after the last reply.
 * Then "applied" moves.  Meanwhile the next batch is being decoded.
 *
 * For a session that waits, the next one may be sent early (delivery/relay/overlap.c).  "applied"
 * then moves as each is answered, and L1 opens after the last.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/process.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/delayed.h"
#include "delivery/deliver/destination.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/repeat.h"
#include "delivery/deliver/tenure.h"
#include "delivery/deliver/term.h"
#include "delivery/deliver/void.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "delivery/relay/edge.h"
#include "delivery/relay/flow.h"
#include "delivery/relay/overlap.h"
#include "delivery/relay/readers.h"
#include "delivery/relay/refresh.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#define FULL_PAUSE 20			/* ms */
#define LOG_PAUSE 60000			/* ms */
#define HEARTBEAT 1000			/* ms */
#define QUICK_HEARTBEAT 100		/* ms, */
#define RESHARDING 60000		/* for so long after a hash slot has moved */
#define SLOW_PATIENCE 500		/* ms; see mlc_flow_settle() */

static bool in_flight = false;
static MlcBatch *flight = NULL; /* empty unless in_flight */
static MlcVersion flight_end;	/* applied once all replies are good */
static int64 current_at = 0;	/* see mlc_flow_covers() */
static TimestampTz sent_at = 0;

static void
take_off(List *destinations)
{
	MemoryContext old = MemoryContextSwitchTo(flight->context);

	/* A large transaction is sent without returning to the agenda. */
	mlc_repeat_run();
	foreach_ptr(MlcDestination, destination, destinations)
	{
		mlc_repeat_note(destination, flight);
		destination->kind->send(destination, flight);
	}
	MemoryContextSwitchTo(old);
	in_flight = true;
	mlc_refresh_queue(flight, false);
}

/* A batch may bring a rule before its keys are claimed, and they may be another database's. */
static void
check_claims(List *purges)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		List	   *templates = mlc_tenure_unclaimed(target, purges);

		if (templates != NIL && mlc_target_is_reached(target) && mlc_pipeline_drain(target))
			mlc_tenure_yield(target, templates);
	}
}

/* A copy of a database checks its claims before each batch, which takes idle connections. */
static bool
is_beside_original(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->tenure->recheck_at != 0 && mlc_target_is_reached(target))
			return true;
	}
	return false;
}

bool
mlc_flow_may_overlap(const MlcBatch *batch)
{
	return in_flight && mlc_overlap_is_allowed(flight, batch) && !is_beside_original();
}

/* No deletion may be dropped, so decoding pauses until enough of them are over. */
static void
wait_for_repetitions(void)
{
	static TimestampTz logged_at = 0;

	if (mlc_delayed_is_full() && TimestampDifferenceExceeds(logged_at, GetCurrentTimestamp(), LOG_PAUSE))
	{
		logged_at = GetCurrentTimestamp();
		ereport(LOG,
				(errmsg("mlcache: the relay pauses, since pending deletions fill its memory"),
				 errhint("Raise mlcache.relay_work_mem, or shorten mlcache.delete_delays.")));
	}
	while (mlc_delayed_is_full())
	{
		mlc_process_nap(FULL_PAUSE);

		/*
		 * The settings may end the wait.  The main loop still sees the
		 * signal.
		 */
		if (ConfigReloadPending)
			ProcessConfigFile(PGC_SIGHUP);
		mlc_flow_poll();
		mlc_flow_finish();
		mlc_repeat_run();
		foreach_ptr(MlcDestination, destination, mlc_destinations)
			mlc_flow_publish(destination, true);
	}
}

void
mlc_flow_send(MlcBatch *batch, MlcVersion end)
{
	if (flight == NULL)
		flight = mlc_batch_create(TopMemoryContext, "flight");
	wait_for_repetitions();
	if (mlc_flow_may_overlap(batch))
		mlc_overlap_push(flight, flight_end, current_at);
	else
	{
		mlc_flow_finish();
		mlc_overlap_begin();
	}
	if (batch->purges != NIL || is_beside_original())
		check_claims(batch->purges);
	mlc_batch_swap(flight, batch);
	flight->end = flight_end = end;
	mlc_readers_close(flight);
	take_off(mlc_destinations);
	mlc_void_take_roster(flight);
	mlc_edge_note(flight);
	sent_at = GetCurrentTimestamp();
}

static void
advance_all(MlcVersion end, int64 covered_at, const MlcBatch *batch)
{
	mlc_readers_pass(end);
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		bool		is_applied = destination->kind->applied(destination);

		/* While one master is away, the others still get their keys. */
		if (!is_applied && (destination->needs_rewind || destination->unsure))
			continue;
		foreach_ptr(MlcTarget, target, destination->targets)
		{
			if (!mlc_target_is_reached(target))
				continue;
			if (is_applied)
				mlc_frontier_advance(target, end, batch);
			target->frontier->current_at = covered_at;
		}
	}
	mlc_readers_vouch(covered_at);
}

void
mlc_flow_covers(int64 time)
{
	current_at = time;
}

void
mlc_flow_pass(MlcVersion end)
{
	if (in_flight)
		flight_end = mlc_version_later(flight_end, end);
	else
	{
		advance_all(end, current_at, NULL);
		mlc_readers_show_progress();
	}
}

static MlcTarget *
first_awaited(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_aside_is_awaited(target))
			return target;
	}
	return NULL;
}

/* Calls the earlier batches applied, as far as they are answered.  Their keys stay closed in L1. */
static void
land_earlier(void)
{
	MlcEarlierBatch *earlier;
	bool		any = false;

	while ((earlier = mlc_overlap_pop()) != NULL)
	{
		advance_all(earlier->end, earlier->current_at, earlier->batch);
		mlc_aside_keep(earlier->batch);
		any = true;
	}
	if (any)
		mlc_readers_show_progress();
}

/* Ends the flight if every destination is done with it. */
static void
land(void)
{
	MemoryContext old;
	bool		done = true;

	mlc_aside_put_overdue(flight_end);
	land_earlier();
	if (first_awaited() != NULL)
		return;
	old = MemoryContextSwitchTo(flight->context);
	foreach_ptr(MlcDestination, destination, mlc_destinations)
		done &= destination->kind->poll(destination);
	MemoryContextSwitchTo(old);
	if (!done)
		return;
	in_flight = false;
	mlc_overlap_end();
	mlc_refresh_queue(flight, true);
	mlc_readers_open();
	advance_all(flight_end, current_at, flight);
	mlc_aside_keep(flight);
	MLC_FAULT("relay-before-applied");
	mlc_readers_show_progress();

	/* A new map of a cluster is taken between two batches. */
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->kind->watch)
			(void) destination->kind->watch(destination, false);
	}
}

/* Where a target that was set aside has answered, its destination gets what it missed. */
static void
send_missed(void)
{
	List	   *destinations = NIL;
	List	   *targets = NIL;
	MlcVersion	end;

	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		foreach_ptr(MlcTarget, target, destination->targets)
		{
			if (!mlc_aside_has_answered(target, &end))
				continue;
			if (destination->kind->applied(destination))
				mlc_frontier_advance(target, end, NULL);
			targets = lappend(targets, target);
			destinations = list_append_unique_ptr(destinations, destination);
		}
	}
	if (targets == NIL)
		return;
	mlc_aside_take_back(targets, flight);
	if (!MLC_FAULT_SKIP("relay-aside-l1"))
		mlc_readers_close(flight);
	take_off(destinations);
}

void
mlc_flow_poll(void)
{
	mlc_term_prolong();
	foreach_ptr(MlcTarget, target, mlc_targets)
		(void) mlc_pipeline_poll(target);
	if (in_flight)
		land();
	if (!in_flight)
		send_missed();
}

void
mlc_flow_finish(void)
{
	while (in_flight)
	{
		MlcTarget  *awaited;

		mlc_flow_poll();
		if (in_flight && (awaited = first_awaited()) != NULL)
			mlc_pipeline_wait(awaited, MLC_PATIENCE);
	}
}

/* A master of a cluster that is set aside, and may answer soon; or NULL. */
static MlcTarget *
find_slow_master(int64 deadline)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->server->options.nseeds == 0 || !target->aside || mlc_pipeline_is_idle(target))
			continue;
		if ((mlc_clock_ms() < deadline && !mlc_pipeline_is_silent(target, SLOW_PATIENCE)) ||
			!mlc_deadline_applies("silent-master"))
			return target;
	}
	return NULL;
}

/*
 * Whoever is set aside when batches come again must connect anew, and then they come again once
 * more.  The masters of a busy cluster would take each other down in turn.
 */
void
mlc_flow_settle(void)
{
	int64		deadline = mlc_clock_ms() + SLOW_PATIENCE;
	MlcTarget  *slow;

	mlc_flow_finish();
	while ((slow = find_slow_master(deadline)) != NULL)
	{
		MLC_FAULT("relay-slow-master");
		mlc_pipeline_wait(slow, MLC_PATIENCE);
		mlc_flow_poll();
		mlc_flow_finish();
	}
}

bool
mlc_flow_in_flight(void)
{
	return in_flight;
}

/* Sending also reads, so a reply may wait in our buffer while the socket is empty. */
bool
mlc_flow_can_advance(void)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_target_is_live(target) && mlc_conn_ready(target->conn))
			return true;
	}
	return in_flight && first_awaited() == NULL;
}

static bool
has_progress(const MlcTarget *target, TimestampTz now)
{
	const MlcFrontier *frontier = target->frontier;

	if (mlc_version_compare(frontier->applied, frontier->published) <= 0)
		return false;
	return mlc_version_compare(frontier->applying, frontier->published) > 0 ||
		TimestampDifferenceExceeds(frontier->published_at, now, frontier->pause);
}

/* A master may lose its state with a hash slot.  Without batches, only a heartbeat notices that. */
static int
heartbeat(const MlcDestination *destination)
{
	if (destination->moved_at == 0 || mlc_clock_ms() - destination->moved_at >= RESHARDING)
		return HEARTBEAT;
	MLC_FAULT("relay-quick-heartbeat");
	return QUICK_HEARTBEAT;
}

void
mlc_flow_publish(MlcDestination *destination, bool progress)
{
	TimestampTz now = GetCurrentTimestamp();

	foreach_ptr(MlcTarget, target, in_flight ? NIL : destination->targets)
	{
		if (!mlc_target_is_reached(target) || target->frontier->unanswered > 0)
			continue;
		if (TimestampDifferenceExceeds(target->frontier->published_at, now, heartbeat(destination)) ||
			(progress && (has_progress(target, now) || mlc_frontier_should_vouch(target))))
		{
			mlc_frontier_publish(target, target->frontier->applied);
			(void) mlc_pipeline_push(target);
		}
	}
}

TimestampTz
mlc_flow_sent_at(void)
{
	return sent_at;
}
