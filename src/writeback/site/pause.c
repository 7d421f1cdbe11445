/*-------------------------------------------------------------------------
 *
 * writeback/site/pause.c
 *	  Holds back the sessions that keep taking a batch's rows, so that it gets them all.
 *
 * Writers that take two rows in another order deadlock with each attempt, and FOR SHARE passes
 * the queue of a row.  So a pause concerns the rivals, which are the sessions that have waited
 * for the flusher's rows, and statements with FOR SHARE.  It never concerns a plain INSERT.  An
 * upsert may turn out to be one, so it is held back only if a pause without that has failed.
 *
 * A lock on the tables would have to wait for autovacuum, and for every long transaction that
 * has written any row.  A pause waits for nobody.  Transactions that may hold rows already run
 * on, so the rows come free.  The others sleep outside the lock manager, so a pause is part of
 * no deadlock and raises no error.
 *
 * Locks: none.  Only progress depends on a pause, so a session may see one late or in part.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/area.h"
#include "base/atomic.h"
#include "base/list.h"
#include "base/process.h"
#include "common/hashfn.h"
#include "writeback/merge/table.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "pgstat.h"
#include "shm/segment.h"
#include "writeback/site/pause.h"
#include "storage/proc.h"
#include "utils/timestamp.h"

#define POLL_INTERVAL 2			/* ms */
#define RIVAL_CELLS 4096

/* In s.  Finding a rival takes a deadlock, so the next batches do not begin anew. */
#define RIVAL_LIFETIME 60

/* Written by the flusher of its database. */
typedef struct WriterPause
{
	pg_atomic_uint64 tables;
	pg_atomic_uint32 upserts;	/* 1: those of rivals count as updates */
	pg_atomic_uint64 from;		/* both are TimestampTz */
	pg_atomic_uint64 until;
} WriterPause;

typedef struct PauseArea
{
	pg_atomic_uint64 until;		/* raised by any flusher; no pause lasts
								 * longer */
	WriterPause databases[MLC_MAX_RELAYS];

	/*
	 * By pid.  Any flusher writes the pid into the high half, and the second
	 * into the low one.
	 */
	pg_atomic_uint64 rivals[RIVAL_CELLS];
} PauseArea;

static PauseArea *area = NULL;

void
mlc_pause_init(void)
{
	static const MlcArea wanted = {.name = "mlcache pauses",.on_demand = sizeof(PauseArea),.memory = (void **) &area};

	mlc_area_want(&wanted);
}

/* NULL: this database has no workers. */
static WriterPause *
pause_here(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	return relay ? &area->databases[relay - mlc_shared->relays] : NULL;
}

uint64
mlc_pause_bit(Oid relid)
{
	return UINT64CONST(1) << (murmurhash32(relid) % 64);
}

static uint32
present_second(void)
{
	return (uint32) (GetCurrentTimestamp() / USECS_PER_SEC);
}

static bool
session_is_rival(void)
{
	uint64		cell = pg_atomic_read_u64(&area->rivals[MyProcPid % RIVAL_CELLS]);

	return (int) (cell >> 32) == MyProcPid && present_second() - (uint32) cell < RIVAL_LIFETIME;
}

/* Whoever grants a lock clears the pointer to it, but its memory stays. */
void
mlc_pause_note_rivals(void)
{
	for (uint32 i = 0; i < ProcGlobal->allProcCount; i++)
	{
		const volatile PGPROC *proc = &ProcGlobal->allProcs[i];
		const		LOCK *lock = proc->waitLock;
		int			pid = proc->pid;

		if (lock && lock->tag.locktag_type == LOCKTAG_TRANSACTION && TransactionIdIsCurrentTransactionId(lock->tag.locktag_field1))
			pg_atomic_write_u64(&area->rivals[pid % RIVAL_CELLS], (uint64) pid << 32 | present_second());
	}
}

void
mlc_pause_begin(uint64 tables, bool upserts, int ms)
{
	WriterPause *here = pause_here();
	TimestampTz now = GetCurrentTimestamp();

	if (here == NULL)
		return;
	pg_atomic_write_u64(&here->tables, tables);
	pg_atomic_write_u32(&here->upserts, upserts);
	pg_atomic_write_u64(&here->from, now);
	pg_atomic_write_u64(&here->until, TimestampTzPlusMilliseconds(now, ms));
	mlc_atomic_raise(&area->until, TimestampTzPlusMilliseconds(now, ms));
}

void
mlc_pause_end(void)
{
	mlc_pause_begin(0, false, 0);
}

/* The check of a foreign key takes FOR KEY SHARE, which is not in the flusher's way. */
static bool
is_in_the_way(const PlannedStmt *statement, bool is_rival, bool upserts)
{
	bool		inserts = statement->commandType == CMD_INSERT;
	List	   *plans = is_rival ? lcons(statement->planTree, list_copy(statement->subplans)) : NIL;

	foreach_ptr(PlanRowMark, mark, inserts ? NIL : statement->rowMarks)
	{
		if (mark->strength == LCS_FORSHARE || (is_rival && mark->strength > LCS_FORSHARE))
			return true;
	}
	foreach_ptr(ModifyTable, plan, plans)
	{
		if (plan && IsA(plan, ModifyTable) &&
			(plan->onConflictAction == ONCONFLICT_UPDATE ? upserts : !inserts && plan->operation != CMD_INSERT))
			return true;
	}
	return false;
}

static bool
locks_rows_of(const PlannedStmt *statement, uint64 tables)
{
	foreach_ptr(RangeTblEntry, entry, statement->rtable)
	{
		const MlcMergeTable *table;

		if (entry->rtekind != RTE_RELATION || entry->rellockmode == AccessShareLock)
			continue;
		table = mlc_merge_table_of_relation(entry->relid);
		if (table && (tables & mlc_pause_bit(table->rule->relid)))
			return true;
	}
	return false;
}

static bool
lasts(WriterPause *here, TimestampTz from)
{
	TimestampTz now = GetCurrentTimestamp();

	/* Leave the statement half of the time that it may take. */
	if (StatementTimeout > 0 && TimestampDifferenceExceeds(GetCurrentStatementStartTimestamp(), now, StatementTimeout / 2))
		return false;
	return from == (TimestampTz) pg_atomic_read_u64(&here->from) &&
		from <= now && now < (TimestampTz) pg_atomic_read_u64(&here->until);
}

pg_attribute_hot void
mlc_pause_observe(const PlannedStmt *statement)
{
	WriterPause *here;
	TimestampTz from;

	if (likely(area == NULL || (TimestampTz) pg_atomic_read_u64(&area->until) <= GetCurrentStatementStartTimestamp()))
		return;
	if (MyBackendType != B_BACKEND || (here = pause_here()) == NULL)
		return;
	from = (TimestampTz) pg_atomic_read_u64(&here->from);

	/* The flusher may be waiting for a row of this transaction. */
	if (TransactionIdIsValid(GetTopTransactionIdIfAny()) && GetCurrentTransactionStartTimestamp() <= from)
		return;
	if (!lasts(here, from) || !is_in_the_way(statement, session_is_rival(), pg_atomic_read_u32(&here->upserts) != 0) ||
		!locks_rows_of(statement, pg_atomic_read_u64(&here->tables)))
		return;
	do
	{
		mlc_process_nap(POLL_INTERVAL);
	} while (lasts(here, from));
}
