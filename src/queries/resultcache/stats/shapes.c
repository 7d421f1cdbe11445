/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/shapes.c
 *	  Counters for each shape of statement, and whether caching it pays.
 *
 * A shape is a query id, or without one a text apart from its literals, as one role
 * of one database sends it.  queries/resultcache/stats/admission.c decides which misses of a shape
 * load.  This file gathers the evidence: which keys have come before, and the CPU
 * time of runs.  A quick shape that is overdrawn rests for many times as long as
 * its credit has lasted, and its statements just run.  A slow one is still looked
 * up.
 *
 * Shapes lie in a set-associative table.  They are read and written without a lock,
 * and a cell may pass to another shape while somebody counts in it.  Either costs a
 * wrong count, and never a wrong result.
 *
 * Locks: each LWLock guards some sets against changes of their shapes and reasons.
 * A statement takes one only for a new shape or for a sample of its misses.
 *
 * Must not: make a statement wait for such a lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "model/readtag.h"
#include "queries/resultcache/stats/admission.h"
#include "queries/resultcache/stats/forecast.h"
#include "queries/resultcache/stats/shapes.h"
#include "queries/resultcache/store/miss_reasons.h"
#include "queries/resultcache/store/tuples.h"

#define SETS 512
#define WAYS 8
#define LOCKS 16
#define STRIPES 8				/* of counters, so that processors share fewer
								 * cache lines */
#define SEEN_KEYS (256 * 1024)	/* missed keys that are remembered */
#define DATABASE_SLOTS 1024		/* of EvictedCounts */

/* A quick shape has so many of its first misses timed or explained, then one in so many. */
#define TIME_EVERY 16
#define EXPLAIN_EVERY 64

#define REST_FACTOR 63			/* time at rest for each unit of time awake */
#define REST_MAX_MS 2000
#define RETRY_LOOKUPS 100		/* that an overdrawn shape is granted */
#define FEW_RETRY_LOOKUPS 8

/* The members of MlcShape.costs. */
#define WITH_KEPT_PLAN 0
#define WITH_PLANNING 1

/* Two cache lines with a share of each counter. */
typedef union CounterStripe
{
	pg_atomic_uint64 counts[MLC_SHAPE_COUNTERS];
	char		padding[128];
} CounterStripe;

/* Hits write only their stripe, and what they read is seldom written. */
struct MlcShape
{
	CounterStripe stripes[STRIPES];
	union
	{
		MlcAccount	account;
		char		padding[64];
	}			of_misses;		/* in a cache line that no hit reads */
	MlcRunCosts costs[2];		/* with a kept plan, and with planning */
	int64		awake_from;		/* ms; the shape rests until then */
	int64		used_at;		/* ms, to a second; decides eviction */
	uint64		serial;			/* differs after a reset */
	uint32		explained;		/* misses, up to EXPLAIN_EVERY */
	Oid			dbid;			/* set under the lock */
	MlcShapeInfo name;			/* what the statistics show */
}			pg_attribute_aligned(64);

/* The counts of a database's shapes that were evicted, and the ns of its writers. */
typedef struct EvictedCounts
{
	pg_atomic_uint32 dbid;		/* the database that has the slot now */
	CounterStripe stripe;		/* the sums of its evicted shapes */
	pg_atomic_uint64 writing;	/* see mlc_shapes_count_writing() */
} EvictedCounts;

/* A key that has missed.  Any session writes this, without a lock. */
typedef struct SeenKey
{
	uint16		bits;			/* the key's highest, to notice a collision */
	uint8		cause:4;		/* of the next miss, if there is no entry then */
	uint8		pause:4;		/* so many further misses do not load */
	uint8		stamps;			/* see writes_have_ceased(); 0 at first */
} SeenKey;

StaticAssertDecl(MLC_ADMISSION_PAUSE < 16 && MLC_MISS_UNUSABLE < 16,
				 "a pause and a cause must fit in four bits each");

/* The session's latest miss.  The pointers lead into shared memory. */
typedef struct LatestMiss
{
	MlcShape   *shape;			/* of the statement */
	bool		explained;		/* the miss is a sample for the reasons */
	SeenKey    *seen;			/* the slot of the key */
	MlcRunCosts *costs;			/* the member of shape->costs that applies */
	MlcRunCost *timed;			/* what the run is a sample of, or NULL */
	int64		began_cpu_ns;	/* start of a timed run, by the CPU clock */
	int64		began_ns;		/* and by mlc_clock_ns() */
	int			weight;			/* the runs that a timed run stands for */
} LatestMiss;

/* The shared memory.  The number of a cell is set * WAYS + way. */
typedef struct ShapeTable
{
	uint64		ids[SETS * WAYS];	/* by cell; 0: free */
	MlcShape	shapes[WAYS][SETS]; /* see shape_at() */
	SeenKey		seen[SEEN_KEYS];	/* by hash of the key */
	EvictedCounts evicted[DATABASE_SLOTS];	/* by hash of the database */
} ShapeTable;

const void *mlc_shapes_timed = NULL;

static LatestMiss latest;
static ShapeTable *table;
static LWLockPadded *locks;

static void
attach(void *memory, bool found, LWLockPadded *tranche)
{
	table = memory;
	locks = tranche;
}

static int
count_locks(void)
{
	return LOCKS;
}

void
mlc_shapes_init(void)
{
	static const MlcArea area = {
		.name = "mlcache shapes",
		.on_demand = sizeof(ShapeTable),
		.tranche = "mlcache shapes",
		.count_locks = count_locks,
		.attach = attach
	};

	mlc_area_want(&area);
}

static inline MlcShape *
shape_at(int cell)
{
	Assert(cell >= 0 && cell < SETS * WAYS);

	return &table->shapes[cell % WAYS][cell / WAYS];
}

StaticAssertDecl(SETS % LOCKS == 0, "all ways of a set must have one lock");

static LWLock *
lock_of(const MlcShape *shape)
{
	size_t		index = ((const char *) shape - (const char *) table->shapes) / sizeof(MlcShape);

	return &locks[index % LOCKS].lock;
}

/* ---- counters ---- */

pg_attribute_hot void
mlc_shapes_count(MlcShape *shape, MlcShapeCounter counter, int64 amount)
{
	CounterStripe *stripe = &shape->stripes[mlc_my_proc_number() % STRIPES];

	(void) pg_atomic_fetch_add_u64(&stripe->counts[counter], amount);
}

uint64
mlc_shapes_sum(MlcShape *shape, MlcShapeCounter counter)
{
	uint64		sum = 0;

	for (int i = 0; i < STRIPES; i++)
		sum += pg_atomic_read_u64(&shape->stripes[i].counts[counter]);
	return sum;
}

#define EVICTED(dbid) (&table->evicted[murmurhash32(dbid) % DATABASE_SLOTS])

/*
 * Claims the slot of a database.  Of two databases with one slot, the later starts
 * at zero.
 */
static EvictedCounts *
evicted_of(Oid dbid)
{
	EvictedCounts *evicted = EVICTED(dbid);

	if (pg_atomic_exchange_u32(&evicted->dbid, dbid) != dbid)
	{
		memset(&evicted->stripe, 0, sizeof(evicted->stripe));
		pg_atomic_write_u64(&evicted->writing, 0);
	}
	return evicted;
}

void
mlc_shapes_count_writing(int64 nanoseconds)
{
	(void) pg_atomic_fetch_add_u64(&evicted_of(MyDatabaseId)->writing, nanoseconds);
}

/* ---- finding ---- */

/* Returns the shape with this id in the set that begins at cell "first", or NULL. */
static inline MlcShape *
find_in_set(int first, uint64 id)
{
	Assert(first % WAYS == 0 && id != 0);

	for (int cell = first; cell < first + WAYS; cell++)
		if (table->ids[cell] == id)
			return shape_at(cell);
	return NULL;
}

/* Makes a new shape in a free cell of the set, or else in the least recently used one. */
static MlcShape *
replace_oldest(int first, uint64 id, uint64 query_id, MlcText text)
{
	int			oldest = first;
	int64		now;
	MlcShape   *shape;

	Assert(LWLockHeldByMeInMode(lock_of(shape_at(first)), LW_EXCLUSIVE));
	for (int cell = first + 1; cell < first + WAYS && table->ids[oldest] != 0; cell++)
		if (table->ids[cell] == 0 || shape_at(cell)->used_at < shape_at(oldest)->used_at)
			oldest = cell;
	shape = shape_at(oldest);

	/* The totals of a database keep the counts of its evicted shapes. */
	for (int i = 0; table->ids[oldest] != 0 && i < MLC_SHAPE_COUNTERS; i++)
		(void) pg_atomic_fetch_add_u64(&evicted_of(shape->dbid)->stripe.counts[i],
									   (int64) mlc_shapes_sum(shape, i));

	memset(shape, 0, sizeof(MlcShape));
	now = mlc_clock_coarse_ms();
	shape->used_at = now;
	shape->awake_from = now;
	shape->serial = id + mlc_clock_ns();
	shape->dbid = MyDatabaseId;
	shape->name.role = GetUserId();
	shape->name.query_id = query_id;
	mlc_text_mask(text, shape->name.text, sizeof(shape->name.text));

	/* Lookups take no lock, so publish the id last. */
	pg_write_barrier();
	table->ids[oldest] = id;
	return shape;
}

/* Adds a shape, unless another session has just done so.  NULL if the lock is busy. */
static pg_noinline MlcShape *
enter_shape(int first, uint64 id, uint64 query_id, MlcText text)
{
	LWLock	   *lock = lock_of(shape_at(first));
	MlcShape   *shape;

	if (!LWLockConditionalAcquire(lock, LW_EXCLUSIVE))
		return NULL;
	shape = find_in_set(first, id);
	if (shape == NULL)
		shape = replace_oldest(first, id, query_id, text);
	LWLockRelease(lock);
	return shape;
}

pg_attribute_hot MlcShape *
mlc_shapes_find_awake(uint64 hash, uint64 query_id, MlcText text)
{
	uint64		id = mlc_readtag_mix(hash ^ mlc_readtag_relation(MyDatabaseId, GetUserId())) | 1;
	int			first = (int) (id >> 32 & (SETS - 1)) * WAYS;
	MlcShape   *shape = find_in_set(first, id);
	int64		now;

	latest.timed = NULL;
	if (shape == NULL)
		shape = enter_shape(first, id, query_id, text);
	if (shape == NULL)
		return NULL;

	/* Write seldom to a cache line that all hits of the shape read. */
	now = mlc_clock_coarse_ms();
	if (now - shape->used_at > 1000)
		shape->used_at = now;
	if (now >= shape->awake_from || mlc_revalidate_has_max_age())
		return shape;
	if (MLC_FAULT_SKIP("results-admission"))
		return shape;
	mlc_shapes_count(shape, MLC_SHAPE_SKIPPED, 1);
	return NULL;
}

uint64
mlc_shapes_serial(const MlcShape *shape)
{
	return shape->serial;
}

/* ---- reasons ---- */

/* Calls mlc_tally_add() for the shape.  The sample is dropped if the lock is busy. */
static void
note_reason(MlcShape *shape, const MlcReason *reason, bool refusal)
{
	if (!LWLockConditionalAcquire(lock_of(shape), LW_EXCLUSIVE))
		return;
	mlc_tally_add(&shape->name.tally, reason, refusal);
	LWLockRelease(lock_of(shape));
}

/* Notes why a run was not loaded, unless its cure would only lead to a refusal. */
static void
note_unjudged(MlcShape *shape, Query *query, const MlcReason *reason)
{
	bool		asks_for_change = mlc_reason_kind(reason->code) != MLC_REASON_HARMLESS;
	const MlcReason *refusal = NULL;

	if (asks_for_change && query != NULL && mlc_shapes_sum(shape, MLC_SHAPE_FILLS) == 0)
		refusal = mlc_forecast_refusal(query);
	if (refusal != NULL)
		note_reason(shape, refusal, true);
	else
		note_reason(shape, reason, false);
}

/* Is the latest miss among the samples whose reason is worked out? */
static bool
should_explain(MlcShape *shape)
{
	static uint64 misses = 0;

	if (shape->explained < EXPLAIN_EVERY)
	{
		shape->explained++;
		return true;
	}

	/* Sample at random, since the statements of a workload come in cycles. */
	misses++;
	if (mlc_readtag_mix(misses + MyStartTimestamp) % EXPLAIN_EVERY == 0)
		return true;
	return mlc_admission_is_slow(latest.costs);
}

/* The Oids of the relations that an entry lists. */
static List *
relations_of(const MlcEntry *entry)
{
	List	   *relations = NIL;
	MlcTuplesRelation *relation = mlc_tuples_next_relation(entry, NULL);

	while (relation != NULL)
	{
		relations = lappend_oid(relations, relation->relid);
		relation = mlc_tuples_next_relation(entry, relation);
	}
	return relations;
}

/*
 * Why an entry was of no use.  Where a recheck has failed, its tag is blamed, since
 * the recheck may have let the writes to other tags pass.
 */
static const MlcReason *
reason_of_entry(const MlcEntry *entry, MlcEntryState state)
{
	const MlcReadTag rechecked = {mlc_revalidate_usage.failed_at, 0};
	MlcAgeEffect age = mlc_entry_age_effect(entry, state);

	if (rechecked.name != 0)
		return mlc_reasons_of_entry(state, &rechecked, 1, relations_of(entry), age);
	return mlc_reasons_of_entry(state, entry->tags, entry->ntags, relations_of(entry), age);
}

/* The same reason, with the cure of another code. */
static const MlcReason *
with_cure_of(const MlcReason *reason, MlcReasonCode code)
{
	MlcReason  *offer = palloc(sizeof(MlcReason));

	if (reason->code == MLC_WHY_OUTDATED_BY_DDL)
		return reason;
	offer->message = reason->message;
	offer->code = code;
	if (code == MLC_WHY_OUTDATED_MAINTAINABLE && reason->code == MLC_WHY_OUTDATED_BY_WRITES)
		offer->code = MLC_WHY_OUTDATED_MAINTAINABLE_OR_AGE;
	return offer;
}

/*
 * Adds the reason of a miss to the shape's tally.  The second miss of a key adds
 * none, having the reason of the first.
 */
static pg_noinline void
explain_miss(MlcShape *shape, const MlcLookup *lookup, MlcMissCause cause,
			 MlcEntryState state, const MlcEntry *entry)
{
	if (cause == MLC_MISS_FIRST)
		note_unjudged(shape, lookup->query, mlc_key_diff_reason(shape->serial, lookup));
	else if (cause == MLC_MISS_REFUSED)
		note_reason(shape, NULL, true);
	else if (lookup->obstacle != NULL)
		note_reason(shape, lookup->obstacle, false);
	else if (state == MLC_ENTRY_STALE && mlc_revalidate_usage.failed_before)
		note_reason(shape, NULL, false);
	else if (cause == MLC_MISS_SECOND)
		return;
	else if (entry == NULL)
		note_reason(shape, mlc_reason(MLC_WHY_EVICTED), false);
	else if (lookup->offer != MLC_WHY_NONE)
		note_reason(shape, with_cure_of(reason_of_entry(entry, state), lookup->offer), false);
	else
		note_reason(shape, reason_of_entry(entry, state), false);
}

/* ---- admission ---- */

/* Stops the lookups of a shape for a while, unless another session has just done so. */
static void
begin_rest(MlcShape *shape)
{
	int64		now = mlc_clock_coarse_ms();
	int64		rest = Max(now - shape->awake_from, 2) * REST_FACTOR;
	int			lookups = RETRY_LOOKUPS;

	if (now < shape->awake_from)
		return;

	/*
	 * A shape that comes seldom would otherwise be awake for most of its
	 * runs.
	 */
	if (rest > REST_MAX_MS)
		lookups = FEW_RETRY_LOOKUPS;
	shape->awake_from = now + Min(rest, REST_MAX_MS);
	mlc_admission_retry(&shape->of_misses.account, latest.costs, lookups);
}

/* Why has the key missed?  Without an entry, only the key's history tells. */
static MlcMissCause
cause_of(const SeenKey *seen, MlcEntryState state)
{
	/* The entry only does not suit this session, so the key does repeat. */
	if (state == MLC_ENTRY_GOOD)
		return MLC_MISS_SECOND;
	if (state == MLC_ENTRY_ABSENT)
		return (MlcMissCause) seen->cause;
	if (mlc_entry_is_unusable(state))
		return MLC_MISS_UNUSABLE;
	return MLC_MISS_INVALIDATED;
}

/*
 * Has no tag of an invalidated entry been stamped since the last call for this key?
 * Then a load at that time would have given a hit now.  Only a hash of the latest
 * tick is remembered, so there are false positives.
 */
static bool
writes_have_ceased(SeenKey *seen, const MlcEntry *entry)
{
	uint8		before = seen->stamps;

	Assert(entry != NULL);

	/*
	 * The stamps tell nothing of the clock, or of whether a load would be
	 * stored.
	 */
	if (entry->clock_len > 0 || seen->cause == MLC_MISS_REFUSED)
		return false;
	seen->stamps = (uint8) (1 + mlc_stamps_last(entry->tags, entry->ntags) % 251);
	return seen->stamps == before;
}

/* Decides about the latest miss by the shape's account, and deals with an overdraft. */
static MlcAdmission
admit_by_account(MlcShape *shape, MlcMissCause cause, const MlcEntry *entry)
{
	MlcAccount *account = &shape->of_misses.account;
	MlcAdmission admission;

	if (MLC_FAULT_SKIP("results-admission"))
	{
		if (cause == MLC_MISS_UNUSABLE)
			return MLC_ADMIT_RUN;
		return MLC_ADMIT_LOAD;
	}

	if (mlc_admission_wants_savings(account, latest.costs))
		mlc_admission_collect(account, latest.costs, mlc_shapes_sum(shape, MLC_SHAPE_SAVED));
	admission = mlc_admission_decide(account, latest.costs, cause);
	if (admission != MLC_ADMIT_OVERDRAWN)
		return admission;

	/* Even lookups are too dear for a quick shape.  Try again after a rest. */
	if (!mlc_admission_is_slow(latest.costs))
	{
		begin_rest(shape);
		return MLC_ADMIT_OVERDRAWN;
	}
	if (cause == MLC_MISS_INVALIDATED && writes_have_ceased(latest.seen, entry))
	{
		mlc_admission_retry(account, latest.costs, RETRY_LOOKUPS);
		return MLC_ADMIT_LOAD;
	}
	return MLC_ADMIT_OVERDRAWN;
}

/* Is the key kept from loading, because its last load has failed or is still running? */
static inline bool
is_paused(const SeenKey *seen)
{
	if (MLC_FAULT_SKIP("results-admission"))
		return false;
	return seen->pause > 0;
}

/*
 * Decides about the latest miss: first by the key's history, then by the shape's
 * account.
 */
static MlcAdmission
admit_key(MlcShape *shape, const MlcLookup *lookup, MlcMissCause cause, MlcEntryState state,
		  const MlcEntry *entry)
{
	SeenKey    *seen = latest.seen;
	bool		reloads = entry != NULL && !mlc_entry_is_own_view(state);

	if (lookup->forbids_load)
		return MLC_ADMIT_RUN;
	if (is_paused(seen))
	{
		seen->pause--;
		return MLC_ADMIT_RUN;
	}

	/*
	 * Under a maximum age a reload pays if it is stored, even if it is
	 * invalidated at once.
	 */
	if (reloads && mlc_revalidate_has_max_age())
	{
		if (seen->cause != MLC_MISS_REFUSED)
			return MLC_ADMIT_LOAD;
	}

	/* Maintenance may pay where loads have not, and it begins from an entry. */
	if (lookup->needs_entry && cause == MLC_MISS_SECOND && mlc_admission_is_slow(latest.costs))
	{
		(void) admit_by_account(shape, cause, entry);
		return MLC_ADMIT_LOAD;
	}
	return admit_by_account(shape, cause, entry);
}

/*
 * Starts to time the run of the latest miss.  The CPU clock leaves out waits for
 * clients, locks and other processes, but takes a system call, so quick runs are
 * only sampled.
 */
static void
begin_timing(MlcRunCost *cost)
{
	static uint64 runs = 0;

	Assert(cost == &latest.costs->load || cost == &latest.costs->plain);

	if (cost->samples < TIME_EVERY || mlc_admission_is_slow(latest.costs))
		latest.weight = 1;
	else
	{
		latest.weight = TIME_EVERY;
		runs++;
		if (mlc_readtag_mix(runs + MyStartTimestamp) % TIME_EVERY != 0)
			return;
	}
	latest.timed = cost;
	latest.began_ns = mlc_clock_ns();
	latest.began_cpu_ns = mlc_clock_cpu_ns();
}

pg_attribute_hot void
mlc_shapes_starting(const void *query)
{
	if (latest.timed != NULL)
		mlc_shapes_timed = query;
	else
		mlc_shapes_timed = NULL;
}

void
mlc_shapes_ran(void)
{
	if (latest.timed != NULL)
	{
		MlcShape   *shape = latest.shape;
		bool		was_load = latest.timed == &latest.costs->load;

		mlc_admission_measure(latest.timed, mlc_clock_cpu_ns() - latest.began_cpu_ns);
		mlc_shapes_count(shape, MLC_SHAPE_SPENT,
						 latest.weight * mlc_admission_cost(latest.costs, was_load));
		shape->name.timed_runs += latest.weight;
		shape->name.timed_ns += (double) (latest.weight * (mlc_clock_ns() - latest.began_ns));
	}
	mlc_shapes_forget_run();
}

pg_attribute_hot void
mlc_shapes_forget_run(void)
{
	latest.timed = NULL;
	mlc_shapes_timed = NULL;
}

/* Makes a run of this shape the session's latest miss. */
static void
set_latest(MlcShape *shape, bool plans)
{
	latest.shape = shape;
	if (plans)
		latest.costs = &shape->costs[WITH_PLANNING];
	else
		latest.costs = &shape->costs[WITH_KEPT_PLAN];
	latest.explained = should_explain(shape);
}

void
mlc_shapes_bypass(MlcShape *shape, Query *query, MlcReasonCode why)
{
	set_latest(shape, query != NULL);
	mlc_shapes_count(shape, MLC_SHAPE_SKIPPED, 1);
	if (latest.explained)
		note_unjudged(shape, query, mlc_reason(why));
	begin_timing(&latest.costs->plain);
}

bool
mlc_shapes_miss(MlcShape *shape, const MlcLookup *lookup, MlcHash128 key,
				MlcEntryState state, const MlcEntry *entry)
{
	const SeenKey fresh = {.bits = (uint16) (key.high >> 48),.cause = MLC_MISS_FIRST};
	SeenKey    *seen = &table->seen[key.high % SEEN_KEYS];
	MlcAdmission admission;
	MlcMissCause cause;

	if (seen->bits != fresh.bits)
		*seen = fresh;
	latest.seen = seen;
	set_latest(shape, lookup->query != NULL);
	cause = cause_of(seen, state);

	/* A recheck that has ended in a miss was a loss. */
	shape->of_misses.account.balance -= mlc_revalidate_usage.nanoseconds;

	admission = admit_key(shape, lookup, cause, state, entry);
	if (admission == MLC_ADMIT_OVERDRAWN)
		mlc_shapes_count(shape, MLC_SHAPE_SKIPPED, 1);
	else
		mlc_shapes_count(shape, MLC_SHAPE_MISSES, 1);
	if (latest.explained)
		explain_miss(shape, lookup, cause, state, entry);
	if (admission == MLC_ADMIT_LOAD)
	{
		/* The key is charged now, since a load need not come to its end. */
		seen->cause = MLC_MISS_REFUSED;
		seen->pause = MLC_ADMISSION_PAUSE;
		begin_timing(&latest.costs->load);
		return true;
	}
	if (cause == MLC_MISS_FIRST)
		seen->cause = MLC_MISS_SECOND;
	begin_timing(&latest.costs->plain);
	return false;
}

int64
mlc_shapes_saving(const MlcShape *shape, bool plans, int64 nanoseconds)
{
	const MlcRunCosts *costs = &shape->costs[WITH_KEPT_PLAN];

	/* A run with planning is an upper bound for one without. */
	if (plans || costs->plain.samples == 0)
		costs = &shape->costs[WITH_PLANNING];
	return mlc_admission_saving(costs, nanoseconds);
}

int64
mlc_shapes_plain_time(const MlcShape *shape)
{
	return Max(shape->costs[WITH_KEPT_PLAN].plain.time, shape->costs[WITH_PLANNING].plain.time);
}

int64
mlc_shapes_hit(MlcShape *shape, bool plans, int64 nanoseconds)
{
	int64		saving = mlc_shapes_saving(shape, plans, nanoseconds);

	mlc_shapes_count(shape, MLC_SHAPE_HITS, 1);
	mlc_shapes_count(shape, MLC_SHAPE_SAVED, saving);
	return saving;
}

void
mlc_shapes_loaded(MlcShape *shape, const MlcReason *refusal)
{
	Assert(latest.seen != NULL);
	latest.seen->pause = 0;
	if (refusal != NULL)
	{
		mlc_admission_refused(&shape->of_misses.account, latest.costs);
		if (latest.explained || latest.costs->load.samples < TIME_EVERY)
			note_reason(shape, refusal, true);
		return;
	}
	latest.seen->cause = MLC_MISS_EVICTED;
	shape->of_misses.account.failures = 0;
	mlc_shapes_count(shape, MLC_SHAPE_FILLS, 1);
}

void
mlc_shapes_maintained(MlcShape *shape, int64 nanoseconds)
{
	mlc_shapes_count(shape, MLC_SHAPE_MAINTAINED, 1);
	mlc_admission_deduct(&shape->of_misses.account, nanoseconds);
}

void
mlc_shapes_reloaded(MlcShape *shape, const MlcReason *why)
{
	mlc_shapes_count(shape, MLC_SHAPE_MISSES, 1);
	mlc_shapes_count(shape, MLC_SHAPE_FILLS, 1);
	note_reason(shape, why, false);
}

void
mlc_shapes_failed(void)
{
	Assert(latest.seen != NULL);
	latest.seen->pause = MLC_ADMISSION_PAUSE;
	mlc_admission_failed(&latest.shape->of_misses.account);
	note_reason(latest.shape, mlc_reason(MLC_WHY_LOAD_FAILED), true);
}

/* ---- statistics ---- */

bool
mlc_shapes_next(int *cursor, MlcShapeInfo *name, uint64 *counts)
{
	bool		found = false;

	for (; *cursor < SETS * WAYS && !found; ++*cursor)
	{
		MlcShape   *shape = shape_at(*cursor);

		if (table->ids[*cursor] == 0)
			continue;
		LWLockAcquire(lock_of(shape), LW_SHARED);
		found = shape->dbid == MyDatabaseId;
		*name = shape->name;
		for (int i = 0; i < MLC_SHAPE_COUNTERS; i++)
			counts[i] = mlc_shapes_sum(shape, i);
		LWLockRelease(lock_of(shape));
	}
	return found;
}

/* Does the cell hold a shape of this database?  The answer may change at any moment. */
static inline bool
cell_belongs_to(int cell, Oid dbid)
{
	return table->ids[cell] != 0 && shape_at(cell)->dbid == dbid;
}

uint64
mlc_shapes_totals(Oid dbid, uint64 *totals)
{
	EvictedCounts *evicted = EVICTED(dbid);
	bool		is_own = pg_atomic_read_u32(&evicted->dbid) == dbid;

	for (int i = 0; i < MLC_SHAPE_COUNTERS; i++)
	{
		totals[i] = 0;
		if (is_own)
			totals[i] = pg_atomic_read_u64(&evicted->stripe.counts[i]);
	}
	for (int cell = 0; cell < SETS * WAYS; cell++)
	{
		for (int i = 0; cell_belongs_to(cell, dbid) && i < MLC_SHAPE_COUNTERS; i++)
			totals[i] += mlc_shapes_sum(shape_at(cell), i);
	}
	if (!is_own)
		return 0;
	return pg_atomic_read_u64(&evicted->writing);
}

void
mlc_shapes_reset(void)
{
	pg_atomic_write_u32(&EVICTED(MyDatabaseId)->dbid, InvalidOid);
	for (int cell = 0; cell < SETS * WAYS; cell++)
		if (cell_belongs_to(cell, MyDatabaseId))
			table->ids[cell] = 0;
}
