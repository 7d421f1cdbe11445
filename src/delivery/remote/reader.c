/*-------------------------------------------------------------------------
 *
 * delivery/remote/reader.c
 *	  The worker "mlcache reader": deletes the keys of rows that change on a primary.
 *
 * It takes turns between batches of the stream and looks at the primary's catalogs.  Each is a
 * local transaction, whose keys and purges the relay delivers.  Any error ends the worker, and the
 * next one begins with a purge.  delivery/remote/README.md has the rules.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/catalog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/list.h"
#include "base/subxact.h"
#include "commit/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "delivery/remote/reader.h"
#include "delivery/remote/stream.h"
#include "delivery/remote/upstream.h"
#include "delivery/remote/wal2json.h"
#include "rule/unconfirmed.h"
#include "shm/trouble.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#define BATCH 5000				/* messages of one local commit */
#define BATCH_BYTES (4L * 1024 * 1024)
#define MOST_BEHIND MLC_UPSTREAM_LIMIT((uint64) 1 << 30, 1024)	/* bytes of WAL */

/* In ms. */
#define PACE 2					/* between batches, so that commits share a
								 * question */
#define LOOK_PAUSE 500
#define LONGEST_LOOK_PAUSE 3000 /* where a look takes the primary long */
#define RECONNECT MLC_UPSTREAM_LIMIT(10000, 10)

#define OPEN_WRITERS \
	"On the primary: SELECT pid, xact_start, wait_event FROM pg_stat_activity WHERE backend_xid IS NOT NULL;" \
	" SELECT * FROM pg_prepared_xacts;"

static const MlcTroubleKind unfollowed = {.name = "table not followed",.critical = true};

static int	number;
static MlcUpstream upstream;	/* as it was at the start */
static char *conninfo;
static MlcWalStream stream;

/* The connection for questions. */
static WalReceiverConn *asker;
static int64 reconnect_at;
static bool is_refused;			/* a new one, so the address may lead
								 * elsewhere */

/* Of the last look. */
static MlcSelection *selection;
static uint64 rule_changes;
static int64 look_at;

/* The primary's end of WAL at awaited_at, which the stream is yet to pass; 0: none. */
static XLogRecPtr awaited;
static int64 awaited_at;

static void
start_over(const char *reason)
{
	ereport(ERROR, (errcode(ERRCODE_CONNECTION_FAILURE), errmsg("%s", reason)));
}

/* ---- the primary ---- */

static void
open_stream(void)
{
	StartTransactionCommand();
	conninfo = MemoryContextStrdup(TopMemoryContext, mlc_login_conninfo(upstream.serverid, upstream.owner));
	stream.conn = mlc_login_connect(conninfo, NULL);
	(void) mlc_walstream_inspect(stream.conn, "");

	/* The wait may be long, so it holds no snapshot. */
	InvalidateCatalogSnapshot();
	mlc_upstream_explain(number, "The new slot waits for the transactions that are writing on the primary.", OPEN_WRITERS);
	mlc_walstream_make_slot(&stream);
	asker = mlc_login_connect(conninfo, NULL);
	reconnect_at = mlc_clock_ms() + RECONNECT;
	CommitTransactionCommand();
}

/* After a failover the old primary may still answer.  A refusal is no reason for a purge. */
static void
renew_asker(void)
{
	int64		began_at = mlc_clock_ms();
	char	   *refusal;
	WalReceiverConn *conn = mlc_login_connect(conninfo, &refusal);

	is_refused = conn == NULL;

	/* Deletions wait meanwhile, so slow attempts must be rare. */
	reconnect_at = mlc_clock_ms() + Max(is_refused ? RECONNECT / 5 : RECONNECT, 5 * (mlc_clock_ms() - began_at));
	if (is_refused)
	{
		mlc_upstream_explain(number, psprintf("The stream goes on, but a new connection fails: %s", refusal),
							 "Check the address, the password, and max_wal_senders on the primary.");
		return;
	}
	walrcv_disconnect(asker);
	asker = conn;
}

/* Ends the worker unless its stream is still the right one, and does no harm. */
static MlcPrimaryState
check_stream(void)
{
	MlcPrimaryState state;

	/* A new launcher knows nothing of us, and starts another. */
	if (mlc_shared->launcher_pid != MyBgworkerEntry->bgw_notify_pid)
		start_over("the launcher has ended");
	if (mlc_clock_ms() >= reconnect_at && !MLC_FAULT_SKIP("remote-reconnect"))
		renew_asker();
	state = mlc_walstream_inspect(asker, stream.slot);
	if (!state.has_slot)
		start_over("the server at the primary's address does not have our slot");
	if (state.end_of_wal > stream.received + MOST_BEHIND)
		start_over("the stream has fallen too far behind");
	return state;
}

/* A new password or address counts from the next connection, which shows whether it is the same server. */
static void
follow_options(void)
{
	char	   *now = mlc_login_conninfo(upstream.serverid, upstream.owner);

	if (strcmp(now, conninfo) == 0)
		return;
	pfree(conninfo);
	conninfo = MemoryContextStrdup(TopMemoryContext, now);
	reconnect_at = 0;
}

/* ---- a look ---- */

static int
compare_with_id(const void *id, const void *cell)
{
	const MlcFollowed *followed = lfirst((const ListCell *) cell);

	return (*(const int32 *) id > followed->rule->id) - (*(const int32 *) id < followed->rule->id);
}

static int
compare_rules(const ListCell *a, const ListCell *b)
{
	return compare_with_id(&((const MlcFollowed *) lfirst(a))->rule->id, b);
}

/* own_rules() has sorted them. */
static MlcFollowed *
find_rule(const MlcSelection *among, int32 id)
{
	const ListCell *found;

	if (among == NULL || among->followed == NIL)
		return NULL;
	found = bsearch(&id, list_head(among->followed), list_length(among->followed), sizeof(ListCell), compare_with_id);
	return found != NULL ? lfirst(found) : NULL;
}

/* While DDL holds a foreign table, its rule goes on under the names that it had. */
static List *
own_rules(bool *has_all)
{
	List	   *followed = NIL;

	foreach_ptr(MlcRule, rule, mlc_rule_all())
	{
		const MlcFollowed *before = find_rule(selection, rule->id);

		if (mlc_upstream_server_of(rule) != upstream.serverid || mlc_catalog_owner(rule->relid) != upstream.owner)
			continue;
		if (ConditionalLockRelationOid(rule->relid, AccessShareLock))
		{
			if (OidIsValid(mlc_upstream_server_of(rule)))
				followed = lappend(followed, mlc_followed_make(rule));
			UnlockRelationOid(rule->relid, AccessShareLock);
		}
		else if (before != NULL && before->rule->template->ncolumns == rule->template->ncolumns)
			followed = lappend(followed, mlc_followed_renew(rule, before));
		else
			*has_all = false;
	}
	list_sort(followed, compare_rules);
	return followed;
}

static bool
is_new_or_altered(const MlcFollowed *now, const MlcFollowed *before)
{
	return before == NULL || (before->fingerprint != now->fingerprint && !MLC_FAULT_SKIP("remote-fingerprint"));
}

/* A reading of pg_locks holds up all who need a lock on the primary, so the rules share one. */
static void
find_writers(List *followed)
{
	List	   *concerned = NIL;

	foreach_ptr(MlcFollowed, now, followed)
	{
		if (is_new_or_altered(now, find_rule(selection, now->rule->id)))
			concerned = lappend(concerned, now);
	}
	if (!MLC_FAULT_SKIP("remote-writers") && !MLC_FAULT_SKIP("remote-first-purge"))
		mlc_followed_find_writers(asker, concerned);
}

/* Why the rule must be purged, or NULL.  Also takes over the writers that it still waits for. */
static const char *
reason_to_purge(MlcFollowed *now, const MlcFollowed *before)
{
	if (before == NULL && MLC_FAULT_SKIP("remote-first-purge"))
		return NULL;
	if (is_new_or_altered(now, before))
		return before ? "its table has been altered or truncated" : "it was not followed until now";
	now->writers = mlc_walstream_unfinished(asker, before->writers);
	if (list_length(now->writers) < list_length(before->writers))
		return "a writer from before the last purge has ended";
	if (before->is_held)
		return "it has missed a purge while it was not confirmed";
	if (before->unreadable[0] == '\0')
		return NULL;
	if (mlc_pace_allows(&now->pace))
	{
		mlc_pace_note(&now->pace);
		return psprintf("a change cannot be read, since %s", before->unreadable);
	}
	strlcpy(now->unreadable, before->unreadable, sizeof(now->unreadable));
	if (now->problem == NULL)
	{
		now->problem = psprintf("A change cannot be read, since %s. It waits for the next purge.", now->unreadable);
		now->fix = "Correct such rows, or make the key of other columns.";
	}
	return NULL;
}

static void
purge_if_needed(MlcFollowed *now, const MlcFollowed *before)
{
	const char *reason;

	if (before != NULL)
		now->pace = before->pace;
	reason = reason_to_purge(now, before);

	/* An unconfirmed rule is a finding until confirm() purges it. */
	now->is_held = reason != NULL && mlc_unconfirmed_servers(now->rule->id) != NIL;
	if (reason == NULL || now->is_held)
		return;
	mlc_xact_add_all(now->rule);
	ereport(LOG, (errmsg("mlcache: rule '%s' of a foreign table is purged: %s", now->rule->key, reason)));
}

/* Tables can share a template. */
static char *
subject_of(const MlcFollowed *followed)
{
	return psprintf("%s (rule %d)", followed->rule->key, followed->rule->id);
}

/* Ends the findings of the last look that do not hold for this one. */
static void
clear_findings(const MlcSelection *next)
{
	foreach_ptr(MlcFollowed, before, selection ? selection->followed : NIL)
	{
		MlcFollowed *now = find_rule(next, before->rule->id);

		if (before->problem != NULL && (now == NULL || now->problem == NULL))
			mlc_trouble_clear(MyDatabaseId, &unfollowed, subject_of(before));
	}
}

static void
replace_selection(MlcSelection *next)
{
	MlcSelection *last = selection;

	clear_findings(next);
	selection = next;
	foreach_ptr(MlcFollowed, now, next->followed)
	{
		if (now->problem != NULL)
			(void) mlc_trouble_report(MyDatabaseId, &unfollowed, subject_of(now), now->problem, now->fix);
	}
	if (last == NULL)
		mlc_upstream_begun(number);
	else
		MemoryContextDelete(GetMemoryChunkContext(last));
}

/* The order matters: a purge must come after the stream has begun to bring its table. */
static void
look(void)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "mlcache reader's look", ALLOCSET_DEFAULT_SIZES);
	int64		began_at = mlc_clock_ms();
	MlcPrimaryState state;
	List	   *followed;
	MlcSelection *next;
	int64		took;
	bool		has_all = true;

	StartTransactionCommand();
	MemoryContextSwitchTo(context);
	rule_changes = mlc_rule_changes;
	followed = own_rules(&has_all);
	if (!has_all)
		mlc_upstream_explain(number, "A transaction here holds a foreign table.", "End that transaction.");
	follow_options();
	state = check_stream();
	took = mlc_clock_ms();
	mlc_followed_look(asker, followed);
	took = mlc_clock_ms() - took;
	next = mlc_wal2json_select(followed, state.encoding);
	MLC_FAULT("remote-look");
	mlc_walstream_select(&stream, conninfo, next->tables);
	mlc_walstream_confirm(&stream, true);
	find_writers(followed);
	foreach_ptr(MlcFollowed, now, followed)
		purge_if_needed(now, find_rule(selection, now->rule->id));
	CommitTransactionCommand();

	MemoryContextSwitchTo(context);
	replace_selection(next);
	MemoryContextSwitchTo(TopMemoryContext);
	look_at = mlc_clock_ms() + Max(LOOK_PAUSE, Min(20 * took, LONGEST_LOOK_PAUSE));
	if (awaited_at == 0 && has_all && !is_refused)
	{
		awaited = state.end_of_wal;
		awaited_at = began_at;
	}
}

/* ---- a batch ---- */

/* A commit is in the stream before readers see it, above all while it waits for a synchronous standby. */
static void
await_visibility(List *xids, MemoryContext scratch)
{
	MemoryContext caller = MemoryContextSwitchTo(scratch);

	for (int pause = 1; mlc_walstream_unfinished(asker, xids) != NIL; pause = Min(2 * pause, LOOK_PAUSE))
	{
		if (pause == LOOK_PAUSE)
		{
			mlc_upstream_explain(number, "A commit is not visible yet, as when it waits for a standby.", OPEN_WRITERS);
			AcceptInvalidationMessages();
			follow_options();
			(void) check_stream();
			mlc_walstream_confirm(&stream, false);
		}
		mlc_process_nap(pause);
		MemoryContextReset(scratch);
	}
	MemoryContextSwitchTo(caller);
}

/* Returns whether more may be waiting. */
static bool
take_batch(MemoryContext scratch)
{
	List	   *xids = NIL;
	int64		bytes = 0;
	bool		more = true;
	char	   *message;
	int			len;

	StartTransactionCommand();
	for (int n = 0; n < BATCH && bytes < BATCH_BYTES && (more = mlc_walstream_next(&stream, &message, &len)); n++)
	{
		MemoryContext caller = MemoryContextSwitchTo(scratch);
		TransactionId xid = mlc_wal2json_take(selection, message, len);

		MemoryContextSwitchTo(caller);
		MemoryContextReset(scratch);
		bytes += len;
		if (TransactionIdIsValid(xid) && (xids == NIL || llast_oid(xids) != xid))
			xids = lappend_oid(xids, xid);
	}
	if (!MLC_FAULT_SKIP("remote-visible"))
		await_visibility(xids, scratch);
	CommitTransactionCommand();
	if (awaited_at != 0 && stream.received >= awaited)
	{
		mlc_upstream_set_fresh(number, awaited_at);
		awaited_at = 0;
	}
	return more;
}

/* ---- the process ---- */

static void
run(void *arg)
{
	MemoryContext scratch = AllocSetContextCreate(TopMemoryContext, "mlcache reader's message", ALLOCSET_DEFAULT_SIZES);

	open_stream();
	for (;;)
	{
		int64		began_at;
		int64		now;

		CHECK_FOR_INTERRUPTS();
		(void) mlc_process_reload();
		if (mlc_clock_ms() >= look_at || rule_changes != mlc_rule_changes)
			look();
		began_at = mlc_clock_ms();
		if (take_batch(scratch))
			continue;
		now = mlc_clock_ms();
		if (now - began_at < PACE)
			mlc_process_nap(PACE - (now - began_at));
		(void) WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
								 stream.socket, Max(look_at - now, 0), PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
	}
}

static void
end_stream(int code, Datum arg)
{
	LWLockReleaseAll();
	mlc_upstream_set_fresh(number, 0);
	clear_findings(NULL);
}

void
mlc_reader_main(Datum arg)
{
	ErrorData  *error;
	char	   *reason;

	number = DatumGetInt32(arg);
	upstream = mlc_upstream_read(number);
	if (!upstream.wanted)
		return;
	mlc_process_connect(upstream.dbid);
	SetConfigOption("synchronous_commit", "local", PGC_SUSET, PGC_S_OVERRIDE);
	SetConfigOption("mlcache.synchronous_apply", "off", PGC_SUSET, PGC_S_OVERRIDE);
	before_shmem_exit(end_stream, (Datum) 0);
	error = mlc_subxact_try_outside(run, NULL);

	/* A lasting failure is logged once. */
	reason = psprintf("The reason: %s", error->message);
	mlc_upstream_explain(number, reason, error->hint ? error->hint : "");
	if (selection != NULL || strcmp(upstream.reason, mlc_upstream_read(number).reason) != 0)
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("mlcache: a primary is not followed: %s", error->message),
				 error->hint ? errhint("%s", error->hint) : 0));
}
