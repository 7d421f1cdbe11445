/*-------------------------------------------------------------------------
 *
 * invalidate/stamps.c
 *	  When each tag was last written, and whether a commit is under way with it.
 *
 * A result is good while none of its tags is being committed or has a later tick than its
 * load.  So a writer touches only stamps, and its cost does not grow with the cache.
 *
 * Names hash into buckets.  A name that an entry carries has one of its bucket's ways, and
 * there an exact stamp.  All other names of the bucket share one stamp, the rest.  A new way
 * begins as a copy of the rest, and an evicted one is merged into it, so a name never seems
 * older than it is.  Nor does it seem younger than the last write of its table, so the writes of
 * other tables do not reach it through the rest.  test/model/stamps.py checks these rules.
 *
 * Locks: each bucket is a seqlock, and nothing is taken under it.  Readers take none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "base/area.h"
#include "base/atomic.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/guc.h"
#include "invalidate/column_hints.h"
#include "invalidate/stamps.h"
#include "port/atomics.h"
#include "storage/spin.h"

#define WAYS 7
#define REST WAYS				/* its place among a bucket's stamps */
#define LATEST 2				/* writes whose columns a stamp tells apart */
#define READ_TRIES 1000

/* A standby's ticks are positions in WAL.  After a promotion all of them are in the past. */
#define PRIMARY_TICKS (UINT64CONST(1) << 63)

typedef struct StampWrite
{
	MlcTick		tick;
	uint64		columns;		/* 0: unused */
} StampWrite;

typedef struct TagStamp
{
	uint32		committing;
	bool		inherits;		/* the rest's commits under way may have this
								 * name */
	bool		used;			/* since the eviction hand passed; set without
								 * the lock */
	uint64		pending;		/* the columns of those committing */
	MlcTick		earlier;		/* no column that "latest" lacks was written
								 * after it */
	StampWrite	latest[LATEST]; /* the newest first; no column is in two */
	uint64		wanted;			/* columns asked for since their last write; a
								 * hint, set without the lock */
} TagStamp;

typedef struct StampBucket
{
	pg_atomic_uint32 version;	/* odd: locked */
	uint32		hand;
	uint64		names[WAYS];	/* 0: free */
	TagStamp	stamps[WAYS + 1];
} StampBucket;

typedef struct StampTable
{
	pg_atomic_uint64 ticks;
	pg_atomic_uint64 written;	/* the latest tick of mlc_stamps_write() */
	char		padding[PG_CACHE_LINE_SIZE - 2 * sizeof(pg_atomic_uint64)];
	pg_atomic_uint64 groups[MLC_STAMP_GROUPS];	/* the latest tick of each */
	StampBucket buckets[FLEXIBLE_ARRAY_MEMBER];
} StampTable;

static StampTable *table;
static uint32 nbuckets;

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	table = memory;
}

void
mlc_stamps_init(void)
{
	static MlcArea area = {.name = "mlcache stamps",.attach = attach};

	nbuckets = Max((Size) mlc_l1_size * 1024 * 3 / 8 / sizeof(StampBucket), 64);
	area.on_demand = offsetof(StampTable, buckets) + nbuckets * sizeof(StampBucket);
	mlc_area_want(&area);
}

/* The position lies under a spinlock.  An earlier one is as good until a transaction ends or something is stamped. */
static pg_noinline MlcTick
replayed_tick(void)
{
	static MlcTick replayed = 0;
	static uint64 read_at = 0;
	uint64		ended = MLC_TRANSACTIONS_ENDED;

	if (read_at != ended || replayed < pg_atomic_read_u64(&table->written))
	{
		replayed = GetXLogReplayRecPtr(NULL);
		read_at = replayed == GetCurrentReplayRecPtr(NULL) ? ended : 0;
	}
	return replayed;
}

MlcTick
mlc_stamps_now(void)
{
	MlcTick		now = RecoveryInProgress() ? replayed_tick() : PRIMARY_TICKS + pg_atomic_read_u64(&table->ticks);

	pg_read_barrier();
	return now;
}

MlcTick
mlc_stamps_advance(void)
{
	return PRIMARY_TICKS + pg_atomic_add_fetch_u64(&table->ticks, 1);
}

/* ---- one stamp ---- */

static MlcTick
last_write(const TagStamp *stamp, uint64 columns)
{
	for (int i = 0; i < LATEST; i++)
		if (stamp->latest[i].columns & columns)
			return stamp->latest[i].tick;
	return stamp->earlier;
}

static void
note_write(TagStamp *stamp, MlcTick tick, uint64 columns)
{
	StampWrite *newest = &stamp->latest[0];
	StampWrite *second = &stamp->latest[1];

	/* Writers take their ticks in one order, and may arrive here in another. */
	tick = Max(tick, newest->tick);
	newest->columns &= ~columns;
	second->columns &= ~columns;
	if (newest->columns != 0)
	{
		/*
		 * Several counters in turn must not outdate the readers of other
		 * columns.
		 */
		if (stamp->wanted != 0 && (second->columns & stamp->wanted) == 0)
			newest->columns |= second->columns;
		else if (second->columns != 0)
			stamp->earlier = second->tick;
		*second = *newest;
	}
	newest->tick = tick;
	newest->columns = columns;
	stamp->wanted &= ~columns;
}

/* Makes every column at least as young as the last write of another stamp. */
static void
merge(TagStamp *stamp, const TagStamp *other)
{
	MlcTick		tick = other->latest[0].tick;

	stamp->earlier = Max(stamp->earlier, tick);
	for (int i = 0; i < LATEST; i++)
		stamp->latest[i].tick = Max(stamp->latest[i].tick, tick);
}

/* ---- buckets ---- */

static inline StampBucket *
bucket_of(uint64 name)
{
	return &table->buckets[(name & PG_UINT32_MAX) * nbuckets >> 32];
}

/* The highest bit is set in a way's name, so that no name looks like a free way. */
#define WAY_NAME(name) ((name) | UINT64CONST(1) << 63)

static inline int
way_of(const StampBucket *bucket, uint64 name)
{
	int			way = 0;

	while (way < REST && bucket->names[way] != WAY_NAME(name))
		way++;
	return way;
}

static inline bool
try_lock(StampBucket *bucket)
{
	uint32		version = pg_atomic_read_u32(&bucket->version);

	if (version % 2 != 0 || !pg_atomic_compare_exchange_u32(&bucket->version, &version, version + 1))
		return false;

	/* On ARM a reader could otherwise see a change before the odd version. */
	pg_write_barrier();
	return true;
}

static StampBucket *
lock_bucket(uint64 name)
{
	StampBucket *bucket = bucket_of(name);
	SpinDelayStatus delay;

	if (likely(try_lock(bucket)))
		return bucket;
	init_local_spin_delay(&delay);
	while (!try_lock(bucket))
		perform_spin_delay(&delay);
	finish_spin_delay(&delay);
	return bucket;
}

static inline void
unlock_bucket(StampBucket *bucket)
{
	Assert(pg_atomic_read_u32(&bucket->version) % 2 == 1);
	pg_write_barrier();
	pg_atomic_write_u32(&bucket->version, pg_atomic_read_u32(&bucket->version) + 1);
}

/* ---- writers ---- */

static void
stamp_name(StampBucket *bucket, uint64 name, uint64 columns, MlcTick tick)
{
	Assert(columns != 0 && pg_atomic_read_u32(&bucket->version) % 2 == 1);
	mlc_atomic_raise(&table->groups[mlc_stamps_group(name)], tick);
	note_write(&bucket->stamps[way_of(bucket, name)], tick, columns);
}

void
mlc_stamps_prefetch(uint64 name)
{
	__builtin_prefetch(bucket_of(name), 1);
	__builtin_prefetch(&bucket_of(name)->stamps[REST], 1);
}

void
mlc_stamps_count_in(MlcWrittenTag *tags, int ntags)
{
	for (MlcWrittenTag *written = tags; written < tags + ntags; written++)
	{
		StampBucket *bucket = lock_bucket(written->tag.name);

		written->way = way_of(bucket, written->tag.name);
		bucket->stamps[written->way].committing++;
		bucket->stamps[written->way].pending |= written->tag.columns;
		unlock_bucket(bucket);
	}
}

MlcTick
mlc_stamps_count_out(const MlcWrittenTag *tags, int ntags, bool committed)
{
	MlcTick		tick = committed && ntags > 0 ? mlc_stamps_advance() : 0;

	for (const MlcWrittenTag *written = tags; written < tags + ntags; written++)
	{
		StampBucket *bucket = lock_bucket(written->tag.name);
		TagStamp   *counted = &bucket->stamps[written->way];

		/* The name may have got a way since it was counted in. */
		if (committed)
			stamp_name(bucket, written->tag.name, written->tag.columns, tick);
		Assert(counted->committing > 0);
		if (--counted->committing == 0)
		{
			/* In the rest, "inherits" says that some way does. */
			for (int way = 0; written->way == REST && counted->inherits; way++)
				bucket->stamps[way].inherits = false;
			counted->pending = 0;
		}
		unlock_bucket(bucket);
	}
	return tick;
}

void
mlc_stamps_write(uint64 name, uint64 columns, MlcTick tick)
{
	StampBucket *bucket = lock_bucket(name);

	stamp_name(bucket, name, columns, tick);
	unlock_bucket(bucket);
	mlc_atomic_raise(&table->written, tick);
}

/* ---- readers ---- */

/* Evicts by the clock algorithm.  A way with a commit under way stays. */
static pg_noinline void
give_way(uint64 name, uint64 columns)
{
	StampBucket *bucket = lock_bucket(name);
	TagStamp   *rest = &bucket->stamps[REST];

	for (int left = way_of(bucket, name) == REST ? 2 * WAYS : 0; left > 0; left--)
	{
		uint32		way = bucket->hand++ % WAYS;
		TagStamp   *stamp = &bucket->stamps[way];

		if (!stamp->used && stamp->committing == 0)
		{
			merge(rest, stamp);
			rest->inherits = rest->committing > 0;
			*stamp = *rest;
			stamp->committing = 0;
			stamp->pending = 0;
			stamp->wanted = columns;
			bucket->names[way] = WAY_NAME(name);
			break;
		}
		stamp->used = false;
	}
	unlock_bucket(bucket);
}

MlcTick
mlc_stamps_read(uint64 name, uint64 columns)
{
	StampBucket *bucket = bucket_of(name);
	bool		ignores_pending = MLC_FAULT_SKIP("results-count-in");

	if ((name & MLC_READTAG_HINTED) == MLC_READTAG_HINTED)
		mlc_hints_note(name, columns);
	for (int tries = 0; tries < READ_TRIES; tries++)
	{
		uint32		version = pg_atomic_read_u32(&bucket->version);
		TagStamp   *stamp;
		uint64		pending;
		MlcTick		tick;
		MlcTick		bound;

		pg_read_barrier();
		stamp = &bucket->stamps[way_of(bucket, name)];
		pending = stamp->pending | (stamp->inherits ? bucket->stamps[REST].pending : 0);
		tick = last_write(stamp, columns);
		bound = pg_atomic_read_u64(&table->groups[mlc_stamps_group(name)]);
		pg_read_barrier();
		if (unlikely(version % 2 != 0 || version != pg_atomic_read_u32(&bucket->version)))
			continue;
		if (stamp == &bucket->stamps[REST])
			give_way(name, columns);
		else if (!stamp->used || (columns & ~stamp->wanted) != 0)
		{
			stamp->used = true;
			stamp->wanted |= columns;
		}
		return (pending & columns) && !ignores_pending ? MLC_TICK_COMMITTING : Min(tick, bound);
	}
	return MLC_TICK_COMMITTING;
}
