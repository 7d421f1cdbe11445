/*-------------------------------------------------------------------------
 *
 * read/standby.c
 *	  Asking Redis from a standby, which holds copies and loads strong keys.
 *
 * A copy takes three steps: a ticket of L1, an entry in the directory, and the
 * guarded read.  A commit that comes before the entry is seen by the read.  One that
 * comes after it is told to the follower, which voids the ticket or removes the line.
 *
 * A standby may be behind the primary, or show a commit before the primary does.  So
 * it gives only hits of a strong key, but it can bring them about.  With the lease
 * in hand it learns the primary's end of WAL, and loads once it has replayed that
 * far.  This covers every commit before the lease, and any later one ends the lease.
 *
 * Without hot_standby_feedback, replay may in turn wait for our snapshot.  PostgreSQL does not
 * tell for whose it waits, so the read waits until its deadline all the same.
 *
 * Locks: none.  Must not: throw for trouble with Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/process.h"
#include "near/standby.h"
#include "read/ask.h"
#include "read/fill.h"
#include "read/lease.h"
#include "read/standby.h"
#include "redis/calls_near.h"

#define KEYS_A_CALL 100
#define FIRST_PATIENCE 50		/* ms that leases are kept while we catch up */
#define MAX_LAG 1000			/* ms of steady lag that this grows to cover */
#define LONGEST_PAUSE 20		/* ms between two attempts */

/* ---- copies ---- */

static bool
is_followed(MlcRead *read, MlcFollowing *state)
{
	return read->state != MLC_READ_DONE && read->link && !mlc_link_is_cluster(read->link) &&
		(read->rule->consistency == MLC_STRONG || (read->link->streams && mlc_standby_l1_eventual)) &&
		mlc_conn_is_open(read->link->conn) && mlc_standby_follow(read->link->serverid, state);
}

/* Our catalogs may lag, so Redis has the last word on what is eventual. */
static void
enter(MlcRead **call, int count)
{
	MlcLink    *link = call[0]->link;
	MlcArgs    *keys = mlc_call_args(NULL, 0);
	MlcReply   *reply = NULL;
	MlcFollowing state = {0};

	for (int i = 0; i < count; i++)
		mlc_command_add(keys, call[i]->key, call[i]->keylen);
	if (is_followed(call[0], &state) && mlc_link_drain(link))
		reply = mlc_call_ask(link->conn, mlc_call_near_enter(keys, link->ns, state.id));
	for (int i = 0; i < count; i++)
	{
		const char *terms = reply && call[i]->link == link ? mlc_near_read_word(reply, i) : "";

		if (strcmp(terms, "held") != 0 &&
			(strcmp(terms, "eventual") != 0 || !state.streams ||
			 call[i]->rule->consistency == MLC_STRONG))
			call[i]->ticket.token = 0;
	}
}

static void
enter_and_ask(MlcRead *reads, int n, const char *token, const MlcBound *bound)
{
	MlcRead    *call[KEYS_A_CALL];
	MlcFollowing state;
	int			count = 0;

	for (int i = 0; i < n; i++)
	{
		if (reads[i].state == MLC_READ_ASK && is_followed(&reads[i], &state))
		{
			mlc_l1_begin_held(reads[i].key, reads[i].keylen, &reads[i].ticket);
			if (reads[i].ticket.token != 0)
				call[count++] = &reads[i];
		}
		if (count == KEYS_A_CALL || (count > 0 && i == n - 1))
		{
			enter(call, count);
			count = 0;
		}
	}
	mlc_ask(reads, n, token, bound);
}

/* ---- strong keys that Redis lacks ---- */

static bool
await_replay(MlcVersion position, int64 deadline)
{
	while (!MLC_FAULT_SKIP("near-replay"))
	{
		MlcVersion	replayed;

		replayed.lsn = GetXLogReplayRecPtr(&replayed.tli);
		if (replayed.tli == position.tli && replayed.lsn >= position.lsn)
			break;
		if (mlc_clock_ms() >= deadline || !RecoveryInProgress())
			return false;
		mlc_process_nap(1);
	}
	return true;
}

static bool
catch_up(int64 deadline)
{
	MlcVersion	position;

	return mlc_standby_position(deadline, &position) && await_replay(position, deadline);
}

/* Returns false if a value is of a kind that Redis is never given. */
static bool
fill(List *missing, const char *token)
{
	MlcRead    *leased = palloc_extended(sizeof(MlcRead) * list_length(missing), MCXT_ALLOC_HUGE);
	bool		cachable = true;
	int			n = 0;
	ListCell   *lc;

	foreach(lc, missing)
	{
		MlcRead    *read = lfirst(lc);

		if (read->state != MLC_READ_LEASE)
			continue;
		leased[n++] = *read;
		read->own = true;
	}
	n = mlc_fill_reads(leased, n, token, true);
	for (int i = 0; i < n; i++)
	{
		cachable &= leased[i].state != MLC_READ_ROW;
		if (leased[i].value)
			pfree(leased[i].value);
	}
	pfree(leased);
	return cachable;
}

/* Nobody else can fill a key while we have its lease, so we wait without it. */
static bool
wait_for_lag(List *missing, int64 deadline)
{
	ListCell   *lc;

	foreach(lc, missing)
	{
		if (((MlcRead *) lfirst(lc))->state == MLC_READ_LEASE)
			mlc_lease_give_back(lfirst(lc));
	}
	return catch_up(deadline);
}

void
mlc_standby_ask(MlcRead *reads, int n, const char *token, const MlcBound *bound)
{
	int64		deadline = mlc_clock_ms() + mlc_standby_wait;
	int64		patience = FIRST_PATIENCE;
	bool		hopeful = true;

	enter_and_ask(reads, n, token, bound);
	for (int attempt = 1; hopeful && RecoveryInProgress(); attempt++)
	{
		int64		start = mlc_clock_ms();
		List	   *missing = NIL;
		bool		leases = false;
		MlcFollowing state;
		ListCell   *lc;

		for (int i = 0; i < n; i++)
			if (is_followed(&reads[i], &state) && reads[i].rule->consistency == MLC_STRONG)
			{
				missing = lappend(missing, &reads[i]);
				leases |= reads[i].state == MLC_READ_LEASE;
			}
		if (missing == NIL || start >= deadline)
			break;
		if (!leases)
			mlc_process_nap(Min(attempt, LONGEST_PAUSE));
		else if (catch_up(Min(start + patience, deadline)))
			hopeful = fill(missing, token);
		else if (wait_for_lag(missing, Min(start + MAX_LAG, deadline)))
			patience = 2 * (mlc_clock_ms() - start);
		foreach(lc, missing)
		{
			MlcRead    *read = lfirst(lc);

			read->state = MLC_READ_ASK;
			read->busy = 0;
		}
		list_free(missing);
		enter_and_ask(reads, n, token, bound);
	}

	/* A hit on what we have just loaded counts as a miss. */
	for (int i = 0; i < n; i++)
		if (reads[i].source == MLC_FROM_L2 && reads[i].rule && reads[i].own)
			reads[i].source = MLC_FROM_LOAD;
}
