/*-------------------------------------------------------------------------
 *
 * http/purger.c
 *	  One HTTP cache: gathering, pacing, retrying, and telling how it goes.
 *
 * One call is under way at a time, and keys gather meanwhile.  HTTP caches have
 * no leases, so a page that was being made during a purge is stored after it;
 * that is why each purge is repeated a while later.  The saved position passes a
 * change only after the repetition.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/guc.h"
#include "http/position.h"
#include "http/purger.h"
#include "miscadmin.h"
#include "shm/edges.h"
#include "shm/trouble.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define FIRST_BACKOFF 50		/* ms */
#define LONGEST_RETRY_AFTER 3600	/* s */
#define SAVE_DISTANCE 1000		/* ms */
#define LONGEST_POLL 20			/* ms, while there is work */

static const MlcTroubleKind is_down = {.name = "HTTP cache down",.critical = true};
static const MlcTroubleKind lags = {.name = "HTTP cache lags"};

static void
clear_troubles(const MlcHttpServer *server)
{
	mlc_trouble_clear(MyDatabaseId, &is_down, server->name);
	mlc_trouble_clear(MyDatabaseId, &lags, server->name);
}

MlcPurger *
mlc_purger_create(const MlcHttpServer *server)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache HTTP cache",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcPurger  *purger = palloc0(sizeof(MlcPurger));

	purger->context = context;
	purger->server = server;
	purger->identity = mlc_position_identity(server);
	purger->heard = purger->to_save = mlc_position_read(server->serverid, purger->identity);
	purger->stat = mlc_edges_claim(server->serverid);
	purger->call = mlc_call_create();
	purger->call_context = AllocSetContextCreate(context, "mlcache HTTP call",
												 ALLOCSET_DEFAULT_SIZES);
	mlc_backlog_init(&purger->changes);
	mlc_backlog_init(&purger->repeats);
	clear_troubles(server);
	MemoryContextSwitchTo(old);
	return purger;
}

void
mlc_purger_configure(MlcPurger *purger, const MlcHttpServer *server)
{
	if (server->paused || strcmp(server->name, purger->server->name) != 0)
		clear_troubles(purger->server);
	if (server->rate != purger->server->rate)
		purger->spent_until = 0;
	purger->server = server;
}

void
mlc_purger_destroy(MlcPurger *purger)
{
	clear_troubles(purger->server);
	mlc_position_forget(purger->server->serverid);
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	purger->stat->state = MLC_TARGET_UNUSED;
	LWLockRelease(mlc_shared->lock);
	MemoryContextDelete(purger->context);
}

void
mlc_purger_add(MlcPurger *purger, const char *text, size_t len, XLogRecPtr commit)
{
	char		key[MLC_SURROGATE_LEN + 1];

	if (commit <= purger->heard || (text && len == 0))
		return;
	if (text)
		mlc_provider_spell(text, len, key);
	mlc_backlog_add(&purger->changes, text ? key : NULL, purger->heard, commit,
					purger->server->backlog);
}

/* ---- answers ---- */

static void
repeat_later(MlcPurger *purger, TimestampTz now)
{
	TimestampTz due = TimestampTzPlusMilliseconds(now, purger->server->repeat_after);
	ListCell   *lc;

	if (purger->keys == NIL)
		mlc_backlog_add(&purger->repeats, NULL, now, due, 0);
	foreach(lc, purger->keys)
		mlc_backlog_add(&purger->repeats, lfirst(lc), now, due, purger->server->backlog);
}

static void
succeed(MlcPurger *purger, TimestampTz now)
{
	MlcTargetStat *stat = purger->stat;
	bool		first_time = purger->served == &purger->changes;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	stat->batches++;
	stat->reconnects += purger->down;
	if (first_time)
	{
		stat->invalidated += list_length(purger->keys);
		stat->purges += purger->keys == NIL;
		stat->applied_commit = now;
		stat->lag_ms = mlc_backlog_age(&purger->changes);
		stat->lag_ms_max = Max(stat->lag_ms_max, stat->lag_ms);
	}
	LWLockRelease(mlc_shared->lock);
	if (first_time && purger->server->repeat_after > 0)
		repeat_later(purger, now);
	mlc_backlog_done(purger->served);
	purger->backoff = 0;
	purger->down = false;
	mlc_trouble_clear(MyDatabaseId, &is_down, purger->server->name);
}

static void
fail(MlcPurger *purger, const MlcHttpAnswer *answer, MlcHttpVerdict verdict,
	 TimestampTz now)
{
	const MlcHttpServer *server = purger->server;
	char	   *complaint = mlc_provider_complaint(answer);
	int64		asked = Min(answer->retry_after, LONGEST_RETRY_AFTER) * 1000;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	purger->stat->errors++;
	purger->stat->error_at = now;
	strlcpy(purger->stat->error, complaint, MLC_ERROR_LEN);
	LWLockRelease(mlc_shared->lock);

	/* A single failure is no outage, and neither is a call for patience. */
	if (purger->backoff > 0 && verdict != MLC_HTTP_THROTTLED)
	{
		purger->down = true;
		if (mlc_trouble_report(MyDatabaseId, &is_down, server->name, complaint,
							   mlc_provider_advice(server, answer)))
			ereport(WARNING,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("mlcache: server \"%s\" cannot be purged", server->name),
					 errdetail("%s", complaint)));
	}
	purger->backoff = Max(Min(2 * purger->backoff, mlc_reconnect_max), FIRST_BACKOFF);
	purger->retry_at = TimestampTzPlusMilliseconds(now, Max(asked, purger->backoff));

	/* The pages of a key that the cache does not take must go all the same. */
	if (verdict == MLC_HTTP_REFUSED && purger->keys != NIL)
		mlc_backlog_add(purger->served, NULL, purger->served->offered_at,
						purger->served->offered_at, 0);
}

static void
take_answer(MlcPurger *purger)
{
	const MlcHttpAnswer *answer = purger->calling ? mlc_call_poll(purger->call) : NULL;
	MlcHttpVerdict verdict;

	if (answer == NULL)
		return;
	purger->calling = false;
	verdict = mlc_provider_judge(purger->server, answer);
	if (verdict == MLC_HTTP_PURGED)
		succeed(purger, GetCurrentTimestamp());
	else
		fail(purger, answer, verdict, GetCurrentTimestamp());

	/* What has not reached the cache is not counted by it. */
	if (answer->status != 0)
		purger->spent_until = Max(purger->spent_until, purger->called_at) +
			USECS_PER_MINUTE / purger->server->rate *
			(purger->server->provider->counts_keys && verdict == MLC_HTTP_PURGED ?
			 Max(list_length(purger->keys), 1) : 1);
}

/* ---- calls ---- */

/* The rate is a token bucket, kept as the time at which it is full again. */
static TimestampTz
next_call_at(MlcPurger *purger)
{
	const MlcHttpServer *server = purger->server;

	return Max(purger->retry_at, purger->spent_until -
			   USECS_PER_MINUTE / server->rate * (server->provider->burst - 1));
}

/* Changes and repetitions take turns while both are due. */
static void
begin_call(MlcPurger *purger, XLogRecPtr applied, TimestampTz now)
{
	bool		repeat = mlc_backlog_is_due(&purger->repeats, now) &&
	(purger->served == &purger->changes || !mlc_backlog_is_due(&purger->changes, applied));
	MemoryContext old;

	MemoryContextReset(purger->call_context);
	old = MemoryContextSwitchTo(purger->call_context);
	purger->served = repeat ? &purger->repeats : &purger->changes;
	purger->keys = mlc_backlog_offer(purger->served, repeat ? (uint64) now : applied,
									 purger->server->provider);
	mlc_provider_purge(purger->server, purger->call, purger->keys);
	MemoryContextSwitchTo(old);
	purger->calling = true;
	purger->called_at = now;
}

static bool
has_work(MlcPurger *purger, XLogRecPtr applied, TimestampTz now)
{
	return !purger->server->paused &&
		(mlc_backlog_is_due(&purger->changes, applied) ||
		 mlc_backlog_is_due(&purger->repeats, now));
}

/* ---- progress ---- */

static void
tell_lag(MlcPurger *purger)
{
	const MlcHttpServer *server = purger->server;
	double		age = mlc_backlog_age(&purger->changes);

	if (mlc_alert_lag == 0 || age <= mlc_alert_lag || (purger->down && !server->paused))
		mlc_trouble_clear(MyDatabaseId, &lags, server->name);
	else
		mlc_trouble_report(MyDatabaseId, &lags, server->name,
						   psprintf("A purge has been waiting for %.0f s.", age / 1000),
						   server->paused ?
						   psprintf("SELECT mlcache.resume(%s);", quote_literal_cstr(server->name)) :
						   "See that every Redis is armed, and raise the option \"rate\" if the provider allows it.");
}

static void
tell_progress(MlcPurger *purger, TimestampTz now)
{
	const MlcHttpServer *server = purger->server;
	XLogRecPtr	purged = mlc_backlog_settled(&purger->changes, purger->heard);

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	purger->stat->applied_tli = GetWALInsertionTimeLine();
	purger->stat->applied_lsn = purged;
	purger->stat->state = server->paused ? MLC_TARGET_PAUSED :
		purger->down ? MLC_TARGET_DOWN :
		purged == InvalidXLogRecPtr ? MLC_TARGET_CATCHUP : MLC_TARGET_ARMED;
	LWLockRelease(mlc_shared->lock);

	if (mlc_backlog_settled(&purger->repeats, now) >= (uint64) purger->save_at)
	{
		mlc_position_save(server->serverid, purger->identity, purger->to_save);
		purger->to_save = purged;
		purger->save_at =
			TimestampTzPlusMilliseconds(now, Max(server->repeat_after, SAVE_DISTANCE));
	}
}

long
mlc_purger_run(MlcPurger *purger, XLogRecPtr applied)
{
	TimestampTz now;

	purger->heard = Max(purger->heard, applied);
	take_answer(purger);
	now = GetCurrentTimestamp();
	if (!purger->calling && has_work(purger, applied, now) && now >= next_call_at(purger))
	{
		begin_call(purger, applied, now);
		take_answer(purger);
		now = GetCurrentTimestamp();
	}
	tell_lag(purger);
	tell_progress(purger, now);

	/* The longer an answer takes, the less often it is looked for. */
	if (purger->calling)
		return Min(TimestampDifferenceMilliseconds(purger->called_at, now) / 8 + 1, LONGEST_POLL);
	if (has_work(purger, applied, now))
		return TimestampDifferenceMilliseconds(now, next_call_at(purger));
	return mlc_backlog_age(&purger->repeats) > 0 ? LONGEST_POLL : SAVE_DISTANCE;
}
