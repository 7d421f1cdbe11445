/*-------------------------------------------------------------------------
 *
 * redis/switchover.c
 *	  Hears from Sentinel that a master which still answers has been replaced.
 *
 * After SENTINEL FAILOVER the old master takes writes for some ten seconds more, and
 * nothing on a connection to it tells.  A lock taken there excludes nobody in the new one.  So
 * a connection that carries locks gets a second one, which subscribes to a sentinel's
 * announcements.  Looking at that socket costs no round trip.  Whatever arrives there, the
 * sentinel is asked for the master's epoch again (redis/sentinel.c).
 *
 * A sentinel that refuses the subscription is asked once a second instead.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "redis/open.h"
#include "redis/sentinel.h"
#include "redis/switchover.h"
#include "redis/wire.h"
#include "utils/memutils.h"

#define MIN_PAUSE 1000			/* ms after a failure to subscribe */
#define COST_FACTOR 10			/* or so many times what the failure took */

/* The sentinel that leads a failover announces the first, a second before all announce the other. */
static const char *const channels[] = {"+promoted-slave", "+switch-master"};

/* Asks the sentinel for the epoch of conn's master, and requests the subscriptions.  False: it has not told. */
static bool
ask_for_epoch(MlcConn *conn, MlcConn *sentinel)
{
	const char *question[] = {"SENTINEL", "MASTER", conn->options.sentinel};
	MlcReply   *reply;
	const char *epoch;

	if (!mlc_conn_open(sentinel))
		return false;
	mlc_conn_append(sentinel, lengthof(question), question, NULL);
	for (size_t i = 0; i < lengthof(channels); i++)
	{
		const char *subscription[] = {"SUBSCRIBE", channels[i]};

		mlc_conn_append(sentinel, lengthof(subscription), subscription, NULL);
	}
	reply = mlc_conn_reply(sentinel);
	epoch = reply && reply->type == MLC_REPLY_ARRAY ? mlc_reply_field(reply, "config-epoch") : NULL;
	if (epoch == NULL)
		return false;
	(void) mlc_sentinel_raise_epoch(conn->epoch_now, strtoull(epoch, NULL, 10));
	return true;
}

/* Reads the answers to those requests. */
static bool
is_subscribed(MlcConn *sentinel)
{
	while (mlc_conn_pending(sentinel) > 0)
	{
		MlcReply   *reply = mlc_conn_reply(sentinel);

		if (reply == NULL || reply->type == MLC_REPLY_ERROR)
			return false;
	}
	return true;
}

/*
 * Sets conn->announcer to the first sentinel that knows the master, if that takes the subscription.
 * The others would refuse it too, and one that hangs would hold up the lock.
 */
static void
find_announcer(MlcConn *conn)
{
	bool		has_epoch = false;

	for (int i = 0; i < conn->options.nsentinels && !has_epoch; i++)
	{
		/* Until it is ours, an error frees it with the caller's memory. */
		MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "mlcache announcer", ALLOCSET_SMALL_SIZES);
		MlcConn    *sentinel = mlc_sentinel_create(context, &conn->options, i);

		has_epoch = ask_for_epoch(conn, sentinel);
		if (has_epoch && is_subscribed(sentinel))
		{
			MemoryContextSetParent(context, conn->context);
			conn->announcer = sentinel;
		}
		else
			MemoryContextDelete(context);
	}
}

void
mlc_switchover_check(MlcConn *conn)
{
	int64		start;

	if (conn->options.sentinel == NULL || !mlc_conn_is_open(conn) || MLC_FAULT_SKIP("lock-switchover"))
		return;
	if (conn->announcer != NULL)
	{
		if (!mlc_conn_check_closed(conn->announcer))
			return;
		MemoryContextDelete(conn->announcer->context);
		conn->announcer = NULL;
	}
	start = mlc_clock_ms();
	if (start < conn->subscribe_at)
		return;
	find_announcer(conn);
	if (conn->announcer == NULL)
	{
		int64		took = mlc_clock_ms() - start;

		conn->subscribe_at = start + Max(MIN_PAUSE, took * COST_FACTOR);
	}
}
