/*-------------------------------------------------------------------------
 *
 * ddl/open_writers.c
 *	  Transactions that have written to a table when DDL gives its rows another meaning.
 *
 * A renamed enum value changes keys and payloads, and a replaced function changes what a filter
 * lets through.  Such DDL purges the rule, but locks no table.  So a writer can commit after
 * the purge, with keys and payloads by the old definitions.
 *
 * Rather than wait for that writer, the DDL announces itself in shared memory, and the writer
 * purges the rule again with its own commit.  A writer takes the commit lock before it looks,
 * and the DDL waits for those that hold it, since they may have looked too early.  Nobody asks
 * for a conflicting mode, so that lock stays on the fast path, and PREPARE keeps it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/atomic.h"
#include "base/commit.h"
#include "base/fault.h"
#include "base/list.h"
#include "commit/xact.h"
#include "ddl/locks.h"
#include "ddl/open_writers.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

/* The commit lock is that of a relation that does not exist. */
#define COMMIT_LOCK InvalidOid

/* All are in TopTransactionContext. */
static List *noted = NIL;		/* ids of rules */
static List *excluded = NIL;	/* those of them whose writers are locked out */
static List *announced = NIL;	/* MlcRedefinitions that count this commit */

/* This session's later transactions know of all that had ended by then. */
static TimestampTz known_until = 0;

/* ---- the DDL ---- */

void
mlc_open_writers_note(const MlcRule *rule)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	noted = list_append_unique_int(noted, rule->id);
	MemoryContextSwitchTo(old);
}

void
mlc_open_writers_exclude(const MlcRule *rule)
{
	MemoryContext old;

	/* Without the hooks nobody hears of the commit. */
	if (mlc_shared == NULL)
	{
		mlc_locks_need(mlc_locks_add_tree(NIL, rule->relid, ShareLock));
		return;
	}
	mlc_open_writers_note(rule);
	old = MemoryContextSwitchTo(mlc_commit_context());
	excluded = list_append_unique_int(excluded, rule->id);
	MemoryContextSwitchTo(old);
}

static void
announce(MlcRedefinitions *redefinitions)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	announced = lappend(announced, redefinitions);
	pg_atomic_fetch_add_u32(&redefinitions->under_way, 1);
	MemoryContextSwitchTo(old);
}

static void
await_committing_writers(void *tables)
{
	int			ncommitting;
	VirtualTransactionId *committing = mlc_locks_holders(COMMIT_LOCK, ShareLock, &ncommitting);

	foreach_ptr(MlcTableLock, table, ncommitting > 0 ? (List *) tables : NIL)
	{
		int			nwriters;
		VirtualTransactionId *writers = mlc_locks_holders(table->relid, ShareLock, &nwriters);

		for (int i = 0; i < nwriters; i++)
			for (int j = 0; j < ncommitting; j++)
				if (VirtualTransactionIdEquals(writers[i], committing[j]))
					(void) VirtualXactLock(writers[i], true);
		pfree(writers);
	}
}

static void
reach_writers(const MlcRule *rule, bool prepare)
{
	List	   *open = NIL;
	ErrorData  *deadlock;

	foreach_ptr(MlcTableLock, table, mlc_locks_add_tree(NIL, rule->relid, ShareLock))
	{
		if (!mlc_locks_holds(table->relid, table->mode))
			open = lappend(open, table);
	}
	if (open == NIL)
		return;

	/*
	 * Where no announcement can last until the commit, writers are locked
	 * out.
	 */
	if (prepare || rule->stat == NULL || mlc_segment_my_relay() == NULL)
	{
		mlc_locks_need(open);
		return;
	}
	announce(&rule->stat->redefinitions);
	announce(&mlc_shared->redefinitions);
	deadlock = mlc_locks_run_as_victim(await_committing_writers, open);
	if (deadlock)
		ReThrowError(deadlock);
}

static void
reach_all_writers(bool prepare)
{
	int			nestlevel = NewGUCNestLevel();
	List	   *locks = NIL;
	List	   *rules = NIL;
	ListCell   *lc;

	/* PostgreSQL has stopped the statement's timer before the commit. */
	mlc_locks_limit_waits(StatementTimeout);
	foreach(lc, noted)
	{
		MlcRule    *rule = mlc_rule_read(lfirst_int(lc));

		if (rule && list_member_int(excluded, rule->id))
			locks = mlc_locks_add_tree(locks, rule->relid, ShareLock);
		else if (rule)
			rules = lappend(rules, rule);
	}
	mlc_locks_need(locks);
	foreach_ptr(MlcRule, rule, rules)
		reach_writers(rule, prepare);
	noted = excluded = NIL;
	AtEOXact_GUC(true, nestlevel);
}

void
mlc_open_writers_end(void)
{
	if (announced != NIL)
		known_until = GetCurrentTimestamp();
	foreach_ptr(MlcRedefinitions, redefinitions, announced)
	{
		mlc_atomic_raise(&redefinitions->ended_at, known_until);
		pg_atomic_fetch_sub_u32(&redefinitions->under_way, 1);
	}
	noted = excluded = announced = NIL;
}

/* ---- the writer ---- */

/* All transactions of one query string have the same start. */
static bool
overlaps_transaction(MlcRedefinitions *redefinitions)
{
	TimestampTz ended_at;

	if (pg_atomic_read_u32(&redefinitions->under_way) > 0)
		return true;
	pg_read_barrier();
	ended_at = (TimestampTz) pg_atomic_read_u64(&redefinitions->ended_at);
	return ended_at > known_until && ended_at >= GetCurrentTransactionStartTimestamp();
}

static bool
may_have_written(Oid relid)
{
	foreach_ptr(MlcTableLock, table, mlc_locks_add_tree(NIL, relid, RowExclusiveLock))
	{
		if (mlc_locks_holds(table->relid, table->mode))
			return true;
	}
	return false;
}

static void
purge_redefined_rules(void)
{
	TimestampTz now = GetCurrentTimestamp();

	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		if (rule->stat && overlaps_transaction(&rule->stat->redefinitions) && may_have_written(rule->relid))
			mlc_xact_add_all(rule);
	}
	known_until = now;
}

pg_attribute_hot bool
mlc_open_writers_before_commit(bool prepare)
{
	LOCKTAG		tag;

	/* This comes first, so that two such commits do not wait for each other. */
	if (noted != NIL)
		reach_all_writers(prepare);
	if (mlc_segment_my_relay() != NULL && !MLC_FAULT_SKIP("ddl-open-writers"))
	{
		SET_LOCKTAG_RELATION(tag, MyDatabaseId, COMMIT_LOCK);
		(void) LockAcquire(&tag, RowExclusiveLock, false, false);
		if (overlaps_transaction(&mlc_shared->redefinitions))
			purge_redefined_rules();
	}
	return announced != NIL;
}
