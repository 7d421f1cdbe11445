/*-------------------------------------------------------------------------
 *
 * delivery/deliver/share.c
 *	  Keeps the stream within its share of Redis' maxmemory.
 *
 * The stream has no expiry, so a full Redis would evict the application's keys for it, or refuse
 * writes.  The calls that append events also trim it (lua/share.lua).  The relay tells them
 * maxmemory, since some services refuse INFO to functions.  If Redis tells nobody, only the
 * option's count limits the stream.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "delivery/deliver/pipeline.h"
#include "delivery/deliver/share.h"
#include "delivery/deliver/stream.h"
#include "miscadmin.h"
#include "redis/calls_state.h"
#include "shm/trouble.h"

#define PARTS 5					/* as in lua/share.lua */
#define INFO_FIELD "\nmaxmemory:"

/* In the order in which they are tried. */
typedef enum ShareSource
{
	SOURCE_INFO,
	SOURCE_CONFIG,
	SOURCE_NONE
} ShareSource;

/* By the target's number. */
static ShareSource sources[MLC_MAX_TARGETS];
static int64 maxmemories[MLC_MAX_TARGETS];	/* bytes; 0: no limit is known */

static MlcCall *
question(ShareSource source)
{
	MlcCall    *call = source == SOURCE_INFO ? mlc_call_plain("INFO", "s") : mlc_call_plain("CONFIG", "S");

	if (source == SOURCE_CONFIG)
		mlc_command_add_cstr(&call->cmd, "GET");
	mlc_command_add_cstr(&call->cmd, source == SOURCE_INFO ? "memory" : "maxmemory");
	return call;
}

/* Returns false if the reply to a question() does not tell maxmemory. */
static bool
note_maxmemory(const MlcTarget *target, const MlcReply *reply)
{
	const char *field = reply->type == MLC_REPLY_STRING ? strstr(reply->str, INFO_FIELD) : NULL;

	if (field)
		maxmemories[target->number] = strtoi64(field + strlen(INFO_FIELD), NULL, 10);
	else if (mlc_call_fits(reply, "[ss"))
		maxmemories[target->number] = strtoi64(reply->elements[1]->str, NULL, 10);
	else
		return false;
	return true;
}

static MlcCall *
fit_call(const MlcTarget *target)
{
	return mlc_call_stream_fit(target->server->ns, target->server->stream, maxmemories[target->number]);
}

bool
mlc_share_connect(MlcTarget *target)
{
	ShareSource *source = &sources[target->number];

	maxmemories[target->number] = 0;
	if (target->server->stream == 0)
		return true;
	for (*source = SOURCE_INFO; *source != SOURCE_NONE; (*source)++)
	{
		MlcReply   *reply = mlc_call_ask(target->conn, question(*source));

		if (reply == NULL)
			return mlc_target_good(target, NULL, NULL);
		if (note_maxmemory(target, reply))
			break;
	}
	return !mlc_stream_is_at(target) || mlc_target_call(target, fit_call(target)) != NULL;
}

/* A lower count is no remedy: it frees nothing, and would stay when the events are small again. */
static bool
read_fit(MlcTarget *target, MlcReply *reply, void *arg)
{
	const MlcServer *server = target->server;

	if (reply->type == MLC_REPLY_ERROR)
		return false;
	if (reply->integer == 0)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_STREAM_SHORT, server->name);
	else
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_STREAM_SHORT, server->name,
								  psprintf("The stream keeps about %lld events instead of %lld, since it may take only a quarter of Redis' maxmemory. A consumer that is further behind gets a gap.",
										   (long long) reply->integer, (long long) server->stream),
								  "If consumers get gaps, raise Redis' maxmemory, or give the rules with wide rows fewer columns. Otherwise nothing needs to be done.");
	return true;
}

/* The rights may change on an open connection.  Then the last answer stands, and the next source is tried. */
static bool
read_maxmemory(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->error == MLC_REDIS_NOPERM)
		sources[target->number]++;
	(void) note_maxmemory(target, reply);
	mlc_pipeline_ask(target, fit_call(target), read_fit, NULL);
	(void) mlc_pipeline_push(target);
	return true;
}

void
mlc_share_review(MlcTarget *target)
{
	if (target->server->stream == 0 || sources[target->number] >= SOURCE_NONE || !mlc_stream_is_at(target))
		return;
	mlc_pipeline_ask(target, question(sources[target->number]), read_maxmemory, NULL);
	(void) mlc_pipeline_push(target);
}

bool
mlc_share_fits(const MlcTarget *target, size_t bytes)
{
	int64		maxmemory = maxmemories[target->number];

	return maxmemory == 0 || (int64) bytes <= maxmemory / PARTS;
}
