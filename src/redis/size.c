/*-------------------------------------------------------------------------
 *
 * redis/size.c
 *	  How large a value a Redis takes.
 *
 * Redis closes the connection over an argument that is too long, so sending it
 * again would fail for ever.  Its limits are read from its configuration when
 * the first large value turns up.  Hosted services hide their configuration,
 * and proxies have limits of their own; there the limit is learnt from what
 * fails.  A wrong guess leaves a value out of the cache, which is always safe.
 *
 * Locks: none.  Must not: throw for trouble with the network.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/guc.h"
#include "base/utf8.h"
#include "redis/command.h"
#include "redis/open.h"
#include "redis/size.h"
#include "redis/wire.h"
#include "utils/memutils.h"

#define TRUST_YES 60000			/* ms for which the configuration admits */
#define TRUST_NO 1000			/* ms for which it refuses */
#define TRUST_LEARNT 600000		/* ms for which a learnt limit holds */
#define EXACT_REFUSALS 3		/* each later one halves the limit */
#define READ_AHEAD (32 * 1024)	/* what shares the query buffer with a value */
#define SLOWEST (10 * 1024)		/* bytes a ms that a server is to work off */

/* A value may take one share of what the setting says, less a reserve. */
static void
ask_setting(MlcSizes *sizes, MlcConn *side, const char *setting, int shares,
			size_t reserve)
{
	MlcReply   *reply = mlc_command_simple(side, "CONFIG", "GET", setting, NULL);
	uint64		limit;

	if (reply == NULL || reply->nelements != 2 || reply->elements[1]->type != MLC_REPLY_STRING)
		return;
	limit = Min(strtou64(reply->elements[1]->str, NULL, 10) / shares, MaxAllocSize);
	if (limit > reserve &&
		(sizes->setting == NULL || limit - reserve < sizes->configured))
	{
		sizes->setting = setting;
		sizes->configured = limit - reserve;
	}
}

/* The connection itself may be in the middle of a pipeline. */
static void
ask_configuration(MlcConn *conn)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache sizes",
												  ALLOCSET_SMALL_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	MlcConn    *side = mlc_conn_create(context, &conn->options);

	if (mlc_conn_open(side))
	{
		conn->sizes.setting = NULL;
		ask_setting(&conn->sizes, side, "proto-max-bulk-len", 1, 0);
		ask_setting(&conn->sizes, side, "client-query-buffer-limit", 1, READ_AHEAD);

		/* Redis holds the argument and the entry at the same time. */
		ask_setting(&conn->sizes, side, "maxmemory", 2, 0);
	}
	conn->sizes.asked_at = GetCurrentTimestamp();
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

static bool
exceeds_configuration(const MlcSizes *sizes, size_t len)
{
	return sizes->setting != NULL && len > sizes->configured;
}

static void
report_limit(const char *key, uint32 keylen, size_t len, const char *setting,
			 size_t limit, const char *advice)
{
	mlc_uncached_report(key, keylen,
						psprintf("The value has %zu bytes, and %s allows %zu.",
								 len, setting, limit), advice);
}

bool
mlc_size_fits(MlcConn *conn, const char *key, uint32 keylen, const char *value,
			  size_t len)
{
	MlcSizes   *sizes = &conn->sizes;
	size_t		own_limit = (size_t) mlc_max_value_size * 1024;
	size_t		bytes = mlc_utf8_length(value, len);
	TimestampTz now;

	if (bytes > own_limit)
	{
		report_limit(key, keylen, bytes, "mlcache.max_value_size", own_limit, NULL);
		return false;
	}
	if (likely(bytes <= MLC_SIZE_SAFE))
		return true;

	now = GetCurrentTimestamp();
	if (TimestampDifferenceExceeds(sizes->asked_at, now,
								   exceeds_configuration(sizes, bytes) ? TRUST_NO : TRUST_YES))
		ask_configuration(conn);
	if (exceeds_configuration(sizes, bytes))
	{
		/* That explains what has failed, and we shall see it being raised. */
		if (sizes->learnt >= sizes->configured)
			sizes->refusals = 0;
		report_limit(key, keylen, bytes,
					 psprintf("%s of Redis at %s", sizes->setting, conn->where),
					 sizes->configured,
					 psprintf("redis-cli CONFIG SET %s %zu", sizes->setting, 4 * bytes));
		return false;
	}
	if (TimestampDifferenceExceeds(sizes->learnt_at, now, TRUST_LEARNT))
		sizes->refusals = 0;
	if (sizes->refusals > 0 && len > sizes->learnt)
	{
		mlc_uncached_report(key, keylen, sizes->reason, NULL);
		return false;
	}
	return true;
}

void
mlc_size_sent(MlcConn *conn, const char *key, uint32 keylen, size_t len)
{
	if (likely(len <= MLC_SIZE_SAFE) || len <= conn->sizes.sent)
		return;
	conn->sizes.sent = len;
	snprintf(conn->sizes.key, sizeof(conn->sizes.key), "%.*s", (int) keylen, key);
}

void
mlc_size_answered(MlcConn *conn)
{
	if (conn->sizes.sent >= conn->sizes.suspect)
		conn->sizes.suspect = 0;
	conn->sizes.sent = 0;
}

bool
mlc_size_may_be_refusal(const MlcReply *reply)
{
	return reply->error >= MLC_REDIS_ERR || reply->error == MLC_REDIS_OOM;
}

static void
blame(MlcSizes *sizes, const char *reason, bool certain)
{
	snprintf(sizes->reason, sizeof(sizes->reason),
			 "Redis did not take a value of %zu bytes (%s).", sizes->sent, reason);
	mlc_uncached_report(sizes->key, strlen(sizes->key), sizes->reason, NULL);
	if (certain)
	{
		/* Many values of falling sizes must not cost a connection each. */
		sizes->learnt = ++sizes->refusals > EXACT_REFUSALS ?
			sizes->sent / 2 : sizes->sent - 1;
		sizes->learnt_at = GetCurrentTimestamp();
	}
	sizes->suspect = certain ? 0 : sizes->sent;
	sizes->sent = 0;
	sizes->asked_at = 0;
}

void
mlc_size_failed(MlcConn *conn, const char *reason)
{
	/* One failure may be the network's, unless Redis says otherwise. */
	if (conn->sizes.sent > 0)
		blame(&conn->sizes, reason, conn->sizes.suspect > 0 || conn->error_kind == MLC_REDIS_TOO_LONG);
}

bool
mlc_size_was_refused(MlcConn *conn, const MlcReply *reply)
{
	char	   *reason;

	if (conn->sizes.sent == 0)
		return false;
	if (reply && !mlc_size_may_be_refusal(reply))
	{
		if (mlc_conn_pending(conn) == 0)
			mlc_size_answered(conn);
		return false;
	}
	reason = reply ? reply->str : pstrdup(mlc_conn_error(conn));
	mlc_conn_close(conn);
	if (!mlc_conn_open(conn))
	{
		conn->sizes.sent = 0;
		return false;
	}
	blame(&conn->sizes, reason, true);
	return true;
}

int
mlc_size_patience(MlcConn *conn)
{
	return conn->sizes.sent / SLOWEST;
}
