/*-------------------------------------------------------------------------
 *
 * read/get.c
 *	  Guarded reads: L1, then Redis, then the row.
 *
 * The order of things is what makes it coherent:
 *
 *	 a ticket of L1, then Redis is asked;
 *	 a lease of Redis, then a new snapshot, then hi = the end of WAL;
 *	 the asynchronous commits up to hi flushed, then the fill of Redis;
 *	 the fill of Redis sent, then the fill of L1.
 *
 * A transaction that has an xid reads the row and caches nothing, lest data
 * that is rolled back stays cached; it so reads its own writes, whatever key
 * they are under.  So does one that keeps a snapshot (REPEATABLE READ and
 * SERIALIZABLE), for which a cache is too new, and a load that is being recorded.
 * A session that holds a lock reads the row too, since a cache may lack what the
 * lock's earlier holders have committed.  Behind a barrier (lock/barrier.c) nobody uses L1.
 *
 * A key that is not strong is no hit while the relay is later than mlcache.read_set_timeout,
 * or while the copy may lack the session's own last commit.
 *
 * Several keys take the same steps together: one pipeline of requests, one
 * snapshot, one flush, one pipeline of fills.  A slow loader makes several such batches.
 *
 * Locks: none are held across a wait.  Must not: throw for trouble with Redis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/guc.h"
#include "l1/heat.h"
#include "lock/barrier.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "model/wrapped.h"
#include "read/ask.h"
#include "read/fill.h"
#include "read/former.h"
#include "read/free.h"
#include "read/get.h"
#include "read/lease.h"
#include "read/load.h"
#include "read/publisher.h"
#include "read/respell.h"
#include "read/rewrite.h"
#include "read/standby.h"
#include "rule/access.h"
#include "rule/detached.h"
#include "rule/disabled.h"
#include "rule/match.h"
#include "rule/succession.h"
#include "shm/delivery.h"
#include "shm/stats.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#define EXPECT 16				/* keys to prefetch in L1 */

static const MlcVersion no_version = {0, 0};

/* The rule that gives the key; NULL: it is a free key, to be read as such. */
static MlcRule *
find_rule(const char *key, uint32 keylen)
{
	MlcRule    *rule = mlc_match_key(key, keylen);

	if (rule == NULL)
		mlc_detached_check(key, keylen);

	/* Free keys need the relay, which runs for rules and for watched tables. */
	if (rule == NULL && mlc_free_is_readable() && (mlc_match_any_rule() || mlc_extras_any_watched()))
	{
		mlc_free_check_key(key, keylen);
		return NULL;
	}
	return rule && mlc_match_check(rule->id) ? rule : mlc_match_require(key, keylen);
}

/*
 * COMMIT PREPARED cannot close lines of L1: while a transaction that changed
 * strong keys is prepared, L1 is not used.  A standby was told at PREPARE.
 */
static bool
l1_is_safe(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	return relay != NULL &&
		(!mlc_segment_is_prepared(relay) || RecoveryInProgress() ||
		 MLC_FAULT_SKIP("get-prepared"));
}

/*
 * A standby may show a commit before the primary does: of a strong rule it
 * gives what Redis vouches for, and nothing else.
 */
static void
check_standby(MlcRead *reads, int n)
{
	MlcRead    *read = NULL;

	if (!RecoveryInProgress())
		return;
	for (int i = 0; i < n; i++)
	{
		if (reads[i].state == MLC_READ_DONE || reads[i].state == MLC_READ_BUSY ||
			reads[i].rule->consistency != MLC_STRONG)
			continue;
		read = &reads[i];
		if (read->state == MLC_READ_LEASE)
			mlc_lease_give_back(read);
	}
	if (read)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("key \"%s\" of a strong rule is not cached, and this is a standby",
						pnstrdup(read->key, pg_mbcliplen(read->key, read->keylen, 100))),
				 errdetail("A strong rule must never give an old value, and the standby's own row may be older than the primary's."),
				 strcmp(GetConfigOption("hot_standby_feedback", false, false), "on") == 0 ?
				 errhint("Read it from the primary.") :
				 errhint("Read it from the primary. A standby needs hot_standby_feedback = on to load such keys reliably.")));
}

/* A key that no rule gives has no row: it is what Redis holds. */
static void
read_free(MlcRead *read, bool l1, MlcBound *bound)
{
	XLogRecPtr	owed;
	bool		current = false;
	bool		was_met = bound && bound->met;

	if (mlc_read_is_recorded())
		mlc_extras_free_key_read();
	if (mlc_free_pending(read->key, read->keylen, &read->value))
		return;
	if (mlc_disabled_rule(MLC_RULE_FREE) && !mlc_read_is_for_holder(read->key, read->keylen))
		return;
	owed = mlc_read_owed(bound);
	if (!mlc_read_young_enough(bound, mlc_link_default_server()))
	{
		/* A holder would take NULL for the value, so it waits for the relay. */
		if (!mlc_read_is_for_holder(read->key, read->keylen))
			return;
		owed = mlc_barrier_undelivered(PG_UINT64_MAX);
	}
	if (owed != InvalidXLogRecPtr && mlc_barrier_key_is_delivered(read->key, read->keylen))
		read->value = mlc_free_get(read->key, read->keylen, false, &read->lo, &current);
	if (!current)
	{
		if (owed != InvalidXLogRecPtr)
			mlc_read_await(read->key, read->keylen, owed, bound);
		read->value = mlc_free_get(read->key, read->keylen, l1, &read->lo, NULL);
		if (read->value && !mlc_read_new_enough(bound, read->lo))
			read->value = NULL;
	}
	if (read->value)
		read->source = MLC_FROM_L2;
	else
		read->lo = no_version;

	/* The caller's other keys may be on a server that is further behind. */
	if (bound)
		bound->met = was_met;
}

/* May the caller see this line of L1? */
static inline bool
may_show(const MlcL1Hit *hit, XLogRecPtr applied)
{
	int32		rule = hit->rule;

	if (unlikely(rule <= 0))
		return rule == MLC_RULE_FREE && mlc_free_from_l1();
	return !mlc_disabled_rule(rule) && mlc_match_check(rule) &&
		(likely(!mlc_access_varies) || mlc_access_is_shared(mlc_rule_by_id(rule))) &&
		!mlc_former_line(rule, hit->lo, applied) && !mlc_former_columns(rule, hit->value, hit->lo, applied);
}

static bool
is_strong(int32 id)
{
	MlcRule    *rule = id > MLC_RULE_FREE ? mlc_rule_by_id(id) : NULL;

	return rule && rule->consistency == MLC_STRONG;
}

/* The server that the key is read from, or MLC_ALL_SERVERS if there is none. */
static Oid
server_of(const MlcRead *read)
{
	MlcRule    *rule = read->key ? mlc_match_key(read->key, read->keylen) : NULL;

	return rule ? mlc_link_rule_server(rule) : mlc_link_default_server();
}

/* May a copy with this version lack the session's own last commit?  A free key has no row to read instead. */
static inline bool
lacks_own_commit(const MlcRead *read, int32 rule, MlcVersion lo)
{
	return unlikely(lo.lsn < read->own_commit) && rule != MLC_RULE_FREE && !is_strong(rule);
}

/* Is the relay too late for this line?  It may be late only at another server than the key's. */
static inline bool
has_lapsed(const MlcRead *read, int32 rule)
{
	return unlikely(mlc_read_l1_has_lapsed(MLC_ALL_SERVERS)) && !is_strong(rule) &&
		mlc_read_l1_has_lapsed(server_of(read));
}

static inline bool
look_in_l1(MlcRead *read, const MlcBound *bound)
{
	XLogRecPtr	applied = mlc_former_applied(mlc_segment_my_relay());
	MlcL1Hit	hit;

	if (!l1_is_safe() || !mlc_l1_get(read->key, read->keylen, &hit) ||
		!mlc_read_new_enough(bound, hit.lo) || !may_show(&hit, applied) ||
		lacks_own_commit(read, hit.rule, hit.lo) || has_lapsed(read, hit.rule))
		return false;
	read->value = hit.value;
	read->source = MLC_FROM_L1;
	read->lo = hit.lo;
	mlc_stats_hit(hit.rule);
	return true;
}

/* The first look, without leaving this server; from_l1: L1 may answer. */
static void
look_up(MlcRead *read, bool cached, bool from_l1, MlcBound *bound)
{
	read->value = NULL;
	read->source = MLC_FROM_NOWHERE;
	read->lo = no_version;
	read->ticket.token = 0;
	read->state = MLC_READ_DONE;
	read->lease.is_held = false;
	read->rules_seen = mlc_rule_changes;
	if (read->key == NULL || (from_l1 && look_in_l1(read, bound)))
		return;

	read->rule = find_rule(read->key, read->keylen);
	if (read->rule == NULL)
	{
		read_free(read, cached && l1_is_safe(), bound);
		if (read->value == NULL)
			mlc_respell_load(read);
		return;
	}
	read->link = NULL;
	read->moved = false;
	read->busy = 0;
	read->own = false;
	read->impatient = false;
	memset(&read->lease, 0, sizeof(read->lease));
	read->pttl = -1;
	read->state = MLC_READ_ROW;
	if (!cached || mlc_disabled_rule(read->rule->id) || !mlc_access_is_shared(read->rule) || mlc_load_is_never_stored(read->rule))
		return;

	/* A lease would remove what somebody else keeps under the key. */
	if (read->rule->template->verbatim ||
		!mlc_key_gives(read->rule->template, read->key, read->keylen))
		return;
	read->link = mlc_link_find(read->rule, read->key, read->keylen);
	if (read->link && !mlc_succession_is_pending(read->rule, read->link->serverid) && mlc_link_open(read->link))
	{
		if (l1_is_safe())
			mlc_l1_begin(read->key, read->keylen, &read->ticket);
		read->state = MLC_READ_ASK;
	}
	else if (read->link == NULL && l1_is_safe() && !has_lapsed(read, read->rule->id))
		(void) mlc_fill_alone(read);
}

static bool
any_is(MlcRead *reads, int n, MlcReadState state)
{
	for (int i = 0; i < n; i++)
		if (reads[i].state == state)
			return true;
	return false;
}

/*
 * Takes back an answer of Redis that is no row, may lack the session's own commit, or shows
 * more than the rights were checked for.
 */
static void
check_answer(MlcRead *read, XLogRecPtr applied)
{
	bool		is_wrapped;

	if ((read->source != MLC_FROM_L2 && read->source != MLC_FROM_STALE) || read->rule == NULL)
		return;
	is_wrapped = read->value &&
		mlc_entry_is_wrapped(VARDATA_ANY(read->value), VARSIZE_ANY_EXHDR(read->value));
	if (!is_wrapped && !mlc_former_columns(read->rule->id, read->value, read->lo, applied) &&
		!mlc_fill_rule_is_lost(read) && !lacks_own_commit(read, read->rule->id, read->lo))
		return;
	read->value = NULL;
	read->source = MLC_FROM_NOWHERE;
	read->state = MLC_READ_ROW;
}

/* Asks, loads and fills under one set of leases.  Returns as mlc_fill_reads(). */
static int
read_batch(MlcRead *reads, int n, bool own_snapshot, const MlcBound *bound)
{
	const char *token = NULL;
	int			done = n;

	for (int i = 0; i < n; i++)
	{
		MlcRead    *read = &reads[i];

		if (read->state != MLC_READ_LEASE)
			continue;

		/* Without Redis, another session's load is no newer than its ticket. */
		read->impatient |= !mlc_read_new_enough(bound, read->applied) ||
			lacks_own_commit(read, read->rule->id, read->applied);
		if (!mlc_lease_try(read))
			read->state = MLC_READ_BUSY;
	}
	if (any_is(reads, n, MLC_READ_ASK))
	{
		XLogRecPtr	applied = mlc_former_applied(mlc_segment_my_relay());

		MLC_FAULT("get-before-ask");
		token = mlc_ask_token(true);
		if (unlikely(RecoveryInProgress()) && mlc_standby_l1)
			mlc_standby_ask(reads, n, token, bound);
		else
			mlc_ask(reads, n, token, bound);
		for (int i = 0; i < n; i++)
			check_answer(&reads[i], applied);
	}
	check_standby(reads, n);
	if (any_is(reads, n, MLC_READ_LEASE) || any_is(reads, n, MLC_READ_ROW))
	{
		done = mlc_fill_reads(reads, n, token, own_snapshot);

		/* A deploy may have given a key to a strong rule meanwhile. */
		check_standby(reads, n);
	}
	MLC_FAULT("get-before-l1");
	for (int i = 0; i < n; i++)
	{
		mlc_fill_l1(&reads[i]);

		/* A hit may come by again in the next batch. */
		if (i >= done && reads[i].state == MLC_READ_DONE)
			reads[i].ticket.token = 0;
	}
	return done;
}

/* The same, and its leases end whatever happens. */
static pg_noinline void
read_batch_and_end(MlcRead *reads, int n, bool own_snapshot, const MlcBound *bound, int *done)
{
	PG_TRY();
	{
		*done = read_batch(reads, n, own_snapshot, bound);
	}
	PG_CATCH();
	{
		mlc_lease_end(reads, n);
		PG_RE_THROW();
	}
	PG_END_TRY();
	mlc_lease_end(reads, n);
}

/* With a slow loader it takes several batches.  Some reads may be left busy. */
static void
read_batches(MlcRead *reads, int n, bool own_snapshot, const MlcBound *bound)
{
	for (int at = 0, size = n; at < n;)
	{
		int			done;

		read_batch_and_end(reads + at, size, own_snapshot, bound, &done);
		at += done;
		size = Min(2 * done, n - at);
	}
}

/* Makes a busy read ready for another batch. */
static void
look_again(MlcRead *read, const MlcBound *bound)
{
	read->busy = 0;
	read->state = read->link ? MLC_READ_ASK : MLC_READ_ROW;
	if (read->link)
		return;
	read->ticket.token = 0;
	if (look_in_l1(read, bound))
		read->state = MLC_READ_DONE;
	else if (l1_is_safe())
		(void) mlc_fill_alone(read);
}

/* What the first look did not find.  Keys that others are loading come after our own. */
static void
go_on(MlcRead *reads, int n, bool own_snapshot, const MlcBound *bound)
{
	MlcLeaseWait wait = {0};

	read_batches(reads, n, own_snapshot, bound);
	while (any_is(reads, n, MLC_READ_BUSY))
	{
		MlcRead    *busy = palloc_extended(sizeof(MlcRead) * n, MCXT_ALLOC_HUGE);
		int			count = 0;

		for (int i = 0; i < n; i++)
			if (reads[i].state == MLC_READ_BUSY)
				busy[count++] = reads[i];
		mlc_lease_await(&wait, busy, count);
		for (int i = 0; i < count; i++)
			look_again(&busy[i], bound);
		read_batches(busy, count, own_snapshot, bound);
		count = 0;
		for (int i = 0; i < n; i++)
			if (reads[i].state == MLC_READ_BUSY)
				reads[i] = busy[count++];
		pfree(busy);
	}
}

/* The memory for a few keys is asked for before any of it is needed. */
static void
expect(MlcRead *reads, int n)
{
	uint64		hashes[EXPECT];

	for (int i = 0; i < n; i++)
		hashes[i] = reads[i].key ?
			mlc_l1_expect(reads[i].key, reads[i].keylen) : 0;
	for (int i = 0; i < n; i++)
		mlc_l1_expect_line(hashes[i]);
}

static MlcPending *
ask_pending(MlcRead *reads, int n)
{
	MlcPending *pending = palloc_extended(sizeof(MlcPending) * n, MCXT_ALLOC_HUGE);

	for (int i = 0; i < n; i++)
	{
		pending[i].key = reads[i].key;
		pending[i].keylen = reads[i].keylen;
	}
	mlc_extras_pending_ask(pending, n);
	return pending;
}

/*
 * Replaces the answers for keys with pending changes.  These have been read as any
 * other all the same, which checks the rights and fills Redis for programs outside.
 */
static void
show_pending(MlcRead *reads, MlcPending *pending, int n)
{
	MlcRewriteWatch watch;
	int			first = 0;

	while (first < n && !pending[first].any)
		first++;
	if (first == n)
		return;
	mlc_rewrite_watch(&watch);
	do
	{
		CommandCounterIncrement();
		PushActiveSnapshot(GetTransactionSnapshot());
		for (int i = first; i < n; i++)
		{
			if (!pending[i].any)
				continue;
			reads[i].rule = mlc_extras_merges_rule(pending[i].table);
			mlc_fill_load(&reads[i]);
			reads[i].value = mlc_extras_pending_show(&pending[i], reads[i].value);
		}
		PopActiveSnapshot();
	} while (mlc_rewrite_missed(&watch));
}

/*
 * Counts each key for its rule, and the whole call under its slowest source,
 * since that is what the caller waited for.  Hits in L1 were counted by rule
 * when they were found.  start is of mlc_clock_ns(), or 0 if the call is not timed.
 *
 * A read that must not use the cache is no miss, so that a hit ratio says how
 * good the cache is, and not how much is written.
 */
static void
count_reads(const MlcRead *reads, int n, bool cached, uint64 start)
{
	MlcSource	slowest = MLC_FROM_NOWHERE;

	for (int i = 0; i < n; i++)
	{
		const MlcRead *read = &reads[i];

		slowest = Max(slowest, read->source);
		if (read->source < MLC_FROM_L2 || read->rule == NULL)
			continue;			/* such as keys of no rule */
		if (read->source == MLC_FROM_L2)
			mlc_stats_rule(read->rule->id, MLC_RULE_HITS_L2, 1);
		else if (read->source > MLC_FROM_L2)
			mlc_stats_rule(read->rule->id,
						   cached && !mlc_disabled_rule(read->rule->id) ?
						   MLC_RULE_MISSES : MLC_RULE_BYPASSED, 1);
	}
	switch (slowest)
	{
		case MLC_FROM_NOWHERE:
			break;
		case MLC_FROM_L1:
			mlc_stats_hit_call(start);
			break;
		case MLC_FROM_L2:
		case MLC_FROM_STALE:
			mlc_stats_since(MLC_TIME_GET_L2, start);
			break;
		case MLC_FROM_LOAD:
			mlc_stats_since(MLC_TIME_GET_LOAD, start);
			break;
		case MLC_FROM_ROW:
			mlc_stats_since(MLC_TIME_GET_ROW, start);
			break;
	}
}

/* Reads the keys, and judges their caches by the progress of this server, or of all. */
static void
get_from(Oid serverid, MlcRead *reads, int n, MlcBound *bound)
{
	bool		row = mlc_read_bypasses() || mlc_read_is_locked();
	bool		disabled = mlc_disabled_refresh();
	bool		cached = !disabled && !row && mlc_read_young_enough(bound, serverid);
	XLogRecPtr	barrier = mlc_barrier_pending(serverid);
	XLogRecPtr	own_commit = mlc_read_own_commit(serverid);
	bool		all_done = true;
	uint64		start = mlc_stats_sample();
	MlcPending *pending = NULL;

	if (unlikely(mlc_extras_any_merges()))
		pending = ask_pending(reads, n);
	mlc_read_check_bound(bound, serverid);
	for (int i = 0; i < n; i++)
	{
		if (n > 1 && cached && i % EXPECT == 0)
			expect(&reads[i], Min(EXPECT, n - i));
		reads[i].own_commit = own_commit;
		look_up(&reads[i], cached, cached && barrier == InvalidXLogRecPtr, bound);
		all_done &= reads[i].state == MLC_READ_DONE;
	}
	if (!all_done && start == 0)
		start = mlc_clock_ns();
	if (!all_done)
		go_on(reads, n, !row, barrier == InvalidXLogRecPtr ? bound : mlc_read_raise_bound(bound, barrier));
	count_reads(reads, n, cached, start);
	if (unlikely(pending != NULL))
		show_pending(reads, pending, n);
}

/* The server that has all these keys, or else MLC_ALL_SERVERS. */
static Oid
common_server(const MlcRead *reads, int n)
{
	Oid			first = n > 0 ? server_of(&reads[0]) : MLC_ALL_SERVERS;

	for (int i = 1; i < n; i++)
	{
		if (server_of(&reads[i]) != first)
			return MLC_ALL_SERVERS;
	}
	return first;
}

/* Reads the keys of one server after those of another, so that none suffers another's lag. */
static void
get_by_server(MlcRead *reads, int n, MlcBound *bound)
{
	MlcRead    *group = palloc_extended(sizeof(MlcRead) * n, MCXT_ALLOC_HUGE);
	Oid		   *servers = palloc(sizeof(Oid) * n);
	List	   *distinct = NIL;
	ListCell   *lc;

	for (int i = 0; i < n; i++)
	{
		servers[i] = server_of(&reads[i]);
		distinct = list_append_unique_oid(distinct, servers[i]);
	}
	foreach(lc, distinct)
	{
		Oid			serverid = lfirst_oid(lc);
		int			count = 0;

		for (int i = 0; i < n; i++)
		{
			if (servers[i] == serverid)
				group[count++] = reads[i];
		}

		/* The rules may have changed while the last group was read. */
		get_from(common_server(group, count), group, count, bound);
		count = 0;
		for (int i = 0; i < n; i++)
		{
			if (servers[i] == serverid)
				reads[i] = group[count++];
		}
	}
}

/* A hit in L1 is spared the search for its server, unless the lag of that may matter. */
static bool
server_matters(const MlcRelayShared *relay, const MlcBound *bound)
{
	if (relay == NULL || relay->nservers == 0)
		return false;
	return bound != NULL || mlc_barrier_pending(MLC_ALL_SERVERS) != InvalidXLogRecPtr ||
		mlc_read_own_commit(MLC_ALL_SERVERS) != InvalidXLogRecPtr;
}

void
mlc_get_many(MlcRead *reads, int n, MlcBound *bound)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	if (relay && unlikely(pg_atomic_read_u64(&relay->stopped) != 0))
		mlc_publisher_require_running(reads, n, bound);
	if (likely(!server_matters(relay, bound)))
		get_from(MLC_ALL_SERVERS, reads, n, bound);
	else if (n > 1 && pg_atomic_read_u64(&relay->away_since) != 0)
		get_by_server(reads, n, bound);
	else
		get_from(common_server(reads, n), reads, n, bound);
	if (n > 0)
		mlc_read_set_last(reads[n - 1].source, reads[n - 1].lo);
}

void
mlc_get_ahead(MlcRead *reads, int n)
{
	bool		cached = !mlc_read_bypasses();

	(void) mlc_disabled_refresh();
	for (int i = 0; i < n; i++)
	{
		reads[i].own_commit = InvalidXLogRecPtr;
		look_up(&reads[i], cached, false, NULL);
	}
	go_on(reads, n, cached, NULL);
}

text *
mlc_get_one(const char *key, uint32 keylen, MlcBound *bound)
{
	MlcRead		read;

	mlc_heat_note(key, keylen);
	read.key = key;
	read.keylen = keylen;
	mlc_get_many(&read, 1, bound);
	return read.value;
}
