/*-------------------------------------------------------------------------
 *
 * launch/tracker.c
 *	  The worker "mlcache tracker": how far a subscriber is behind its publishers.
 *
 * A subscriber cannot tell an idle publisher from one that is cut off or slow to send.
 * So this worker notes the time, asks each publisher for its end of WAL, and waits until
 * the subscriptions have passed that.  Then all that was committed at that time is here,
 * unless the publisher has left a table out, which launch/coverage.c finds.
 *
 * While bounded reads depend on some subscriptions, it asks only their publishers, since any
 * other could hold those reads up.  Otherwise it asks those of all enabled subscriptions, for
 * the findings alone.  Of the rest it reports only whether they have stopped.
 *
 * A subscription that has stopped fails the guarded reads of its tables (read/publisher.c), and
 * has the relay block them in Redis (delivery/deliver/blocked.c), until it has caught up again.
 *
 * It logs in as the subscription does, and calls only built-in functions.  A publisher that
 * fails is a finding, and the others are still asked.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/compat.h"
#include "base/deadline.h"
#include "base/guc.h"
#include "base/list.h"
#include "base/timelimit.h"
#include "catalog/pg_subscription.h"
#include "launch/continuity.h"
#include "launch/coverage.h"
#include "launch/primary.h"
#include "launch/tracker.h"
#include "miscadmin.h"
#include "delivery/remote/login.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/shared/watched.h"
#include "replication/walreceiver.h"
#include "rule/rule.h"
#include "rule/subscription.h"
#include "shm/segment.h"
#include "shm/trouble.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define TICK 500				/* ms between turns that no reader asks for */
#define REST 2000				/* ms between turns on which no read depends */
#define LINGER 10000			/* ms after a read in which more are expected */
#define PATIENCE 5000			/* ms for a publisher to answer */
#define RETRY 1000				/* ms until one that has failed is asked again */
#define MOST_ABANDONED 3		/* attempts to connect to one publisher */
#define CHORES_MIN 3000			/* ms between two rounds of chores */
#define CHORES_MAX 20000		/* less than a finding lasts */
#define CHORES_SHARE 100		/* between those, they take one part in so
								 * many of the time */
#define RESTARTING 2000			/* ms for which an apply worker may be missing */

#define END_OF_WAL \
	"SELECT lsn::text, " MLC_COMPLETE_FLUSH("lsn - '0/0'") \
	" FROM pg_is_in_recovery() standby, LATERAL (SELECT CASE WHEN standby" \
	" THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END lsn) wal"

typedef struct Publisher
{
	MlcSubscription subscription;
	NameData	name;			/* of the subscription */
	char	   *conninfo;		/* of conn */
	WalReceiverConn *conn;
	TimestampTz asked_at;
	XLogRecPtr	awaited;		/* its end of WAL at asked_at; the highest
								 * value: not asked */
	bool		covered;		/* up to there it has left no cached table out */
	bool		whole;			/* nor one of the result cache */
	List	   *gaps;			/* Oids of the tables that it has left out */
	bool		streams;		/* the slot is being read where conn leads */
	TimestampTz failed_at;		/* 0: it has answered, or is not to be asked */
	int64		worked_at;		/* mlc_clock_ms() when changes last arrived */
	int			abandoned;		/* attempts to connect that have timed out */
} Publisher;

static MlcRelayShared *relay;
static List *publishers = NIL;
static TimestampTz asked_at = 0;	/* the first of them; 0: nothing is
									 * awaited */
static TimestampTz inspected_at = 0;
static bool vouches = false;	/* for reads with min_version or max_age */
static List *followed = NIL;	/* Oids of subscriptions, asked or not */

/* ---- which subscriptions ---- */

/* Replaces a list of Oids that outlasts transactions. */
static void
keep_oids(List **kept, const List *oids)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	list_free(*kept);
	*kept = list_copy(oids);
	MemoryContextSwitchTo(old);
}

/* Does it write a table of some cache?  One without tables may have lost them. */
static bool
feeds_cache(Oid subscription)
{
	bool		empty = true;

	foreach_ptr(MlcSubscribedTable, table, mlc_subscription_tables())
	{
		if (table->subscription != subscription)
			continue;
		if (mlc_config_takes(table->relid) || mlc_subscription_counts(table->relid))
			return true;
		empty = false;
	}
	return empty;
}

/* Beside rules all are followed, since a rule's table may be one that the publisher should send. */
static void
find_followed(void)
{
	List	   *all = NIL;
	List	   *chosen = NIL;
	ListCell   *lc;

	if (OidIsValid(mlc_rule_relid()) && !mlc_subscription_list(&all))
		return;
	foreach(lc, all)
	{
		if (mlc_watched_any() || mlc_rule_every() != NIL || (mlc_config_apply() && feeds_cache(lfirst_oid(lc))))
			chosen = lappend_oid(chosen, lfirst_oid(lc));
	}
	keep_oids(&followed, chosen);
}

void
mlc_tracker_resume(void)
{
	if (RecoveryInProgress())
		return;
	find_followed();
	if (followed != NIL)
		mlc_subscription_want_tracker();
}

MlcWant
mlc_tracker_wanted(MlcDemand *demand)
{
	bool		called = pg_atomic_read_u32(&mlc_shared->relays[demand->number].tracker_calls) != 0;

	return called && mlc_relay_enabled ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

/* Of MlcSubscription. */
static List *
enabled_subscriptions(void)
{
	List	   *tables = mlc_subscription_tables();
	List	   *subscriptions = NIL;
	ListCell   *lc;

	foreach(lc, followed)
	{
		Subscription *row = GetSubscription(lfirst_oid(lc), true);
		MlcSubscription *subscription;

		if (row == NULL || !row->enabled)
			continue;
		subscription = palloc0(sizeof(MlcSubscription));
		subscription->oid = row->oid;
		foreach_ptr(MlcSubscribedTable, table, tables)
			subscription->copying |= table->subscription == row->oid && table->copying;
		subscriptions = lappend(subscriptions, subscription);
	}
	return subscriptions;
}

/* False: the subscriptions to ask about are others than this worker began with. */
static bool
know_publishers(void)
{
	List	   *subscriptions = OidIsValid(mlc_rule_relid()) ? mlc_subscriptions() : NIL;
	MemoryContext old;
	bool		same;

	vouches = subscriptions != NIL;
	if (!vouches)
	{
		/* No read depends on us, so we can wait for the catalog. */
		LockRelationOid(SubscriptionRelationId, AccessShareLock);
		find_followed();
		UnlockRelationOid(SubscriptionRelationId, AccessShareLock);
		subscriptions = enabled_subscriptions();
	}
	same = publishers == NIL || list_length(publishers) == list_length(subscriptions);
	old = MemoryContextSwitchTo(TopMemoryContext);
	for (int i = 0; same && i < list_length(subscriptions); i++)
	{
		const MlcSubscription *subscription = list_nth(subscriptions, i);
		Publisher  *publisher;

		if (i == list_length(publishers))
			publishers = lappend(publishers, palloc0(sizeof(Publisher)));
		publisher = list_nth(publishers, i);
		same = !OidIsValid(publisher->subscription.oid) || publisher->subscription.oid == subscription->oid;
		publisher->subscription = *subscription;
	}
	MemoryContextSwitchTo(old);
	return same;
}

/* ---- asking ---- */

static void
disconnect(Publisher *publisher)
{
	if (publisher->conn)
		walrcv_disconnect(publisher->conn);
	publisher->conn = NULL;
}

static void
connect_to(Publisher *publisher, Subscription *subscription)
{
	const char *conninfo = mlc_subscription_conninfo(subscription);
	MemoryContext old;
	char	   *error = NULL;

	if (publisher->conn && strcmp(publisher->conninfo, conninfo) == 0)
		return;
	disconnect(publisher);
	if (publisher->conninfo)
		pfree(publisher->conninfo);
	old = MemoryContextSwitchTo(TopMemoryContext);
	publisher->conninfo = pstrdup(conninfo);
	publisher->conn = mlc_subscription_connect(subscription, "mlcache tracker", &error);
	MemoryContextSwitchTo(old);
	if (publisher->conn == NULL)
	{
		char	   *refusal = pstrdup(error);

		pfree(error);
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", refusal)));
	}

	/*
	 * Estimates for its catalogs can be high enough to have each query
	 * compiled.
	 */
	walrcv_clear_result(walrcv_exec(publisher->conn, "SET jit = off", 0, NULL));
}

static XLogRecPtr
end_of_wal(Publisher *publisher)
{
	List	   *rows = mlc_primary_rows(publisher->conn, 2, END_OF_WAL);

	if (rows == NIL)
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("it did not report its WAL position")));
	return DatumGetLSN(DirectFunctionCall1(pg_lsn_in, CStringGetDatum(linitial((List *) linitial(rows)))));
}

/* Leaves out those that have been dropped meanwhile. */
static List *
names_of(List *relids)
{
	List	   *names = NIL;
	ListCell   *lc;

	foreach(lc, relids)
	{
		char	   *table = get_rel_name(lfirst_oid(lc));

		if (table != NULL)
			names = lappend(names, quote_qualified_identifier(get_namespace_name(get_rel_namespace(lfirst_oid(lc))), table));
	}
	return names;
}

/* One finding for all the tables, or its end if there are none. */
static void
report_tables(Publisher *publisher, MlcFindingKind kind, List *relids, const char *what, const char *advice)
{
	List	   *names = names_of(relids);
	StringInfo	list = makeStringInfo();

	foreach_ptr(char, table, names)
		appendStringInfo(list, ", %s", table);
	if (names == NIL)
		mlc_trouble_clear(MyDatabaseId, kind, NameStr(publisher->name));
	else
		(void) mlc_trouble_report(MyDatabaseId, kind, NameStr(publisher->name),
								  psprintf("%s (%d): %s.", what, list_length(names), list->data + 2), advice);
}

/* Finds and reports what the subscription does not bring, however far it has come. */
static void
inspect(Publisher *publisher, const Subscription *subscription)
{
	MlcCoverage coverage = mlc_coverage_look(subscription, publisher->conn);
	List	   *gaps = names_of(coverage.gaps);

	publisher->covered &= !coverage.breaks_bounds;
	publisher->whole = gaps == NIL;
	publisher->streams = coverage.slot_is_active;
	keep_oids(&publisher->gaps, coverage.gaps);
	foreach_ptr(char, table, gaps)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_TABLE_NOT_REPLICATED, table,
								  psprintf("Subscription %s %s.%s", quote_identifier(subscription->name),
										   coverage.slot_is_gone ? "has lost its slot, and a new one will not bring the changes that it has missed" :
										   "does not replicate all changes of this table, or has missed some",
										   vouches && coverage.breaks_bounds ? " Reads with min_version or max_age fail." : ""),
								  "Copy the table again, as docs/managed.md says, or stop caching it and refresh the subscription.");
	report_tables(publisher, MLC_FINDING_COPIED_UNDER_RLS, coverage.filtered, "Row security on the publisher may have hidden rows when these cached tables were first copied",
				  "Give the subscription's role BYPASSRLS on the publisher, and copy the tables again, as docs/managed.md says.");
	report_tables(publisher, MLC_FINDING_TABLE_PUBLISHED_IN_PART, coverage.partial, "The publication leaves out inserts, updates, deletes or truncates of these cached tables",
				  "If that is not intended, publish all four and copy the tables again, as docs/managed.md says.");
}

/* Is the subscription enabled, and with the publisher that gave the position? */
static bool
is_as_asked(Publisher *publisher)
{
	Subscription *subscription = GetSubscription(publisher->subscription.oid, true);

	return publisher->awaited != PG_UINT64_MAX && subscription != NULL && subscription->enabled &&
		strcmp(mlc_subscription_conninfo(subscription), publisher->conninfo) == 0;
}

static void
stop_awaiting(Publisher *publisher)
{
	disconnect(publisher);
	publisher->awaited = PG_UINT64_MAX;
	publisher->covered = publisher->whole = false;
}

/* Runs a function that talks to the publisher.  Its failure becomes a finding. */
static void
consult(Publisher *publisher, void (*talk) (void *))
{
	MlcTimeLimit limit = {.deadline = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), PATIENCE)};
	ErrorData  *error = mlc_timelimit_catch(&limit, talk, publisher);

	publisher->failed_at = error != NULL ? GetCurrentTimestamp() : 0;
	if (error == NULL)
	{
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_PUBLISHER_NOT_REACHED, NameStr(publisher->name));
		return;
	}
	if (limit.has_expired && publisher->conn == NULL)
		publisher->abandoned++;
	stop_awaiting(publisher);
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_PUBLISHER_NOT_REACHED, NameStr(publisher->name),
							  psprintf("%s The reason: %s",
									   vouches ? "Reads with min_version or max_age fail." : "Tables and caches may lack the publisher's changes.",
									   limit.has_expired ? "it does not answer" : error->message),
							  "Check the subscription's connection, and max_wal_senders at the publisher.");
}

/* Takes a position to wait for, unless there is one, and then looks at the tables. */
static void
look(void *argument)
{
	Publisher  *publisher = argument;
	Subscription *subscription = GetSubscription(publisher->subscription.oid, false);
	bool		has_position = publisher->awaited != PG_UINT64_MAX &&
	strcmp(mlc_subscription_conninfo(subscription), publisher->conninfo) == 0;

	connect_to(publisher, subscription);
	if (!has_position)
	{
		publisher->asked_at = GetCurrentTimestamp();
		publisher->awaited = end_of_wal(publisher);
		publisher->covered = true;
	}
	inspect(publisher, subscription);
}

/* A subscription that is disabled may be meant to leave its publisher alone. */
static void
ask(Publisher *publisher, bool anew)
{
	Subscription *subscription = GetSubscription(publisher->subscription.oid, true);

	if (subscription != NULL)
		namestrcpy(&publisher->name, subscription->name);
	if (subscription == NULL || !subscription->enabled)
	{
		stop_awaiting(publisher);
		publisher->failed_at = 0;
		return;
	}
	if (anew)
		publisher->awaited = PG_UINT64_MAX;
	if (TimestampDifferenceExceeds(publisher->failed_at, GetCurrentTimestamp(), RETRY))
		consult(publisher, look);
}

/* With "anew" it takes new positions to wait for.  Without, it only keeps the findings current. */
static void
ask_all(bool anew)
{
	uint32		calls = pg_atomic_read_u32(&relay->tracker_calls);
	XLogRecPtr	before = pg_atomic_read_u64(&relay->covered_lsn);
	XLogRecPtr	covered = PG_UINT64_MAX;
	bool		whole = true;

	inspected_at = GetCurrentTimestamp();
	if (anew)
		asked_at = inspected_at;
	foreach_ptr(Publisher, publisher, publishers)
	{
		ask(publisher, anew);

		/* A failure takes back nothing that is known. */
		if (publisher->failed_at != 0)
			covered = Min(covered, before);
		else
			covered = Min(covered, publisher->covered ? publisher->awaited : InvalidXLogRecPtr);
		whole &= publisher->whole;
	}
	if (whole)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_TABLE_NOT_REPLICATED, NULL);
	if (publishers == NIL || !vouches)
		covered = InvalidXLogRecPtr;

	/*
	 * An apply worker that has found a gap meanwhile has called us, and then
	 * reset the position.
	 */
	if (pg_atomic_read_u32(&relay->tracker_calls) != calls)
		covered = Min(covered, pg_atomic_read_u64(&relay->covered_lsn));
	pg_atomic_write_u64(&relay->covered_lsn, covered);
}

static void
report_stopped(const char *name, bool disabled)
{
	(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_STOPPED, name,
							  "The subscription has stopped, so tables and caches lack the publisher's later commits.",
							  disabled ? psprintf("ALTER SUBSCRIPTION %s ENABLE;", quote_identifier(name)) :
							  "The server's log has the error of its apply worker.");
}

/* Keeps health() up to date.  lag is in ms. */
static void
report(Publisher *publisher, MlcArrival arrival, long lag)
{
	const char *name = NameStr(publisher->name);
	bool		disabled = publisher->awaited == PG_UINT64_MAX;

	if (disabled || (arrival == MLC_ARRIVAL_STOPPED && lag > RESTARTING))
		report_stopped(name, disabled);
	else if (arrival == MLC_ARRIVED || (arrival == MLC_ARRIVAL_PENDING && publisher->subscription.copying))
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_STOPPED, name);
	if (arrival == MLC_ARRIVAL_PENDING && !disabled && mlc_alert_lag > 0 && lag > mlc_alert_lag)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_LAGS, name,
								  publisher->subscription.copying ? "A cached table is still being copied." :
								  psprintf("This subscriber lacks changes that the publisher had committed %.1f s ago.", (double) lag / 1000),
								  "SELECT * FROM pg_stat_subscription;");
	else if (arrival != MLC_ARRIVAL_PENDING)
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_LAGS, name);
}

/* False also for an apply worker that is still trying to connect. */
static bool
has_received(Oid oid)
{
	MlcSubscription subscription = {.oid = oid};

	return mlc_subscription_arrival(&subscription, InvalidXLogRecPtr + 1) == MLC_ARRIVED;
}

/*
 * Must reads no longer trust the subscription's tables?  An apply worker that keeps failing runs
 * for a moment now and then, so only the publisher's position shows that it works again.
 */
static bool
has_stopped(Publisher *publisher, MlcArrival arrival)
{
	Subscription *subscription = GetSubscription(publisher->subscription.oid, true);
	bool		works;

	/* Without that position, a worker must at least have heard from it. */
	if (publisher->failed_at != 0)
		arrival = has_received(publisher->subscription.oid) ? MLC_ARRIVED : MLC_ARRIVAL_STOPPED;
	works = arrival == MLC_ARRIVED || (arrival == MLC_ARRIVAL_PENDING && publisher->subscription.copying);
	if (works || publisher->worked_at == 0)
		publisher->worked_at = mlc_clock_ms();
	if (subscription == NULL || !subscription->enabled)
		return true;
	if (mlc_subscription_stopped() & mlc_subscription_bit(subscription->oid))
		return !works;

	/* PostgreSQL may wait so long before it starts another apply worker. */
	return arrival == MLC_ARRIVAL_STOPPED &&
		mlc_deadline_passed("apply-worker", publisher->worked_at + wal_retrieve_retry_interval + RESTARTING);
}

static void
announce_stopped(uint64 stopped)
{
	if (pg_atomic_exchange_u64(&relay->stopped, stopped) != stopped)
		mlc_segment_wake(relay);
}

/* Returns whether an answer is still on its way. */
static bool
turn(void)
{
	bool		all = publishers != NIL;
	bool		pending = false;
	uint64		stopped = 0;

	if (asked_at == 0)
		ask_all(true);
	foreach_ptr(Publisher, publisher, publishers)
	{
		MlcArrival	arrival = mlc_subscription_arrival(&publisher->subscription, publisher->awaited);
		bool		stands = is_as_asked(publisher);

		if (publisher->failed_at == 0 && (vouches || feeds_cache(publisher->subscription.oid)))
			report(publisher, arrival, TimestampDifferenceMilliseconds(publisher->asked_at, GetCurrentTimestamp()));
		if (has_stopped(publisher, arrival) && mlc_coverage_feeds_guarded_reads(publisher->subscription.oid))
			stopped |= mlc_subscription_bit(publisher->subscription.oid);
		all &= stands && arrival == MLC_ARRIVED;
		pending |= stands && arrival != MLC_ARRIVED;
	}
	announce_stopped(stopped);
	if (all && pg_atomic_read_u64(&relay->covered_lsn) != InvalidXLogRecPtr)
	{
		pg_atomic_write_u64(&relay->arrived_at, GetCurrentTimestamp());
		pg_write_barrier();
		pg_atomic_write_u64(&relay->published_at, asked_at);
	}
	if (!pending)
		asked_at = 0;
	else if (TimestampDifferenceExceeds(inspected_at, GetCurrentTimestamp(), TICK))
		ask_all(false);
	return asked_at != 0;
}

/* ---- chores, between the answers to reads ---- */

static void
list_tables(void *argument)
{
	Publisher  *publisher = argument;

	report_tables(publisher, MLC_FINDING_TABLE_NOT_PUBLISHED, list_difference_oid(mlc_coverage_unsubscribed(publisher->conn), publisher->gaps),
				  "Cached tables exist on the publisher too, but their changes do not come here",
				  "Publish them and refresh the subscription, or stop caching them.");
}

/* For subscriptions whose publishers are not asked, or have failed.  An apply worker may be missing once. */
static void
check_running(const List *oids)
{
	static List *missed = NIL;
	List	   *missing = NIL;
	ListCell   *lc;

	foreach(lc, oids)
	{
		MlcSubscription subscription = {.oid = lfirst_oid(lc)};
		Subscription *row = GetSubscription(subscription.oid, true);

		if (row == NULL)
			continue;
		if (mlc_subscription_arrival(&subscription, InvalidXLogRecPtr) != MLC_ARRIVAL_STOPPED || !feeds_cache(row->oid))
		{
			mlc_trouble_clear(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_STOPPED, row->name);
			continue;
		}
		missing = lappend_oid(missing, row->oid);
		if (!row->enabled || list_member_oid(missed, row->oid))
			report_stopped(row->name, !row->enabled);
	}
	keep_oids(&missed, missing);
}

static void
do_chores(void)
{
	static TimestampTz due_at = 0;
	TimestampTz began = GetCurrentTimestamp();
	List	   *unasked;
	long		pause;

	if (began < due_at)
		return;
	find_followed();
	unasked = list_copy(followed);
	foreach_ptr(Publisher, publisher, publishers)
	{
		if (!vouches && publisher->conn == NULL)
			ask(publisher, false);
		if (publisher->conn)
			consult(publisher, list_tables);
		if (publisher->failed_at == 0)
			unasked = list_delete_oid(unasked, publisher->subscription.oid);

		/* The host's name may lead the subscription to another server by now. */
		if (!publisher->streams)
			disconnect(publisher);
	}
	check_running(unasked);
	pause = CHORES_SHARE * TimestampDifferenceMilliseconds(began, GetCurrentTimestamp());
	due_at = TimestampTzPlusMilliseconds(began, Min(Max(pause, CHORES_MIN), CHORES_MAX));
}

/* ---- the worker ---- */

static void
forget_me(int code, Datum arg)
{
	/* A new launcher may have started our successor already. */
	if (relay->tracker == MyLatch)
		relay->tracker = NULL;
}

static void
forget_findings(void)
{
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_STOPPED, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_SUBSCRIPTION_LAGS, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_PUBLISHER_NOT_REACHED, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_TABLE_NOT_REPLICATED, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_TABLE_NOT_PUBLISHED, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_COPIED_UNDER_RLS, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_TABLE_PUBLISHED_IN_PART, NULL);
}

/* Returns the ms until the next turn.  A read that needs a turn wakes us. */
static long
work(TimestampTz woken_at)
{
	bool		awaiting = turn() && vouches;

	/* A read may wait for an answer that is this young. */
	if (awaiting && !TimestampDifferenceExceeds(asked_at, GetCurrentTimestamp(), TICK))
		return 5;
	do_chores();
	if (vouches && (relay->wanted || !TimestampDifferenceExceeds(woken_at, GetCurrentTimestamp(), LINGER)))
		return awaiting ? TICK / 5 : TICK;

	/* Findings alone are not worth one of the publisher's WAL senders. */
	foreach_ptr(Publisher, publisher, publishers)
		disconnect(publisher);
	return REST;
}

/* Only the end of this process closes the socket of an attempt to connect that was cancelled. */
static bool
must_close_sockets(void)
{
	foreach_ptr(Publisher, publisher, publishers)
	{
		if (publisher->abandoned >= (publisher->failed_at != 0 ? MOST_ABANDONED : 1))
			return true;
	}
	return false;
}

static void
run(void)
{
	TimestampTz woken_at = 0;

	/* A new launcher knows nothing of us, and starts another. */
	while (mlc_relay_enabled && mlc_shared->launcher_pid == MyBgworkerEntry->bgw_notify_pid)
	{
		uint32		calls = pg_atomic_read_u32(&relay->tracker_calls);
		long		pause;
		TimestampTz slept_at;

		(void) mlc_process_reload();
		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());
		if (!know_publishers())
			break;
		if (!vouches && followed == NIL && pg_atomic_compare_exchange_u32(&relay->tracker_calls, &calls, 0))
			break;
		pause = work(woken_at);
		PopActiveSnapshot();
		CommitTransactionCommand();
		if (must_close_sockets())
			return;
		slept_at = GetCurrentTimestamp();
		mlc_process_nap(pause);
		if (!TimestampDifferenceExceeds(slept_at, GetCurrentTimestamp(), (int) pause))
			woken_at = slept_at;
	}
	pg_atomic_write_u64(&relay->published_at, 0);
	pg_atomic_write_u64(&relay->covered_lsn, InvalidXLogRecPtr);

	/* Otherwise a successor goes on from there. */
	if (!vouches || !mlc_relay_enabled)
		announce_stopped(0);
	forget_findings();
	AbortOutOfAnyTransaction();
	StartTransactionCommand();
	mlc_continuity_sweep();
	CommitTransactionCommand();
}

void
mlc_tracker_main(Datum arg)
{
	relay = &mlc_shared->relays[DatumGetInt32(arg)];
	mlc_process_connect(relay->dbid);
	load_file("libpqwalreceiver", false);
	relay->tracker = MyLatch;
	on_shmem_exit(forget_me, (Datum) 0);
	run();
}
