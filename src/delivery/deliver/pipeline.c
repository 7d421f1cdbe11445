/*-------------------------------------------------------------------------
 *
 * delivery/deliver/pipeline.c
 *	  The commands that a target has not answered yet.
 *
 * Every reply is checked, and a wrong one fails the target.  What a reply means is
 * known only to whoever asked, who leaves a reader with the command.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "base/grow.h"
#include "delivery/decode/large.h"
#include "delivery/deliver/pipeline.h"
#include "miscadmin.h"
#include "redis/size.h"
#include "utils/memutils.h"

#define SEND_BYTES (64 * 1024)	/* sent while the rest is still laid out */
#define OOM_PAUSE 1000			/* ms without values once Redis was full */

typedef struct Awaited
{
	const char *function;
	const char *shape;			/* of its answer; NULL: any */
	MlcReader	reader;
	void	   *arg;
} Awaited;

struct MlcPipeline
{
	Awaited    *awaited;
	int			size;
	int			nasked;
	int			nanswered;
	int			npushed;		/* nasked at the last push */
	uint64		nearlier;		/* commands before the last reset */
	size_t		buffered;		/* bytes queued since the output was empty */
	bool		held;
	bool		met_refusal;
	TimestampTz silent_since;
	TimestampTz oom_until;
	MemoryContext args;
	MemoryContext replies;
};

MlcPipeline *
mlc_pipeline_create(void)
{
	MlcPipeline *pipeline = palloc0(sizeof(MlcPipeline));

	pipeline->args = AllocSetContextCreate(CurrentMemoryContext, "mlcache pipeline",
										   ALLOCSET_SMALL_SIZES);
	pipeline->replies = AllocSetContextCreate(CurrentMemoryContext, "mlcache replies",
											  ALLOCSET_DEFAULT_SIZES);
	return pipeline;
}

void
mlc_pipeline_reset(MlcTarget *target)
{
	target->pipeline->nearlier += target->pipeline->nasked;
	target->pipeline->nasked = target->pipeline->nanswered = target->pipeline->npushed = 0;
	MemoryContextReset(target->pipeline->args);
}

void
mlc_pipeline_ask(MlcTarget *target, MlcCall *call, MlcReader reader, void *arg)
{
	MlcPipeline *pipeline = target->pipeline;
	Awaited		awaited = {call->function, call->answer, reader, arg};
	size_t		unsent = mlc_conn_unsent(target->conn);

	if (pipeline->nasked == 0)
		pipeline->silent_since = GetCurrentTimestamp();
	pipeline->awaited = mlc_grow(target->context, pipeline->awaited, pipeline->nasked,
								 &pipeline->size, sizeof(Awaited));
	pipeline->awaited[pipeline->nasked++] = awaited;
	mlc_call_append(target->conn, call);
	if (unsent == 0)
		pipeline->buffered = 0;
	pipeline->buffered += mlc_conn_unsent(target->conn) - unsent;

	/*
	 * Redis need not wait for the last command.  The next push meets any
	 * failure.
	 */
	if (mlc_conn_unsent(target->conn) >= SEND_BYTES && !pipeline->held)
		(void) mlc_conn_push(target->conn);
}

bool
mlc_pipeline_is_full(MlcTarget *target)
{
	if (target->pipeline->held || !mlc_conn_is_open(target->conn) || mlc_conn_unsent(target->conn) == 0)
		return false;
	return target->pipeline->buffered * list_length(mlc_targets) > mlc_large_queue_limit();
}

MemoryContext
mlc_pipeline_context(MlcTarget *target)
{
	return target->pipeline->args;
}

bool
mlc_pipeline_push(MlcTarget *target)
{
	MlcPipeline *pipeline = target->pipeline;

	if (mlc_target_is_live(target) && !mlc_conn_push(target->conn))
		mlc_target_fail(target, mlc_conn_error(target->conn));

	/* Silence counts from the oldest command that is sent and unanswered. */
	if (pipeline->nanswered >= pipeline->npushed)
		pipeline->silent_since = GetCurrentTimestamp();
	pipeline->npushed = pipeline->nasked;
	return mlc_target_is_live(target);
}

void
mlc_pipeline_hold(MlcTarget *target, bool held)
{
	target->pipeline->held = held;
}

/* Returns NULL, or what is wrong with the reply. */
static const char *
judge(MlcTarget *target, Awaited awaited, MlcReply *reply)
{
	if (reply->type != MLC_REPLY_ERROR)
	{
		if ((awaited.shape == NULL || mlc_call_fits(reply, awaited.shape)) &&
			(awaited.reader == NULL || awaited.reader(target, reply, awaited.arg)))
			return NULL;
		return psprintf("%s: unexpected reply", awaited.function);
	}

	/* After a protocol error Redis hangs up, so nobody may put up with that. */
	if (reply->error != MLC_REDIS_PROTOCOL && reply->error != MLC_REDIS_TOO_LONG &&
		awaited.reader && awaited.reader(target, reply, awaited.arg))
		return NULL;
	if (reply->error == MLC_REDIS_OOM)
		target->pipeline->oom_until = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), OOM_PAUSE);
	return MLC_FAULT_SKIP("relay-reply") ? NULL : psprintf("Redis answered: %s", reply->str);
}

static void
read_replies(MlcTarget *target)
{
	MlcPipeline *pipeline = target->pipeline;
	MemoryContext old = MemoryContextSwitchTo(pipeline->replies);

	while (mlc_target_is_live(target) && pipeline->nanswered < pipeline->nasked &&
		   mlc_conn_ready(target->conn))
	{
		MlcReply   *reply = mlc_conn_reply(target->conn);
		Awaited		awaited = pipeline->awaited[pipeline->nanswered++];
		const char *wrong = reply ? judge(target, awaited, reply) : mlc_conn_error(target->conn);

		if (wrong == NULL)
			continue;
		if (reply && !mlc_size_may_be_refusal(reply))
			mlc_size_answered(target->conn);
		pipeline->met_refusal |= reply != NULL;
		mlc_target_fail(target, wrong);
	}
	MemoryContextSwitchTo(old);
	MemoryContextReset(pipeline->replies);
}

bool
mlc_pipeline_is_idle(MlcTarget *target)
{
	return mlc_target_is_live(target) && target->pipeline->nasked == 0;
}

uint64
mlc_pipeline_asked(MlcTarget *target)
{
	return target->pipeline->nearlier + target->pipeline->nasked;
}

uint64
mlc_pipeline_answered(MlcTarget *target)
{
	return target->pipeline->nearlier + target->pipeline->nanswered;
}

bool
mlc_pipeline_poll(MlcTarget *target)
{
	MlcPipeline *pipeline = target->pipeline;
	MlcConn    *conn = target->conn;
	int			nanswered = pipeline->nanswered;
	size_t		unsent = mlc_conn_unsent(conn);

	if (!mlc_target_is_live(target) || pipeline->nasked == 0)
		return mlc_target_is_live(target);
	if (pipeline->held ? mlc_conn_receive(conn) : mlc_conn_push(conn))
		read_replies(target);
	else
		mlc_target_fail(target, mlc_conn_error(conn));
	if (!mlc_target_is_live(target))
		return false;

	if (pipeline->nanswered == pipeline->nasked)
	{
		mlc_size_answered(conn);
		mlc_pipeline_reset(target);
	}
	else if (!mlc_conn_is_open(conn))
		mlc_target_fail(target, mlc_conn_error(conn));
	else if (pipeline->nanswered > nanswered || mlc_conn_unsent(conn) < unsent)
		pipeline->silent_since = GetCurrentTimestamp();
	else if (mlc_pipeline_is_silent(target, target->options.timeout + mlc_size_patience(conn)))
		mlc_target_fail_as(target, MLC_REDIS_NO_CONNECTION, "Redis did not answer in time.");
	return mlc_pipeline_is_idle(target);
}

void
mlc_pipeline_wait(MlcTarget *target, int ms)
{
	CHECK_FOR_INTERRUPTS();
	if (!mlc_conn_ready(target->conn))
		(void) mlc_conn_wait_for(target->conn, ms);
}

bool
mlc_pipeline_drain(MlcTarget *target)
{
	while (!mlc_pipeline_poll(target) && mlc_target_is_live(target))
		(void) mlc_conn_wait(target->conn);
	return mlc_target_is_live(target);
}

bool
mlc_pipeline_is_silent(MlcTarget *target, int ms)
{
	return TimestampDifferenceExceeds(target->pipeline->silent_since, GetCurrentTimestamp(), ms);
}

bool
mlc_pipeline_met_oom(MlcTarget *target)
{
	return target->pipeline->oom_until > GetCurrentTimestamp();
}

bool
mlc_pipeline_met_refusal(MlcTarget *target)
{
	return target->pipeline->met_refusal;
}

void
mlc_pipeline_forget_refusal(MlcTarget *target)
{
	target->pipeline->met_refusal = false;
}

void
mlc_pipeline_check_closed(MlcTarget *target)
{
	if (mlc_pipeline_is_idle(target) && mlc_conn_check_closed(target->conn))
		mlc_target_fail(target, mlc_conn_error(target->conn));
}
