/*-------------------------------------------------------------------------
 *
 * delivery/deliver/target.c
 *	  One Redis process that the relay delivers to: who it is, and whether it is up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/wal.h"
#include "delivery/deliver/target.h"
#include "mb/pg_wchar.h"
#include "port/pg_bitutils.h"
#include "redis/calls.h"
#include "redis/script.h"
#include "redis/size.h"
#include "utils/memutils.h"

List	   *mlc_targets = NIL;
uint64		mlc_target_connections = 0;
uint64		mlc_target_openings = 0;

bool
mlc_target_has_room(void)
{
	if (list_length(mlc_targets) < MLC_MAX_TARGETS)
		return true;
	ereport(WARNING,
			(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
			 errmsg("mlcache serves the first %d servers only", MLC_MAX_TARGETS)));
	return false;
}

static uint64
used_numbers(void)
{
	uint64		used = 0;

	foreach_ptr(MlcTarget, target, mlc_targets)
		used |= UINT64CONST(1) << target->number;
	return used;
}

void
mlc_target_clear_unused(void)
{
	uint64		used = used_numbers();

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	for (int number = 0; number < MLC_MAX_TARGETS; number++)
	{
		if ((used & (UINT64CONST(1) << number)) == 0)
			memset(&mlc_relay->targets[number], 0, sizeof(MlcTargetStat));
	}
	LWLockRelease(mlc_shared->lock);
}

MlcTarget *
mlc_target_create(MlcServer *server, Size size)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache target",
												  ALLOCSET_DEFAULT_SIZES);
	MlcTarget  *target = MemoryContextAllocZero(context, size);

	target->server = server;
	target->label = server->name;
	target->number = pg_rightmost_one_pos64(~used_numbers());
	target->stat = &mlc_relay->targets[target->number];
	target->context = context;
	target->options = server->options;
	target->conn = mlc_conn_create(context, &target->options);
	target->state = server->paused ? MLC_TARGET_PAUSED : MLC_TARGET_DOWN;
	mlc_targets = lappend(mlc_targets, target);
	MemoryContextSwitchTo(old);

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	memset(target->stat, 0, sizeof(MlcTargetStat));
	target->stat->serverid = server->serverid;
	target->stat->state = target->state;
	target->stat->catch_up_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
	return target;
}

static void
disconnect(MlcTarget *target)
{
	mlc_conn_close(target->conn);
	target->connection = ++mlc_target_connections;
	memset(&target->emptying, 0, sizeof(MlcEmptying));
	target->awaits = 0;
	target->was_opened = target->aside = false;
}

void
mlc_target_destroy(MlcTarget *target)
{
	disconnect(target);
	mlc_segment_drop_target(mlc_relay, target->stat);
	mlc_targets = list_delete_ptr(mlc_targets, target);
	MemoryContextDelete(target->context);
}

bool
mlc_target_is_due(MlcTarget *target)
{
	return !mlc_target_is_live(target) && !target->server->paused &&
		GetCurrentTimestamp() >= target->retry_at;
}

bool
mlc_target_any(MlcTargetState state)
{
	foreach_ptr(MlcTarget, target, mlc_targets)
	{
		if (target->state == state)
			return true;
	}
	return false;
}

bool
mlc_target_any_live(void)
{
	return mlc_target_any(MLC_TARGET_ARMED) || mlc_target_any(MLC_TARGET_CATCHUP);
}

void
mlc_target_set_state(MlcTarget *target, MlcTargetState state)
{
	target->state = state;

	/* Sessions must not use the Redis of another database. */
	if (target->guest && mlc_target_is_live(target))
		state = MLC_TARGET_DOWN;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->state = state;
	target->stat->served |= state == MLC_TARGET_ARMED;
	target->stat->obstructed = false;
	LWLockRelease(mlc_shared->lock);
	ConditionVariableBroadcast(&mlc_relay->progress);
}

void
mlc_target_set_obstructed(MlcTarget *target, bool obstructed)
{
	if (target->stat->obstructed == obstructed)
		return;
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	target->stat->obstructed = obstructed;
	LWLockRelease(mlc_shared->lock);
	ConditionVariableBroadcast(&mlc_relay->progress);
}

bool
mlc_target_open(MlcTarget *target)
{
	MlcConnOpening opening = mlc_conn_open_nowait(target->conn);

	if (opening == MLC_CONN_FAILED)
		mlc_target_fail(target, mlc_conn_error(target->conn));
	else if (target->awaits != mlc_conn_awaits(target->conn) ||
			 target->awaits_socket != mlc_conn_socket(target->conn))
	{
		target->awaits = mlc_conn_awaits(target->conn);
		target->awaits_socket = mlc_conn_socket(target->conn);
		mlc_target_openings++;
	}
	target->was_opened = opening == MLC_CONN_OPENED;
	return target->was_opened;
}

bool
mlc_target_load_library(MlcTarget *target)
{
	MlcReply   *version;
	char	   *error;

	target->connection = ++mlc_target_connections;
	if (!mlc_conn_open(target->conn))
		return mlc_target_good(target, NULL, NULL);
	version = mlc_call_version(target->conn);
	target->lacked_library |= version && version->error == MLC_REDIS_NO_FUNCTION;
	if (mlc_script_ensure(target->conn, &error))
		return true;
	mlc_target_fail(target, error);
	return false;
}

MlcReply *
mlc_target_call(MlcTarget *target, MlcCall *call)
{
	const char *function = call->function;
	MlcReply   *reply = mlc_call_ask(target->conn, call);

	return mlc_target_good(target, reply, function) ? reply : NULL;
}

MlcReply *
mlc_target_scan(MlcTarget *target, MlcCursor *cursor, const char *glob)
{
	MlcReply   *reply = mlc_target_call(target, mlc_cursor_scan(cursor, glob, MLC_SCAN_COUNT));

	return reply ? mlc_cursor_advance(cursor, reply) : NULL;
}

bool
mlc_target_may_scan_on(MlcTarget *target, const MlcCursor *cursor, MlcCursor *saved)
{
	if (!mlc_target_is_emptying(target))
		return true;
	*saved = *cursor;
	return cursor->done || mlc_clock_ms() < target->emptying.pause_at;
}

bool
mlc_target_good(MlcTarget *target, MlcReply *reply, const char *what)
{
	if (reply == NULL)
	{
		mlc_target_fail(target, mlc_conn_error(target->conn));
		return false;
	}
	if (reply->type == MLC_REPLY_ERROR)
	{
		mlc_target_fail(target, psprintf("%s: %s", what, reply->str));
		return false;
	}
	return true;
}

void
mlc_target_fail(MlcTarget *target, const char *reason)
{
	mlc_target_fail_as(target, mlc_conn_error_kind(target->conn), reason);
}

/* The kind of error does not matter, only that the target does not catch up. */
static void
note_refusal(MlcTarget *target)
{
	int64		now = mlc_clock_ms();

	if (target->refusing_since == 0)
	{
		target->refusing_since = now;
		target->owed = mlc_wal_insert_end();
	}
	target->keeps_refusing = now - target->refusing_since >= MLC_REFUSAL_GRACE;
}

static void
log_failure(const MlcTarget *target, MlcRedisError kind, const char *message)
{
	if (kind == MLC_REDIS_MLCNONCE)
		ereport(LOG,
				(errmsg("mlcache: server \"%s\" must be armed anew", target->label),
				 errdetail("%s", message),
				 errhint("This is expected after mlcache.enable(), and after Redis was flushed.")));
	else
		ereport(WARNING,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("mlcache: server \"%s\" is out of reach", target->label),
				 errdetail("%s", message)));
}

void
mlc_target_fail_as(MlcTarget *target, MlcRedisError kind, const char *reason)
{
	char		message[MLC_ERROR_LEN];

	strlcpy(message, reason, sizeof(message));
	mlc_size_failed(target->conn, message);
	if (target->was_opened)
		note_refusal(target);
	disconnect(target);
	target->backoff = target->backoff == 0 ? 20 :
		Min(target->backoff * 2, mlc_reconnect_max);
	target->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(),
												   target->backoff);
	if (target->state != MLC_TARGET_GIVEN_UP)
		target->state = MLC_TARGET_DOWN;

	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	if (strcmp(target->stat->error, message) != 0 ||
		target->stat->state == MLC_TARGET_ARMED)
	{
		LWLockRelease(mlc_shared->lock);
		log_failure(target, kind, message);
		LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	}
	target->stat->state = target->state;
	target->stat->errors++;
	strlcpy(target->stat->error, message, MLC_ERROR_LEN);
	target->stat->error_kind = kind;
	target->stat->error_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
}

void
mlc_target_put_off(MlcTarget *target, int pause, const char *reason)
{
	disconnect(target);
	target->retry_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), pause);
	if (target->state != MLC_TARGET_GIVEN_UP)
		mlc_target_set_state(target, MLC_TARGET_DOWN);
	if (reason)
		mlc_target_show_reason(target, reason);
}

void
mlc_target_show_reason(MlcTarget *target, const char *reason)
{
	LWLockAcquire(mlc_shared->lock, LW_EXCLUSIVE);
	strlcpy(target->stat->error, reason,
			pg_mbcliplen(reason, strlen(reason), MLC_ERROR_LEN - 1) + 1);
	target->stat->error_kind = MLC_REDIS_NO_ERROR;
	target->stat->error_at = GetCurrentTimestamp();
	LWLockRelease(mlc_shared->lock);
}

void
mlc_target_pause(MlcTarget *target, bool paused)
{
	if (paused)
		disconnect(target);
	else
		target->retry_at = 0;
	mlc_target_set_state(target, paused ? MLC_TARGET_PAUSED : MLC_TARGET_DOWN);
}
