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
#include "redis/maxmemory.h"
#include "shm/trouble.h"

#define PARTS 5					/* as in lua/share.lua */

static MlcMaxmemory maxmemories[MLC_MAX_TARGETS];	/* by the target's number */

static MlcCall *
fit_call(const MlcTarget *target)
{
	return mlc_call_stream_fit(target->server->ns, target->server->stream, maxmemories[target->number].bytes);
}

bool
mlc_share_connect(MlcTarget *target)
{
	maxmemories[target->number].bytes = 0;
	if (target->server->stream == 0)
		return true;
	if (!mlc_maxmemory_ask(target->conn, &maxmemories[target->number]))
		return mlc_target_good(target, NULL, NULL);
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
								  psprintf("The stream keeps about %lld events instead of %lld, since it may take only a quarter of Redis' maxmemory. A consumer that is further behind misses events, and must drop its copies.",
										   (long long) reply->integer, (long long) server->stream),
								  "If consumers get gaps, raise Redis' maxmemory, or give the rules with wide rows fewer columns. Otherwise nothing needs to be done.");
	return true;
}

/* The rights may change on an open connection.  Then the last answer stands, and the next source is tried. */
static bool
read_maxmemory(MlcTarget *target, MlcReply *reply, void *arg)
{
	if (reply->error == MLC_REDIS_NOPERM)
		maxmemories[target->number].source++;
	(void) mlc_maxmemory_read(reply, &maxmemories[target->number]);
	mlc_pipeline_ask(target, fit_call(target), read_fit, NULL);
	(void) mlc_pipeline_push(target);
	return true;
}

void
mlc_share_review(MlcTarget *target)
{
	MlcMaxmemorySource source = maxmemories[target->number].source;

	if (target->server->stream == 0 || source >= MLC_MAXMEMORY_UNTOLD || !mlc_stream_is_at(target))
		return;
	mlc_pipeline_ask(target, mlc_maxmemory_question(source), read_maxmemory, NULL);
	(void) mlc_pipeline_push(target);
}

bool
mlc_share_fits(const MlcTarget *target, size_t bytes)
{
	int64		maxmemory = maxmemories[target->number].bytes;

	return maxmemory == 0 || (int64) bytes <= maxmemory / PARTS;
}
