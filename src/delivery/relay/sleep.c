/*-------------------------------------------------------------------------
 *
 * delivery/relay/sleep.c
 *	  How the relay waits when it has nothing to do.
 *
 * It sleeps on the sockets of its targets and on its latch.  A committing backend sets
 * the latch only if shared memory says that the relay sleeps.
 *
 * A commit that concerns no cache wakes an idle relay, which then dozes.  Further such
 * commits wait for the end of the doze, and everything else ends it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/decode/slot.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/destination.h"
#include "delivery/deliver/pipeline.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "delivery/relay/agenda.h"
#include "delivery/relay/edge.h"
#include "delivery/relay/feed.h"
#include "delivery/relay/flow.h"
#include "delivery/relay/sleep.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"

#define NAP 2					/* ms, once woken by what is in no hurry */
#define LEISURE 10				/* ms between batches of such commits alone */
#define UNWATCHED_LEISURE 25	/* ms for both, where nobody follows the relay */
#define LEISURE_WAL 32768		/* bytes of WAL since the last other one */
#define DOZE 25					/* ms between turns for commits that concern
								 * no cache */

/* Asks for the flush of commits that did not wait for one. */
static bool
flush_async_commits(void)
{
	XLogRecPtr	want = pg_atomic_read_u64(&mlc_relay->due_lsn);

	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->state == MLC_TARGET_CATCHUP)
			want = Max(want, mlc_arming_goal(target));
	}
	if (want <= GetFlushRecPtr(NULL))
		return false;
	XLogFlush(want);
	return true;
}

/*
 * What a sleep waits for: the latch, the postmaster, and the sockets of targets
 * that live or are being connected.  Made anew when a connection came or went.
 */
static WaitEventSet *
wait_event_set(void)
{
	static WaitEventSet *set = NULL;
	static uint64 made_for = 0;
	static uint64 made_for_unsent = 0;
	uint64		unsent = 0;		/* targets whose sockets were full */

	foreach_ptr(MlcTarget, target, mlc_targets)
		unsent |= (uint64) (mlc_conn_unsent(target->conn) > 0) << target->number;
	if (set && made_for_unsent == unsent &&
		made_for == mlc_target_connections + mlc_target_openings)
		return set;
	if (set)
		FreeWaitEventSet(set);
	made_for = mlc_target_connections + mlc_target_openings;
	made_for_unsent = unsent;
	set = mlc_create_wait_event_set(MLC_MAX_TARGETS + 2);
	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_target_is_live(target) && mlc_conn_is_open(target->conn))
			AddWaitEventToSet(set, WL_SOCKET_READABLE |
							  ((unsent >> target->number) & 1 ? WL_SOCKET_WRITEABLE : 0),
							  mlc_conn_socket(target->conn), NULL, target);
		else if (target->awaits != 0)
			AddWaitEventToSet(set, target->awaits,
							  mlc_conn_socket(target->conn), NULL, NULL);
	}
	return set;
}

/* Is there anything else to do than to repeat what commits have done? */
static bool
is_in_hurry(void)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->voids)
			return true;
	}
	return mlc_slot_read_up_to() < pg_atomic_read_u64(&mlc_relay->hurry_lsn) ||
		pg_atomic_read_u32(&mlc_relay->hurry) > 0 ||
		mlc_flow_in_flight() || mlc_target_any(MLC_TARGET_CATCHUP);
}

/* A stream and HTTP caches learn of a strong commit only from the relay. */
static long
leisure(long with_followers)
{
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (destination->server->stream > 0)
			return with_followers;
	}
	return mlc_edge_any() ? with_followers : UNWATCHED_LEISURE;
}

/*
 * Strong commits that have released their marks need the relay only for its
 * progress: a few of them are taken at once.
 */
static void
nap(void)
{
	if (mlc_slot_read_up_to() >= pg_atomic_read_u64(&mlc_relay->due_lsn))
		return;
	ResetLatch(MyLatch);
	(void) pg_atomic_exchange_u32(&mlc_relay->sleeping, MLC_SLEEP_NAP);
	if (!is_in_hurry())
		(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
						 leisure(NAP), PG_WAIT_EXTENSION);
	pg_atomic_write_u32(&mlc_relay->sleeping, MLC_SLEEP_NONE);
}

/*
 * Under a steady load of such commits, each batch takes CPU from them.  So the
 * relay rests until the next one is due, and only reads replies.  Any other
 * commit wakes it.  False: this is no such moment.
 */
static bool
rest(void)
{
	long		pause = leisure(LEISURE);
	TimestampTz until = TimestampTzPlusMilliseconds(mlc_flow_sent_at(), pause);
	bool		rested = false;

	(void) pg_atomic_exchange_u32(&mlc_relay->sleeping, MLC_SLEEP_NAP);
	while (pg_atomic_read_u64(&mlc_relay->hurry_lsn) + LEISURE_WAL <
		   pg_atomic_read_u64(&mlc_relay->due_lsn) &&
		   pg_atomic_read_u32(&mlc_relay->hurry) == 0)
	{
		long		left = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), until);
		WaitEvent	event;

		if (left <= 0 || left > pause || mlc_flow_can_advance())
			break;
		rested = true;
		if (WaitEventSetWait(wait_event_set(), left, &event, 1, PG_WAIT_EXTENSION) == 0 ||
			(event.events & WL_LATCH_SET) != 0 || !mlc_flow_in_flight())
			break;
		mlc_flow_poll();
	}
	pg_atomic_write_u32(&mlc_relay->sleeping, MLC_SLEEP_NONE);
	return rested;
}

/* The ms that are left of a doze.  One begins if the last commit is newly read, and was not due. */
static long
doze_left(void)
{
	static XLogRecPtr seen = InvalidXLogRecPtr;
	static int64 until = 0;
	XLogRecPtr	last = pg_atomic_read_u64(&mlc_relay->want_lsn);
	int64		now = mlc_clock_ms();

	if (MLC_FAULT_SKIP("relay-sleep-clock"))
		return LONG_MAX;
	if (now >= until && last > Max(seen, pg_atomic_read_u64(&mlc_relay->due_lsn)) && last <= mlc_slot_read_up_to())
		until = now + DOZE;
	seen = Min(last, mlc_slot_read_up_to());
	return (long) Max(until - now, 0);
}

/* Sleeps until something happens, or until the next timer. */
static void
wait_at_most(long timeout)
{
	WaitEvent	event;

	/* A wait earlier in this turn may have reset the latch of that signal. */
	if (ConfigReloadPending)
		return;
	if (MLC_FAULT_SKIP("relay-sleep-clock"))
		timeout = -1;
	if (WaitEventSetWait(wait_event_set(), timeout, &event, 1, PG_WAIT_EXTENSION) > 0 &&
		(event.events & WL_SOCKET_READABLE) != 0 && event.user_data)
		mlc_pipeline_check_closed(event.user_data);
}

void
mlc_sleep_for_wal(void)
{
	long		timeout;
	long		doze;
	bool		idle;

	if (flush_async_commits() || mlc_agenda_timeout() == 0 || rest())
		return;
	doze = doze_left();

	/*
	 * From here on a commit sets our latch, so look once more before
	 * sleeping.
	 */
	(void) pg_atomic_exchange_u32(&mlc_relay->sleeping, doze > 0 ? MLC_SLEEP_DOZE : MLC_SLEEP_IDLE);
	timeout = mlc_agenda_timeout();
	if (doze > 0)
		timeout = Min(timeout, doze);
	idle = timeout > 0 && !mlc_slot_has_more() && !mlc_feed_may_overlap();
	if (idle)
		wait_at_most(timeout);
	pg_atomic_write_u32(&mlc_relay->sleeping, MLC_SLEEP_NONE);
	if (idle && !is_in_hurry())
		nap();
}

void
mlc_sleep_for_targets(void)
{
	wait_at_most(mlc_targets == NIL ? MLC_RELAY_IDLE : mlc_agenda_timeout());
}
