/*-------------------------------------------------------------------------
 *
 * writeback/site/contention.c
 *	  Gets a batch all of its rows at once, beside the application's writers.
 *
 * The flusher has other work, and the rows that it holds keep writers waiting.  So it gives
 * way soon, and asks for more only as far as the attempts before have shown the need:
 *
 * 1. Each attempt first waits for what stopped the last one, while it holds no row.  So a long
 * transaction costs the writers of the other rows nothing.
 *
 * 2. If holders take turns, it waits long enough to get through their queue.
 *
 * 3. If it keeps losing rows that it had, as when writers take them in another order, it pauses
 * the sessions that have waited for these rows (writeback/site/pause.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "writeback/merge/wait.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "writeback/site/contention.h"
#include "writeback/site/pause.h"
#include "utils/memutils.h"

/* All times are in ms, and points in time are those of mlc_clock_ms(). */
#define BRIEF_PATIENCE 25
#define LEAST_BUDGET 1000
#define PAUSE_AFTER 1500		/* of queueing in vain */
#define REST_FACTOR 2			/* writers run so many times as long as they
								 * paused */
#define TELL_AFTER 10000

/* What the attempts since the last success have met. */
typedef struct Contention
{
	int			holders;		/* how many were in the way, one after the
								 * other */
	int64		since;			/* the first of them */
	int64		queue_until;	/* see mlc_wait_persistence() */
	uint64		tables;			/* see writeback/site/pause.h */
	bool		upserts;		/* deadlocks have outlasted a pause */

	/* of the last attempt */
	MlcWait		wait;
	int			worked;			/* its time beside the waits */
	bool		resumed;		/* it got past what had stopped the one before */
	Oid			relid;			/* of the row that it was locking, or invalid */
} Contention;

static Contention met;
static StringInfo row_key = NULL;	/* belongs to met.relid; NULL outside the
									 * flusher */
static int64 rest_until = 0;

void
mlc_contention_locking(const MlcSiteRow *row)
{
	if (row_key == NULL)
		return;
	met.relid = row ? row->table->relid : InvalidOid;
	if (row == NULL)
		return;
	met.tables |= mlc_pause_bit(met.relid);
	resetStringInfo(row_key);
	appendBinaryStringInfo(row_key, row->key->data, row->key->len);
}

void
mlc_contention_resume(void (*lock) (List *rows))
{
	MlcSiteTable *table = OidIsValid(met.relid) ? mlc_site_table_open(met.relid) : NULL;

	if (table)
	{
		StringInfo	key = makeStringInfo();

		appendBinaryStringInfo(key, row_key->data, row_key->len);
		lock(list_make1(mlc_site_row_make(table, key)));
	}
	else
		mlc_wait_for_obstacle(&met.wait);
	met.relid = InvalidOid;
	met.resumed = true;
}

/* An error context callback runs before the rollback, while the rivals still wait for us. */
static void
before_giving_way(void *unused)
{
	if (OidIsValid(met.relid))
		mlc_pause_note_rivals();
}

static ErrorData *
attempt(void (*work) (void *), void *argument, int patience)
{
	MlcWait		wait = {.patience = patience,.budget = Max(LEAST_BUDGET, patience)};
	ErrorContextCallback callback = {.previous = error_context_stack,.callback = before_giving_way};
	int64		began = mlc_clock_ms();
	ErrorData  *error;

	met.resumed = false;
	error_context_stack = &callback;
	error = mlc_wait_try(work, argument, &wait);
	error_context_stack = callback.previous;
	met.wait = wait;
	met.worked = (int) Max(0, mlc_clock_ms() - began - wait.waited);
	return error;
}

static bool
needs_pause(int64 now)
{
	if (now < rest_until)
		return false;

	/* One row comes to us by its queue, unless FOR SHARE keeps passing that. */
	if (!met.resumed)
		return met.wait.moved && now - met.since >= 2 * PAUSE_AFTER;
	return !met.wait.timed_out || now - met.since >= PAUSE_AFTER;
}

/* Each deadlock lets one of the running writers through, and the pause keeps it from coming back. */
static ErrorData *
attempt_in_pause(void (*work) (void *), void *argument, int patience)
{
	int64		began = mlc_clock_ms();
	int			length = patience + 2 * met.worked;
	ErrorData  *error;

	mlc_pause_begin(met.tables, met.upserts, length);
	do
		error = attempt(work, argument, patience);
	while (error == NULL && met.wait.gave_way && mlc_clock_ms() < began + length);
	mlc_pause_end();
	met.upserts |= !met.wait.timed_out;
	rest_until = mlc_clock_ms() + REST_FACTOR * Min(length, mlc_clock_ms() - began);
	return error;
}

static void
note_failure(const LOCKTAG *before, int64 began)
{
	if (met.holders == 0)
		met.since = began;
	if (met.holders == 0 || !met.wait.timed_out || met.wait.mode == NoLock ||
		memcmp(before, &met.wait.obstacle, sizeof(LOCKTAG)) != 0)
	{
		if (++met.holders > 1)
			met.queue_until = mlc_wait_persistence(mlc_clock_ms() - met.since + mlc_flush_interval);
	}
	if (began - met.since >= TELL_AFTER)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SITE_LOCK_WAIT, "mlcache flusher",
								  "A transaction has locked a row or table that incoming changes of another site need.",
								  "SELECT pid, xact_start, query FROM pg_stat_activity ORDER BY xact_start;");
}

bool
mlc_contention_run(void (*work) (void *), void *argument)
{
	int64		now = mlc_clock_ms();
	bool		queues = now < met.queue_until;
	int			patience = queues ? mlc_wait_patience(met.holders) : BRIEF_PATIENCE;
	LOCKTAG		before = met.wait.obstacle;
	ErrorData  *error;

	if (row_key == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

		row_key = makeStringInfo();
		MemoryContextSwitchTo(old);
	}
	if (queues && needs_pause(now) && !MLC_FAULT_SKIP("site-pause"))
		error = attempt_in_pause(work, argument, patience);
	else
		error = attempt(work, argument, patience);
	if (error == NULL && met.wait.gave_way)
	{
		note_failure(&before, now);
		return false;
	}
	memset(&met, 0, sizeof(met));
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_SITE_LOCK_WAIT, NULL);
	if (error)
		ReThrowError(error);
	return true;
}

/* A deadlock while no further row is held is about those that the transaction had before. */
static bool
deadlocks_with_earlier_rows(void)
{
	return !met.resumed && !met.wait.timed_out;
}

void
mlc_contention_persist(void (*lock) (void *), void *argument, int64 spent)
{
	int64		until = mlc_clock_ms() + spent;
	Contention	outer = met;

	memset(&met, 0, sizeof(met));
	while (!mlc_contention_run(lock, argument))
	{
		Contention	inner = met;

		if (mlc_clock_ms() < until && !deadlocks_with_earlier_rows())
			continue;

		/*
		 * After a deadlock the next attempt begins with that row.  After a
		 * timeout it only waits for the holder, so as not to keep the row.
		 */
		met = outer;
		met.tables |= inner.tables;
		if (!inner.wait.timed_out)
		{
			met.relid = inner.relid;
			ereport(ERROR,
					(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
					 errmsg("a local transaction has locked rows that another site's changes need, and is waiting for other rows")));
		}
		mlc_wait_for_obstacle(&inner.wait);
		met = inner;
	}
	met = outer;
}
