/*-------------------------------------------------------------------------
 *
 * read/publisher.c
 *	  Bounds of reads on a logical subscriber, which are meant as of its publisher.
 *
 * A managed PostgreSQL loads no extension of ours, so mlcache runs on a subscriber.  A
 * writer's version is then the publisher's position in WAL, and an age counts from the
 * commit there.  Nothing tells a session when the apply worker has moved, so it polls.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/process.h"
#include "catalog/pg_subscription.h"
#include "postmaster/bgworker.h"
#include "read/publisher.h"
#include "rule/disabled.h"
#include "rule/match.h"
#include "rule/subscription.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

#define LONGEST_PAUSE 8			/* ms between two looks */

static bool
has_one_publisher(void)
{
	const char *first = NULL;

	foreach_ptr(MlcSubscription, subscription, list_copy(mlc_subscriptions()))
	{
		const char *connection = mlc_subscription_conninfo(GetSubscription(subscription->oid, false));

		if (first != NULL && strcmp(first, connection) != 0)
			return false;
		first = connection;
	}
	return first != NULL;
}

bool
mlc_publisher_parse(const char *text, XLogRecPtr *position)
{
	const char *const digits = "0123456789abcdefABCDEF";
	size_t		high = strspn(text, digits);
	size_t		low = text[high] == '/' ? strspn(text + high + 1, digits) : 0;
	uint32		offset;

	if (high < 1 || high > 8 || low < 1 || low > 8 || text[high + 1 + low] != '\0')
		return false;
	if (RecoveryInProgress() || !has_one_publisher())
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
				 errmsg("invalid version \"%s\"", text),
				 errdetail("The value is a WAL position. Only a logical subscriber accepts one as a version, and only if it is not a standby and all its cached tables come from one publisher."),
				 errhint("Pass a version that mlcache.last_commit_version() has returned.")));
	*position = (uint64) strtoul(text, NULL, 16) << 32 | strtoul(text + high + 1, NULL, 16);

	/*
	 * An insert position may lie behind the header of a page that has no
	 * record yet.
	 */
	offset = *position % XLOG_BLCKSZ;
	if (offset == SizeOfXLogShortPHD || (offset == SizeOfXLogLongPHD && *position % (1024 * 1024) == offset))
		*position -= offset;
	*position = Max(*position, 1);
	return true;
}

/* Sleeps a little longer each time.  False: the time is up. */
static bool
pause_until(TimestampTz end, long *pause)
{
	if (end != 0 && GetCurrentTimestamp() >= end)
		return false;
	mlc_process_nap(*pause);
	*pause = Min(2 * *pause, LONGEST_PAUSE);
	AcceptInvalidationMessages();
	return true;
}

static bool
has_arrived(XLogRecPtr position)
{
	for (int i = 0; i < list_length(mlc_subscriptions()); i++)
	{
		MlcSubscription subscription = *(MlcSubscription *) list_nth(mlc_subscriptions(), i);

		if (mlc_subscription_arrival(&subscription, position) != MLC_ARRIVED)
			return false;
	}
	return true;
}

static void
wake_tracker(MlcRelayShared *relay)
{
	Latch	   *tracker = relay->tracker;

	if (tracker != NULL)
		SetLatch(tracker);
}

/* A subscription also passes a position when the publisher has left a table out. */
static bool
is_covered(XLogRecPtr position)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay == NULL)
		return false;
	if (pg_atomic_read_u64(&relay->covered_lsn) >= position)
		return true;
	wake_tracker(relay);
	return false;
}

bool
mlc_publisher_await(XLogRecPtr position, TimestampTz end)
{
	long		pause = 1;

	while (!has_arrived(position) || !is_covered(position))
		if (!pause_until(end, &pause))
			return false;
	return true;
}

/* Waits until what the publisher had committed at that time is here.  Returns since when; 0: it is not. */
static TimestampTz
await_time(TimestampTz wanted, TimestampTz end)
{
	long		pause = 1;

	do
	{
		MlcRelayShared *relay = mlc_segment_my_relay();

		if (relay == NULL)
			continue;
		if ((TimestampTz) pg_atomic_read_u64(&relay->published_at) >= wanted)
		{
			pg_read_barrier();
			return (TimestampTz) pg_atomic_read_u64(&relay->arrived_at);
		}
		wake_tracker(relay);
	} while (pause_until(end, &pause));
	return 0;
}

static void
refuse(const char *what)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this subscriber is further behind its publisher than %s allows", what),
			 errhint("Try again, or read from the publisher. mlcache.health() tells what holds up a subscription.")));
}

void
mlc_publisher_bind(MlcBound *bound, XLogRecPtr position)
{
	TimestampTz now;
	TimestampTz end;

	if ((position == InvalidXLogRecPtr && !bound->has_age) || RecoveryInProgress() ||
		mlc_subscriptions() == NIL || MLC_FAULT_SKIP("read-publisher"))
		return;
	now = GetCurrentTimestamp();
	end = TimestampTzPlusMilliseconds(now, mlc_synchronous_apply_timeout);
	if (bound->has_age)
	{
		TimestampTz arrived_at = await_time(now - Min(bound->age, now / 1000 - 1) * 1000, end);

		if (arrived_at == 0)
			refuse("max_age");
		bound->age = Max(GetCurrentTimestamp() - arrived_at, 0) / 1000;
	}
	if (position != InvalidXLogRecPtr)
	{
		if (!mlc_publisher_await(position, end))
			refuse("min_version");
		bound->has_age = true;
		bound->age = 0;
	}
}

/* The bits of the subscriptions that write the rows behind a key. */
static uint64
writers_of(const MlcRead *read)
{
	MlcRule    *rule = read->key ? mlc_match_key(read->key, read->keylen) : NULL;
	uint64		writers = 0;

	if (rule == NULL)
		return 0;
	foreach_ptr(MlcRule, member, mlc_disabled_family(list_make1_int(rule->id)))
		writers |= mlc_subscription_writers(member->relid);
	return writers;
}

void
mlc_publisher_require_running(const MlcRead *reads, int n, const MlcBound *bound)
{
	uint64		stopped = mlc_subscription_stopped();
	uint64		writers = reads ? 0 : PG_UINT64_MAX;

	if (likely(stopped == 0))
		return;

	/* mlc_publisher_bind() has seen to it that the rows are new enough. */
	if (bound && bound->has_age)
		return;

	/* An apply worker whose trigger reads a key could never catch up. */
	if (MyBgworkerEntry != NULL)
		return;
	for (int i = 0; reads != NULL && i < n; i++)
		writers |= writers_of(&reads[i]);
	foreach_ptr(MlcSubscription, subscription, mlc_subscriptions())
	{
		const char *name;

		if ((stopped & writers & mlc_subscription_bit(subscription->oid)) == 0)
			continue;
		name = get_subscription_name(subscription->oid, false);
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("subscription \"%s\" has stopped", name),
				 errdetail("Its tables lack the publisher's later commits, so this read could give old rows."),
				 errhint("Read from the publisher, or allow for old rows with max_age. mlcache.health() tells how to start the subscription. Drop it if it is no longer needed.")));
	}
}
