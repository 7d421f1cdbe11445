/*-------------------------------------------------------------------------
 *
 * http/purger.c
 *	  One HTTP cache: gathering, pacing, retrying, and telling how it goes.
 *
 * One call is under way at a time, and keys gather meanwhile.  HTTP caches have
 * no leases, so a page that was being made during a purge is stored after it;
 * that is why each purge is repeated a while later.  The saved position passes a
 * change only after the repetition.  For slower pages, a key gets one more purge
 * after mlcache.delete_late_after, which the position does not wait for.
 *
 * A cache in front of a gateway fetches the old page again until the gateway is
 * purged too.  So a key whose last purge has overtaken a gateway gets one more,
 * when that has caught up.
 *
 * A status like 400 may be about the keys or about the token.  The keys are to
 * blame only if they are refused both before and after a probe key is accepted.
 * Then they are sent by halves, and only a key that is refused alone makes all
 * pages go.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/clock.h"
#include "base/guc.h"
#include "base/list.h"
#include "http/complaint.h"
#include "http/edges.h"
#include "http/owner.h"
#include "http/position.h"
#include "http/purger.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#define FIRST_BACKOFF 50		/* ms */
#define LONGEST_CDN_PAUSE 3600	/* s */
#define LONGEST_GATEWAY_PAUSE 10	/* s */
#define TOO_MANY_KEYS "More keys were waiting than its backlog holds."
#define KEY_SIZE 330			/* bytes in a backlog, roughly */
#define SAVE_DISTANCE 1000		/* ms */
#define LONGEST_POLL 20			/* ms, while there is work */

static void
clear_troubles(const MlcHttpServer *server)
{
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_HTTP_CACHE_DOWN, server->name);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_HTTP_CACHE_LAGS, server->name);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_HTTP_CACHE_TAKEN, server->name);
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
	purger->repeated = purger->saved = purger->to_keep = purger->heard;
	purger->most = server->provider->keys;
	purger->stat = mlc_edges_claim(server->serverid);
	purger->call = mlc_call_create();
	purger->call_context = AllocSetContextCreate(context, "mlcache HTTP call",
												 ALLOCSET_DEFAULT_SIZES);
	mlc_backlog_init(&purger->changes);
	mlc_backlog_init(&purger->repeats);
	mlc_backlog_init(&purger->overtaken);
	purger->recent = mlc_recent_create(context);
	clear_troubles(server);
	MemoryContextSwitchTo(old);
	return purger;
}

void
mlc_purger_configure(MlcPurger *purger, const MlcHttpServer *server)
{
	if (server->paused || server->is_foreign != purger->server->is_foreign ||
		strcmp(server->name, purger->server->name) != 0)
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

	if (commit <= purger->heard || len == 0)
		return;
	mlc_provider_spell(text, len, key);
	mlc_backlog_add(&purger->changes, key, purger->heard, commit, 0, purger->server->backlog);
}

void
mlc_purger_add_all(MlcPurger *purger, XLogRecPtr commit, const char *reason)
{
	if (commit <= purger->heard)
		return;
	purger->reason = reason;
	mlc_backlog_add(&purger->changes, NULL, purger->heard, commit, 0, 0);
}

/* The caches in front of this one wait until it has passed the position again. */
static void
take_back_progress(MlcPurger *purger, XLogRecPtr position)
{
	purger->to_save = Min(purger->to_save, position);
	purger->repeated = Min(purger->repeated, position);
	purger->saved = Min(purger->saved, position);
}

void
mlc_purger_rewind(MlcPurger *purger, XLogRecPtr position)
{
	if (position >= purger->heard)
		return;
	purger->heard = position;
	take_back_progress(purger, position);
	mlc_backlog_rewind(&purger->changes, position);
}

static void
log_repeated_purge(MlcPurger *purger, const char *reason)
{
	if (mlc_throttle_admits(&purger->throttle, reason))
		ereport(LOG,
				(errmsg("mlcache: all pages of server \"%s\" are to be purged again", purger->server->name),
				 errdetail("%s", reason)));
}

/* Has the keys purged once more; NIL stands for all pages. */
static void
queue_again(MlcPurger *purger, List *keys, MlcBacklog *backlog, uint64 now, uint64 due, uint64 mark)
{
	bool		had_all = mlc_backlog_has_all(backlog);

	if (keys == NIL)
		mlc_backlog_add(backlog, NULL, now, due, mark, 0);
	foreach_ptr(char, key, keys)
		mlc_backlog_add(backlog, key, now, due, mark, purger->server->backlog);
	if (keys != NIL && !had_all && mlc_backlog_has_all(backlog))
		log_repeated_purge(purger, TOO_MANY_KEYS);
}

/* ---- deferred keys ---- */

static MlcBacklog *
deferred_keys(MlcPurger *purger, int64 until)
{
	return mlc_deferred_keys(&purger->deferred, until, purger->context);
}

static int
deferred_limit(const MlcPurger *purger)
{
	int64		room = Min(mlc_relay_work_mem * INT64CONST(1024) / KEY_SIZE, PG_INT32_MAX);

	return Max(purger->server->backlog, (int) room);
}

/* Each change purges its key at once, so only the last one needs another purge. */
void
mlc_purger_defer(MlcPurger *purger, const char *text, size_t len, XLogRecPtr commit, int64 until)
{
	char		key[MLC_SURROGATE_LEN + 1];

	if (commit <= purger->heard || (text && len == 0))
		return;
	if (text)
	{
		mlc_provider_spell(text, len, key);
		mlc_backlog_remove(deferred_keys(purger, until), key);
	}
	mlc_backlog_add(deferred_keys(purger, until), text ? key : NULL, purger->heard, commit, 0,
					deferred_limit(purger));
}

void
mlc_purger_add_late(MlcPurger *purger, const char *text, size_t len, int occasions)
{
	char		key[MLC_SURROGATE_LEN + 1];

	if (len == 0 || purger->server->is_foreign)
		return;
	mlc_provider_spell(text, len, key);
	mlc_recent_add(purger->recent, key, (int) strlen(key), occasions, mlc_clock_ms());
}

/* A Redis that was given up is old by the keys that wait for its return.  One that was merely away may be older. */
static bool
knows_missed_keys(MlcPurger *purger)
{
	return purger->has_given_up_redis && mlc_backlog_is_due(deferred_keys(purger, MLC_UNTIL_RETURN), PG_UINT64_MAX);
}

void
mlc_purger_distrust(MlcPurger *purger)
{
	if (purger->heard != InvalidXLogRecPtr && !knows_missed_keys(purger))
		mlc_backlog_add(deferred_keys(purger, MLC_UNTIL_RETURN), NULL, InvalidXLogRecPtr, purger->heard, 0, 0);
}

static void
repeat_deferred(MlcPurger *purger, List *keys)
{
	TimestampTz now = GetCurrentTimestamp();

	if (keys == NIL)
		log_repeated_purge(purger, "Redis could serve old data until now, for keys that are not known.");
	queue_again(purger, keys, &purger->repeats, now - 1,
				TimestampTzPlusMilliseconds(now, purger->server->repeat_after), purger->heard);
	take_back_progress(purger, purger->heard - 1);
}

/* Redis has one more deletion to come for commits between these positions.  NIL stands for all pages. */
static void
defer_until_settled(MlcPurger *purger, List *keys, XLogRecPtr from, XLogRecPtr to)
{
	MlcBacklog *backlog = deferred_keys(purger, MLC_UNTIL_SETTLED);

	if (keys == NIL)
		mlc_backlog_add(backlog, NULL, from, to, 0, 0);
	foreach_ptr(char, key, keys)
		mlc_backlog_add(backlog, key, from, to, 0, deferred_limit(purger));
}

/* Many keys may fall due at once, so they get only half of the room for repeats. */
static long
room_for_released(const MlcPurger *purger)
{
	return (purger->server->backlog + 1) / 2 - hash_get_num_entries(purger->repeats.keys);
}

/* Returns false if keys are due for which there is no room. */
static bool
release(MlcPurger *purger, MlcDeferred *deferred, const MlcRedisProgress *redis)
{
	XLogRecPtr	clock = mlc_deferred_clock(deferred, redis);

	while (mlc_backlog_is_due(&deferred->keys, clock))
	{
		long		room = room_for_released(purger);
		List	   *keys;

		if (room <= 0)
			return false;
		keys = mlc_backlog_offer(&deferred->keys, clock, (int) room, PG_INT32_MAX);

		/* Where the first purge has not begun, that one is late enough. */
		if (deferred->until == MLC_UNTIL_RETURN ||
			purger->changes.offered_at > mlc_backlog_settled(&deferred->keys, clock))
			repeat_deferred(purger, keys);
		if (deferred->until <= MLC_UNTIL_DELETED && redis->settled < clock)
			defer_until_settled(purger, keys, mlc_backlog_settled(&deferred->keys, clock), clock);
		mlc_backlog_done(&deferred->keys);
	}
	return true;
}

static void
release_late(MlcPurger *purger, const MlcRedisProgress *redis)
{
	MlcRecentDue due = mlc_recent_take(purger->recent, redis->late_until, (int) room_for_released(purger));
	List	   *keys = NIL;

	foreach_ptr(StringInfoData, key, due.keys)
		keys = lappend(keys, key->data);
	if (keys != NIL)
		repeat_deferred(purger, keys);
	if (due.is_early || (due.is_incomplete && !purger->server->is_foreign))
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_DELETED_EARLY, purger->server->name,
								  due.is_early ?
								  "Keys that wait for their late purge have filled mlcache.relay_work_mem. The oldest could not wait, so their pages may be old." :
								  "It is not known which keys have changed during a long transaction, so pages may show the old rows that it has cached.",
								  "Raise mlcache.relay_work_mem. SELECT mlcache.invalidate_pattern('*') purges all pages and keys.");
}

void
mlc_purger_release(MlcPurger *purger, const MlcRedisProgress *redis)
{
	bool		all_fit = true;

	purger->has_given_up_redis = redis->any_given_up || knows_missed_keys(purger);
	purger->lacks_redis = redis->any_given_up || redis->any_away;
	foreach_ptr(MlcDeferred, deferred, purger->deferred)
		all_fit &= release(purger, deferred, redis);
	release_late(purger, redis);
	if (all_fit)
		purger->crowded_since = 0;
	else if (purger->crowded_since == 0)
		purger->crowded_since = GetCurrentTimestamp();
}

static void
print_keys(StringInfo text, MlcBacklog *backlog, int64 until)
{
	foreach_ptr(char, key, mlc_backlog_list(backlog))
		appendStringInfo(text, "%lld %s\n", (long long) until, key);
}

void
mlc_purger_hand_over(MlcPurger *purger, XLogRecPtr owed)
{
	StringInfo	text = makeStringInfo();

	if (purger->saved == InvalidXLogRecPtr || purger->deferred == NIL)
		return;
	foreach_ptr(MlcDeferred, deferred, purger->deferred)
		print_keys(text, &deferred->keys, deferred->until);
	print_keys(text, &purger->repeats, MLC_UNTIL_DELETED);
	mlc_position_hand_over(purger->server->serverid, purger->identity, Min(purger->saved, owed),
						   text->data);
}

/* Their waits begin anew.  After a crash the earlier position counts again. */
void
mlc_purger_take_over(MlcPurger *purger)
{
	XLogRecPtr	earlier = purger->heard;
	char	   *text = mlc_position_take_over(purger->server->serverid, purger->identity, &purger->heard);
	char	   *end;

	if (text == NULL)
		return;
	purger->to_save = purger->repeated = purger->saved = purger->changes.offered_at = purger->heard;
	for (char *line = text; (end = strchr(line, '\n')) != NULL; line = end + 1)
	{
		char	   *key;
		int64		until = strtoll(line, &key, 10);

		*end = '\0';
		mlc_backlog_add(deferred_keys(purger, until), ++key < end ? key : NULL, earlier,
						purger->heard, 0, PG_INT32_MAX);
	}
	pfree(text);
}

/* ---- answers ---- */

/* A repetition is marked with the position that its first purge answered for. */
static void
follow_up(MlcPurger *purger, TimestampTz now)
{
	MlcBacklog *served = purger->served;
	int			repeat_after = purger->server->repeat_after;
	XLogRecPtr	position = served == &purger->changes ? served->offered_at : served->offered_mark;

	if (served == &purger->changes && purger->lacked_redis)
		queue_again(purger, purger->keys, deferred_keys(purger, MLC_UNTIL_RETURN),
					mlc_backlog_settled(served, position), position, 0);
	if (served == &purger->changes && repeat_after > 0)
		queue_again(purger, purger->keys, &purger->repeats, now, TimestampTzPlusMilliseconds(now, repeat_after),
					position);
	else if (position > purger->behind)
		queue_again(purger, purger->keys, &purger->overtaken,
					served == &purger->changes ? mlc_backlog_settled(served, position) : purger->behind,
					position, 0);
}

static void
log_purge(MlcPurger *purger)
{
	const MlcHttpServer *server = purger->server;
	const char *reason = purger->reason ? purger->reason : TOO_MANY_KEYS;

	if (server->provider->is_cdn && !server->all_key)
		ereport(LOG,
				(errmsg("mlcache: server \"%s\" has dropped everything that it had cached", server->name),
				 errdetail("%s", reason)));
	else if (mlc_throttle_admits(&purger->throttle, reason))
		ereport(LOG,
				(errmsg("mlcache: server \"%s\" has dropped all its pages", server->name),
				 errdetail("%s", reason)));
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
	if (first_time && purger->keys == NIL)
		log_purge(purger);
	follow_up(purger, now);
	mlc_backlog_done(purger->served);
	if (first_time && !mlc_backlog_has_all(&purger->changes))
		purger->reason = NULL;
	if (mlc_backlog_age(purger->served) == 0)
		purger->most = purger->server->provider->keys;
	purger->doubt = MLC_DOUBT_NONE;
	purger->backoff = 0;
	purger->down = false;
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_HTTP_CACHE_DOWN, purger->server->name);
}

static void
set_error(MlcPurger *purger, const char *error, TimestampTz now)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	purger->stat->errors++;
	purger->stat->error_at = now;
	strlcpy(purger->stat->error, error, MLC_ERROR_LEN);
	LWLockRelease(mlc_shared->lock);
}

/* Decides what follows a failure.  Returns whether the keys were to blame. */
static bool
blame_keys(MlcPurger *purger, MlcHttpVerdict verdict)
{
	int			most = purger->server->provider->keys;
	int			count = list_length(purger->keys);
	MlcDoubt	doubt = purger->doubt;

	purger->doubt = MLC_DOUBT_NONE;
	if (doubt == MLC_DOUBT_OPEN)
		purger->most = most;
	if (doubt == MLC_DOUBT_OPEN || verdict != MLC_HTTP_REFUSED || count == 0)
		return false;
	if (count > 1 && (doubt == MLC_DOUBT_KEYS || purger->most < most))
		purger->most = count / 2;
	else if (doubt == MLC_DOUBT_KEYS)
	{
		purger->reason = "It has refused a key.";
		mlc_backlog_add(purger->served, NULL, purger->served->offered_at,
						purger->served->offered_at, 0, 0);
	}
	else
		purger->doubt = MLC_DOUBT_OPEN;
	return doubt == MLC_DOUBT_KEYS || purger->most < most;
}

/* For how many ms the answer's Retry-After is obeyed. */
static int64
pause_asked_for(const MlcHttpServer *server, const MlcHttpAnswer *answer, MlcHttpVerdict verdict)
{
	/* A maintenance page says it to search engines, and may end at any time. */
	if (verdict != MLC_HTTP_THROTTLED)
		return 0;

	/* A gateway's limit is meant for visitors too. */
	if (!server->provider->is_cdn)
		return Min(answer->retry_after, LONGEST_GATEWAY_PAUSE) * 1000;
	return Min(answer->retry_after, LONGEST_CDN_PAUSE) * 1000;
}

static void
fail(MlcPurger *purger, const MlcHttpAnswer *answer, MlcHttpVerdict verdict,
	 TimestampTz now)
{
	const MlcHttpServer *server = purger->server;
	char	   *complaint = mlc_complaint_detail(server, answer, purger->keys == NIL);
	int64		asked = pause_asked_for(server, answer, verdict);

	set_error(purger, complaint, now);
	if (blame_keys(purger, verdict))
		return;

	/* A single failure is no outage, and neither is a call for patience. */
	if (purger->backoff > 0 && verdict != MLC_HTTP_THROTTLED)
	{
		purger->down = true;
		if (mlc_trouble_report(MyDatabaseId, MLC_FINDING_HTTP_CACHE_DOWN, server->name, complaint,
							   mlc_complaint_advice(server, answer)))
			ereport(WARNING,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("mlcache: server \"%s\" cannot be purged", server->name),
					 errdetail("%s", complaint)));
	}
	purger->backoff = Max(Min(2 * purger->backoff, mlc_reconnect_max), FIRST_BACKOFF);
	purger->retry_at = TimestampTzPlusMilliseconds(now, Max(asked, purger->backoff));
}

static void
take_answer(MlcPurger *purger)
{
	const MlcHttpAnswer *answer = purger->calling ? mlc_call_poll(purger->call) : NULL;
	MlcHttpVerdict verdict;
	MemoryContext old;

	if (answer == NULL)
		return;
	purger->calling = false;
	old = MemoryContextSwitchTo(purger->call_context);
	verdict = mlc_provider_judge(purger->server, answer);
	if (verdict == MLC_HTTP_PURGED && purger->doubt == MLC_DOUBT_OPEN)
		purger->doubt = MLC_DOUBT_KEYS;
	else if (verdict == MLC_HTTP_PURGED)
		succeed(purger, GetCurrentTimestamp());
	else
		fail(purger, answer, verdict, GetCurrentTimestamp());
	MemoryContextSwitchTo(old);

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

/*
 * Returns the backlog to serve next, or NULL, and its clock.  They take turns
 * while several are due, except that refused keys are followed up first.
 */
static MlcBacklog *
next_backlog(MlcPurger *purger, XLogRecPtr applied, XLogRecPtr behind, TimestampTz now,
			 uint64 *clock)
{
	MlcBacklog *backlogs[] = {&purger->changes, &purger->repeats, &purger->overtaken};
	uint64		clocks[] = {applied, now, behind};
	size_t		first = 0;

	if (purger->server->paused || purger->server->is_foreign)
		return NULL;
	for (size_t i = 0; i < lengthof(backlogs); i++)
		if (backlogs[i] == purger->served)
			first = i + (purger->doubt == MLC_DOUBT_NONE);
	for (size_t i = first; i < first + lengthof(backlogs); i++)
	{
		*clock = clocks[i % lengthof(backlogs)];
		if (mlc_backlog_is_due(backlogs[i % lengthof(backlogs)], *clock))
			return backlogs[i % lengthof(backlogs)];
	}
	return NULL;
}

static void
begin_call(MlcPurger *purger, MlcBacklog *backlog, uint64 clock)
{
	MemoryContext old;

	MemoryContextReset(purger->call_context);
	old = MemoryContextSwitchTo(purger->call_context);
	purger->served = backlog;
	purger->keys = purger->doubt == MLC_DOUBT_OPEN ? list_make1(pstrdup(MLC_PROBE_KEY)) :
		mlc_backlog_offer(backlog, clock, purger->most, purger->server->provider->bytes);
	mlc_provider_purge(purger->server, purger->call, purger->keys);
	MemoryContextSwitchTo(old);
	purger->calling = true;
}

/* ---- progress ---- */

static void
tell_lag(MlcPurger *purger)
{
	const MlcHttpServer *server = purger->server;
	double		age = mlc_backlog_age(&purger->changes);
	double		late = mlc_backlog_age(&purger->repeats) - server->repeat_after;

	if (purger->crowded_since != 0)
		late += (GetCurrentTimestamp() - purger->crowded_since) / 1000.0;
	age = Max(age, late);
	if (mlc_alert_lag == 0 || age <= mlc_alert_lag ||
		((purger->down || server->is_foreign) && !server->paused))
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_HTTP_CACHE_LAGS, server->name);
	else
		mlc_trouble_report(MyDatabaseId, MLC_FINDING_HTTP_CACHE_LAGS, server->name,
						   psprintf("A purge has been waiting for %.0f s.", age / 1000),
						   server->paused ?
						   psprintf("SELECT mlcache.resume(%s);", quote_literal_cstr(server->name)) :
						   "Check that mlcache.stat_servers shows every Redis as armed, and raise the option \"rate\" if the provider allows it.");
}

static void
tell_foreign(MlcPurger *purger, TimestampTz now)
{
	const MlcHttpServer *server = purger->server;

	if (server->is_foreign && !server->paused &&
		mlc_trouble_report(MyDatabaseId, MLC_FINDING_HTTP_CACHE_TAKEN, server->name, mlc_owner_detail,
						   mlc_owner_advice(server)))
		set_error(purger, mlc_owner_detail, now);
}

static void
tell_progress(MlcPurger *purger, XLogRecPtr owed, TimestampTz now)
{
	const MlcHttpServer *server = purger->server;
	XLogRecPtr	purged = mlc_backlog_settled(&purger->changes, purger->heard);

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	purger->stat->applied_tli = GetWALInsertionTimeLine();
	purger->stat->applied_lsn = purged;
	purger->stat->state = server->paused ? MLC_TARGET_PAUSED :
		purger->down || server->is_foreign ? MLC_TARGET_DOWN :
		purged == InvalidXLogRecPtr ? MLC_TARGET_CATCHUP : MLC_TARGET_ARMED;
	LWLockRelease(mlc_shared->lock);

	if (mlc_backlog_settled(&purger->repeats, now) >= (uint64) purger->save_at)
	{
		purger->repeated = purger->to_save;
		purger->saved = mlc_backlog_settled(&purger->overtaken, purger->repeated);
		mlc_position_save(server->serverid, purger->identity, Min(purger->saved, purger->to_keep));
		purger->to_keep = owed;
		foreach_ptr(MlcDeferred, deferred, purger->deferred)
			purger->to_keep = mlc_backlog_settled(&deferred->keys, purger->to_keep);
		purger->to_save = purged;
		purger->save_at =
			TimestampTzPlusMilliseconds(now, Max(server->repeat_after, SAVE_DISTANCE));
	}
}

long
mlc_purger_run(MlcPurger *purger, XLogRecPtr applied, XLogRecPtr behind, XLogRecPtr owed)
{
	TimestampTz now;
	MlcBacklog *backlog;
	uint64		clock;

	purger->heard = Max(purger->heard, applied);
	take_answer(purger);
	now = GetCurrentTimestamp();
	if (!purger->calling && now >= next_call_at(purger) &&
		(backlog = next_backlog(purger, applied, behind, now, &clock)) != NULL)
	{
		purger->called_at = now;
		purger->behind = behind;
		purger->lacked_redis = purger->lacks_redis;
		begin_call(purger, backlog, clock);
		take_answer(purger);
		now = GetCurrentTimestamp();
	}
	tell_lag(purger);
	tell_foreign(purger, now);
	tell_progress(purger, owed, now);

	/* The longer an answer takes, the less often it is looked for. */
	if (purger->calling)
		return Min(TimestampDifferenceMilliseconds(purger->called_at, now) / 8 + 1, LONGEST_POLL);
	if (next_backlog(purger, applied, behind, now, &clock))
		return TimestampDifferenceMilliseconds(now, next_call_at(purger));
	return mlc_backlog_age(&purger->repeats) > 0 ? LONGEST_POLL : SAVE_DISTANCE;
}
