/*-------------------------------------------------------------------------
 *
 * http/deferred.c
 *	  Keys that are purged again when Redis can no longer serve their old data.
 *
 * A page that is made after its purge may still get an old row from Redis: one that the
 * application has stored late, a copy under "stale", or any entry of a server that was away.
 * Each kind of wait has a backlog of its own, so that a long one delays no short one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/list.h"
#include "http/deferred.h"
#include "utils/memutils.h"

#define SAMPLES 256				/* in one period of "stale" */

typedef struct AppliedSample
{
	int64		at;				/* by mlc_clock_ms() */
	XLogRecPtr	applied;
} AppliedSample;

MlcBacklog *
mlc_deferred_keys(List **list, int64 until, MemoryContext context)
{
	MlcDeferred *deferred;
	MemoryContext old;

	foreach_ptr(MlcDeferred, known, *list)
	{
		if (known->until == until)
			return &known->keys;
	}
	old = MemoryContextSwitchTo(context);
	deferred = palloc0(sizeof(MlcDeferred));
	deferred->until = until;
	mlc_backlog_init(&deferred->keys);
	*list = lappend(*list, deferred);
	MemoryContextSwitchTo(old);
	return &deferred->keys;
}

static void
take_sample(MlcDeferred *deferred, XLogRecPtr applied, int64 now)
{
	AppliedSample *sample = deferred->samples != NIL ? llast(deferred->samples) : NULL;
	MemoryContext old;

	if (sample && (applied <= sample->applied || now - sample->at <= deferred->until / SAMPLES))
		return;
	old = MemoryContextSwitchTo(GetMemoryChunkContext(deferred));
	sample = palloc(sizeof(AppliedSample));
	sample->at = now;
	sample->applied = applied;
	deferred->samples = lappend(deferred->samples, sample);
	MemoryContextSwitchTo(old);
}

XLogRecPtr
mlc_deferred_clock(MlcDeferred *deferred, const MlcRedisProgress *redis)
{
	int64		now;

	if (deferred->until == MLC_UNTIL_RETURN && (redis->any_given_up || redis->any_away))
		return InvalidXLogRecPtr;
	if (deferred->until == MLC_UNTIL_SETTLED)
		return redis->settled;
	if (deferred->until <= MLC_UNTIL_DELETED)
		return redis->deleted;
	now = mlc_clock_ms();
	take_sample(deferred, redis->applied, now);
	while (deferred->samples != NIL)
	{
		AppliedSample *oldest = linitial(deferred->samples);

		if (now - oldest->at <= deferred->until)
			break;
		deferred->expired = oldest->applied;
		deferred->samples = list_delete_first(deferred->samples);
		pfree(oldest);
	}
	return Min(deferred->expired, redis->applied);
}
