/*-------------------------------------------------------------------------
 *
 * delivery/deliver/frontier.c
 *	  How far a target has come, and what it has been told of that.
 *
 * A publication goes before each batch.  It is a compare-and-set of "applying" that
 * also carries the "applied" of the batch before, so Redis never claims what an unread
 * error would deny.  One that a dead relay left in a socket has the wrong nonce.
 *
 * A small batch of removals is one call with its own "applied".  If the removal fails, that
 * call publishes nothing.  Publications behind it repeat its "applied", and are refused
 * because they expect its "applying".  Soon after a publication, a small batch of an
 * application's keys has none (single.c).
 *
 * Now and then it also moves the deadline until which Redis serves the keys that are not
 * strong.  That is a time on the clock of Redis, so a call that is delayed prolongs nothing.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "delivery/deliver/frontier.h"
#include "delivery/deliver/incomplete.h"
#include "delivery/deliver/pipeline.h"
#include "near/holds.h"
#include "redis/calls_state.h"
#include "redis/size.h"
#include "shm/stats.h"

#define SIGNATURE_LEN 8
#define RENEWALS 5				/* in one mlcache.read_set_timeout */

/* What all nonces of this process begin with. */
static char signature[SIGNATURE_LEN] = "";

char *
mlc_frontier_new_nonce(void)
{
	char	   *nonce = palloc(MLC_NONCE_LEN + 1);
	uint8		bytes[MLC_NONCE_LEN / 2];

	if (!pg_strong_random(bytes, sizeof(bytes)))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random nonce")));
	for (int i = 0; i < (int) lengthof(bytes); i++)
		sprintf(nonce + 2 * i, "%02x", bytes[i]);
	if (signature[0] == '\0')
		memcpy(signature, nonce, SIGNATURE_LEN);
	memcpy(nonce, signature, SIGNATURE_LEN);
	return nonce;
}

bool
mlc_frontier_is_own_nonce(const char *nonce)
{
	return strncmp(nonce, signature, SIGNATURE_LEN) == 0;
}

void
mlc_frontier_set(MlcTarget *target, const char *nonce, MlcVersion applied, MlcVersion applying)
{
	MlcFrontier *frontier = target->frontier;

	strlcpy(frontier->nonce, nonce, sizeof(frontier->nonce));
	frontier->applied = frontier->published = frontier->known = applied;
	frontier->applying = applying;
	frontier->has_sent_pending = false;
	frontier->unanswered = 0;
	frontier->pause = MLC_PUBLISH_PAUSE;
}

static int64
hit_deadline(const MlcFrontier *frontier)
{
	return mlc_read_set_timeout > 0 ? frontier->current_at + mlc_read_set_timeout : 0;
}

bool
mlc_frontier_should_vouch(const MlcTarget *target)
{
	int64		gain = hit_deadline(target->frontier) - target->frontier->vouched_until;

	return target->frontier->current_at != 0 && (gain < 0 || gain > mlc_read_set_timeout / RENEWALS);
}

static MlcCall *
vouch(MlcTarget *target)
{
	MlcFrontier *frontier = target->frontier;
	int64		until = hit_deadline(frontier);

	frontier->vouched_until = until;
	frontier->clock_asked_at = mlc_clock_ms();
	return mlc_call_vouch(target->server->ns, frontier->nonce, until == 0 ? 0 : Max(until + frontier->clock_offset, 1));
}

static bool
read_clock(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcFrontier *frontier = target->frontier;

	if (reply == NULL || reply->type == MLC_REPLY_ERROR)
		return false;
	frontier->clock_offset = mlc_clock_offset(frontier->clock_offset, reply->integer, frontier->clock_asked_at);
	return true;
}

bool
mlc_frontier_read_clock(MlcTarget *target)
{
	target->frontier->current_at = 0;
	target->frontier->vouched_until = PG_INT64_MAX;
	target->frontier->clock_asked_at = mlc_clock_ms();

	/* Without the nonce it only tells the time. */
	return read_clock(target, mlc_target_call(target, mlc_call_vouch(target->server->ns, "", 0)), NULL);
}

bool
mlc_frontier_vouch_first(MlcTarget *target)
{
	return read_clock(target, mlc_target_call(target, vouch(target)), NULL);
}

static bool
read_publication(MlcTarget *target, MlcReply *reply, void *arg)
{
	MlcFrontier *frontier = target->frontier;

	frontier->unanswered--;
	if (reply->type == MLC_REPLY_ERROR)
		return false;
	if (frontier->unanswered == 0)
		frontier->known = frontier->published;
	if (reply->integer == 2)
		mlc_holds_want(target->server->serverid);
	else if (reply->integer != 1 && target->state == MLC_TARGET_ARMED && !target->guest)
	{
		mlc_size_answered(target->conn);
		mlc_target_fail(target, "This Redis was restarted or promoted, and serves no hits until the relay has checked it.");
	}
	return true;
}

/* keys are removed first, unless that is NULL. */
static void
publish(MlcTarget *target, const MlcArgs *keys, MlcVersion applied, MlcVersion applying)
{
	MlcFrontier *frontier = target->frontier;

	applied = mlc_version_later(applied, frontier->published);
	applying = mlc_version_later(applying, mlc_version_later(applied, frontier->applying));
	mlc_incomplete_tell_reloads(target, frontier->nonce);
	mlc_pipeline_ask(target, mlc_call_publish(keys, target->server->ns, frontier->nonce, frontier->applying,
											  applied, applying),
					 read_publication, NULL);
	frontier->applying = applying;
	frontier->published = applied;
	frontier->published_at = GetCurrentTimestamp();
	frontier->unanswered++;
	if (mlc_frontier_should_vouch(target))
		mlc_pipeline_ask(target, vouch(target), read_clock, NULL);
}

void
mlc_frontier_publish(MlcTarget *target, MlcVersion applying)
{
	publish(target, NULL, target->frontier->applied, applying);
}

bool
mlc_frontier_is_recent(const MlcTarget *target)
{
	if (MLC_FAULT_SKIP("relay-publication-age"))
		return true;
	return !TimestampDifferenceExceeds(target->frontier->published_at, GetCurrentTimestamp(), target->frontier->pause);
}

bool
mlc_frontier_may_publish_ahead(MlcTarget *target, const MlcBatch *batch)
{
	/* The call would also cover an earlier command whose error is unread. */
	if (!mlc_pipeline_is_idle(target))
		return false;

	/* The next publication must be able to tell that the call has failed. */
	if (mlc_version_compare(batch->applying, target->frontier->applying) <= 0)
		return false;
	return mlc_version_compare(batch->end, target->frontier->applied) > 0;
}

void
mlc_frontier_unlink_and_publish(MlcTarget *target, const MlcArgs *keys, const MlcBatch *batch)
{
	publish(target, keys, batch->end, batch->applying);
}

/* Under MlcShared.lock. */
static void
show(MlcTarget *target)
{
	MlcFrontier *frontier = target->frontier;

	target->stat->applied_tli = frontier->applied.tli;
	target->stat->applied_lsn = mlc_frontier_shown(target);
	target->stat->refill_lsn = frontier->refill_held == InvalidXLogRecPtr ? frontier->applied.lsn :
		Min(frontier->applied.lsn, frontier->refill_held - 1);
}

void
mlc_frontier_advance(MlcTarget *target, MlcVersion version, const MlcBatch *batch)
{
	if (mlc_version_compare(version, target->frontier->applied) <= 0)
		return;
	target->frontier->applied = version;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	show(target);
	if (batch && batch->committed != 0)
	{
		double		lag = (GetCurrentTimestamp() - batch->oldest) / 1000.0;

		mlc_stats_add(MLC_TIME_APPLY, (uint64) Max(lag * 1e6, 0));
		target->stat->applied_commit = batch->committed;
		target->stat->batches++;
		target->stat->lag_ms = lag;
		if (lag > target->stat->lag_ms_max)
			target->stat->lag_ms_max = lag;
	}
	LWLockRelease(mlc_shared->lock);
}

void
mlc_frontier_hold(MlcTarget *target, XLogRecPtr held, XLogRecPtr refill_held)
{
	target->frontier->refill_held = refill_held;
	target->frontier->held = held;
	if (!mlc_target_is_live(target))
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	show(target);
	LWLockRelease(mlc_shared->lock);
}
