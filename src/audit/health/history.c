/*-------------------------------------------------------------------------
 *
 * audit/health/history.c
 *	  Rings of samples in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/health/history.h"
#include "base/area.h"
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/timestamp.h"

static MlcHistory *histories = NULL;	/* those of the relays, then the
										 * sampled */

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	histories = memory;
	for (int i = 0; i < MLC_MAX_RELAYS + MLC_SAMPLED; i++)
		LWLockInitialize(&histories[i].lock, locks->lock.tranche);
}

static const MlcArea area = {
	.name = "mlcache history",
	.on_demand = sizeof(MlcHistory) * (MLC_MAX_RELAYS + MLC_SAMPLED),
	.tranche = "mlcache_history",
	.attach = attach
};

void
mlc_history_init(void)
{
	mlc_area_want(&area);
}

MlcHistory *
mlc_history_sampled(int number)
{
	return &histories[MLC_MAX_RELAYS + number];
}

MlcHistory *
mlc_history_mine(bool create)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	MlcHistory *history;

	for (int i = 0; i < MLC_SAMPLED && !create; i++)
		if (mlc_history_sampled(i)->dbid == MyDatabaseId)
			return mlc_history_sampled(i);
	if (relay == NULL)
		return NULL;
	history = &histories[relay - mlc_shared->relays];
	if (create)
		history->dbid = MyDatabaseId;
	return history->dbid == MyDatabaseId ? history : NULL;
}

void
mlc_history_assign(MlcHistory *history, Oid dbid)
{
	history->nseconds = history->nminutes = 0;
	history->nlooks = history->nalerts = history->unanswered = 0;
	history->dbid = dbid;
}

void
mlc_history_forget(MlcRelayShared *relay)
{
	mlc_history_assign(&histories[relay - mlc_shared->relays], InvalidOid);
}

/* Adds one stretch of time to another. */
static void
merge(MlcSample *sum, const MlcSample *sample)
{
	sum->at = sample->at;
	sum->due_lsn = sample->due_lsn;
	sum->lag_ms = Max(sum->lag_ms, sample->lag_ms);
	sum->lag_mb = Max(sum->lag_mb, sample->lag_mb);
	sum->retained_mb = Max(sum->retained_mb, sample->retained_mb);
	sum->apply_p50 = Max(sum->apply_p50, sample->apply_p50);
	sum->apply_p99 = Max(sum->apply_p99, sample->apply_p99);
	sum->hits += sample->hits;
	sum->misses += sample->misses;
	sum->events += sample->events;
	sum->evictions += sample->evictions;
	sum->checked += sample->checked;
	sum->violations += sample->violations;
	sum->result_hits += sample->result_hits;
	sum->result_misses += sample->result_misses;
	sum->saved_ms += sample->saved_ms;
	sum->spent_ms += sample->spent_ms;
	sum->down = Max(sum->down, sample->down);
}

/* The last so many samples as one; there are so many. */
static void
sum_up(MlcHistory *history, uint32 n, MlcSample *sum)
{
	memset(sum, 0, sizeof(*sum));
	sum->retained_mb = sum->apply_p50 = sum->apply_p99 = -1;
	for (uint32 i = history->nseconds - n; i < history->nseconds; i++)
		merge(sum, &history->seconds[i % MLC_SECONDS]);
}

void
mlc_history_add(MlcHistory *history, const MlcSample *sample)
{
	LWLockAcquire(&history->lock, LW_EXCLUSIVE);
	history->seconds[history->nseconds++ % MLC_SECONDS] = *sample;
	if (history->nseconds % 60 == 0)
		sum_up(history, 60, &history->minutes[history->nminutes++ % MLC_MINUTES]);
	LWLockRelease(&history->lock);
}

/* The first sample of a ring past a position; 0: none is. */
static TimestampTz
first_past(const MlcSample *ring, uint32 n, uint32 size, XLogRecPtr lsn)
{
	for (uint32 i = n > size ? n - size : 0; i < n; i++)
		if (ring[i % size].due_lsn > lsn)
			return ring[i % size].at;
	return 0;
}

double
mlc_history_behind(MlcHistory *history, XLogRecPtr lsn, TimestampTz now)
{
	TimestampTz since;
	TimestampTz oldest;

	LWLockAcquire(&history->lock, LW_SHARED);
	since = first_past(history->seconds, history->nseconds, MLC_SECONDS, lsn);
	/* a ring that begins past it knows no beginning */
	oldest = first_past(history->minutes, history->nminutes, MLC_MINUTES, lsn);
	LWLockRelease(&history->lock);
	if (oldest != 0 && oldest < since)
		since = oldest;
	return since == 0 ? 0 : Max(now - since, 0) / 1000.0;
}

int
mlc_history_sum(MlcHistory *history, int seconds, MlcSample *sum)
{
	LWLockAcquire(&history->lock, LW_SHARED);
	seconds = Min(seconds, (int) Min(history->nseconds, MLC_SECONDS));
	sum_up(history, seconds, sum);
	LWLockRelease(&history->lock);
	return seconds;
}
