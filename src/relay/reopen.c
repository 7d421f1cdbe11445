/*-------------------------------------------------------------------------
 *
 * relay/reopen.c
 *	  Opens the rules that strong commits have closed on a server.
 *
 * A strong commit that cannot name its keys closes all that begin like those of
 * its rule (lua/writer.lua), and counts that in shared memory when it ends.  The
 * relay then asks each server who has closed keys there.  It notes the end of
 * WAL once these transactions are over, and opens their keys when the server has
 * applied that much.  Since the list is in Redis, a crash of either the writer
 * or the relay loses nothing: every new target is asked, and every sweep asks.
 *
 * Locks: MlcShared.lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/wal.h"
#include "redis/calls_strong.h"
#include "relay/relay.h"
#include "relay/reopen.h"
#include "relay/sweep.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

#define ASK_AGAIN 100			/* ms, while the closers are in progress */

/* Notes the closers whose transactions are over, and where their changes end. */
static void
note_finished(MlcTarget *target, MlcReply *closers)
{
	ResourceOwner owner = CurrentResourceOwner;
	MemoryContext old = CurrentMemoryContext;

	StartTransactionCommand();
	(void) GetTransactionSnapshot();
	MemoryContextSwitchTo(target->context);
	for (size_t i = 0; i < closers->nelements; i++)
	{
		MlcReply   *closer = closers->elements[i];

		if (mlc_sweep_owner_is_gone(closer->str))
			target->closers = lappend(target->closers, pstrdup(closer->str));
	}
	CommitTransactionCommand();
	CurrentResourceOwner = owner;
	MemoryContextSwitchTo(old);
	if (target->closers == NIL)
		return;
	target->reopen_at = mlc_wal_insert_end();
	XLogFlush(target->reopen_at);
}

static void
ask_for_closers(MlcTarget *target)
{
	uint64		closings = pg_atomic_read_u64(&mlc_relay->shared->closings);
	MlcReply   *reply;

	if ((target->all_open && target->stat->closings == closings) ||
		!TimestampDifferenceExceeds(target->closers_asked, GetCurrentTimestamp(), ASK_AGAIN))
		return;
	reply = mlc_target_call(target, mlc_call_closers(target->ns));
	if (reply == NULL)
		return;
	target->all_open = reply->nelements == 0;
	if (!target->all_open)
	{
		note_finished(target, reply);
		target->closers_asked = target->closers == NIL ? GetCurrentTimestamp() : 0;
		return;
	}
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->closings = closings;
	LWLockRelease(mlc_shared->lock);
}

static bool
reopen(MlcTarget *target)
{
	char		applied[MLC_VERSION_LEN + 1];
	MlcReply   *reply;

	mlc_version_print(target->applied, applied);
	reply = mlc_target_call(target, mlc_call_reopen(target->ns, applied, target->closers));
	list_free_deep(target->closers);
	target->closers = NIL;
	return reply != NULL;
}

void
mlc_reopen_run(MlcTarget *target)
{
	if (!mlc_target_is_idle(target) || target->aside)
		return;
	if (target->closers == NIL)
		ask_for_closers(target);
	if (target->closers != NIL && target->applied.lsn >= target->reopen_at && reopen(target))
		ask_for_closers(target);
}
