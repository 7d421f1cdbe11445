/*-------------------------------------------------------------------------
 *
 * shm/grants.c
 *	  Until when each Redis may serve, and until when it is this database's.
 *
 * A grant outlives the relay that gave it, as the arming does.  Its entry is free
 * once it is neither current nor in force.  A restart of PostgreSQL forgets all grants,
 * and a standby never knew them, so any master may serve for one term afterwards.
 *
 * Locks: one of its own, a leaf.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/clock.h"
#include "base/deadline.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "shm/grants.h"

#define MAX_GRANTS 1024
#define MAX_CLAIMS 4096
#define MAX_MAPS 256
#define MAX_FORGOTTEN 10000		/* ms that are waited for a forgotten grant */
#define TIME_MASK ((UINT64CONST(1) << 40) - 1)

static struct
{
	int			used;			/* no entry behind these has been; lock */
	MlcGrant	grants[MAX_GRANTS];
	pg_atomic_uint64 began_at;	/* all grants since then are here; set once */

	/* the high bits of a claim's hash above a time; anybody writes them */
	pg_atomic_uint64 ours[MAX_CLAIMS];

	pg_atomic_uint32 map_generations[MAX_MAPS]; /* relays raise them */
}		   *table = NULL;

static LWLock *lock = NULL;

void
mlc_grants_init(void)
{
	static const MlcArea area = {
		.name = "mlcache grants",
		.on_demand = sizeof(*table),
		.tranche = "mlcache grants",
		.memory = (void **) &table,
		.lock = &lock
	};

	mlc_area_want(&area);
}

int64
mlc_grants_begin(void)
{
	uint64		began_at = 0;
	int64		now = mlc_clock_ms();

	return pg_atomic_compare_exchange_u64(&table->began_at, &began_at, now) ? now : (int64) began_at;
}

bool
mlc_grants_forgotten_may_serve(int term)
{
	int64		until = mlc_grants_begin() + Min(mlc_grants_with_drift(term), MAX_FORGOTTEN);

	return mlc_clock_ms() < until && mlc_deadline_applies("default-term");
}

/* The server's next entry after this one, or its first after NULL. */
static MlcGrant *
next_of(Oid serverid, MlcGrant *grant)
{
	for (grant = grant ? grant + 1 : table->grants;
		 grant < table->grants + table->used; grant++)
		if (grant->dbid == MyDatabaseId && grant->serverid == serverid)
			return grant;
	return NULL;
}

static MlcGrant *
find(Oid serverid, uint64 node)
{
	MlcGrant   *grant = next_of(serverid, NULL);

	while (grant && grant->node != node)
		grant = next_of(serverid, grant);
	return grant;
}

static MlcGrant *
find_free(void)
{
	int64		now = mlc_clock_ms();

	for (int i = 0; i < table->used; i++)
		if (!table->grants[i].current && table->grants[i].until <= now)
			return &table->grants[i];
	return table->used < MAX_GRANTS ? &table->grants[table->used++] : NULL;
}

MlcGrant *
mlc_grants_enter(Oid serverid, uint64 node, const char *host, int port)
{
	MlcGrant   *grant;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	grant = find(serverid, node);
	if (grant == NULL && (grant = find_free()) != NULL)
	{
		memset(grant, 0, sizeof(MlcGrant));
		grant->dbid = MyDatabaseId;
		grant->serverid = serverid;
		grant->node = node;
		strlcpy(grant->host, host ? host : "", sizeof(grant->host));
		grant->port = port;
	}
	if (grant)
		grant->current = true;
	LWLockRelease(lock);
	return grant;
}

void
mlc_grants_depose(MlcGrant *grant)
{
	LWLockAcquire(lock, LW_EXCLUSIVE);
	for (int i = 0; i < table->used; i++)
		if (grant ? &table->grants[i] == grant : table->grants[i].dbid == MyDatabaseId)
			table->grants[i].current = false;
	LWLockRelease(lock);
}

bool
mlc_grants_find_deposed(Oid serverid, MlcGrant *copy)
{
	int64		now = mlc_clock_ms();
	MlcGrant   *grant;

	LWLockAcquire(lock, LW_SHARED);
	grant = next_of(serverid, NULL);
	while (grant && (grant->current || grant->until <= now))
		grant = next_of(serverid, grant);
	if (grant)
		*copy = *grant;
	LWLockRelease(lock);
	return grant != NULL;
}

void
mlc_grants_end(const MlcGrant *copy)
{
	MlcGrant   *grant;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	grant = find(copy->serverid, copy->node);
	if (grant)
		grant->until = 0;
	LWLockRelease(lock);
}

bool
mlc_grants_prolong(MlcGrant *grant, int64 until)
{
	bool		revoked;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	revoked = grant->revoked;
	if (!revoked)
		grant->until = Max(grant->until, until);
	LWLockRelease(lock);
	return !revoked;
}

bool
mlc_grants_is_revoked(MlcGrant *grant)
{
	return !mlc_grants_prolong(grant, 0);
}

void
mlc_grants_restore(MlcGrant *grant)
{
	LWLockAcquire(lock, LW_EXCLUSIVE);
	grant->revoked = false;
	LWLockRelease(lock);
}

int64
mlc_grants_others_serve(Oid serverid, uint64 node, bool revoke, bool *current)
{
	int64		until = 0;
	int64		now = mlc_clock_ms();
	MlcGrant   *grant;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	grant = find(serverid, node);
	*current = grant && grant->current;
	for (grant = next_of(serverid, NULL); grant; grant = next_of(serverid, grant))
		if (grant->node != node && !(*current && grant->current))
			until = Max(until, grant->until);

	/* none of them may be taken up again as if nothing had happened */
	if (revoke || until <= now)
		for (grant = next_of(serverid, NULL); grant; grant = next_of(serverid, grant))
			grant->revoked |= grant->node != node && !(*current && grant->current);
	LWLockRelease(lock);
	return Max(until - now, 0);
}

void
mlc_grants_set_ours(uint64 claim, int64 until)
{
	if (table)
		pg_atomic_write_u64(&table->ours[claim % MAX_CLAIMS],
							(claim & ~TIME_MASK) | (until & TIME_MASK));
}

bool
mlc_grants_is_ours(uint64 claim)
{
	uint64		word = table ? pg_atomic_read_u64(&table->ours[claim % MAX_CLAIMS]) : 0;

	return (word & ~TIME_MASK) == (claim & ~TIME_MASK) &&
		(word & TIME_MASK) > (mlc_clock_ms() & TIME_MASK);
}

void
mlc_grants_raise_map_generation(uint64 place)
{
	pg_atomic_fetch_add_u32(&table->map_generations[place % MAX_MAPS], 1);
}

uint32
mlc_grants_map_generation(uint64 place)
{
	return table ? pg_atomic_read_u32(&table->map_generations[place % MAX_MAPS]) : 0;
}
