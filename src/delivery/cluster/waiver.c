/*-------------------------------------------------------------------------
 *
 * delivery/cluster/waiver.c
 *	  Which masters of a Redis Cluster are told of a batch.
 *
 * A master whose "applied" is too low only turns readers away.  One whose "applying" is too
 * low is unsafe, since a key may come to it from a master that has had a later event.  A
 * standby could then fill the key with the row before that event, and a new relay could
 * replicate an older row while the master serves.
 *
 * So all masters are told of a batch before any gets a command, except those that have given
 * a waiver.  Such a master lets no standby fill and no relay adopt it (redis/lua/waiver.lua).
 * It hears of the batches that have its keys, and of the others as mere progress.
 *
 * Waivers are asked for in each second that has many batches.  A master refuses if standbys
 * fill there.  None is asked for with a stream, which may move to any master and takes
 * "applied" for what it has had.  One master would get every batch anyway.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/list.h"
#include "delivery/cluster/map.h"
#include "delivery/cluster/waiver.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/send.h"
#include "redis/calls_waiver.h"

#define BUSY 20					/* batches in a second */
#define WAIVED_PAUSE 50			/* ms between publications of mere progress */

typedef enum WaiverState
{
	WAIVER_NONE,
	WAIVER_ASKED,
	WAIVER_GIVEN,
	WAIVER_REFUSED				/* an earlier one may stand in Redis */
} WaiverState;

typedef struct Waiver
{
	char		nonce[MLC_NONCE_LEN + 1];	/* of the arming that it is for */
	WaiverState state;
	MlcVersion	sent;			/* the highest applying of any batch */
	int			batches;		/* since the last tick */
} Waiver;

static Waiver waivers[MLC_MAX_TARGETS];

/* A waiver ends with the nonce under which it was given. */
static Waiver *
waiver_of(const MlcTarget *target)
{
	Waiver	   *waiver = &waivers[target->number];

	if (strcmp(waiver->nonce, target->frontier->nonce) != 0)
	{
		memset(waiver, 0, sizeof(Waiver));
		strlcpy(waiver->nonce, target->frontier->nonce, sizeof(waiver->nonce));
	}
	return waiver;
}

bool
mlc_waiver_stands(const MlcTarget *target)
{
	return waiver_of(target)->state == WAIVER_GIVEN;
}

MlcVersion
mlc_waiver_applying(const MlcTarget *target)
{
	Waiver	   *waiver = waiver_of(target);

	if (waiver->state == WAIVER_NONE)
		return target->frontier->applying;
	return mlc_version_later(target->frontier->applying, waiver->sent);
}

static bool
read_waiver(MlcTarget *target, MlcReply *reply, void *arg)
{
	Waiver	   *waiver = waiver_of(target);

	if (reply->type == MLC_REPLY_ERROR)
		return false;

	/* The waiver may have been ended behind the question. */
	if (waiver->state == WAIVER_NONE)
		return true;
	waiver->state = reply->integer == 1 ? WAIVER_GIVEN : WAIVER_REFUSED;
	if (waiver->state == WAIVER_GIVEN)
		target->frontier->pause = WAIVED_PAUSE;
	return true;
}

/* One that stands goes on standing until the answer. */
static void
ask_for_waiver(MlcTarget *target)
{
	if (!mlc_waiver_stands(target))
		waiver_of(target)->state = WAIVER_ASKED;
	mlc_pipeline_ask(target, mlc_call_waive(target->server->ns, target->frontier->nonce), read_waiver, NULL);
}

static void
end_waiver(MlcTarget *target)
{
	MlcVersion	sent = mlc_waiver_applying(target);

	waiver_of(target)->state = WAIVER_NONE;
	target->frontier->pause = MLC_PUBLISH_PAUSE;
	mlc_frontier_publish(target, sent);
	mlc_pipeline_ask(target, mlc_call_end_waiver(target->server->ns, target->frontier->nonce, sent), NULL, NULL);
}

/* Is it this master that readers will ask for what the batch changes? */
static bool
concerns(MlcTarget *target, MlcBatch *batch)
{
	foreach_ptr(MlcBatchEvent, event, mlc_send_select(target, batch))
	{
		if (mlc_map_is_for_all(event) || mlc_map_owns(target, mlc_map_hash_slot(event)))
			return true;
	}
	return false;
}

static void
announce(MlcTarget *target, MlcBatch *batch)
{
	if (waiver_of(target)->state == WAIVER_REFUSED)
		end_waiver(target);
	else if (!mlc_waiver_stands(target) || concerns(target, batch))
		mlc_frontier_publish(target, batch->applying);
	else if (TimestampDifferenceExceeds(target->frontier->published_at, GetCurrentTimestamp(), WAIVED_PAUSE))
	{
		/* Under steady load there may be no moment between batches for this. */
		mlc_frontier_publish(target, target->frontier->applied);
	}
}

void
mlc_waiver_announce(List *masters, MlcBatch *batch)
{
	int			busy = MLC_FAULT_SKIP("relay-waiver-count") ? 1 : BUSY;

	foreach_ptr(MlcTarget, target, masters)
	{
		Waiver	   *waiver = waiver_of(target);

		waiver->sent = mlc_version_later(waiver->sent, batch->applying);
		if (!mlc_target_is_reached(target))
			continue;
		announce(target, batch);
		if (++waiver->batches == busy && target->state == MLC_TARGET_ARMED && target->server->stream == 0)
			ask_for_waiver(target);

		/* Nobody waits for a master with a waiver, so one packet will do. */
		if (!mlc_waiver_stands(target) || batch->purges != NIL)
			(void) mlc_pipeline_push(target);
	}
}

void
mlc_waiver_tick(List *masters)
{
	foreach_ptr(MlcTarget, target, masters)
	{
		Waiver	   *waiver = waiver_of(target);
		bool		is_quiet = waiver->batches < BUSY && !MLC_FAULT_SKIP("relay-waiver-count");

		waiver->batches = 0;
		if (!mlc_target_is_reached(target) || waiver->state == WAIVER_NONE)
			continue;
		if (is_quiet || waiver->state == WAIVER_REFUSED)
		{
			end_waiver(target);
			(void) mlc_pipeline_push(target);
		}
	}
}
