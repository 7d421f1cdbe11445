/*-------------------------------------------------------------------------
 *
 * delivery/deliver/send.c
 *	  Sends the events of a batch to one target.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/list.h"
#include "delivery/deliver/arming.h"
#include "delivery/deliver/dialect.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/guest.h"
#include "delivery/deliver/incomplete.h"
#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/send.h"
#include "delivery/deliver/share.h"
#include "delivery/deliver/stream.h"
#include "delivery/deliver/term.h"
#include "redis/index.h"
#include "redis/size.h"
#include "utils/memutils.h"

#define WAIT_STEP 50			/* ms between two looks at the terms */
#define LONGEST_STALL 5000		/* ms that others wait for a full socket */

/* By number, the ms that the batch being queued has waited for each target. */
static int64 waited[MLC_MAX_TARGETS];

List *
mlc_send_select(MlcTarget *target, const MlcBatch *batch)
{
	List	   *events = mlc_plan_select(batch, target->server->serverid, target->frontier->applied);

	return target->guest ? mlc_guest_select(target, events) : events;
}

/* A time to live runs from the commit, however late or often that is delivered. */
static bool
has_expired(const MlcBatchEvent *event, int64 ttl)
{
	return event->op != MLC_OP_TOUCH && mlc_batch_time_left(event, ttl) == MLC_BATCH_OVER;
}

/*
 * Returns the event, or a removal in its place if its value has expired or is too large for
 * the target or its stream.  The stream has no use for the ttl of a rule.
 */
static MlcBatchEvent *
fit(MlcTarget *target, MlcBatchEvent *event, bool oom, bool streamed)
{
	MlcBody		body = {.ttl = streamed ? 0 : event->rule->ttl,.value = event->payload,.valuelen = event->payloadlen};
	MlcBatchEvent *removal;

	if (event->payload == NULL ||
		(mlc_event_has_body(event->op) &&
		 !mlc_event_body_open(&body, event->payload, event->payloadlen)))
		return event;
	if (!has_expired(event, body.ttl) && (!streamed || mlc_share_fits(target, body.valuelen)) &&
		mlc_size_fits(target->conn, event->key, event->keylen, body.value, body.valuelen))
	{
		if (!oom)
			mlc_size_sent(target->conn, event->key, event->keylen, body.valuelen);
		return event;
	}
	removal = palloc(sizeof(MlcBatchEvent));
	*removal = *event;
	removal->op = event->op == MLC_OP_SET ? MLC_OP_DELETE : MLC_OP_INVALIDATE;
	removal->too_large = true;
	removal->payload = NULL;
	removal->payloadlen = 0;
	return removal;
}

void
mlc_send_pass_over(MlcTarget *target, MlcBatchEvent *event)
{
	(void) fit(target, event, true, false);
}

static List *
fit_all(MlcTarget *target, List *events, bool oom, bool streamed)
{
	ListCell   *lc;

	foreach(lc, events)
		lfirst(lc) = fit(target, lfirst(lc), oom, streamed);
	return events;
}

/*
 * Waits until a full output is written, or each server would hold a copy of a large batch.
 * A slow one that cannot be purged does keep its copy, so that the others go on.
 * Replies stay in the input buffer, and the next push meets a lost connection.
 */
static void
wait_for_room(MlcTarget *target)
{
	MlcConn    *conn = target->conn;
	int			timeout = target->options.timeout;
	bool		is_alone = list_length(mlc_targets) == 1;
	int64		progress_at;

	if (!mlc_pipeline_is_full(target) || MLC_FAULT_SKIP("large-output"))
		return;
	if (!is_alone)
		timeout = Min(timeout, LONGEST_STALL);
	progress_at = mlc_clock_ms();
	while (mlc_pipeline_is_full(target) && (is_alone || waited[target->number] <= LONGEST_STALL))
	{
		size_t		unsent = mlc_conn_unsent(conn);

		mlc_term_prolong();
		if (!mlc_conn_wait_for(conn, WAIT_STEP) || !mlc_conn_push(conn))
			return;
		if (mlc_conn_unsent(conn) < unsent)
		{
			int64		now = mlc_clock_ms();

			waited[target->number] += now - progress_at;
			progress_at = now;
			if (waited[target->number] > LONGEST_STALL)
				mlc_arming_drop_slow(target);
		}
		else if (mlc_clock_ms() - progress_at > timeout + mlc_size_patience(conn))
			mlc_target_fail_as(target, MLC_REDIS_NO_CONNECTION, "Redis did not answer in time.");
	}
}

static void
queue_parcels(MlcTarget *target, List *parcels)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache command",
												  ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	foreach_ptr(MlcParcel, parcel, parcels)
	{
		target->dialect->queue(target, parcel);
		MemoryContextReset(context);
		wait_for_room(target);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

static bool
queue_stream(MlcTarget *target, const MlcBatch *batch, bool oom)
{
	List	   *events = fit_all(target, mlc_stream_admit(target, mlc_send_select(target, batch), batch->complete), oom, true);
	MlcPlan		plan = mlc_plan_make(NIL, events, target->dialect->limits, oom);

	mlc_stream_label(target, plan.parcels, batch->complete);
	queue_parcels(target, plan.parcels);
	return !plan.incomplete;
}

bool
mlc_send_queue(MlcTarget *target, List *events, const MlcBatch *batch)
{
	bool		oom = mlc_pipeline_met_oom(target) && !MLC_FAULT_SKIP("relay-oom");
	MlcPlan		plan;

	mlc_incomplete_queue(target, events);
	plan = mlc_plan_make(fit_all(target, events, oom, false), NIL, target->dialect->limits, oom);
	queue_parcels(target, plan.parcels);

	/*
	 * The stream is planned only now, while Redis is at work on a large
	 * batch.
	 */
	if (batch != NULL && target->server->stream > 0 && !queue_stream(target, batch, oom))
		return false;
	return !plan.incomplete;
}

void
mlc_send_flush(MlcTarget *target, bool complete)
{
	MLC_FAULT("relay-before-send");
	wait_for_room(target);
	waited[target->number] = 0;
	if (!mlc_pipeline_push(target))
		return;
	MLC_FAULT("relay-after-send");

	/* The removals still count.  After them the whole batch must come again. */
	if (!complete && (target->aside || mlc_pipeline_drain(target)))
		mlc_target_fail(target, "Redis is out of memory; replicated rows and events are held back.");
}

void
mlc_send_stream(MlcTarget *target, const MlcBatch *batch)
{
	mlc_send_flush(target, mlc_send_queue(target, NIL, batch));
}

MlcAddress
mlc_send_address(MlcTarget *target)
{
	MlcAddress	to = {target->server->ns, target->frontier->nonce, target->server->stream,
	MLC_NO_HASH_SLOT};

	return to;
}

/*
 * Redis removes an entry if it cannot tell whether a fill has seen the change.  It
 * does not say which key that was.
 */
static void
suspect_rows(MlcParcel *parcel)
{
	for (int i = 0; i < parcel->nevents; i++)
		parcel->events[i]->suspect = parcel->events[i]->op == MLC_OP_REPLICATE;
}

bool
mlc_send_read(MlcTarget *target, MlcReply *reply, void *parcel)
{
	if (reply->type == MLC_REPLY_ARRAY) /* of the shape MLC_CALL_COUNTS */
	{
		/*
		 * The parcel of a target that is set aside may have gone with its
		 * batch.
		 */
		if (parcel && !target->aside && reply->elements[2]->integer > 0)
			suspect_rows(parcel);
		target->stat->updated += reply->elements[0]->integer;
		target->stat->skipped += reply->elements[1]->integer;
		target->stat->invalidated += reply->elements[2]->integer;
	}
	return reply->type != MLC_REPLY_ERROR;
}

bool
mlc_send_read_free_key(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->error != MLC_REDIS_NOPERM)
		return mlc_send_read(target, reply, NULL);

	/*
	 * Nothing can be there, and whoever may set keys must not be able to stop
	 * the relay.
	 */
	ereport(WARNING,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("mlcache: server \"%s\" refuses a key that was set or removed",
					target->server->name),
			 errdetail("Redis answered: %s", reply->str),
			 errhint("In the ACL of the Redis user, allow the keys that you pass to mlcache.set().")));
	return true;
}
