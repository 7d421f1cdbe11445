/*-------------------------------------------------------------------------
 *
 * queries/shared/samples.c
 *	  The latest loads of mlcache.query() and of the result cache, kept for audits.
 *
 * Samples are written one after the other into a ring of bytes.  An index by the
 * hash of the key finds them, and keeps a key that is filled again and again from
 * pushing the others out.
 *
 * Locks: the area's lock guards everything.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/area.h"
#include "miscadmin.h"
#include "queries/shared/samples.h"

#define RING_BYTES (2 * 1024 * 1024)
#define SETS 512
#define WAYS 8

typedef struct SampleCell
{
	uint64		hash;
	uint64		at;				/* counts bytes as "head" does */
	int			len;			/* 0: free */
	Oid			dbid;
	MlcSampleKind kind;
} SampleCell;

typedef struct SampleRing
{
	uint64		head;			/* bytes passed since the start */
	SampleCell	cells[SETS * WAYS];
	char		bytes[RING_BYTES];
} SampleRing;

static SampleRing *ring = NULL;
static LWLock *lock;

static const MlcArea area = {
	.name = "mlcache samples",
	.on_demand = sizeof(SampleRing),
	.tranche = "mlcache samples",
	.memory = (void **) &ring,
	.lock = &lock
};

void
mlc_samples_init(void)
{
	mlc_area_want(&area);
}

static bool
is_intact(const SampleCell *cell)
{
	return cell->len > 0 && ring->head - cell->at <= RING_BYTES;
}

/* The cell for a new sample, or NULL if the ring has it already. */
static SampleCell *
choose_cell(uint64 hash)
{
	SampleCell *set = &ring->cells[hash % SETS * WAYS];
	SampleCell *oldest = set;

	for (SampleCell *cell = set; cell < set + WAYS; cell++)
	{
		if (cell->hash == hash && is_intact(cell))
			return NULL;
		if (cell->at + cell->len < oldest->at + oldest->len)
			oldest = cell;
	}
	return oldest;
}

void
mlc_samples_keep(MlcSampleKind kind, uint64 hash, const StringInfoData *sample)
{
	SampleCell *cell;

	if (sample->len > MLC_SAMPLE_MAX)
		return;
	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = choose_cell(hash);
	if (cell)
	{
		uint64		room = RING_BYTES - ring->head % RING_BYTES;

		if (room < (uint64) sample->len)
			ring->head += room;
		cell->hash = hash;
		cell->at = ring->head;
		cell->len = sample->len;
		cell->dbid = MyDatabaseId;
		cell->kind = kind;
		memcpy(ring->bytes + cell->at % RING_BYTES, sample->data, sample->len);
		ring->head += sample->len;
	}
	LWLockRelease(lock);
}

bool
mlc_samples_next(MlcSampleKind kind, int *cursor, StringInfo sample)
{
	bool		found = false;

	LWLockAcquire(lock, LW_SHARED);
	while (*cursor < SETS * WAYS && !found)
	{
		const SampleCell *cell = &ring->cells[(*cursor)++];

		found = is_intact(cell) && cell->dbid == MyDatabaseId && cell->kind == kind;
		if (found)
			appendBinaryStringInfo(sample, ring->bytes + cell->at % RING_BYTES, cell->len);
	}
	LWLockRelease(lock);
	return found;
}
