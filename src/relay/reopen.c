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
#include "redis/command.h"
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

		if (closer->type == MLC_REPLY_STRING && mlc_sweep_owner_is_gone(closer->str))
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
	reply = mlc_command_simple(target->conn, "FCALL", "mlc_closers", "0", target->ns, NULL);
	if (!mlc_target_good(target, reply, "mlc_closers"))
		return;
	if (reply->type != MLC_REPLY_ARRAY)
	{
		mlc_target_fail(target, "mlc_closers: unexpected reply");
		return;
	}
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
	MlcCommand	cmd;
	MlcReply   *reply;
	ListCell   *lc;

	mlc_version_print(target->applied, applied);
	mlc_command_init(&cmd);
	mlc_command_add_cstr(&cmd, "FCALL");
	mlc_command_add_cstr(&cmd, "mlc_reopen");
	mlc_command_add_cstr(&cmd, "0");
	mlc_command_add_cstr(&cmd, target->ns);
	mlc_command_add_cstr(&cmd, applied);
	foreach(lc, target->closers)
		mlc_command_add_cstr(&cmd, lfirst(lc));
	reply = mlc_command_call(&cmd, target->conn);
	list_free_deep(target->closers);
	target->closers = NIL;
	return mlc_target_good(target, reply, "mlc_reopen");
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
