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
 * a batch is taken to be older.  A transaction that has been seen for mlcache.delete_max_lag,
 * such as that of a dump, counts no more.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/compat.h"
#include "base/delays.h"
#include "delivery/decode/intake.h"
#include "delivery/deliver/settle.h"
#include "delivery/deliver/standbys.h"
#include "miscadmin.h"
#include "shm/segment.h"
#include "storage/proc.h"
#include "utils/memutils.h"

#define LONGEST_PAUSE 200		/* ms */
#define LOOKS_A_DELAY 8			/* at least */

typedef struct SeenTransaction
{
	int			pid;
	LocalTransactionId lxid;
	uint64		first_look;
	int64		first_seen_at;
} SeenTransaction;

/* The last look, and what it has found. */
static uint64 looks = 0;
static int64 looked_at = 0;
static XLogRecPtr replayed;
static uint64 oldest_look;		/* no earlier one saw a transaction that still
								 * counts */

static uint64
look_at_transactions(void)
{
	static SeenTransaction *transactions = NULL;
	uint64		oldest = looks + 1;

	if (transactions == NULL)
		transactions = MemoryContextAllocZero(TopMemoryContext, MaxConnections * sizeof(SeenTransaction));

	/* The sessions of clients come first, before workers and WAL senders. */
	LWLockAcquire(ProcArrayLock, LW_SHARED);
	for (int i = 0; i < MaxConnections; i++)
	{
		const volatile PGPROC *proc = GetPGProcByNumber(i);
		SeenTransaction current = {proc->pid, MLC_LXID(proc), looks, looked_at};
		SeenTransaction *seen = &transactions[i];

		if (current.lxid == InvalidLocalTransactionId || proc->databaseId != MyDatabaseId)
			continue;

		/* VACUUM fills no cache, and the tests' barrier waits for us. */
		if ((proc->statusFlags & PROC_IN_VACUUM) || current.pid == (int) pg_atomic_read_u32(&mlc_relay->quiescing))
			continue;
		if (seen->pid != current.pid || seen->lxid != current.lxid)
			*seen = current;
		if (looked_at - seen->first_seen_at < mlc_delete_max_lag)
			oldest = Min(oldest, seen->first_look);
	}
	LWLockRelease(ProcArrayLock);
	return oldest;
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

	if (!mlc_delays_await_readers() || now - looked_at <= mlc_settle_pause())
		return false;
	looks++;
	looked_at = now;
	replayed = mlc_standbys_replayed(mlc_intake_position().lsn);
	oldest_look = look_at_transactions();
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
