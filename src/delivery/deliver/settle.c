/*-------------------------------------------------------------------------
 *
 * delivery/deliver/settle.c
 *	  Whether anybody can still read the rows from before a batch.
 *
 * A batch is settled once all standbys have replayed it, and all transactions of the database
 * that began before it have ended.  A transaction counts even without a snapshot, since its
 * client may hold a row that it has yet to store.
 *
 * The relay looks now and then, and numbers its looks.  Whatever runs at the first look after
 * a batch is taken to be older.
 *
 * A transaction that has been seen for mlcache.delete_max_lag is long.  It keeps no batch from
 * settling, so the slot goes on.  Instead, the keys that have changed during it are deleted the last
 * delay after its end (base/recent.c).  Those keys are only in memory, so a file tells the next relay
 * that some were waiting.  pg_dump fills no cache, and is not awaited any further.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/activity.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/delays.h"
#include "base/list.h"
#include "base/recent.h"
#include "delivery/decode/intake.h"
#include "delivery/deliver/settle.h"
#include "delivery/deliver/standbys.h"
#include "miscadmin.h"
#include "redis/datafile.h"
#include "shm/segment.h"
#include "storage/proc.h"
#include "utils/memutils.h"

#define LONGEST_PAUSE 200		/* ms */
#define LOOKS_A_DELAY 8			/* at least */

/* Base backups leave out a file of this name. */
#define AWAITED_FILE PGSTAT_STAT_PERMANENT_DIRECTORY "/pgsql_tmp.mlcache_awaited.%u"

typedef enum TransactionKind
{
	TRANSACTION_SHORT,
	TRANSACTION_LONG,
	TRANSACTION_DUMP
} TransactionKind;

/* Times are those of mlc_clock_ms(). */
typedef struct SeenTransaction
{
	int			pid;			/* 0: none */
	LocalTransactionId lxid;
	uint64		first_look;
	int64		first_seen_at;
	int64		began_after;
	TransactionKind kind;
} SeenTransaction;

/* The long transactions whose end one look has found. */
typedef struct EndedTransactions
{
	int64		began_after;
	int64		ended_at;
} EndedTransactions;

static SeenTransaction *transactions = NULL;	/* MaxConnections of them */
static List *ended = NIL;		/* oldest first; their keys are not due yet */
static bool has_file = false;

/* The last look, and what it has found. */
static uint64 looks = 0;
static int64 looked_at = 0;
static XLogRecPtr replayed;
static uint64 oldest_look;		/* no earlier one saw a transaction that still
								 * counts */

/* Brings the transactions up to date.  Returns after when the long ones began that have ended, or PG_INT64_MAX. */
static int64
find_transactions(int64 previous_look_at)
{
	int64		ended_since = PG_INT64_MAX;

	/* The sessions of clients come first, before workers and WAL senders. */
	LWLockAcquire(ProcArrayLock, LW_SHARED);
	for (int i = 0; i < MaxConnections; i++)
	{
		const volatile PGPROC *proc = GetPGProcByNumber(i);
		SeenTransaction current = {proc->pid, MLC_LXID(proc), looks, looked_at, previous_look_at, TRANSACTION_SHORT};
		SeenTransaction *seen = &transactions[i];

		if (current.lxid == InvalidLocalTransactionId || proc->databaseId != MyDatabaseId)
			current.pid = 0;

		/* VACUUM fills no cache, and the tests' barrier waits for us. */
		if ((proc->statusFlags & PROC_IN_VACUUM) || current.pid == (int) pg_atomic_read_u32(&mlc_relay->quiescing))
			current.pid = 0;
		if (seen->pid == current.pid && seen->lxid == current.lxid)
			continue;
		if (seen->kind == TRANSACTION_LONG)
			ended_since = Min(ended_since, seen->began_after);
		*seen = current;
	}
	LWLockRelease(ProcArrayLock);
	return ended_since;
}

static TransactionKind
kind_of_long(int pid)
{
	const PgBackendStatus *status = mlc_activity_of(pid);

	return status && strcmp(status->st_appname, "pg_dump") == 0 ? TRANSACTION_DUMP : TRANSACTION_LONG;
}

static void
note_end(int64 began_after)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	EndedTransactions *end = palloc(sizeof(EndedTransactions));

	end->began_after = began_after;
	end->ended_at = looked_at;
	ended = lappend(ended, end);
	MemoryContextSwitchTo(old);
}

/* Lets the keys of the ended transactions fall due in time.  Returns after when the remaining ones began. */
static int64
release_ended(void)
{
	int64		since = PG_INT64_MAX;
	ListCell   *lc;

	foreach(lc, ended)
	{
		EndedTransactions *end = lfirst(lc);

		if (looked_at < end->ended_at + mlc_delays_last())
		{
			since = Min(since, end->began_after);
			continue;
		}
		mlc_recent_repeat_since(end->began_after);
		ended = foreach_delete_current(ended, lc);
		pfree(end);
	}
	return since;
}

static void
set_file(bool is_wanted)
{
	char	   *path;
	StringInfo	content;

	if (is_wanted == has_file)
		return;
	has_file = is_wanted;
	path = psprintf(AWAITED_FILE, MyDatabaseId);
	content = makeStringInfo();
	appendStringInfoString(content, "Keys wait for a long transaction.\n");
	if (is_wanted)
		mlc_datafile_write(path, psprintf("%s.new", path), content);
	else
		mlc_datafile_remove(path);
}

/* If an earlier relay has awaited a transaction, that may have ended since, or may be any that runs now. */
static void
look_first(void)
{
	transactions = MemoryContextAllocZero(TopMemoryContext, MaxConnections * sizeof(SeenTransaction));
	has_file = mlc_datafile_read(psprintf(AWAITED_FILE, MyDatabaseId))->len > 0;
	(void) find_transactions(has_file ? MLC_RECENT_BEFORE_START : MLC_RECENT_BEFORE_START + 1);
	if (has_file)
		note_end(MLC_RECENT_BEFORE_START);
}

static void
judge_transactions(void)
{
	int64		long_since = release_ended();
	int64		short_since = looked_at;

	oldest_look = looks + 1;
	for (SeenTransaction *seen = transactions; seen < transactions + MaxConnections; seen++)
	{
		bool		is_within_limit = looked_at - seen->first_seen_at < mlc_delete_max_lag;

		if (seen->pid == 0)
			continue;
		if (is_within_limit)
			oldest_look = Min(oldest_look, seen->first_look);
		if (seen->kind == TRANSACTION_SHORT && (!is_within_limit || seen->began_after == MLC_RECENT_BEFORE_START))
			seen->kind = kind_of_long(seen->pid);
		if (seen->kind == TRANSACTION_LONG)
			long_since = Min(long_since, seen->began_after);
		else if (seen->kind == TRANSACTION_SHORT)
			short_since = Min(short_since, seen->began_after);
	}
	mlc_recent_keep_since(Min(long_since, short_since));
	set_file(mlc_recent_any_owed_since(long_since));
}

MlcSettling
mlc_settle_begin(XLogRecPtr end)
{
	MlcSettling settling = {.end = end,.look = looks + 1};

	return settling;
}

int
mlc_settle_pause(void)
{
	return Min(LONGEST_PAUSE, mlc_delays_last() / LOOKS_A_DELAY);
}

bool
mlc_settle_look(void)
{
	int64		now = mlc_clock_ms();
	int64		previous_look_at = looked_at;
	int64		ended_since;

	if (!mlc_delays_await_readers() || now - looked_at <= mlc_settle_pause())
		return false;
	looks++;
	looked_at = now;
	replayed = mlc_standbys_replayed(mlc_intake_position().lsn);
	if (transactions == NULL)
		look_first();
	else if ((ended_since = find_transactions(previous_look_at)) != PG_INT64_MAX)
		note_end(ended_since);
	judge_transactions();
	return true;
}

void
mlc_settle_update(MlcSettling *settling)
{
	if (settling->settled_at == 0 && settling->end <= replayed && settling->look < oldest_look)
		settling->settled_at = looked_at;
}

bool
mlc_settle_is_late(const MlcSettling *settling, int64 deleted_at)
{
	if (!mlc_delays_await_readers())
		return false;
	return settling->settled_at == 0 || settling->settled_at + mlc_delays_last() / 2 > deleted_at;
}

int64
mlc_settle_due(const MlcSettling *settling, int64 sent_at)
{
	if (!mlc_delays_await_readers())
		return sent_at;
	if (settling->settled_at == 0)
		return sent_at + mlc_delete_max_lag + mlc_delays_last();
	return settling->settled_at + mlc_delays_last();
}
