/*-------------------------------------------------------------------------
 *
 * delivery/deliver/reopen.c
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

#include "access/xlog.h"
#include "base/wal.h"
#include "delivery/decode/catalogs.h"
#include "delivery/deliver/blocked.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/reopen.h"
#include "redis/calls_strong.h"
#include "shm/commits.h"

#define ASK_AGAIN 100			/* ms, while the closers are in progress */

struct MlcReopen
{
	bool		all_open;		/* when the server was asked last */
	TimestampTz asked_at;		/* in vain: they were all in progress */
	List	   *closers;		/* owners that are over, as texts */
	XLogRecPtr	until;			/* their changes lie before this */
};

MlcReopen *
mlc_reopen_create(void)
{
	return palloc0(sizeof(MlcReopen));
}

/* Notes the closers whose transactions are over, and where their changes end. */
static void
note_finished(MlcTarget *target, MlcReply *closers)
{
	mlc_catalogs_begin();
	MemoryContextSwitchTo(target->context);
	for (size_t i = 0; i < closers->nelements; i++)
	{
		MlcReply   *closer = closers->elements[i];

		if (mlc_commits_owner_is_gone(closer->str))
			target->reopen->closers = lappend(target->reopen->closers, pstrdup(closer->str));
	}
	mlc_catalogs_end();
	if (target->reopen->closers == NIL)
		return;
	target->reopen->until = mlc_wal_insert_end();
	XLogFlush(target->reopen->until);
}

static void
ask_for_closers(MlcTarget *target)
{
	uint64		closings = pg_atomic_read_u64(&mlc_relay->closings);
	MlcReply   *reply;

	if ((target->reopen->all_open && target->stat->closings == closings) ||
		!TimestampDifferenceExceeds(target->reopen->asked_at, GetCurrentTimestamp(), ASK_AGAIN))
		return;
	reply = mlc_target_call(target, mlc_call_closers(target->server->ns));
	if (reply == NULL)
		return;
	target->reopen->all_open = reply->nelements == 0;
	if (!target->reopen->all_open)
	{
		note_finished(target, reply);
		target->reopen->asked_at = target->reopen->closers == NIL ? GetCurrentTimestamp() : 0;
		if (target->state == MLC_TARGET_ARMED)
			mlc_target_set_obstructed(target, target->reopen->closers == NIL);
		return;
	}
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->closings = closings;
	target->stat->obstructed = false;
	LWLockRelease(mlc_shared->lock);
	ConditionVariableBroadcast(&mlc_relay->progress);
}

static bool
reopen(MlcTarget *target)
{
	char		applied[MLC_VERSION_LEN + 1];
	MlcReply   *reply;

	mlc_version_print(target->frontier->applied, applied);
	reply = mlc_target_call(target, mlc_call_reopen(target->server->ns, applied,
													target->reopen->closers));
	list_free_deep(target->reopen->closers);
	target->reopen->closers = NIL;
	return reply != NULL;
}

void
mlc_reopen_run(MlcTarget *target)
{
	if (!mlc_pipeline_is_idle(target) || target->aside)
		return;
	if (target->reopen->closers == NIL)
		ask_for_closers(target);
	if (target->reopen->closers != NIL && target->frontier->applied.lsn >= target->reopen->until &&
		mlc_blocked_refresh(target) && reopen(target))
		ask_for_closers(target);
}

void
mlc_reopen_doubt(MlcTarget *target)
{
	target->reopen->all_open = false;
}
