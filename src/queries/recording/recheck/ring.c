/*-------------------------------------------------------------------------
 *
 * queries/recording/recheck/ring.c
 *	  The rows of recent commits, in shared memory.
 *
 * A commit copies one record for each table into the ring, and shows in its process's cell where
 * they are.  When it has its tick, it links each record into its table's chain, and only then
 * clears the cell.  Readers look at the cells first, so they miss no commit.
 *
 * A link has the latest tick of all that it leads to.  So a reader knows where to stop, and
 * whether it needs a record that is gone.  A reader copies a record first, and then checks
 * whether the ring has come round.  A commit that would overwrite one under way gets no room.
 * test/model/rechecks.py checks the order of these steps.
 *
 * Locks: one spinlock guards the head, the list of cells and the chains.  No row may be
 * copied under that lock.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "queries/recording/recheck/ring.h"
#include "storage/spin.h"

#define BUCKETS 4096			/* tables in one bucket share hint and chain */
#define MIN_RING_BYTES 4096

/*
 * Points to a record.  Positions count bytes without wrapping, and are never
 * 0.
 */
typedef struct RingLink
{
	uint64		position;
	uint64		tick;			/* the latest from here on; 0: the chain ends */
} RingLink;

/*
 * Header of the rows that one commit wrote to one table.  Only the committing
 * backend writes a record.
 */
typedef struct RingRecord
{
	RingLink	earlier;		/* next in the chain; set under the lock */
	uint64		relation;		/* the table's tag */
	uint64		omitted;		/* see MlcRingRows */
	FullTransactionId xid;
	uint32		len;			/* bytes of rows that follow */
	bool		has_rolled_back;	/* see MlcRingRows */
	bool		is_last;		/* the commit has no further record */
} RingRecord;

/* The committed records of a bucket.  Writers change a chain under the lock. */
typedef struct RingChain
{
	RingLink	newest;
	uint64		unread;			/* position of the first record since
								 * mlc_ring_want(), which zeroes this without
								 * the lock */
} RingChain;

/* A backend's cell, which shows its commit under way. */
typedef struct RingWriter
{
	dlist_node	link;			/* in RowRing.under_way, under the lock */
	uint64		reserved;		/* position of the first record, or 0 */
	pg_atomic_uint64 published; /* "reserved" once the records are copied;
								 * read without the lock */
} RingWriter;

typedef struct RowRing
{
	MlcRingHint hints[BUCKETS]; /* read and written without the lock */
	RingChain	chains[BUCKETS];
	slock_t		lock;
	pg_atomic_uint64 head;		/* the first position that is not reserved */
	dlist_head	under_way;		/* RingWriters, the oldest first */
	char		bytes[FLEXIBLE_ARRAY_MEMBER];
} RowRing;

static RowRing *ring;
static RingWriter *writers;

Size
mlc_ring_size(void)
{
	return Max((Size) mlc_l1_size * 1024 / 8, MIN_RING_BYTES);
}

static void
attach_ring(void *memory, bool found, LWLockPadded *locks)
{
	ring = memory;
	if (found)
		return;
	SpinLockInit(&ring->lock);
	pg_atomic_init_u64(&ring->head, mlc_ring_size());
	dlist_init(&ring->under_way);
}

static Size
writers_size(void)
{
	return MaxBackends * sizeof(RingWriter);
}

void
mlc_ring_init(void)
{
	static MlcArea rows = {.name = "mlcache written rows",.attach = attach_ring};
	static const MlcArea cells = {
		.name = "mlcache row writers",
		.size = writers_size,
		.memory = (void **) &writers
	};

	rows.on_demand = offsetof(RowRing, bytes) + mlc_ring_size();
	mlc_area_want(&rows);
	mlc_area_want(&cells);
}

static inline RingRecord *
record_at(uint64 position)
{
	return (RingRecord *) (ring->bytes + position % mlc_ring_size());
}

/*
 * May a writer have reused this position?  If not, what the caller has copied
 * from there before the call is intact, thanks to the barrier.
 */
static inline bool
is_overwritten(uint64 position)
{
	pg_read_barrier();
	return pg_atomic_read_u64(&ring->head) - position > mlc_ring_size();
}

/* The next record of the same commit, or 0. */
static inline uint64
next_position(const RingRecord *record, uint64 position)
{
	if (record->is_last)
		return 0;
	return position + sizeof(RingRecord) + record->len;
}

/* ---- hints ---- */

MlcRingHint
mlc_ring_hint(uint64 relation)
{
	return ring->hints[relation % BUCKETS];
}

void
mlc_ring_want(uint64 relation, MlcRingHint hint)
{
	MlcRingHint *shared = &ring->hints[relation % BUCKETS];

	/* Write only what changes, so that readers can share the cache lines. */
	if (ring->chains[relation % BUCKETS].unread != 0)
		ring->chains[relation % BUCKETS].unread = 0;
	if ((hint.read & ~shared->read) != 0 || (hint.tested & ~shared->tested) != 0)
	{
		shared->tested |= hint.tested;
		shared->read |= hint.read;
	}
}

void
mlc_ring_unwant(uint64 relation, uint64 columns)
{
	MlcRingHint *shared = &ring->hints[relation % BUCKETS];

	if ((shared->read & columns) != 0)
		shared->read &= ~columns;
}

/* ---- writers ---- */

/*
 * Reserves len bytes that do not wrap round the ring's end.  Returns false if
 * that would overwrite a commit under way, or exceed the ring.
 */
static bool
reserve(RingWriter *writer, Size len)
{
	Size		size = mlc_ring_size();
	uint64		start;
	uint64		oldest;

	Assert(writer->reserved == 0);
	SpinLockAcquire(&ring->lock);
	start = pg_atomic_read_u64(&ring->head);
	if (start % size + len > size)
		start += size - start % size;
	oldest = start;
	if (!dlist_is_empty(&ring->under_way))
		oldest = (dlist_head_element(RingWriter, link, &ring->under_way))->reserved;
	if (start + len - oldest <= size)
	{
		writer->reserved = start;
		dlist_push_tail(&ring->under_way, &writer->link);
		pg_atomic_write_u64(&ring->head, start + len);
	}
	SpinLockRelease(&ring->lock);

	/* Readers must see the new head before any byte is overwritten. */
	pg_write_barrier();
	return writer->reserved != 0;
}

/* Fills a reserved record, and returns the place of the next. */
static RingRecord *
copy_record(RingRecord *record, const MlcRingRows *table, bool is_last)
{
	record->relation = table->relation;
	record->omitted = table->omitted;
	record->xid = table->xid;
	record->has_rolled_back = table->has_rolled_back;
	record->len = table->rows.len;
	record->is_last = is_last;
	memcpy(record + 1, table->rows.data, record->len);
	return (RingRecord *) ((char *) (record + 1) + record->len);
}

bool
mlc_ring_begin_commit(List *tables)
{
	RingWriter *writer = &writers[mlc_my_proc_number()];
	RingRecord *record;
	Size		len = 0;

	foreach_ptr(MlcRingRows, table, tables)
		len += sizeof(RingRecord) + table->rows.len;
	Assert(len > 0 && len == MAXALIGN(len));
	if (!reserve(writer, len))
		return false;

	record = record_at(writer->reserved);
	foreach_ptr(MlcRingRows, table, tables)
		record = copy_record(record, table, table == llast(tables));

	/* A reader that sees the position must find whole records. */
	pg_write_barrier();
	pg_atomic_write_u64(&writer->published, writer->reserved);
	return true;
}

/*
 * Makes a committed record the newest of its chain.  The caller holds the
 * lock.
 */
static void
link_record(RingRecord *record, uint64 position, uint64 tick)
{
	RingChain  *chain = &ring->chains[record->relation % BUCKETS];
	uint64		unread = chain->unread;

	record->earlier = chain->newest;
	chain->newest.position = position;
	chain->newest.tick = Max(tick, chain->newest.tick);

	/* Once all entries of the table have a gap, nobody needs its rows. */
	if (unread == 0)
		chain->unread = position;
	else if (is_overwritten(unread))
		memset(&ring->hints[record->relation % BUCKETS], 0, sizeof(MlcRingHint));
}

void
mlc_ring_end_commit(uint64 tick)
{
	RingWriter *writer = &writers[mlc_my_proc_number()];

	Assert(writer->reserved != 0 && !is_overwritten(writer->reserved));
	for (uint64 position = writer->reserved; position != 0;)
	{
		RingRecord *record = record_at(position);

		SpinLockAcquire(&ring->lock);
		if (tick != 0)
			link_record(record, position, tick);
		position = next_position(record, position);
		if (position == 0)
			dlist_delete(&writer->link);
		SpinLockRelease(&ring->lock);
	}

	/*
	 * A reader that sees the cleared cell must find the records in the
	 * chains.
	 */
	pg_write_barrier();
	pg_atomic_write_u64(&writer->published, 0);
	writer->reserved = 0;
}

bool
mlc_ring_add_replayed(const MlcRingRows *table, uint64 tick)
{
	RingWriter *writer = &writers[mlc_my_proc_number()];

	if (!reserve(writer, sizeof(RingRecord) + table->rows.len))
		return false;
	(void) copy_record(record_at(writer->reserved), table, true);
	mlc_ring_end_commit(tick);
	return true;
}

/* ---- readers ---- */

/* Working state of mlc_ring_search(). */
typedef struct RingSearch
{
	bool		(*matters) (const MlcRingRows *, void *);
	void	   *arg;
	RingRecord	record;			/* copy of the header that was read last */
	MlcRingRows table;			/* copy of the rows for matters() */
} RingSearch;

/*
 * Copies and tests a record.  Returns false if the record is overwritten or
 * matters.  The header is validated first, since a torn length must not be
 * used.
 */
static bool
record_is_harmless(RingSearch *search, uint64 position)
{
	const RingRecord *shared = record_at(position);

	search->record = *shared;
	if (is_overwritten(position))
		return false;
	if (search->record.relation != search->table.relation)
		return true;
	search->table.omitted = search->record.omitted;
	search->table.xid = search->record.xid;
	search->table.has_rolled_back = search->record.has_rolled_back;
	resetStringInfo(&search->table.rows);
	appendBinaryStringInfoNT(&search->table.rows, (const char *) (shared + 1),
							 (int) search->record.len);
	return !is_overwritten(position) && !search->matters(&search->table, search->arg);
}

/* Is some commit under way that matters, or whose record we failed to copy? */
static bool
commit_under_way_matters(RingSearch *search)
{
	if (MLC_FAULT_SKIP("recheck-under-way"))
		return false;
	for (int i = 0; i < MaxBackends; i++)
	{
		uint64		position = pg_atomic_read_u64(&writers[i].published);

		while (position != 0)
		{
			pg_read_barrier();
			if (!record_is_harmless(search, position))
				return true;
			position = next_position(&search->record, position);
		}
	}
	return false;
}

uint64
mlc_ring_search(uint64 relation, uint64 since,
				bool (*matters) (const MlcRingRows *, void *), void *arg)
{
	RingSearch	search = {.matters = matters,.arg = arg,.table.relation = relation};
	RingLink	link;

	initStringInfo(&search.table.rows);
	search.table.is_under_way = true;
	if (commit_under_way_matters(&search))
		return MLC_RING_UNDER_WAY;
	search.table.is_under_way = false;

	/* A commit that had left its cell is in the chain by now. */
	pg_read_barrier();
	SpinLockAcquire(&ring->lock);
	link = ring->chains[relation % BUCKETS].newest;
	SpinLockRelease(&ring->lock);

	for (; link.tick > since; link = search.record.earlier)
	{
		if (record_is_harmless(&search, link.position))
			continue;
		if (MLC_FAULT_SKIP("recheck-overrun"))
		{
			if (is_overwritten(link.position))
				return 0;
		}
		return link.tick;
	}
	return 0;
}
