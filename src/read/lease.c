/*-------------------------------------------------------------------------
 *
 * read/lease.c
 *	  Holding a lease, and waiting for that of another reader.
 *
 * Redis says who may fill, or the ticket of L1 does.  This file only decides who loads and who
 * waits, from what read/flight.c knows.  A loader of this server ends its flight however it ends,
 * so one that is in flight is alive.  Of any other loader we know only its lease.
 *
 * Locks: none are held across a wait.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/deadline.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/own_locks.h"
#include "base/process.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "read/flight.h"
#include "read/lease.h"
#include "redis/calls.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/guc_tables.h"

#define USUAL_PAUSE 20			/* ms between two looks at a busy key */
#define LONGEST_PAUSE 200		/* the same after seconds of waiting */
#define LAST_PAUSE 2			/* ms for a fill that is on its way to Redis */
#define LONGEST_LEASE 300000	/* ms that slow loads can raise it to */
#define BRIEF_WAIT 100			/* ms after which we see whom we hold up */
#define SLACK 750				/* ms for stalls, and for a batch of mget */
#define JOINT_LEASES 3			/* of a load and the one that joins it */
#define AWAITED_ROUNDS 2		/* a load, and one more if it stores nothing */

/* The reads of this session that are in flight. */
static dlist_head held = DLIST_STATIC_INIT(held);

/* ---- settings ---- */

/* Has nobody set it?  *setting spares later calls the search. */
static bool
is_unset(const char *name, const struct config_generic **setting)
{
	if (unlikely(*setting == NULL))
		*setting = mlc_guc_find(name);
	return *setting && (*setting)->source == PGC_S_DEFAULT;
}

bool
mlc_lease_is_lasting(void)
{
	static const struct config_generic *setting = NULL;

	return is_unset("mlcache.lease_timeout", &setting);
}

static bool
wait_follows_loads(void)
{
	static const struct config_generic *setting = NULL;

	return is_unset("mlcache.lease_wait", &setting);
}

/* ---- the holder ---- */

static uint64
key_of(const MlcRead *read)
{
	return hash_bytes_extended((const unsigned char *) read->key, (int) read->keylen, MyDatabaseId);
}

static uint64
kind_of(const MlcRead *read)
{
	return hash_bytes_uint32_extended(read->rule ? (uint32) read->rule->id : read->query, MyDatabaseId);
}

/* The ms that the key's loads have taken, or else those of its kind.  May be unknown. */
static int32
recent_time(const MlcRead *read, const MlcFlight *flight)
{
	return flight->took != MLC_FLIGHT_UNKNOWN ? flight->took : mlc_flight_kind_took(kind_of(read));
}

static int64
usual_time(const MlcRead *read, const MlcFlight *flight)
{
	int32		took = recent_time(read, flight);

	return Max(took, 0);
}

int
mlc_lease_length(const MlcRead *read)
{
	MlcFlight	flight;
	int64		took;
	int64		length;

	if (!mlc_lease_is_lasting())
		return mlc_lease_timeout;
	flight = mlc_flight_of(key_of(read));
	took = recent_time(read, &flight);
	length = took == MLC_FLIGHT_UNKNOWN ? mlc_lease_timeout : 2 * took + SLACK;
	if (flight.loader && !flight.is_parked)
	{
		int64		age = mlc_clock_coarse_ms() - flight.since;
		int64		joining = Max(2 * age, (int64) JOINT_LEASES * mlc_lease_timeout - age);

		/* We may be about to join a live load that is slower than usual. */
		if (2 * age > flight.due - flight.since)
			length = Max(length, joining);
	}
	return (int) Min(length, LONGEST_LEASE);
}

/* FATAL does not unwind the stack, so the reads are still there. */
static void
end_all(int code, Datum arg)
{
	while (!dlist_is_empty(&held) && !MLC_FAULT_SKIP("lease-exit"))
		mlc_lease_end(dlist_head_element(MlcRead, lease.node, &held), 1);
}

/*
 * The earliest time at which the read may have missed.  Another session can load and cache the key
 * between that look and now, which is worth one more look.
 */
static TimestampTz
missed_at(const MlcRead *read)
{
	if (read->impatient || read->lease.has_yielded || MLC_FAULT_SKIP("lease-second-look"))
		return DT_NOEND;
	return GetCurrentStatementStartTimestamp();
}

static bool
begin(MlcRead *read, MlcFlightLease lease)
{
	static bool has_callback = false;

	if (!has_callback)
		before_shmem_exit(end_all, 0);
	has_callback = true;
	if (read->lease.is_held)
		return true;
	read->lease.key = key_of(read);
	if (!mlc_flight_begin(read->lease.key, read->ticket.token, lease, mlc_lease_length(read), missed_at(read),
						  &read->lease.round))
		return false;
	read->lease.is_held = true;
	read->lease.began = 0;
	read->lease.took = MLC_FLIGHT_UNKNOWN;
	dlist_push_head(&held, &read->lease.node);
	return true;
}

void
mlc_lease_begin(MlcRead *read, bool joins)
{
	(void) begin(read, joins ? MLC_FLIGHT_JOINED_LEASE : MLC_FLIGHT_NEW_LEASE);
}

void
mlc_lease_drop_line(MlcRead *read)
{
	MlcL1Ticket unused;

	if (read->lease.has_line)
		mlc_l1_begin(read->key, read->keylen, &unused);
	read->lease.has_line = false;
}

bool
mlc_lease_try(MlcRead *read)
{
	MLC_FAULT("lease-before-try");

	/* The line may have come since the miss, and its waiters need it too. */
	if (read->lease.has_line && missed_at(read) != DT_NOEND)
	{
		read->lease.has_yielded = true;
		return false;
	}
	mlc_lease_drop_line(read);
	if (!begin(read, MLC_FLIGHT_NO_REDIS))
	{
		read->lease.has_yielded = true;
		return read->impatient;
	}
	mlc_l1_keep(&read->ticket, !MLC_FAULT_SKIP("lease-keep-ticket"));
	return true;
}

void
mlc_lease_load_begins(MlcRead *read)
{
	read->lease.began = mlc_clock_coarse_ms();
}

void
mlc_lease_load_ends(MlcRead *read)
{
	read->lease.took = (int32) Min(mlc_clock_coarse_ms() - read->lease.began, LONGEST_LEASE);
	mlc_flight_note_kind(kind_of(read), read->lease.took);
}

void
mlc_lease_park(const MlcRead *read, bool is_parked)
{
	if (read->lease.is_held && !MLC_FAULT_SKIP("lease-park"))
		mlc_flight_park(read->lease.key, is_parked);
}

void
mlc_lease_give_back(MlcRead *read)
{
	read->state = MLC_READ_ROW;
	if (read->link == NULL)
		return;
	mlc_call_append(read->link->conn, mlc_call_give_back(read->key, read->keylen, read->token));
	(void) mlc_conn_push(read->link->conn);
}

static void
end_flight(MlcRead *read, bool is_stored)
{
	MlcFlightEnd end = MLC_FLIGHT_NOT_RUN;

	if (!read->lease.is_held)
		return;
	read->lease.is_held = false;
	dlist_delete(&read->lease.node);

	/* The round of a session that dies goes on, so one waiter takes over. */
	if (read->lease.began != 0 && !proc_exit_inprogress)
		end = is_stored ? MLC_FLIGHT_STORED : MLC_FLIGHT_UNSTORED;
	if (read->link == NULL)
		mlc_l1_keep(&read->ticket, false);
	mlc_flight_end(read->lease.key, read->lease.round, end, read->lease.took);
}

void
mlc_lease_end_in_vain(MlcRead *read)
{
	end_flight(read, false);
}

void
mlc_lease_end(MlcRead *reads, int n)
{
	/* This comes first, since it cannot throw. */
	for (int i = 0; i < n; i++)
		end_flight(&reads[i], reads[i].source == MLC_FROM_LOAD);
	for (int i = 0; i < n; i++)
		if (reads[i].state == MLC_READ_LEASE)
			mlc_lease_give_back(&reads[i]);
}

/* ---- the others ---- */

static bool
has_waiters(const PROCLOCK *own)
{
	LOCK	   *lock = own->tag.myLock;

	for (LOCKMODE mode = 1; mode <= MaxLockMode; mode++)
		if ((lock->waitMask & LOCKBIT_ON(mode)) && (GetLocksMethodTable(lock)->conflictTab[mode] & own->holdMask))
			return true;
	return false;
}

/*
 * Does anybody wait for a lock of ours?  That may be the loader, or a migration that the loader
 * is queued behind, and PostgreSQL would not see the cycle.
 */
static bool
holds_others_up(void)
{
	return mlc_own_locks_any(has_waiters) && !MLC_FAULT_SKIP("lease-deadlock");
}

/*
 * Makes the read impatient once the round that it met first and the next one are over.  So one
 * waiter repeats a load that has stored nothing, and a key that keeps changing holds nobody for long.
 */
static void
follow_round(MlcRead *read, const MlcFlight *flight)
{
	if (!wait_follows_loads())
		return;
	if (read->lease.awaited_round != 0)
		read->impatient |= flight->round - read->lease.awaited_round >= AWAITED_ROUNDS;
	else if (flight->loader)
		read->lease.awaited_round = flight->round;
}

/* Until when a read that has waited since then goes on waiting for its key. */
static int64
patience(MlcRead *read, const MlcFlight *flight, int64 since, int64 now)
{
	/* Read without a lock, since a wrong answer only costs a load or a pause. */
	bool		is_blocked = flight->loader && flight->loader->waitLock != NULL;
	int64		least = since + mlc_lease_wait;
	int64		until;

	/* Our own load will meet that lock, and PostgreSQL will time the wait. */
	if (is_blocked && LockTimeout > 0)
		return since;

	if (!wait_follows_loads() || flight->loader == MyProc)
		until = least;
	else if (!mlc_deadline_applies(flight->loader ? "slow-loader" : "unseen-loader"))
		until = PG_INT64_MAX;
	else if (flight->loader == NULL || now >= flight->due)
		until = least + 2 * usual_time(read, flight);
	else if (flight->is_parked)
		until = Max(least, flight->since + Max(flight->took, 0) + SLACK);
	else if (is_blocked)
		until = Max(least, flight->since + 2 * usual_time(read, flight) + SLACK);
	else
		until = read->lease.seen_running = now;

	/* A loader that we cannot see may be waiting for a lock. */
	if (flight->loader == NULL && LockTimeout > 0)
		until = Min(until, since + LockTimeout);

	/* This also spans the gap between a load and its successor. */
	return Max(until, read->lease.seen_running + SLACK);
}

/* Returns the time.  Each key that has come gives the others their time anew. */
static int64
note_progress(MlcLeaseWait *wait, int keys)
{
	int64		now = mlc_clock_ms();

	if (wait->since == 0 || (keys < wait->keys && wait_follows_loads()))
		wait->since = now;
	wait->keys = keys;
	return now;
}

static bool
may_go_on(const MlcLeaseWait *wait, int64 now, int64 until)
{
	return now < until && (now - wait->since < BRIEF_WAIT || !holds_others_up());
}

/* Pauses double at first, and later grow to a twentieth of the wait. */
static void
nap(MlcLeaseWait *wait, int64 now, int64 until)
{
	int64		longest = Min(Max((now - wait->since) / 20, USUAL_PAUSE), LONGEST_PAUSE);

	MLC_FAULT("get-busy");
	wait->pause = (long) Min(Max(2 * wait->pause, 1), longest);
	mlc_process_nap((long) Min(wait->pause, until - now));
}

bool
mlc_lease_pause(MlcLeaseWait *wait, MlcRead *reads, int n)
{
	MlcReadState next = MLC_READ_ROW;
	bool		has_leases = false;
	int			keys = 0;
	int64		until = 0;
	int64		now;

	for (int i = 0; i < n; i++)
	{
		keys += reads[i].state == MLC_READ_ASK;
		has_leases |= reads[i].state == MLC_READ_LEASE;
	}
	now = note_progress(wait, keys);
	for (int i = 0; i < n; i++)
	{
		MlcFlight	flight;
		int64		its_end;

		if (reads[i].state != MLC_READ_ASK)
			continue;
		flight = mlc_flight_of(key_of(&reads[i]));
		follow_round(&reads[i], &flight);

		/* An impatient read asks once more, for what the round has stored. */
		its_end = reads[i].impatient ? now + LAST_PAUSE : patience(&reads[i], &flight, wait->since, now);
		until = Max(until, its_end);
	}
	if (may_go_on(wait, now, until))
	{
		/* The other loader may be waiting for our keys, so those come first. */
		if (has_leases && wait_follows_loads())
			next = MLC_READ_BUSY;
		else
		{
			nap(wait, now, until);
			return true;
		}
	}
	for (int i = 0; i < n; i++)
		if (reads[i].state == MLC_READ_ASK)
			reads[i].state = next;
	return false;
}

/* Without Redis: would mlc_lease_try() still refuse the read? */
static bool
is_still_busy(const MlcRead *read, const MlcFlight *flight)
{
	if (read->link || read->impatient || flight->loader == NULL || mlc_clock_coarse_ms() >= flight->due)
		return false;
	return flight->ticket == read->ticket.token && !mlc_l1_is_void(&read->ticket);
}

void
mlc_lease_await(MlcLeaseWait *wait, MlcRead *reads, int n)
{
	for (;;)
	{
		int64		now = note_progress(wait, n);
		int64		until = 0;
		bool		are_all_busy = true;

		for (int i = 0; i < n; i++)
		{
			MlcFlight	flight = mlc_flight_of(key_of(&reads[i]));
			int64		its_end = flight.loader == MyProc ? 0 : patience(&reads[i], &flight, wait->since, now);

			follow_round(&reads[i], &flight);
			are_all_busy = are_all_busy && is_still_busy(&reads[i], &flight);
			until = Max(until, its_end);
		}
		if (!are_all_busy)
			return;
		if (!may_go_on(wait, now, until))
			break;
		nap(wait, now, until);
	}
	for (int i = 0; i < n; i++)
		reads[i].impatient = true;
}
