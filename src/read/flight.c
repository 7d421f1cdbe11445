/*-------------------------------------------------------------------------
 *
 * read/flight.c
 *	  The loads that are in flight on this server, and how long earlier ones took.
 *
 * All of it is advice on how long to wait.  A record that is lost, or mistaken for that of
 * another key, costs a load or a wait, and never allows a fill.
 *
 * Keys are in sets of a few records.  A new key replaces the quickest one that is not being
 * loaded, so a slow key is remembered among many quick ones.
 *
 * Locks: a spinlock for each group of sets.  Kinds have none, and a race loses one sample.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/clock.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "read/flight.h"
#include "storage/proc.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#define SETS 2048
#define WAYS 4
#define LOCKS 64
#define KINDS 4096

#define TOOK_MASK UINT64CONST(0xffffff) /* of a kind; the rest is its hash */
#define QUICK 10				/* ms below which a load counts as instant */

typedef union FlightLock
{
	slock_t		lock;
	char		pad[PG_CACHE_LINE_SIZE];
} FlightLock;

typedef struct Flights
{
	FlightLock	locks[LOCKS];
	MlcFlight	sets[SETS][WAYS];
	pg_atomic_uint64 kinds[KINDS];
} Flights;

static Flights *flights = NULL;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	flights = memory;
	for (int i = 0; i < LOCKS; i++)
		SpinLockInit(&flights->locks[i].lock);
}

void
mlc_flight_init(void)
{
	static const MlcArea area = {.name = "mlcache loads in flight",.on_demand = sizeof(Flights),.attach = attach};

	mlc_area_want(&area);
}

/* A slow load counts at once, and fades by a quarter with each quicker one. */
static int32
blend(int32 before, int32 took)
{
	int32		after = Max(took, before - before / 4);

	return after < QUICK ? 0 : Min(after, (int32) TOOK_MASK);
}

/* ---- keys ---- */

static slock_t *
lock_of(uint64 key)
{
	return &flights->locks[key % SETS % LOCKS].lock;
}

/* The key's record, or NULL.  The caller holds the lock, as for the next. */
static MlcFlight *
find(uint64 key)
{
	MlcFlight  *set = flights->sets[key % SETS];

	for (int i = 0; i < WAYS; i++)
		if (set[i].key == key)
			return &set[i];
	return NULL;
}

static MlcFlight *
make_room(uint64 key)
{
	MlcFlight  *set = flights->sets[key % SETS];
	MlcFlight  *victim = NULL;

	for (int i = 0; i < WAYS; i++)
		if (set[i].loader == NULL && (victim == NULL || set[i].took < victim->took))
			victim = &set[i];
	if (victim)
	{
		memset(victim, 0, sizeof(*victim));
		victim->key = key;
		victim->round = 1;
		victim->took = MLC_FLIGHT_UNKNOWN;
	}
	return victim;
}

static bool
is_forestalled(const MlcFlight *flight, uint64 ticket, TimestampTz missed_at, int64 now)
{
	return (flight->loader && flight->ticket == ticket && now < flight->due) ||
		(flight->stored_at > missed_at && flight->stored_by != MyProcPid);
}

bool
mlc_flight_begin(uint64 key, uint64 ticket, MlcFlightLease lease, int length, TimestampTz missed_at, uint64 *round)
{
	int64		now = mlc_clock_coarse_ms();
	MlcFlight  *flight;
	bool		is_taken;

	SpinLockAcquire(lock_of(key));
	flight = find(key);
	if (flight == NULL)
		flight = make_room(key);
	is_taken = flight && lease == MLC_FLIGHT_NO_REDIS && is_forestalled(flight, ticket, missed_at, now);
	if (flight && !is_taken)
	{
		bool		joins = lease == MLC_FLIGHT_NO_REDIS ? flight->ticket == ticket : lease == MLC_FLIGHT_JOINED_LEASE;

		if (flight->loader && !flight->is_parked && !joins)
			flight->round++;
		flight->loader = MyProc;
		flight->ticket = ticket;
		flight->since = now;
		flight->due = now + length;
		flight->is_parked = false;
	}
	*round = flight ? flight->round : 0;
	SpinLockRelease(lock_of(key));
	return !is_taken;
}

void
mlc_flight_park(uint64 key, bool is_parked)
{
	MlcFlight  *flight;

	SpinLockAcquire(lock_of(key));
	flight = find(key);
	if (flight && flight->loader == MyProc)
		flight->is_parked = is_parked;
	SpinLockRelease(lock_of(key));
}

void
mlc_flight_end(uint64 key, uint64 round, MlcFlightEnd end, int32 took)
{
	TimestampTz stored_at = end == MLC_FLIGHT_STORED ? GetCurrentTimestamp() : 0;
	MlcFlight  *flight;

	SpinLockAcquire(lock_of(key));
	flight = find(key);
	if (flight && flight->loader == MyProc)
		flight->loader = NULL;
	if (flight && end == MLC_FLIGHT_STORED)
	{
		flight->stored_at = stored_at;
		flight->stored_by = MyProcPid;
	}
	if (flight && took != MLC_FLIGHT_UNKNOWN)
		flight->took = blend(flight->took, took);
	if (flight && end != MLC_FLIGHT_NOT_RUN && flight->round == round)
	{
		flight->round++;
		flight->loader = NULL;
	}
	SpinLockRelease(lock_of(key));
}

MlcFlight
mlc_flight_of(uint64 key)
{
	MlcFlight	copy = {.took = MLC_FLIGHT_UNKNOWN};
	MlcFlight  *flight;

	SpinLockAcquire(lock_of(key));
	flight = find(key);
	if (flight)
		copy = *flight;
	SpinLockRelease(lock_of(key));
	return copy;
}

/* ---- kinds ---- */

int32
mlc_flight_kind_took(uint64 kind)
{
	uint64		word = pg_atomic_read_u64(&flights->kinds[kind % KINDS]);

	return (word & ~TOOK_MASK) == (kind & ~TOOK_MASK) ? (int32) (word & TOOK_MASK) : MLC_FLIGHT_UNKNOWN;
}

void
mlc_flight_note_kind(uint64 kind, int32 took)
{
	int32		before = mlc_flight_kind_took(kind);
	int32		after = blend(Max(before, 0), took);

	/* Quick loads write nothing, so they share the cache line. */
	if (after != before)
		pg_atomic_write_u64(&flights->kinds[kind % KINDS], (kind & ~TOOK_MASK) | (uint64) after);
}
