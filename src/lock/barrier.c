/*-------------------------------------------------------------------------
 *
 * lock/barrier.c
 *	  Keeps all guarded reads from lacking what the earlier holders of a lock have committed.
 *
 * A holder may read over any connection, to PostgreSQL or to Redis, and neither can tell
 * that reader from others.  So whoever takes a lock waits a moment for the relay.  If the relay
 * is late, the taker raises a barrier in shared memory and in each late Redis: a position
 * in WAL that a cache must have applied before it answers anybody.
 *
 * A table of positions, by the hash of a name, keeps that rare.  It says up to where the sessions
 * that held a lock may have committed, and where a free key or tag was last written.  A collision only
 * makes a position later.  Programs release their locks in Redis alone, so once there are
 * any, every commit counts.  So it does while a session has yet to raise the position, since
 * DISCARD ALL lets the next holder in before the session knows of it.
 *
 * Locks: none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "base/atomic.h"
#include "base/clock.h"
#include "base/commit.h"
#include "base/extras.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/wal.h"
#include "common/hashfn.h"
#include "l1/l1.h"
#include "lock/barrier.h"
#include "lock/registry.h"
#include "lock/remote.h"
#include "lock/servers.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "redis/calls_state.h"
#include "redis/claim.h"
#include "redis/index.h"
#include "rule/match.h"
#include "session/link.h"
#include "shm/delivery.h"

#define MOMENT 50				/* ms that a lock waits for the relay */

/* What a position is of. */
#define OF_LOCK 0
#define OF_LOCKS_BELOW 1
#define OF_KEY 2				/* the empty one stands for all */
#define OF_TAG 3				/* by its number; likewise */

TimestampTz mlc_barrier_fenced_in = 0;

/* A bit for each position that this transaction's commit is to raise. */
static uint64 noted[MLC_LOCK_POSITIONS / 64];
static bool any_noted = false;

static uint32
place_of(int kind, const char *name, size_t len)
{
	return (hash_bytes((const unsigned char *) name, (int) len) + murmurhash32(MyDatabaseId) + kind) % MLC_LOCK_POSITIONS;
}

static void
note(uint32 place)
{
	noted[place / 64] |= UINT64CONST(1) << (place % 64);
	any_noted = mlc_lock_shared != NULL;
}

/* Shared memory knows nothing of the commits before a restart.  They end before this. */
static XLogRecPtr
unseen_commits(MlcRelayShared *relay)
{
	XLogRecPtr	start = relay ? pg_atomic_read_u64(&relay->start_lsn) : InvalidXLogRecPtr;

	return start != InvalidXLogRecPtr ? start : PG_UINT64_MAX;
}

/* The later of lsn and the name's position. */
static XLogRecPtr
later_of(XLogRecPtr lsn, int kind, const char *name, size_t len)
{
	XLogRecPtr	unseen = unseen_commits(mlc_segment_my_relay());
	XLogRecPtr	position = pg_atomic_read_u64(&mlc_lock_shared->positions[place_of(kind, name, len)]);

	return Max(Max(lsn, position), unseen);
}

static bool
has_caches(void)
{
	return mlc_match_any_rule() || mlc_extras_any_watched();
}

static bool
has_passed(Oid serverid, XLogRecPtr lsn)
{
	return lsn == InvalidXLogRecPtr || mlc_delivery_has_passed(mlc_segment_my_relay(), serverid, lsn);
}

static bool
free_keys_have_passed(XLogRecPtr lsn)
{
	return has_passed(mlc_link_default_server(), lsn);
}

static XLogRecPtr
last_commit(XLogRecPtr limit)
{
	MlcRelayShared *relay = mlc_segment_my_relay();
	XLogRecPtr	end = unseen_commits(relay);

	/* Every commit raises want_lsn before it returns or releases a lock. */
	if (relay && relay->wanted && end != PG_UINT64_MAX)
		end = Max(end, pg_atomic_read_u64(&relay->want_lsn));
	else if (has_caches())
	{
		end = mlc_wal_insert_end();
		XLogFlush(end);
	}
	else
		return InvalidXLogRecPtr;
	end = Min(end, limit);
	mlc_delivery_request(relay, end);
	return end;
}

XLogRecPtr
mlc_barrier_undelivered(XLogRecPtr limit)
{
	XLogRecPtr	lsn = last_commit(limit);

	return free_keys_have_passed(lsn) ? InvalidXLogRecPtr : lsn;
}

/* ---- locks ---- */

static XLogRecPtr
announced_commits(void)
{
	MlcRelayShared *relay = mlc_segment_my_relay();

	return relay ? pg_atomic_read_u64(&relay->want_lsn) : InvalidXLogRecPtr;
}

/* Counts a holder in (1) or out (-1). */
static void
count_at(uint32 place, bool shared, int change)
{
	if (change < 0)
	{
		mlc_atomic_raise(&mlc_lock_shared->positions[place], announced_commits());

		/* What it has written under the lock may be yet to commit. */
		if (IsTransactionState() && TransactionIdIsValid(GetTopTransactionIdIfAny()))
			note(place);
	}
	pg_atomic_fetch_add_u32(&mlc_lock_shared->holders[place][shared], change);
}

static void
count_holder(const char *name, bool shared, int change)
{
	count_at(place_of(OF_LOCK, name, strlen(name)), shared, change);
	for (const char *colon = strchr(name, ':'); colon; colon = strchr(colon + 1, ':'))
		count_at(place_of(OF_LOCKS_BELOW, name, colon - name), shared, change);
	pg_atomic_fetch_add_u32(&mlc_registry_keeper()->nheld, change);
}

void
mlc_barrier_hold(const char *name, bool shared)
{
	mlc_atomic_raise(&mlc_registry_keeper()->session_at, mlc_clock_ms());
	count_holder(name, shared, 1);
}

void
mlc_barrier_release(const char *name, bool shared)
{
	count_holder(name, shared, -1);
}

void
mlc_barrier_end_releases(void)
{
	MLC_ASSERT_ANNOUNCED(any_noted);
	if (any_noted)
		mlc_barrier_end(announced_commits(), false);
}

/* later_of() for a lock that a request in this mode has just got past. */
static XLogRecPtr
later_release(XLogRecPtr lsn, int kind, const char *name, size_t len, bool shared)
{
	pg_atomic_uint32 *holders = mlc_lock_shared->holders[place_of(kind, name, len)];

	if (pg_atomic_read_u32(&holders[false]) > 0 || (!shared && pg_atomic_read_u32(&holders[true]) > 0))
		return PG_UINT64_MAX;
	pg_read_barrier();
	return later_of(lsn, kind, name, len);
}

static XLogRecPtr
last_release(const char *name, bool shared)
{
	XLogRecPtr	lsn = later_release(InvalidXLogRecPtr, OF_LOCKS_BELOW, name, strlen(name), shared);

	for (const char *colon = strchr(name, ':'); colon; colon = strchr(colon + 1, ':'))
		lsn = later_release(lsn, OF_LOCK, name, colon - name, shared);
	return later_release(lsn, OF_LOCK, name, strlen(name), shared);
}

/*
 * The Redis that has just granted the lock is up, whatever the relay last saw, so it must take the
 * barrier.  No other fails the lock.  A program may have locked in a Redis that we cannot reach, and
 * among several we do not know in which.
 */
static void
tell_servers(XLogRecPtr lsn, bool for_program)
{
	MlcVersion	version = {.tli = GetWALInsertionTimeLine(),.lsn = lsn};
	List	   *servers = mlc_link_all(0, NULL);
	MlcLink    *own = for_program && list_length(servers) > 1 ? NULL : mlc_servers_own();

	foreach_ptr(MlcLink, server, servers)
	{
		if (has_passed(server->serverid, lsn))
			continue;
		foreach_ptr(MlcLink, link, mlc_link_is_cluster(server) ? mlc_link_serving_nodes(server) : list_make1(server))
		{
			MlcReply   *reply;

			if (own == NULL || own->serverid != link->serverid)
				mlc_link_expect_silence(link);
			reply = mlc_link_call(link, &mlc_call_barrier(link->ns, mlc_claim_holder(), version)->cmd);

			/* Without the library it serves nobody. */
			if (link == own && (reply ? reply->error != MLC_REDIS_NO_FUNCTION : !for_program))
				mlc_remote_need(link, reply);
		}
	}
}

XLogRecPtr
mlc_barrier_acquire(const char *name, bool shared)
{
	MlcKeeper  *keeper = mlc_registry_keeper();
	MlcRelayShared *relay = mlc_segment_my_relay();
	XLogRecPtr	lsn;

	if (name == NULL)
	{
		keeper->has_programs = true;
		mlc_atomic_raise(&keeper->program_at, mlc_clock_ms());
	}
	lsn = last_commit(name == NULL || keeper->has_programs ? PG_UINT64_MAX : last_release(name, shared));
	if (has_passed(MLC_ALL_SERVERS, lsn) || MLC_FAULT_SKIP("lock-barrier"))
		return lsn;
	if (relay && lsn > pg_atomic_read_u64(&keeper->barrier) &&
		mlc_delivery_await(relay, MLC_ALL_SERVERS, lsn, MOMENT) == MLC_DELIVERED)
		return lsn;
	CHECK_FOR_INTERRUPTS();
	mlc_atomic_raise(&keeper->barrier, lsn);
	tell_servers(lsn, name == NULL);
	return lsn;
}

XLogRecPtr
mlc_barrier_pending(Oid serverid)
{
	MlcKeeper  *keeper = mlc_registry_find_keeper();
	XLogRecPtr	lsn = keeper ? pg_atomic_read_u64(&keeper->barrier) : InvalidXLogRecPtr;

	return !has_passed(serverid, lsn) && has_caches() ? lsn : InvalidXLogRecPtr;
}

bool
mlc_barrier_lock_within(int64 ms)
{
	MlcKeeper  *keeper = mlc_registry_find_keeper();
	int64		at = keeper ? (int64) pg_atomic_read_u64(&keeper->program_at) : 0;

	if (keeper && pg_atomic_read_u32(&keeper->nheld) > 0)
		at = Max(at, (int64) pg_atomic_read_u64(&keeper->session_at));
	return at != 0 && mlc_clock_ms() - at <= ms;
}

/* ---- free keys ---- */

void
mlc_barrier_note_key(const char *key, uint32 keylen)
{
	note(key ? place_of(OF_KEY, key, keylen) : place_of(OF_KEY, "", 0));
}

void
mlc_barrier_note_tag(const char *tag, uint32 len)
{
	MlcL1Tag	number = tag ? mlc_l1_tag(MLC_INDEX_TAG, tag, len) : 0;

	note(place_of(OF_TAG, (char *) &number, tag ? sizeof(number) : 0));
}

void
mlc_barrier_end(XLogRecPtr lsn, bool by_holder)
{
	for (size_t i = 0; any_noted && i < lengthof(noted); i++)
		for (; noted[i] != 0; noted[i] &= noted[i] - 1)
		{
			size_t		place = 64 * i + pg_rightmost_one_pos64(noted[i]);

			mlc_atomic_raise(&mlc_lock_shared->positions[place], lsn);
			if (by_holder)
				mlc_atomic_raise(&mlc_lock_shared->by_holders[place], lsn);
		}
	any_noted = false;
}

bool
mlc_barrier_key_is_delivered(const char *key, uint32 keylen)
{
	return free_keys_have_passed(later_of(later_of(InvalidXLogRecPtr, OF_KEY, "", 0), OF_KEY, key, keylen));
}

/* Only decoding tells which commits concern a rule, so any may. */
static bool
may_be_of_rule(MlcL1Tag tag)
{
	foreach_ptr(MlcRule, rule, mlc_rule_every())
	{
		if (rule->tag && (mlc_rule_tags_rows(rule) || mlc_l1_tag(MLC_INDEX_TAG, rule->tag, strlen(rule->tag)) == tag))
			return true;
	}
	return false;
}

bool
mlc_barrier_tags_are_applied(const MlcL1Tag *tags, int ntags, XLogRecPtr applied)
{
	for (int i = 0; i < ntags; i++)
		if (tags[i] == MLC_L1_ANY_TAG || may_be_of_rule(tags[i]) ||
			later_of(later_of(applied, OF_TAG, "", 0), OF_TAG, (const char *) &tags[i], sizeof(MlcL1Tag)) > applied)
			return false;
	return true;
}

bool
mlc_barrier_guards_key(const char *key, uint32 keylen)
{
	List	   *held;

	return mlc_barrier_pending(mlc_link_default_server()) != InvalidXLogRecPtr &&
		!free_keys_have_passed(pg_atomic_read_u64(&mlc_lock_shared->by_holders[place_of(OF_KEY, key, keylen)])) &&
		mlc_remote_names(&held) && held != NIL;
}
