/*-------------------------------------------------------------------------
 *
 * delivery/deliver/aside.c
 *	  Going on without a target that keeps the others waiting.
 *
 * What it misses is kept as one batch, which its destination gets when it has answered.
 * If it does not answer within its timeout, or misses too much, it is down like any
 * other.  The batch over which it was set aside is kept, too: L1 has been opened before
 * the target applied that one, so its keys must be closed once more.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/term.h"
#include "redis/size.h"
#include "utils/memutils.h"

#define MAX_DOUBLINGS 8			/* of MLC_PATIENCE */
#define RECONNECT_PATIENCE 1000 /* ms, where the others only wait to be
								 * connected */

static MlcBatch *kept = NULL;
static int	resends = 0;		/* how often that has been sent */
static uint64 sent_for = 0;		/* while it is in flight: for whom, by number */
static MlcVersion ends[MLC_MAX_TARGETS];

bool
mlc_aside_is_awaited(MlcTarget *target)
{
	return mlc_target_is_reached(target) && !mlc_pipeline_is_idle(target);
}

/* Who gets a batch once more may be as slow again, so the time doubles until it suffices. */
static bool
is_silent(MlcTarget *target)
{
	return mlc_aside_is_awaited(target) &&
		mlc_pipeline_is_silent(target, (MLC_PATIENCE + mlc_size_patience(target->conn)) << resends);
}

bool
mlc_aside_is_overdue(MlcTarget *target)
{
	/* It may be we who have not listened. */
	return is_silent(target) && !mlc_pipeline_poll(target) && is_silent(target);
}

void
mlc_aside_put(MlcTarget *target, MlcVersion end)
{
	if (MLC_FAULT_SKIP("relay-aside"))
		return;
	if (kept == NULL)
		kept = mlc_batch_create(TopMemoryContext, "kept");
	target->aside = true;
	ends[target->number] = end;
}

void
mlc_aside_put_overdue(MlcVersion end)
{
	bool		others_wait = false;
	bool		to_reconnect = mlc_target_any(MLC_TARGET_DOWN);

	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		others_wait |= mlc_pipeline_is_idle(target);
		if (!mlc_aside_is_awaited(target))
			continue;
		if (!mlc_aside_is_overdue(target))
			return;
		to_reconnect &= mlc_pipeline_is_silent(target, RECONNECT_PATIENCE);
	}
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if ((others_wait || to_reconnect) && mlc_aside_is_awaited(target))
			mlc_aside_put(target, end);
	}
}

bool
mlc_aside_drain(MlcTarget *target)
{
	while (!mlc_pipeline_poll(target) && mlc_target_is_reached(target))
	{
		mlc_pipeline_wait(target, MLC_PATIENCE);
		mlc_term_prolong();
		foreach_ptr(MlcTarget, other, mlc_aside_is_overdue(target) ? mlc_targets : NIL)
		{
			if (mlc_target_is_reached(other) && other != target && mlc_pipeline_poll(other))
				mlc_aside_put(target, target->frontier->applied);
		}
	}
	return mlc_target_is_reached(target);
}

bool
mlc_aside_any(List *targets)
{
	bool		any = false;

	foreach_ptr(MlcTarget, target, targets)
		any |= target->aside;
	return any;
}

static void
drop(List *targets, const char *reason)
{
	foreach_ptr(MlcTarget, target, targets)
	{
		if (target->aside)
			mlc_target_fail_as(target, MLC_REDIS_NO_CONNECTION, reason);
	}
}

void
mlc_aside_drop(List *targets)
{
	drop(targets, "Redis does not answer, while changes are delivered once more.");
}

void
mlc_aside_keep(MlcBatch *batch)
{
	sent_for = 0;
	if (mlc_aside_any(mlc_targets) && !MLC_FAULT_SKIP("relay-aside-keep"))
	{
		mlc_batch_merge(kept, batch);
		if (kept->bytes > (Size) mlc_relay_work_mem * 1024)
			drop(mlc_targets, "Redis does not answer, and has missed more than mlcache.relay_work_mem holds.");
		return;
	}
	mlc_batch_reset(batch);
	if (kept)
		mlc_batch_reset(kept);
	resends = 0;
}

bool
mlc_aside_has_answered(MlcTarget *target, MlcVersion *end)
{
	*end = ends[target->number];
	return target->aside && mlc_pipeline_is_idle(target) &&
		!MLC_FAULT_SKIP(psprintf("relay-take-back-%d", target->options.port));
}

void
mlc_aside_take_back(List *targets, MlcBatch *batch)
{
	foreach_ptr(MlcTarget, target, targets)
	{
		target->aside = false;
		sent_for |= UINT64CONST(1) << target->number;
	}
	resends = Min(resends + 1, MAX_DOUBLINGS);
	mlc_batch_swap(batch, kept);
}

bool
mlc_aside_is_for_others(MlcTarget *target)
{
	return sent_for != 0 && (sent_for >> target->number & 1) == 0;
}
