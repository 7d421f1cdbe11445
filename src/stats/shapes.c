/*-------------------------------------------------------------------------
 *
 * stats/shapes.c
 *	  Counters for each shape of statement, and whether caching it pays.
 *
 * A shape is a query id, or without one a text apart from its literals, as one role of one
 * database sends it.  stats/admission.c decides which of its misses load, and here is what it goes
 * by: which keys have come before, and the CPU time of runs.  A quick shape that is overdrawn
 * rests for many times as long as its credit has lasted, and its statements just run.  A slow
 * one is still looked up.
 *
 * Shapes are read and written without a lock, and a cell may pass to another shape while
 * somebody counts in it.  Either costs a wrong count, and never a wrong result.
 *
 * Locks: each guards some sets, against changes of their shapes and reasons.  A statement only
 * tries it, and only for a new shape or a sample of its misses.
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
#include "stats/admission.h"
#include "stats/shapes.h"
#include "store/miss_reasons.h"
#include "store/tuples.h"

#define SETS 512
#define WAYS 8
#define LOCKS 16
#define STRIPES 8				/* of counters, so that processors share fewer
								 * cache lines */
#define SEEN (256 * 1024)		/* statements that are remembered */
#define TOTALS 1024				/* databases */

#define TIMED 16				/* a quick shape's first runs, and then one in
								 * so many */
#define EXPLAINED 64			/* likewise, for the reasons of misses */
#define REST_FACTOR 63
#define REST_MAX_MS 2000

typedef union CounterStripe
{
	pg_atomic_uint64 counts[MLC_SHAPE_COUNTERS];
	char		padding[64];
} CounterStripe;

/* Hits write only their stripe, and what they read is seldom written. */
struct MlcShape
{
	CounterStripe stripes[STRIPES];
	union
	{
		MlcAccount	account;
		char		padding[64];
	}			of_misses;
	MlcRunCosts costs[2];		/* with a kept plan, and with planning */
	int64		awake_from;		/* ms */
	int64		used_at;		/* ms, to a second */
	uint64		serial;			/* differs after a reset */
	uint32		explained;		/* misses, up to EXPLAINED */
	Oid			dbid;
	MlcShapeName name;
}			pg_attribute_aligned(64);

/* The counts of a database's shapes that were evicted, and the ns of its writers. */
typedef struct EvictedCounts
{
	pg_atomic_uint32 dbid;
	CounterStripe stripe;
	pg_atomic_uint64 writing;
} EvictedCounts;

/* A key that has missed. */
typedef struct SeenKey
{
	uint16		bits;			/* of the key */
	uint8		cause:4;		/* of its next miss, if there is no entry then */
	uint8		pause:4;		/* so many further misses do not load */
	uint8		stamps;			/* a hash of them when a load was last denied,
								 * or 0 */
} SeenKey;

/* The session's latest miss. */
typedef struct LatestMiss
{
	MlcShape   *shape;
	bool		explained;
	SeenKey    *seen;
	MlcRunCosts *costs;
	MlcRunCost *timed;			/* what its run is a sample of, or NULL */
	int64		began;			/* by the CPU clock */
	int64		began_ns;
	int			weight;			/* the runs that it stands for */
} LatestMiss;

typedef struct ShapeTable
{
	uint64		ids[SETS * WAYS];	/* 0: free */
	MlcShape	shapes[WAYS][SETS];
	SeenKey		seen[SEEN];
	EvictedCounts evicted[TOTALS];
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
		.name = "mlcache shapes",.on_demand = sizeof(ShapeTable),.tranche = "mlcache shapes",.count_locks = count_locks,.attach = attach
	};

	mlc_area_want(&area);
}

static inline MlcShape *
shape_at(int cell)
{
	return &table->shapes[cell % WAYS][cell / WAYS];
}

static LWLock *
lock_of(const MlcShape *shape)
{
	return &locks[((const char *) shape - (const char *) table->shapes) / sizeof(MlcShape) % LOCKS].lock;
}

/* ---- counters ---- */

void
mlc_shapes_count(MlcShape *shape, MlcShapeCounter counter, int64 amount)
{
	(void) pg_atomic_fetch_add_u64(&shape->stripes[mlc_my_proc_number() % STRIPES].counts[counter], amount);
}

uint64
mlc_shapes_sum(MlcShape *shape, MlcShapeCounter counter)
{
	uint64		sum = 0;

	for (int i = 0; i < STRIPES; i++)
		sum += pg_atomic_read_u64(&shape->stripes[i].counts[counter]);
	return sum;
}

#define EVICTED(dbid) (&table->evicted[murmurhash32(dbid) % TOTALS])

/* Of two databases with one place, the later starts at zero. */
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

static inline MlcShape *
find(int first, uint64 id)
{
	for (int cell = first; cell < first + WAYS; cell++)
		if (table->ids[cell] == id)
			return shape_at(cell);
	return NULL;
}

static MlcShape *
replace_oldest(int first, uint64 id, uint64 query_id, MlcText text)
{
	int			oldest = first;
	MlcShape   *shape;

	Assert(LWLockHeldByMeInMode(lock_of(shape_at(first)), LW_EXCLUSIVE));
	for (int cell = first + 1; cell < first + WAYS && table->ids[oldest] != 0; cell++)
		if (table->ids[cell] == 0 || shape_at(cell)->used_at < shape_at(oldest)->used_at)
			oldest = cell;
	shape = shape_at(oldest);
	for (int i = 0; table->ids[oldest] != 0 && i < MLC_SHAPE_COUNTERS; i++)
		(void) pg_atomic_fetch_add_u64(&evicted_of(shape->dbid)->stripe.counts[i], (int64) mlc_shapes_sum(shape, i));
	memset(shape, 0, sizeof(MlcShape));
	shape->awake_from = shape->used_at = mlc_clock_coarse_ms();
	shape->serial = id + mlc_clock_ns();
	shape->dbid = MyDatabaseId;
	shape->name.role = GetUserId();
	shape->name.query_id = query_id;
	mlc_text_mask(text, shape->name.text, sizeof(shape->name.text));
	pg_write_barrier();
	table->ids[oldest] = id;
	return shape;
}

static pg_noinline MlcShape *
enter(int first, uint64 id, uint64 query_id, MlcText text)
{
	LWLock	   *lock = lock_of(shape_at(first));
	MlcShape   *shape;

	if (!LWLockConditionalAcquire(lock, LW_EXCLUSIVE))
		return NULL;
	if ((shape = find(first, id)) == NULL)
		shape = replace_oldest(first, id, query_id, text);
	LWLockRelease(lock);
	return shape;
}

MlcShape *
mlc_shapes_awake(uint64 hash, uint64 query_id, MlcText text)
{
	uint64		id = mlc_readtag_mix(hash ^ mlc_readtag_relation(MyDatabaseId, GetUserId())) | 1;
	int			first = (int) (id >> 32 & (SETS - 1)) * WAYS;
	MlcShape   *shape = find(first, id);
	int64		now;

	latest.timed = NULL;
	if (shape == NULL && (shape = enter(first, id, query_id, text)) == NULL)
		return NULL;
	now = mlc_clock_coarse_ms();
	if (now - shape->used_at > 1000)
		shape->used_at = now;
	if (now >= shape->awake_from || mlc_revalidate_has_max_age() || MLC_FAULT_SKIP("results-admission"))
		return shape;
	mlc_shapes_count(shape, MLC_SHAPE_SKIPPED, 1);
	return NULL;
}

/* ---- reasons ---- */

static void
note_reason(MlcShape *shape, const MlcReason *reason, bool refusal)
{
	if (!LWLockConditionalAcquire(lock_of(shape), LW_EXCLUSIVE))
		return;
	mlc_tally_add(&shape->name.tally, reason, refusal);
	LWLockRelease(lock_of(shape));
}

static bool
is_explained(MlcShape *shape)
{
	static uint64 misses = 0;

	if (shape->explained >= EXPLAINED)
		return mlc_readtag_mix(++misses + MyStartTimestamp) % EXPLAINED == 0 || mlc_admission_is_slow(latest.costs);
	shape->explained++;
	return true;
}

/* The second miss of a key has the reason of its first.  A recheck may have let later writes pass. */
static pg_noinline void
explain_miss(MlcShape *shape, const MlcLookup *lookup, MlcMissCause cause, MlcEntryState state, const MlcEntry *entry)
{
	const MlcReadTag rechecked = {mlc_revalidate_usage.failed_at, 0};
	List	   *relations = NIL;

	for (MlcTuplesRelation *read = NULL; entry && (read = mlc_tuples_next_relation(entry, read)) != NULL;)
		relations = lappend_oid(relations, read->relid);
	if (cause == MLC_MISS_FIRST)
		note_reason(shape, mlc_key_diff_reason(shape->serial, lookup), false);
	else if (cause == MLC_MISS_REFUSED || (state == MLC_ENTRY_STALE && mlc_revalidate_usage.failed_before))
		note_reason(shape, NULL, cause == MLC_MISS_REFUSED);
	else if (cause == MLC_MISS_SECOND)
		return;
	else if (entry == NULL || rechecked.name != 0)
		note_reason(shape, mlc_reasons_of_entry(state, &rechecked, 1, relations), false);
	else
		note_reason(shape, mlc_reasons_of_entry(state, entry->tags, entry->ntags, relations), false);
}

/* ---- admission ---- */

static void
rest(MlcShape *shape)
{
	int64		now = mlc_clock_coarse_ms();

	if (now >= shape->awake_from)
		shape->awake_from = now + Min(Max(now - shape->awake_from, 2) * REST_FACTOR, REST_MAX_MS);
}

static MlcMissCause
cause_of(const SeenKey *seen, MlcEntryState state)
{
	if (state == MLC_ENTRY_ABSENT)
		return (MlcMissCause) seen->cause;
	return mlc_entry_is_unusable(state) ? MLC_MISS_UNUSABLE : MLC_MISS_OUTDATED;
}

/* Has nothing that an outdated entry read been written since the last call?  Then a load would have hit. */
static bool
has_settled(SeenKey *seen, const MlcEntry *entry)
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

static MlcAdmission
admit(MlcShape *shape, MlcMissCause cause, const MlcEntry *entry)
{
	MlcAccount *account = &shape->of_misses.account;
	MlcAdmission admission;

	if (MLC_FAULT_SKIP("results-admission"))
		return cause == MLC_MISS_UNUSABLE ? MLC_ADMIT_RUN : MLC_ADMIT_LOAD;
	if (mlc_admission_wants_savings(account, latest.costs))
		mlc_admission_collect(account, latest.costs, mlc_shapes_sum(shape, MLC_SHAPE_SAVED));
	admission = mlc_admission_decide(account, latest.costs, cause);
	if (admission != MLC_ADMIT_OVERDRAWN)
		return admission;
	if (!mlc_admission_is_slow(latest.costs))
		rest(shape);
	else if (cause == MLC_MISS_OUTDATED && has_settled(latest.seen, entry))
		admission = MLC_ADMIT_LOAD;
	else
		return admission;
	mlc_admission_retry(account, latest.costs);
	return admission;
}

static MlcAdmission
admit_key(MlcShape *shape, MlcMissCause cause, MlcEntryState state, const MlcEntry *entry)
{
	SeenKey    *seen = latest.seen;
	bool		reloads = entry != NULL && !mlc_entry_is_own_view(state);

	if (seen->pause > 0 && !MLC_FAULT_SKIP("results-admission"))
	{
		seen->pause--;
		return MLC_ADMIT_RUN;
	}

	/*
	 * Under a maximum age a reload pays if it is stored, even if it is
	 * outdated at once.
	 */
	if (reloads && mlc_revalidate_has_max_age() && seen->cause != MLC_MISS_REFUSED)
		return MLC_ADMIT_LOAD;
	return admit(shape, cause, entry);
}

/* The CPU clock leaves out waits for clients, locks and other processes, but takes a system call. */
static void
begin_timing(MlcRunCost *cost)
{
	static uint64 runs = 0;

	latest.weight = cost->samples < TIMED || mlc_admission_is_slow(latest.costs) ? 1 : TIMED;
	if (latest.weight > 1 && mlc_readtag_mix(++runs + MyStartTimestamp) % TIMED != 0)
		return;
	latest.timed = cost;
	latest.began_ns = mlc_clock_ns();
	latest.began = mlc_clock_cpu_ns();
}

void
mlc_shapes_starting(const void *query)
{
	mlc_shapes_timed = latest.timed ? query : NULL;
}

void
mlc_shapes_ran(void)
{
	if (latest.timed != NULL)
	{
		mlc_admission_measure(latest.timed, mlc_clock_cpu_ns() - latest.began);
		mlc_shapes_count(latest.shape, MLC_SHAPE_SPENT, latest.weight * mlc_admission_cost(latest.costs, latest.timed == &latest.costs->load));
		latest.shape->name.timed_runs += latest.weight;
		latest.shape->name.timed_ns += (double) (latest.weight * (mlc_clock_ns() - latest.began_ns));
	}
	mlc_shapes_forget_run();
}

void
mlc_shapes_forget_run(void)
{
	latest.timed = NULL;
	mlc_shapes_timed = NULL;
}

bool
mlc_shapes_miss(MlcShape *shape, const MlcLookup *lookup, MlcHash128 key, MlcEntryState state, const MlcEntry *entry)
{
	const SeenKey fresh = {.bits = (uint16) (key.high >> 48),.cause = MLC_MISS_FIRST};
	SeenKey    *seen = &table->seen[key.high % SEEN];
	MlcAdmission admission;
	MlcMissCause cause;

	if (seen->bits != fresh.bits)
		*seen = fresh;
	latest.seen = seen;
	latest.shape = shape;
	latest.costs = &shape->costs[lookup->query != NULL];
	latest.explained = is_explained(shape);
	cause = state == MLC_ENTRY_GOOD ? MLC_MISS_SECOND : cause_of(seen, state);

	shape->of_misses.account.balance -= mlc_revalidate_usage.nanoseconds;

	admission = admit_key(shape, cause, state, entry);
	mlc_shapes_count(shape, admission == MLC_ADMIT_OVERDRAWN ? MLC_SHAPE_SKIPPED : MLC_SHAPE_MISSES, 1);
	if (latest.explained)
		explain_miss(shape, lookup, cause, state, entry);
	if (admission == MLC_ADMIT_LOAD)
	{
		/* The key is charged now, since a load need not come to its end. */
		seen->cause = MLC_MISS_REFUSED;
		seen->pause = MLC_ADMISSION_PAUSE;
	}
	else if (cause == MLC_MISS_FIRST)
		seen->cause = MLC_MISS_SECOND;
	begin_timing(admission == MLC_ADMIT_LOAD ? &latest.costs->load : &latest.costs->plain);
	return admission == MLC_ADMIT_LOAD;
}

int64
mlc_shapes_saving(const MlcShape *shape, bool plans, int64 nanoseconds)
{
	/* A run with planning is an upper bound for one without. */
	return mlc_admission_saving(&shape->costs[plans || shape->costs[false].plain.samples == 0], nanoseconds);
}

int64
mlc_shapes_plain_time(const MlcShape *shape)
{
	return Max(shape->costs[false].plain.time, shape->costs[true].plain.time);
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
		if (latest.explained || latest.costs->load.samples < TIMED)
			note_reason(shape, refusal, true);
		return;
	}
	latest.seen->cause = MLC_MISS_EVICTED;
	shape->of_misses.account.failures = 0;
	mlc_shapes_count(shape, MLC_SHAPE_FILLS, 1);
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
mlc_shapes_next(int *cursor, MlcShapeName *name, uint64 *counts)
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

uint64
mlc_shapes_totals(Oid dbid, uint64 *totals)
{
	EvictedCounts *evicted = EVICTED(dbid);
	bool		is_own = pg_atomic_read_u32(&evicted->dbid) == dbid;

	for (int i = 0; i < MLC_SHAPE_COUNTERS; i++)
		totals[i] = is_own ? pg_atomic_read_u64(&evicted->stripe.counts[i]) : 0;
	for (int cell = 0; cell < SETS * WAYS; cell++)
		for (int i = 0; table->ids[cell] != 0 && shape_at(cell)->dbid == dbid && i < MLC_SHAPE_COUNTERS; i++)
			totals[i] += mlc_shapes_sum(shape_at(cell), i);
	return is_own ? pg_atomic_read_u64(&evicted->writing) : 0;
}

void
mlc_shapes_reset(void)
{
	pg_atomic_write_u32(&EVICTED(MyDatabaseId)->dbid, InvalidOid);
	for (int cell = 0; cell < SETS * WAYS; cell++)
		if (table->ids[cell] != 0 && shape_at(cell)->dbid == MyDatabaseId)
			table->ids[cell] = 0;
}
