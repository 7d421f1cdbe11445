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
 * It logs in as the subscription does, and calls only built-in functions.  Any error ends
 * it with a finding, and the launcher starts another.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/compat.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/pg_subscription.h"
#include "launch/coverage.h"
#include "launch/primary.h"
#include "launch/tracker.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "resultcache/invalidate/config.h"
#include "resultcache/invalidate/database_mode.h"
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
#include "utils/timeout.h"
#include "utils/timestamp.h"

#define TICK 500				/* ms between turns that no reader asks for */
#define PATIENCE 5000			/* ms for a publisher to answer */
#define LISTING 3000			/* ms between lists of a publisher's tables */
#define RESTARTING 2000			/* ms for which an apply worker may be missing */

/*
 * A flush that ends at a page boundary may have cut a record in two, and a sender stops
 * before that.  An xid makes this statement commit, which has the rest flushed.
 */
#define END_OF_WAL \
	"SELECT lsn::text, CASE WHEN NOT standby AND (lsn - '0/0') % current_setting('wal_block_size')::int = 0" \
	" THEN txid_current()::text END FROM pg_is_in_recovery() standby, LATERAL (SELECT CASE WHEN standby" \
	" THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END lsn) wal"

typedef struct Publisher
{
	MlcSubscription subscription;
	NameData	name;			/* of the subscription */
	char	   *conninfo;		/* of conn */
	WalReceiverConn *conn;
	XLogRecPtr	awaited;		/* its end of WAL at asked_at; the highest
								 * value: not asked */
	bool		covered;		/* up to there it has left no cached table out */
	bool		whole;			/* nor one of the result cache */
	TimestampTz listed_at;
} Publisher;

static const MlcTroubleKind stopped = {.name = "subscription stopped",.critical = true,.lifetime = 30};
static const MlcTroubleKind lags = {.name = "subscription lags",.lifetime = 30};
static const MlcTroubleKind unreached = {.name = "publisher not reached",.lifetime = 30};
static const MlcTroubleKind unreplicated = {.name = "table not replicated",.critical = true,.lifetime = 30};
static const MlcTroubleKind unpublished = {.name = "table not published",.lifetime = 30};
static const MlcTroubleKind filtered = {.name = "table copied under row security",.lifetime = 30};

/* For each entry of MlcShared.relays: is it a subscriber with the result cache? */
static bool caches_results[MLC_MAX_RELAYS];

static MlcRelayShared *relay;
static List *publishers = NIL;
static Publisher *asked = NULL; /* while its answer is waited for */
static TimestampTz asked_at = 0;	/* 0: nothing is awaited */
static TimestampTz inspected_at = 0;
static bool vouches = false;	/* for reads with min_version or max_age */

void
mlc_tracker_survey(void)
{
	MemoryContext context = CurrentMemoryContext;
	List	   *databases = mlc_mode_databases();
	ListCell   *lc;

	if (databases == NIL)
	{
		memset(caches_results, 0, sizeof(caches_results));
		return;
	}
	StartTransactionCommand();

	/* DROP SUBSCRIPTION may hold the catalog while it waits for a publisher. */
	if (ConditionalLockRelationOid(SubscriptionRelationId, AccessShareLock))
	{
		memset(caches_results, 0, sizeof(caches_results));
		foreach(lc, databases)
		{
			MlcRelayShared *entry = mlc_segment_relay(lfirst_oid(lc), false);

			if (!mlc_subscription_exists(lfirst_oid(lc)))
				continue;
			if (entry == NULL)
				entry = mlc_segment_claim(lfirst_oid(lc));
			if (entry != NULL)
				caches_results[entry - mlc_shared->relays] = true;
		}
	}
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	list_free(databases);
}

static bool
serves_relay(MlcRelayShared *entry)
{
	return entry->wanted && entry->subscribed && mlc_relay_enabled;
}

MlcWant
mlc_tracker_wanted(MlcDemand *demand)
{
	return serves_relay(&mlc_shared->relays[demand->number]) || caches_results[demand->number] ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

/*
 * False: the subscriptions are others than this worker began with.  Those that feed only the
 * result cache are left out while reads depend on others, since they would hold those reads up.
 */
static bool
know_publishers(void)
{
	List	   *subscriptions = mlc_subscriptions();
	MemoryContext old;
	bool		same;

	vouches = subscriptions != NIL;
	if (!vouches)
		subscriptions = mlc_subscriptions_of(mlc_config_takes);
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

static void
connect_to(Publisher *publisher, Subscription *subscription)
{
	const char *conninfo = mlc_subscription_conninfo(subscription);
	MemoryContext old;
	char	   *error = NULL;

	if (publisher->conn && strcmp(publisher->conninfo, conninfo) == 0)
		return;
	if (publisher->conn)
		walrcv_disconnect(publisher->conn);
	old = MemoryContextSwitchTo(TopMemoryContext);
	publisher->conninfo = pstrdup(conninfo);
	publisher->conn = mlc_subscription_connect(subscription, "mlcache tracker", &error);
	MemoryContextSwitchTo(old);
	if (publisher->conn == NULL)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", error)));

	/*
	 * Estimates for its catalogs can be high enough to have each query
	 * compiled.
	 */
	walrcv_clear_result(walrcv_exec(publisher->conn, "SET jit = off", 0, NULL));
}

static XLogRecPtr
end_of_wal(Publisher *publisher)
{
	List	   *rows = mlc_primary_rows(publisher->conn, END_OF_WAL, 2);

	if (rows == NIL)
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("it does not tell its end of WAL")));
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
report_tables(Publisher *publisher, const MlcTroubleKind *kind, List *relids, const char *what, const char *advice)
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
	foreach_ptr(char, table, gaps)
		(void) mlc_trouble_report(MyDatabaseId, &unreplicated, table,
								  psprintf("Subscription %s %s.%s", quote_identifier(subscription->name),
										   coverage.slot_is_gone ? "has lost its slot, and a new one will not bring what it has missed" :
										   "does not bring all of its changes, or has missed some",
										   coverage.breaks_bounds ? " Reads with min_version or max_age fail." : ""),
								  "Copy it again, as docs/managed.md says, or stop caching it and refresh the subscription.");
	report_tables(publisher, &filtered, coverage.filtered, "Policies of the publisher may have hidden rows of cached tables from their first copy",
				  "Give the subscription's role BYPASSRLS there, and copy them again, as docs/managed.md says.");
	if (!TimestampDifferenceExceeds(publisher->listed_at, inspected_at, LISTING))
		return;
	publisher->listed_at = inspected_at;
	report_tables(publisher, &unpublished, list_difference_oid(mlc_coverage_unsubscribed(publisher->conn), coverage.gaps),
				  "Cached tables exist on the publisher too, but their changes do not come here",
				  "Publish them and refresh the subscription, or stop caching them.");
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
		publisher->awaited = PG_UINT64_MAX;
		publisher->covered = publisher->whole = false;
		return;
	}
	asked = publisher;
	enable_timeout_after(STATEMENT_TIMEOUT, PATIENCE);
	if (anew)
	{
		connect_to(publisher, subscription);
		publisher->awaited = end_of_wal(publisher);
		publisher->covered = true;
	}
	inspect(publisher, subscription);
	mlc_process_stop_timer();
	asked = NULL;
	mlc_trouble_clear(MyDatabaseId, &unreached, NameStr(publisher->name));
}

/* With "anew" it takes new positions to wait for.  Without, it only keeps the findings current. */
static void
ask_all(bool anew)
{
	XLogRecPtr	covered = PG_UINT64_MAX;
	bool		whole = true;

	inspected_at = GetCurrentTimestamp();
	if (anew)
		asked_at = inspected_at;
	foreach_ptr(Publisher, publisher, publishers)
	{
		ask(publisher, anew);
		covered = Min(covered, publisher->covered ? publisher->awaited : InvalidXLogRecPtr);
		whole &= publisher->whole;
	}
	if (whole)
		mlc_trouble_clear(MyDatabaseId, &unreplicated, NULL);
	pg_atomic_write_u64(&relay->covered_lsn, publishers != NIL && vouches ? covered : InvalidXLogRecPtr);
}

/* Keeps health() up to date.  lag is in ms. */
static void
report(Publisher *publisher, MlcArrival arrival, long lag)
{
	const char *name = NameStr(publisher->name);
	bool		disabled = publisher->awaited == PG_UINT64_MAX;

	if (disabled || (arrival == MLC_ARRIVAL_STOPPED && lag > RESTARTING))
		(void) mlc_trouble_report(MyDatabaseId, &stopped, name,
								  "Tables and caches lack what the publisher has committed since.",
								  disabled ? psprintf("ALTER SUBSCRIPTION %s ENABLE;", quote_identifier(name)) :
								  "The server's log has the error of its apply worker.");
	else if (arrival == MLC_ARRIVED || (arrival == MLC_ARRIVAL_PENDING && publisher->subscription.copying))
		mlc_trouble_clear(MyDatabaseId, &stopped, name);
	if (arrival == MLC_ARRIVAL_PENDING && !disabled && mlc_alert_lag > 0 && lag > mlc_alert_lag)
		(void) mlc_trouble_report(MyDatabaseId, &lags, name,
								  publisher->subscription.copying ? "A cached table is still being copied." :
								  psprintf("It lacks what the publisher had committed %.1f s ago.", (double) lag / 1000),
								  "SELECT * FROM pg_stat_subscription;");
	else if (arrival != MLC_ARRIVAL_PENDING)
		mlc_trouble_clear(MyDatabaseId, &lags, name);
}

/* Is the subscription enabled, and with the publisher that gave the position? */
static bool
is_as_asked(Publisher *publisher)
{
	Subscription *subscription = GetSubscription(publisher->subscription.oid, true);

	return publisher->awaited != PG_UINT64_MAX && subscription != NULL && subscription->enabled &&
		strcmp(mlc_subscription_conninfo(subscription), publisher->conninfo) == 0;
}

/* Returns whether an answer is still on its way. */
static bool
turn(void)
{
	bool		all = publishers != NIL;
	bool		standing = true;

	if (asked_at == 0)
		ask_all(true);
	foreach_ptr(Publisher, publisher, publishers)
	{
		MlcArrival	arrival = mlc_subscription_arrival(&publisher->subscription, publisher->awaited);

		report(publisher, arrival, TimestampDifferenceMilliseconds(asked_at, GetCurrentTimestamp()));
		standing &= is_as_asked(publisher);
		all &= standing && arrival == MLC_ARRIVED;
	}
	if (all && pg_atomic_read_u64(&relay->covered_lsn) != InvalidXLogRecPtr)
	{
		pg_atomic_write_u64(&relay->arrived_at, GetCurrentTimestamp());
		pg_write_barrier();
		pg_atomic_write_u64(&relay->published_at, asked_at);
	}
	if (all || !standing || publishers == NIL)
		asked_at = 0;
	else if (TimestampDifferenceExceeds(inspected_at, GetCurrentTimestamp(), TICK))
		ask_all(false);
	return asked_at != 0;
}

static void
forget_me(int code, Datum arg)
{
	relay->tracker = NULL;
}

static void
forget_findings(void)
{
	mlc_trouble_clear(MyDatabaseId, &stopped, NULL);
	mlc_trouble_clear(MyDatabaseId, &lags, NULL);
	mlc_trouble_clear(MyDatabaseId, &unreached, NULL);
	mlc_trouble_clear(MyDatabaseId, &unreplicated, NULL);
	mlc_trouble_clear(MyDatabaseId, &unpublished, NULL);
	mlc_trouble_clear(MyDatabaseId, &filtered, NULL);
}

static bool
is_needed(void)
{
	return serves_relay(relay) || (mlc_mode_has_statements() && mlc_subscription_exists(MyDatabaseId));
}

static void
run(void)
{
	/* A new launcher knows nothing of us, and starts another. */
	while (mlc_shared->launcher_pid == MyBgworkerEntry->bgw_notify_pid)
	{
		long		pause;

		(void) mlc_process_reload();
		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());
		if (!is_needed() || !know_publishers())
			break;
		pause = !turn() ? TICK : asked_at > GetCurrentTimestamp() - TICK * 1000L ? 5 : TICK / 5;
		PopActiveSnapshot();
		CommitTransactionCommand();
		mlc_process_nap(pause);
	}
	pg_atomic_write_u64(&relay->published_at, 0);
	pg_atomic_write_u64(&relay->covered_lsn, InvalidXLogRecPtr);
	forget_findings();
	AbortOutOfAnyTransaction();
	StartTransactionCommand();
	mlc_coverage_sweep();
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
	PG_TRY();
	{
		run();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		if (asked == NULL)
			PG_RE_THROW();
		MemoryContextSwitchTo(TopMemoryContext);
		error = CopyErrorData();
		FlushErrorState();
		(void) mlc_trouble_report(MyDatabaseId, &unreached, NameStr(asked->name),
								  psprintf("Reads with min_version or max_age fail. The reason: %s",
										   error->sqlerrcode == ERRCODE_QUERY_CANCELED ? "it does not answer" : error->message),
								  "Check the subscription's connection, and max_wal_senders at the publisher.");
	}
	PG_END_TRY();
}
