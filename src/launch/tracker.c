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
#include "catalog/pg_type.h"
#include "executor/tuptable.h"
#include "launch/coverage.h"
#include "launch/tracker.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "rule/subscription.h"
#include "shm/segment.h"
#include "shm/trouble.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
#include "utils/snapmgr.h"
#include "utils/timeout.h"
#include "utils/timestamp.h"

#define TICK 500				/* ms between turns that no reader asks for */
#define PATIENCE 5000			/* ms for a publisher to answer */
#define RESTARTING 2000			/* ms for which an apply worker may be missing */

/*
 * A flush that ends at a page boundary may have cut a record in two, and a sender stops
 * before that.  An xid makes this statement commit, which has the rest flushed.
 */
#define END_OF_WAL \
	"SELECT lsn, CASE WHEN NOT standby AND (lsn - '0/0') % current_setting('wal_block_size')::int = 0" \
	" THEN txid_current() END FROM pg_is_in_recovery() standby, LATERAL (SELECT CASE WHEN standby" \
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
} Publisher;

static const MlcTroubleKind stopped = {.name = "subscription stopped",.critical = true,.lifetime = 30};
static const MlcTroubleKind lags = {.name = "subscription lags",.lifetime = 30};
static const MlcTroubleKind unreached = {.name = "publisher not reached",.lifetime = 30};
static const MlcTroubleKind unreplicated = {.name = "table not replicated",.critical = true,.lifetime = 30};

static MlcRelayShared *relay;
static List *publishers = NIL;
static Publisher *asked = NULL; /* while its answer is waited for */
static TimestampTz asked_at = 0;	/* 0: nothing is awaited */

static bool
is_needed(MlcRelayShared *entry)
{
	return entry->wanted && entry->subscribed && mlc_relay_enabled;
}

MlcWant
mlc_tracker_wanted(MlcDemand *demand)
{
	return is_needed(&mlc_shared->relays[demand->number]) ? MLC_WANT_AFTER_DELAY : MLC_WANT_NONE;
}

/* False: the subscriptions are others than this worker began with. */
static bool
know_publishers(void)
{
	List	   *subscriptions = mlc_subscriptions();
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
	bool		same = publishers == NIL || list_length(publishers) == list_length(subscriptions);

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
	const Oid	types[] = {LSNOID, INT8OID};
	WalRcvExecResult *result = walrcv_exec(publisher->conn, END_OF_WAL, lengthof(types), types);
	TupleTableSlot *slot;
	XLogRecPtr	lsn = InvalidXLogRecPtr;
	bool		isnull = true;

	if (result->status != WALRCV_OK_TUPLES)
		ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", result->err)));
	slot = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);
	if (tuplestore_gettupleslot(result->tuplestore, true, false, slot))
		lsn = DatumGetLSN(slot_getattr(slot, 1, &isnull));
	if (isnull)
		ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION), errmsg("it does not tell its end of WAL")));
	ExecDropSingleTupleTableSlot(slot);
	walrcv_clear_result(result);
	return lsn;
}

static void
report_gaps(Publisher *publisher, List *relids)
{
	ListCell   *lc;

	foreach(lc, relids)
	{
		char	   *table = get_rel_name(lfirst_oid(lc));

		if (table == NULL)
			continue;
		table = quote_qualified_identifier(get_namespace_name(get_rel_namespace(lfirst_oid(lc))), table);
		(void) mlc_trouble_report(MyDatabaseId, &unreplicated, table,
								  psprintf("Subscription %s does not bring all of its changes, or has missed some. Reads with min_version or max_age fail.",
										   quote_identifier(NameStr(publisher->name))),
								  "Copy it again, as docs/managed.md says, or stop caching it and refresh the subscription.");
	}
}

/* A subscription that is disabled may be meant to leave its publisher alone. */
static void
ask(Publisher *publisher)
{
	Subscription *subscription = GetSubscription(publisher->subscription.oid, true);
	List	   *gaps;

	publisher->awaited = PG_UINT64_MAX;
	publisher->covered = false;
	if (subscription == NULL)
		return;
	namestrcpy(&publisher->name, subscription->name);
	if (!subscription->enabled)
		return;
	asked = publisher;
	enable_timeout_after(STATEMENT_TIMEOUT, PATIENCE);
	connect_to(publisher, subscription);
	publisher->awaited = end_of_wal(publisher);
	gaps = mlc_coverage_gaps(subscription, publisher->conn);
	mlc_process_stop_timer();
	asked = NULL;
	publisher->covered = gaps == NIL;
	report_gaps(publisher, gaps);
	mlc_trouble_clear(MyDatabaseId, &unreached, NameStr(publisher->name));
}

static void
ask_all(void)
{
	XLogRecPtr	covered = PG_UINT64_MAX;

	asked_at = GetCurrentTimestamp();
	foreach_ptr(Publisher, publisher, publishers)
	{
		ask(publisher);
		covered = Min(covered, publisher->covered ? publisher->awaited : InvalidXLogRecPtr);
	}
	if (covered != InvalidXLogRecPtr)
		mlc_trouble_clear(MyDatabaseId, &unreplicated, NULL);
	pg_atomic_write_u64(&relay->covered_lsn, publishers != NIL ? covered : InvalidXLogRecPtr);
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
		ask_all();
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
}

static void
run(void)
{
	/* A new launcher knows nothing of us, and starts another. */
	while (is_needed(relay) && mlc_shared->launcher_pid == MyBgworkerEntry->bgw_notify_pid)
	{
		long		pause;

		(void) mlc_process_reload();
		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());
		if (!know_publishers())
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
