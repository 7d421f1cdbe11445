/*-------------------------------------------------------------------------
 *
 * shm/durable.c
 *	  Keeps a fill from caching a commit that a crash could undo.
 *
 * A synchronous commit is flushed before it becomes visible, so only asynchronous
 * commits make a reader flush.  PostgreSQL does not show the position of the last one,
 * and has no hook between its record and its visibility.  So such a commit is counted
 * from before its record until it has stored its position, and meanwhile readers
 * flush all WAL.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/area.h"
#include "base/atomic.h"
#include "base/fault.h"
#include "shm/durable.h"

/* Written by the committing processes of all databases. */
typedef struct AsyncCommits
{
	pg_atomic_uint32 in_progress;
	pg_atomic_uint64 last_end;	/* of those that are over */
} AsyncCommits;

static AsyncCommits *commits = NULL;	/* NULL without preloading */
static bool counted = false;	/* this process is part of in_progress */

static Size
area_size(void)
{
	return sizeof(AsyncCommits);
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	commits = memory;
	if (found)
		return;
	pg_atomic_init_u32(&commits->in_progress, 0);
	pg_atomic_init_u64(&commits->last_end, InvalidXLogRecPtr);
}

static const MlcArea area = {
	.name = "mlcache asynchronous commits",
	.size = area_size,
	.attach = attach
};

void
mlc_durable_init(void)
{
	mlc_area_want(&area);
}

pg_attribute_hot void
mlc_durable_before_commit(void)
{
	if (synchronous_commit != SYNCHRONOUS_COMMIT_OFF || commits == NULL || counted)
		return;
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		return;
	if (MLC_FAULT_SKIP("durable-count"))
		return;
	pg_atomic_fetch_add_u32(&commits->in_progress, 1);
	counted = true;
}

pg_attribute_hot void
mlc_durable_end(void)
{
	if (!counted)
		return;
	MLC_FAULT("durable-before-end");
	mlc_atomic_raise(&commits->last_end, XactLastCommitEnd);
	pg_atomic_fetch_sub_u32(&commits->in_progress, 1);
	counted = false;
}

/* Where the last visible asynchronous commit ends, at the latest. */
static XLogRecPtr
last_async_commit(void)
{
	if (commits == NULL || pg_atomic_read_u32(&commits->in_progress) > 0)
		return PG_UINT64_MAX;

	/* A commit stores its position before it leaves the count. */
	pg_read_barrier();
	return pg_atomic_read_u64(&commits->last_end);
}

XLogRecPtr
mlc_durable_flush(XLogRecPtr end)
{
	XLogRecPtr	needed;
	XLogRecPtr	flushed;

	/* A standby gets only what its primary has flushed. */
	if (RecoveryInProgress())
		return end;
	needed = last_async_commit();
	XLogFlush(Min(needed, end));
	flushed = GetFlushRecPtr(NULL);
	return Min(flushed, end);
}
