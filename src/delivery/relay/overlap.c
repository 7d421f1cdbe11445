/*-------------------------------------------------------------------------
 *
 * delivery/relay/overlap.c
 *	  Batches that are still in flight when the next one is sent.
 *
 * A commit that waits for the relay should wait for one round trip, and not also for
 * that of the batch before it.  Redis runs the commands of a connection in order, so
 * it sees such a series as one long batch.  That holds only for batches whose replies
 * call for no further commands.
 *
 * L1 opens, and the relay does its upkeep, only when nothing is in flight.  So a series
 * is bounded in time and size, and there is none unless a session waits.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/deadline.h"
#include "base/list.h"
#include "delivery/deliver/aside.h"
#include "delivery/deliver/destination.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/relay/overlap.h"
#include "delivery/relay/refresh.h"
#include "utils/memutils.h"

#define MAX_EARLIER 64			/* batches in flight beside the last */
#define MAX_DURATION 250		/* ms, of a series */

static MlcEarlierBatch ring[MAX_EARLIER];

/* Of the present series: */
static int64 began_at = 0;		/* 0: there is none */
static int	npushed = 0;
static int	npopped = 0;
static int	nevents = 0;		/* in the batches that were pushed */
static Size nbytes = 0;

void
mlc_overlap_begin(void)
{
	began_at = mlc_clock_ms();
}

void
mlc_overlap_end(void)
{
	Assert(npopped == npushed);
	began_at = 0;
	npushed = npopped = nevents = 0;
	nbytes = 0;
}

/* Purges, tags and patterns take several steps, and replicated rows may need a reload. */
static bool
takes_one_trip(const MlcBatch *batch)
{
	if (batch->purges != NIL || batch->nlast > 0)
		return false;
	for (int i = 0; i < batch->nevents; i++)
	{
		if (batch->events[i].rule->replicate)
			return false;
	}
	return true;
}

/* Arming, purging in steps and catching up all need a target that is idle. */
static bool
is_steady(MlcDestination *destination)
{
	if (!destination->kind->overlaps || destination->voids != NULL)
		return false;
	foreach_ptr(MlcTarget, target, destination->targets)
	{
		if (target->aside || target->state == MLC_TARGET_CATCHUP)
			return false;

		/* Its stream still waits for the replies to the last batch. */
		if (mlc_target_is_live(target) && !destination->kind->applied(destination))
			return false;
	}
	return true;
}

/* A silent target is set aside only once the others are idle. */
static bool
is_time_to_end(void)
{
	if (!mlc_deadline_applies("overlap"))
		return false;
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_aside_is_awaited(target) && mlc_pipeline_is_silent(target, MLC_PATIENCE))
			return true;
	}
	return mlc_clock_ms() - began_at >= MAX_DURATION;
}

/* A series holds no more than one full batch, for which the filter of L1 is sized. */
static bool
has_room(const MlcBatch *last, const MlcBatch *next)
{
	return npushed - npopped < MAX_EARLIER &&
		nevents + last->nevents + next->nevents < MLC_BATCH_EVENTS &&
		nbytes + last->bytes + next->bytes < (Size) MLC_BATCH_BYTES;
}

bool
mlc_overlap_is_allowed(const MlcBatch *last, const MlcBatch *next)
{
	if (began_at == 0 || pg_atomic_read_u32(&mlc_relay->hurry) == 0)
		return false;
	if (!has_room(last, next) || is_time_to_end() || mlc_refresh_is_due())
		return false;
	foreach_ptr(MlcDestination, destination, mlc_destinations)
	{
		if (!is_steady(destination))
			return false;
	}
	return takes_one_trip(last) && takes_one_trip(next);
}

void
mlc_overlap_push(MlcBatch *last, MlcVersion end, int64 current_at)
{
	MlcEarlierBatch *earlier = &ring[npushed++ % MAX_EARLIER];

	nevents += last->nevents;
	nbytes += last->bytes;
	if (earlier->batch == NULL)
		earlier->batch = mlc_batch_create(TopMemoryContext, "earlier");
	Assert(mlc_batch_is_empty(earlier->batch));
	mlc_batch_swap(earlier->batch, last);
	earlier->end = end;
	earlier->current_at = current_at;
	foreach_ptr(MlcTarget, target, mlc_targets)
		earlier->asked[target->number] = mlc_pipeline_asked(target);
}

/* No target becomes reached during a series, since connecting waits for its end. */
MlcEarlierBatch *
mlc_overlap_pop(void)
{
	MlcEarlierBatch *oldest = &ring[npopped % MAX_EARLIER];

	if (npopped == npushed)
		return NULL;
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (mlc_target_is_reached(target) &&
			mlc_pipeline_answered(target) < oldest->asked[target->number])
			return NULL;
	}
	npopped++;
	return oldest;
}
