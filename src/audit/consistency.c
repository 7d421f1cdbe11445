/*-------------------------------------------------------------------------
 *
 * audit/consistency.c
 *	  How coherent the caches were.
 *
 * Each window is a ring of 60 seconds, 60 minutes or 24 hours.  A cell knows
 * which second (minute, hour) it is of, so what is too old is found out when
 * it is read or written over; nobody has to turn the rings.
 *
 * Times are kept in a histogram of four buckets an octave, so a percentile is
 * off by an eighth at most.
 *
 * Locks: one a database, a leaf, for the moment of an update or a copy.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "audit/consistency.h"
#include "base/area.h"
#include "base/commit.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "shm/segment.h"
#include "storage/lwlock.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define DATABASES MLC_MAX_RELAYS	/* that are remembered */
#define DAMAGES 512				/* tables with wrong copies that are told
								 * apart */
#define CELLS 60				/* the longest ring */
#define SUB_BITS 2
#define SUB (1 << SUB_BITS)		/* buckets an octave */
#define FIRST_BIT 4				/* shorter than 16 us counts as that */
#define LAST_BIT 26				/* longer than 67 s, too */
#define BUCKETS ((LAST_BIT - FIRST_BIT + 1) * SUB)

/* One second, minute or hour. */
typedef struct Cell
{
	int64		number;			/* since the epoch; 0: none */
	int64		checked;
	int64		violations;
	uint32		probes;
	uint32		overdue;
	int64		max;			/* us */
	uint32		buckets[BUCKETS];
} Cell;

/* A table with wrong copies.  The last of a database stands for all that find no other, and ends only by age. */
typedef struct Damage
{
	Oid			relid;
	TimestampTz found_at;		/* 0: it has been repaired since */
} Damage;

typedef struct Database
{
	Oid			dbid;			/* under all's lock; 0: free */
	int64		checked;		/* since the start of the server */
	int64		violations;
	Damage		damages[DAMAGES + 1];
	Cell		rings[MLC_WINDOWS][CELLS];
} Database;

typedef struct Shared
{
	LWLock	   *lock;
	Database	databases[DATABASES];
} Shared;

static const struct
{
	int			cells;
	int64		width;			/* us */
}			rings[MLC_WINDOWS] = {
	[MLC_LAST_MINUTE] = {60, USECS_PER_SEC},
	[MLC_LAST_HOUR] = {60, USECS_PER_MINUTE},
	[MLC_LAST_DAY] = {24, USECS_PER_HOUR},
};

static Shared *shared = NULL;
static List *repairing = NIL;	/* Oids of the tables that this transaction
								 * repairs */
static SubTransactionId repairing_in;	/* the last of them */

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	shared = memory;
	shared->lock = &locks->lock;
}

static const MlcArea area = {
	.name = "mlcache consistency",
	.on_demand = sizeof(Shared),
	.tranche = "mlcache_consistency",
	.attach = attach
};

void
mlc_consistency_init(void)
{
	mlc_area_want(&area);
}

static Database *
find(Oid dbid)
{
	for (int i = 0; i < DATABASES; i++)
		if (shared->databases[i].dbid == dbid)
			return &shared->databases[i];
	return NULL;
}

/* Under the lock.  NULL: there is none, or there are too many. */
static Database *
mine(bool create)
{
	Database   *database = find(MyDatabaseId);

	if (database == NULL && create && (database = find(InvalidOid)) != NULL)
	{
		memset(database, 0, sizeof(*database));
		database->dbid = MyDatabaseId;
	}
	return database;
}

void
mlc_consistency_forget(Oid dbid)
{
	Database   *database;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	database = find(dbid);
	if (database)
		database->dbid = InvalidOid;
	LWLockRelease(shared->lock);
}

/* The cell of now, emptied if it was of another time. */
static Cell *
cell_of_now(Database *database, MlcWindowKind kind, TimestampTz now)
{
	int64		number = now / rings[kind].width;
	Cell	   *cell = &database->rings[kind][number % rings[kind].cells];

	if (cell->number != number)
	{
		memset(cell, 0, sizeof(*cell));
		cell->number = number;
	}
	return cell;
}

void
mlc_consistency_checked(int64 checked, int64 violations)
{
	TimestampTz now = GetCurrentTimestamp();
	Database   *database;

	if (shared == NULL || (checked == 0 && violations == 0))
		return;
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	database = mine(true);
	if (database)
	{
		database->checked += checked;
		database->violations += violations;
		for (int i = 0; i < MLC_WINDOWS; i++)
		{
			Cell	   *cell = cell_of_now(database, i, now);

			cell->checked += checked;
			cell->violations += violations;
		}
	}
	LWLockRelease(shared->lock);
}

static bool
is_recent(const Damage *damage)
{
	return damage->found_at > GetCurrentTimestamp() - USECS_PER_HOUR;
}

/* The table's entry, or else with "create" a new one, or else the last.  Under the lock. */
static Damage *
damage_of(Database *database, Oid relid, bool create)
{
	for (int i = 0; i < DAMAGES; i++)
		if (database->damages[i].relid == relid)
			return &database->damages[i];
	for (int i = 0; i < DAMAGES && create; i++)
	{
		if (is_recent(&database->damages[i]))
			continue;
		database->damages[i].relid = relid;
		return &database->damages[i];
	}
	return &database->damages[DAMAGES];
}

static void
set_found_at(Oid relid, TimestampTz at)
{
	Database   *database;
	Damage	   *damage;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	database = mine(at != 0);
	damage = database ? damage_of(database, relid, at != 0) : NULL;
	if (damage && (at != 0 || damage->relid == relid))
		damage->found_at = at;
	LWLockRelease(shared->lock);
}

void
mlc_consistency_found(Oid relid)
{
	set_found_at(relid, GetCurrentTimestamp());
}

void
mlc_consistency_repairing(Oid relid)
{
	MemoryContext old = MemoryContextSwitchTo(mlc_commit_context());

	repairing = lappend_oid(repairing, relid);
	repairing_in = GetCurrentSubTransactionId();
	MemoryContextSwitchTo(old);
}

void
mlc_consistency_abort_subxact(SubTransactionId subxact)
{
	/* Earlier repairs go with it, which only leaves the finding. */
	if (subxact <= repairing_in)
		repairing = NIL;
}

void
mlc_consistency_end(bool committed)
{
	MLC_ASSERT_ANNOUNCED(repairing != NIL);
	for (int i = 0; committed && i < list_length(repairing); i++)
		set_found_at(list_nth_oid(repairing, i), 0);
	repairing = NIL;
}

List *
mlc_consistency_unrepaired(void)
{
	List	   *relids = NIL;
	Database   *database;

	LWLockAcquire(shared->lock, LW_SHARED);
	database = mine(false);
	for (int i = 0; database && i <= DAMAGES; i++)
		if (is_recent(&database->damages[i]))
			relids = lappend_oid(relids, database->damages[i].relid);
	LWLockRelease(shared->lock);
	return relids;
}

static int
bucket_of(int64 us)
{
	int			octave;

	if (us < (1 << FIRST_BIT))
		return 0;
	octave = pg_leftmost_one_pos64(us);
	if (octave > LAST_BIT)
		return BUCKETS - 1;
	return (octave - FIRST_BIT) * SUB + ((us >> (octave - SUB_BITS)) & (SUB - 1));
}

/* The middle of a bucket, us. */
static double
middle_of(int bucket)
{
	double		step = (double) (INT64CONST(1) << (bucket / SUB + FIRST_BIT - SUB_BITS));

	return (SUB + bucket % SUB + 0.5) * step;
}

void
mlc_consistency_probe(int64 us)
{
	TimestampTz now = GetCurrentTimestamp();
	Database   *database;

	if (shared == NULL)
		return;
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	database = mine(true);
	for (int i = 0; database && i < MLC_WINDOWS; i++)
	{
		Cell	   *cell = cell_of_now(database, i, now);

		cell->probes++;
		if (us < 0)
			cell->overdue++;
		else
		{
			cell->buckets[bucket_of(us)]++;
			cell->max = Max(cell->max, us);
		}
	}
	LWLockRelease(shared->lock);
}

/* ms within which that share of the probes arrived; -1: none did. */
static double
percentile(const int64 *buckets, int64 arrived, int64 max, double share)
{
	int64		seen = 0;

	for (int i = 0; i < BUCKETS; i++)
	{
		seen += buckets[i];
		if (seen > 0 && seen >= arrived * share)
			return Min(middle_of(i), (double) max) / 1000.0;
	}
	return -1;
}

void
mlc_consistency_read(Oid dbid, MlcWindowKind kind, MlcCoherence *result)
{
	int64		oldest = GetCurrentTimestamp() / rings[kind].width -
	rings[kind].cells;
	int64		buckets[BUCKETS] = {0};
	int64		arrived = 0;
	int64		max = -1;
	Database   *database;

	memset(result, 0, sizeof(*result));
	if (shared == NULL)
		return;
	LWLockAcquire(shared->lock, LW_SHARED);
	database = find(dbid);
	for (int i = 0; database && i < rings[kind].cells; i++)
	{
		Cell	   *cell = &database->rings[kind][i];

		if (cell->number <= oldest)
			continue;
		result->checked += cell->checked;
		result->violations += cell->violations;
		result->probes += cell->probes;
		result->overdue += cell->overdue;
		if (cell->probes > cell->overdue)
			max = Max(max, cell->max);
		for (int j = 0; j < BUCKETS; j++)
			buckets[j] += cell->buckets[j];
	}
	LWLockRelease(shared->lock);
	arrived = result->probes - result->overdue;
	result->p50 = percentile(buckets, arrived, max, 0.5);
	result->p99 = percentile(buckets, arrived, max, 0.99);
	result->p999 = percentile(buckets, arrived, max, 0.999);
	result->max = max < 0 ? -1 : max / 1000.0;
}

void
mlc_consistency_totals(Oid dbid, uint64 *checked, uint64 *violations)
{
	Database   *database;

	*checked = *violations = 0;
	if (shared == NULL)
		return;
	LWLockAcquire(shared->lock, LW_SHARED);
	database = find(dbid);
	if (database)
	{
		*checked = database->checked;
		*violations = database->violations;
	}
	LWLockRelease(shared->lock);
}

void
mlc_consistency_reset(void)
{
	Database   *database;

	if (shared == NULL)
		return;
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	database = mine(false);
	if (database)
	{
		database->checked = database->violations = 0;
		memset(database->damages, 0, sizeof(database->damages));
		memset(database->rings, 0, sizeof(database->rings));
	}
	LWLockRelease(shared->lock);
}
