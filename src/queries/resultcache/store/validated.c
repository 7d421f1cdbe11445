/*-------------------------------------------------------------------------
 *
 * queries/resultcache/store/validated.c
 *	  When an entry was last known to be valid, and who reloads it.
 *
 * An entry in L1 never changes, so its state lies in a table beside L1.
 * Entries take the cells in turn.  One that has lost its cell falls back on
 * what its load knew, which costs a longer recheck or a reload.
 *
 * Locks: each spinlock guards some cells, and nothing is taken under it.  A
 * hit takes none unless it has something to add, and the mere passing of time
 * counts only once in a while.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/area.h"
#include "base/clock.h"
#include "port/atomics.h"
#include "queries/resultcache/store/key.h"
#include "queries/resultcache/store/validated.h"
#include "storage/spin.h"
#include "utils/timestamp.h"

#define CELLS 8192
#define LOCKS 128

/* A later time alone is worth the lock only if it is later by this much. */
#define NEWS_US 1000

typedef struct VerifiedCell
{
	pg_atomic_uint32 version;	/* odd while "known" is being changed */
	MlcValidation known;
	bool		claimed;		/* some session is reloading the entry */
} VerifiedCell;

typedef union VerifiedLock
{
	slock_t		lock;
	char		padding[PG_CACHE_LINE_SIZE];
} VerifiedLock;

typedef struct VerifiedTable
{
	VerifiedLock locks[LOCKS];
	pg_atomic_uint64 serial;	/* the last one given to an entry */
	VerifiedCell cells[CELLS];
} VerifiedTable;

static VerifiedTable *table;
static uint64 claimed = 0;		/* the serial of the entry that this session
								 * reloads */

#define LOCK_OF(entry) (&table->locks[(entry) % LOCKS].lock)

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	table = memory;
	if (!found)
	{
		for (int i = 0; i < LOCKS; i++)
			SpinLockInit(LOCK_OF(i));
	}
	mlc_key_prepare();
}

void
mlc_validated_init(void)
{
	static const MlcArea area = {
		.name = "mlcache verified results",
		.on_demand = sizeof(VerifiedTable),
		.attach = attach
	};

	mlc_area_want(&area);
}

MlcValidation
mlc_validated_now(bool of_transaction)
{
	MlcValidation now = {.time_us = mlc_clock_us()};

	if (of_transaction)
		now.time_us -= Max(GetCurrentTimestamp() - GetCurrentTransactionStartTimestamp(), 0);
	now.tick = mlc_stamps_now();
	return now;
}

uint64
mlc_validated_serial(void)
{
	return pg_atomic_add_fetch_u64(&table->serial, 1);
}

/* Locks the entry's cell, and takes the cell over if another entry has it. */
static VerifiedCell *
lock_cell(MlcValidation known)
{
	VerifiedCell *cell = &table->cells[known.entry % CELLS];

	Assert(known.entry != 0);
	SpinLockAcquire(LOCK_OF(known.entry));
	(void) pg_atomic_fetch_add_u32(&cell->version, 1);
	pg_write_barrier();
	if (cell->known.entry != known.entry)
	{
		cell->known = known;
		cell->claimed = false;
	}
	return cell;
}

static void
unlock_cell(VerifiedCell *cell)
{
	Assert(pg_atomic_read_u32(&cell->version) % 2 == 1);
	(void) pg_atomic_fetch_add_u32(&cell->version, 1);
	SpinLockRelease(LOCK_OF(cell->known.entry));
}

MlcValidation
mlc_validated_merge(MlcValidation known, bool is_news)
{
	VerifiedCell *cell = &table->cells[known.entry % CELLS];
	uint32		version = pg_atomic_read_u32(&cell->version);
	MlcValidation found;

	pg_read_barrier();
	found = cell->known;
	pg_read_barrier();
	if (!is_news)
	{
		bool		is_consistent;
		bool		is_recent;

		is_consistent = version % 2 == 0 && version == pg_atomic_read_u32(&cell->version);
		is_recent = found.entry == known.entry && known.time_us < found.time_us + NEWS_US;
		if (is_consistent && is_recent)
			return found;
	}

	cell = lock_cell(known);
	known.tick = Max(known.tick, cell->known.tick);
	known.time_us = Max(known.time_us, cell->known.time_us);
	if (cell->known.recheck_failed)
		known.recheck_failed = true;
	cell->known = known;
	unlock_cell(cell);
	return known;
}

/* A session has at most one claim, so an earlier one is released, even if this one fails. */
bool
mlc_validated_claim(MlcValidation known)
{
	VerifiedCell *cell;

	mlc_validated_release(false);
	cell = lock_cell(known);
	Assert(claimed == 0);
	if (!cell->claimed)
		claimed = known.entry;
	cell->claimed = true;
	unlock_cell(cell);
	return claimed != 0;
}

pg_attribute_hot void
mlc_validated_release(bool replaced)
{
	if (claimed != 0 && !replaced)
	{
		SpinLockAcquire(LOCK_OF(claimed));
		if (table->cells[claimed % CELLS].known.entry == claimed)
			table->cells[claimed % CELLS].claimed = false;
		SpinLockRelease(LOCK_OF(claimed));
	}
	claimed = 0;
}
