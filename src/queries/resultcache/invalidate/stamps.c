/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/stamps.c
 *	  When each tag was last written, and whether a commit is under way with it.
 *
 * A result is good while none of its tags is being committed or has a later
 * tick than its load.  So a writer touches only stamps, and its cost does not
 * grow with the cache.
 *
 * Tags hash into buckets.  A tag that an entry carries has one of its bucket's
 * ways, and there an exact stamp.  All other tags of the bucket share one
 * stamp, the rest.  A new way begins as a copy of the rest, and an evicted one
 * is merged into it, so a tag never seems older than it is.  Nor does it seem
 * younger than the last write of its table, so the writes of other tables do
 * not reach it through the rest.  test/model/stamps.py checks these rules.
 *
 * Locks: each bucket is a seqlock, and nothing is taken under it.  Readers
 * take none.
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
#include "port/atomics.h"
#include "queries/resultcache/invalidate/column_hints.h"
#include "queries/resultcache/invalidate/stamps.h"
#include "storage/spin.h"

#define WAYS 7
#define REST WAYS				/* index of the shared stamp in a bucket */
#define LATEST 2				/* writes whose columns a stamp tells apart */
#define COUNT_BITS 7			/* of the count of each column's commits */
#define READ_TRIES 1000			/* then a reader gives up, and misses */

/* A standby's ticks are positions in WAL.  After a promotion all of them are in the past. */
#define PRIMARY_TICKS (UINT64CONST(1) << 63)

typedef struct StampWrite
{
	MlcTick		tick;
	uint64		columns;		/* 0: unused */
} StampWrite;

typedef struct TagStamp
{
	uint32		committing;		/* commits that are counted in */
	bool		inherits;		/* in a way: the rest's commits under way may
								 * have this tag; in the rest: some way
								 * inherits */
	bool		used;			/* since the eviction hand passed; set without
								 * the lock */
	uint64		pending;		/* the columns of those committing */
	MlcTick		earlier;		/* no column that "latest" lacks was written
								 * after it */
	StampWrite	latest[LATEST]; /* the newest first; no column is in two */
	uint64		wanted;			/* columns asked for since their last write; a
								 * hint, set without the lock */
} TagStamp;

/*
 * For each column, how many tags of a bucket are being committed with it.  Word i has
 * bit i of all 64 counts.  They wrap around, and so are right while the total is small.
 */
typedef struct ColumnCounts
{
	uint64		total;
	uint64		bits[COUNT_BITS];
} ColumnCounts;

typedef struct StampBucket
{
	pg_atomic_uint32 version;	/* odd: locked */
	uint32		hand;			/* the next way to consider for eviction */
	uint64		tags[WAYS];		/* 0: free */
	TagStamp	stamps[WAYS + 1];
	ColumnCounts committing;	/* only for writers */
} StampBucket;

typedef struct StampTable
{
	pg_atomic_uint64 ticks;		/* the primary's clock, less PRIMARY_TICKS */
	pg_atomic_uint64 written;	/* the latest tick of mlc_stamps_write() */
	char		padding[PG_CACHE_LINE_SIZE - 2 * sizeof(pg_atomic_uint64)];
	pg_atomic_uint64 groups[MLC_STAMP_GROUPS];	/* the latest tick of each */
	StampBucket buckets[FLEXIBLE_ARRAY_MEMBER];
} StampTable;

static StampTable *table;
static uint32 nbuckets;

void
mlc_stamps_init(void)
{
	static MlcArea area = {.name = "mlcache stamps",.memory = (void **) &table};

	nbuckets = Max((Size) mlc_l1_size * 1024 * 3 / 8 / sizeof(StampBucket), 64);
	area.on_demand = offsetof(StampTable, buckets) + nbuckets * sizeof(StampBucket);
	mlc_area_want(&area);
}

/*
 * A standby's clock.  The replay position lies under a spinlock, so an earlier
 * reading is reused until a transaction ends or something is stamped.
 */
static pg_noinline MlcTick
replayed_tick(void)
{
	static MlcTick replayed = 0;
	static uint64 read_at = 0;
	uint64		ended = MLC_TRANSACTIONS_ENDED;

	if (read_at != ended || replayed < pg_atomic_read_u64(&table->written))
	{
		replayed = GetXLogReplayRecPtr(NULL);

		/* A reading taken while a record is being replayed is not reused. */
		if (replayed == GetCurrentReplayRecPtr(NULL))
			read_at = ended;
		else
			read_at = 0;
	}
	return replayed;
}

pg_attribute_hot MlcTick
mlc_stamps_now(void)
{
	MlcTick		now;

	if (RecoveryInProgress())
		now = replayed_tick();
	else
		now = PRIMARY_TICKS + pg_atomic_read_u64(&table->ticks);

	/* The caller's snapshot must be read after the clock. */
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

/*
 * Makes a write the newest of a stamp.  If that needs room, the second newest
 * is merged into its successor or into "earlier".  Either way columns only
 * come to seem younger.
 */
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
		 * Several counters in turn must not invalidate the readers of other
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
merge_stamp(TagStamp *stamp, const TagStamp *other)
{
	MlcTick		tick = other->latest[0].tick;

	stamp->earlier = Max(stamp->earlier, tick);
	for (int i = 0; i < LATEST; i++)
		stamp->latest[i].tick = Max(stamp->latest[i].tick, tick);
}

/* ---- buckets ---- */

static inline StampBucket *
bucket_of(uint64 tag)
{
	return &table->buckets[(tag & PG_UINT32_MAX) * nbuckets >> 32];
}

/* The highest bit is set in a way's tag, so that no tag looks like a free way. */
#define WAY_TAG(tag) ((tag) | UINT64CONST(1) << 63)

/* Returns the tag's way, or REST if the tag has none. */
static inline int
way_of(const StampBucket *bucket, uint64 tag)
{
	int			way = 0;

	while (way < REST && bucket->tags[way] != WAY_TAG(tag))
		way++;
	return way;
}

static inline bool
try_lock(StampBucket *bucket)
{
	uint32		version = pg_atomic_read_u32(&bucket->version);

	if (version % 2 != 0)
		return false;
	if (!pg_atomic_compare_exchange_u32(&bucket->version, &version, version + 1))
		return false;

	/* On ARM a reader could otherwise see a change before the odd version. */
	pg_write_barrier();
	return true;
}

static StampBucket *
lock_bucket(uint64 tag)
{
	StampBucket *bucket = bucket_of(tag);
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
stamp_tag(StampBucket *bucket, uint64 tag, uint64 columns, MlcTick tick)
{
	Assert(columns != 0 && pg_atomic_read_u32(&bucket->version) % 2 == 1);
	mlc_atomic_raise(&table->groups[mlc_stamps_group(tag)], tick);
	note_write(&bucket->stamps[way_of(bucket, tag)], tick, columns);
}

static inline void
count_columns_in(ColumnCounts *counts, uint64 columns)
{
	counts->total++;
	for (int i = 0; i < COUNT_BITS && columns != 0; i++)
	{
		counts->bits[i] ^= columns;
		columns &= ~counts->bits[i];	/* the carry */
	}
}

static inline void
count_columns_out(ColumnCounts *counts, uint64 columns)
{
	counts->total--;
	for (int i = 0; i < COUNT_BITS && columns != 0; i++)
	{
		counts->bits[i] ^= columns;
		columns &= counts->bits[i]; /* the borrow */
	}
}

/* The columns that some commit under way may have. */
static uint64
counted_columns(const ColumnCounts *counts)
{
	uint64		columns = 0;

	if (counts->total >= 1 << COUNT_BITS)
		return MLC_COLUMNS_ALL;
	for (int i = 0; i < COUNT_BITS; i++)
		columns |= counts->bits[i];
	return columns;
}

void
mlc_stamps_prefetch(uint64 tag)
{
	__builtin_prefetch(bucket_of(tag), 1);
	__builtin_prefetch(&bucket_of(tag)->stamps[REST], 1);
	__builtin_prefetch(&bucket_of(tag)->committing, 1);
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
		count_columns_in(&bucket->committing, written->tag.columns);
		unlock_bucket(bucket);
	}
}

MlcTick
mlc_stamps_count_out(const MlcWrittenTag *tags, int ntags, bool committed)
{
	MlcTick		tick = 0;

	if (committed && ntags > 0)
		tick = mlc_stamps_advance();
	for (const MlcWrittenTag *written = tags; written < tags + ntags; written++)
	{
		StampBucket *bucket = lock_bucket(written->tag.name);
		TagStamp   *counted = &bucket->stamps[written->way];

		/* The tag may have got a way since it was counted in. */
		if (committed)
			stamp_tag(bucket, written->tag.name, written->tag.columns, tick);
		Assert(counted->committing > 0);
		counted->committing--;
		count_columns_out(&bucket->committing, written->tag.columns);

		/* On a busy table some commit is always under way. */
		if (counted->committing > 0)
			counted->pending &= counted_columns(&bucket->committing);
		else
		{
			if (written->way == REST && counted->inherits)
			{
				for (int way = 0; way <= REST; way++)
					bucket->stamps[way].inherits = false;
			}
			counted->pending = 0;
		}
		unlock_bucket(bucket);
	}
	return tick;
}

void
mlc_stamps_write(uint64 tag, uint64 columns, MlcTick tick)
{
	StampBucket *bucket = lock_bucket(tag);

	stamp_tag(bucket, tag, columns, tick);
	unlock_bucket(bucket);
	mlc_atomic_raise(&table->written, tick);
}

/* ---- readers ---- */

/*
 * Gives a tag a way of its own, evicting by the clock algorithm.  A way with a
 * commit under way stays, since the commit will count itself out there.
 */
static pg_noinline void
assign_way(uint64 tag, uint64 columns)
{
	StampBucket *bucket = lock_bucket(tag);
	TagStamp   *rest = &bucket->stamps[REST];

	/* Another reader may have been quicker. */
	if (way_of(bucket, tag) != REST)
	{
		unlock_bucket(bucket);
		return;
	}

	/* The first round may do no more than clear "used". */
	for (int step = 0; step < 2 * WAYS; step++)
	{
		uint32		way = bucket->hand++ % WAYS;
		TagStamp   *stamp = &bucket->stamps[way];

		if (!stamp->used && stamp->committing == 0)
		{
			merge_stamp(rest, stamp);
			rest->inherits = rest->committing > 0;
			*stamp = *rest;
			stamp->committing = 0;
			stamp->pending = 0;
			stamp->wanted = columns;
			bucket->tags[way] = WAY_TAG(tag);
			break;
		}
		stamp->used = false;
	}
	unlock_bucket(bucket);
}

MlcTick
mlc_stamps_read(uint64 tag, uint64 columns)
{
	StampBucket *bucket = bucket_of(tag);

	if ((tag & MLC_READTAG_HINTED) == MLC_READTAG_HINTED)
		mlc_hints_note(tag, columns);
	for (int tries = 0; tries < READ_TRIES; tries++)
	{
		uint32		version = pg_atomic_read_u32(&bucket->version);
		TagStamp   *stamp;
		uint64		pending;
		MlcTick		tick;
		MlcTick		group_tick;

		pg_read_barrier();
		stamp = &bucket->stamps[way_of(bucket, tag)];
		pending = stamp->pending;
		if (stamp->inherits)
			pending |= bucket->stamps[REST].pending;
		tick = last_write(stamp, columns);
		group_tick = pg_atomic_read_u64(&table->groups[mlc_stamps_group(tag)]);
		pg_read_barrier();
		if (unlikely(version % 2 != 0 || version != pg_atomic_read_u32(&bucket->version)))
			continue;
		if (stamp == &bucket->stamps[REST])
			assign_way(tag, columns);
		else if (!stamp->used || (columns & ~stamp->wanted) != 0)
		{
			stamp->used = true;
			stamp->wanted |= columns;
		}
		if (MLC_FAULT_SKIP("results-count-in"))
			pending = 0;
		if ((pending & columns) != 0)
			return MLC_TICK_COMMITTING;
		return Min(tick, group_tick);
	}
	return MLC_TICK_COMMITTING;
}
