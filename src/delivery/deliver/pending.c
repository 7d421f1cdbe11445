/*-------------------------------------------------------------------------
 *
 * delivery/deliver/pending.c
 *	  The position in Redis after which commits have deletions to come.
 *
 * The queues of repeated deletions are in memory (delayed.c).  So the state in Redis has a position,
 * "pending", that lies before every commit with a deletion to come, and the slot never passes it.
 * A target that connects is taken back to it (arming.c), and those commits are delivered again.
 *
 * The position moves on only when all that was sent has been answered, and it reaches a replica
 * behind the deletions.  So a deletion can be passed over while its target is down.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pending.h"
#include "delivery/deliver/pipeline.h"
#include "redis/calls_deliver.h"

MlcVersion
mlc_pending_earlier(MlcVersion a, MlcVersion b)
{
	MlcVersion	both = {Min(a.tli, b.tli), Min(a.lsn, b.lsn)};

	if (a.lsn == InvalidXLogRecPtr)
		return b;
	return b.lsn == InvalidXLogRecPtr ? a : both;
}

static bool
read_answer(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->type == MLC_REPLY_ERROR)
		return false;
	target->frontier->known_pending = target->frontier->pending;
	return true;
}

void
mlc_pending_tell(MlcTarget *target, MlcVersion pending)
{
	MlcFrontier *frontier = target->frontier;

	if (!mlc_target_is_live(target))
		return;
	if (frontier->has_sent_pending && mlc_version_compare(frontier->pending, pending) == 0)
		return;
	frontier->has_sent_pending = true;
	frontier->pending = pending;
	mlc_pipeline_ask(target, mlc_call_set_repeat_from(target->server->ns, frontier->nonce, pending), read_answer, NULL);
	(void) mlc_pipeline_push(target);
}

void
mlc_pending_forget(MlcTarget *target)
{
	MlcVersion	none = {0};

	target->frontier->pending = target->frontier->known_pending = none;
}

XLogRecPtr
mlc_pending_limit(XLogRecPtr lsn)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		/* The next relay goes by what Redis has, which may be either. */
		XLogRecPtr	pending = mlc_pending_earlier(target->frontier->pending, target->frontier->known_pending).lsn;

		if (mlc_target_is_live(target) && pending != InvalidXLogRecPtr)
			lsn = Min(lsn, pending);
	}
	return lsn;
}
