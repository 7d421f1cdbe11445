/*-------------------------------------------------------------------------
 *
 * queries/shared/queries.c
 *	  Counters for each query of mlcache.query(), and each named recording.
 *
 * A hash of database, role and text picks a set of cells.  A new query takes the
 * cell of that set which was used longest ago.  Its number is the cell's place and
 * a generation, so that removals of the former query's entries do not count for it.
 *
 * Locks: the area's lock guards which query a cell belongs to, and its texts.
 * Counting takes no lock, so a count that meets a change of owner may go to the
 * new one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "base/area.h"
#include "catalog/pg_authid.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "queries/shared/queries.h"
#include "queries/shared/query_text.h"
#include "utils/acl.h"

#define SETS 128
#define WAYS 8
#define CELLS (SETS * WAYS)
#define GENERATIONS (PG_UINT16_MAX / CELLS)

typedef struct QueryCell
{
	pg_atomic_uint64 used;		/* the start of the last statement that did */
	pg_atomic_uint64 counters[MLC_QUERY_COUNTERS];
	pg_atomic_uint32 refused;

	/* written by the relay of the database; InvalidOid after the last one */
	pg_atomic_uint32 tables[MLC_QUERY_TABLES];
	pg_atomic_uint64 removed_by[MLC_QUERY_TABLES];

	/* under the lock */
	Oid			dbid;
	Oid			role;
	bool		is_recording;
	char		text[MLC_QUERY_TEXT];
	char		reason[MLC_QUERY_REASON];
} QueryCell;

typedef struct QueryTable
{
	pg_atomic_uint32 hashes[CELLS]; /* written under the lock; 0: free */
	pg_atomic_uint32 numbers[CELLS];	/* likewise */
	QueryCell	cells[CELLS];
} QueryTable;

static QueryTable *table = NULL;
static LWLock *lock;

static const MlcArea area = {
	.name = "mlcache queries",
	.on_demand = sizeof(QueryTable),
	.tranche = "mlcache queries",
	.memory = (void **) &table,
	.lock = &lock
};

void
mlc_queries_init(void)
{
	mlc_area_want(&area);
}

MlcQueryName
mlc_queries_name(const char *text, bool is_recording)
{
	MlcQueryName name = {.role = GetUserId(),.is_recording = is_recording,.text = text};
	uint64		seed = ((uint64) MyDatabaseId << 32 | name.role) * 2 + is_recording;

	name.hash = (uint32) hash_bytes_extended((const unsigned char *) text, (int) strlen(text), seed);
	name.hash += name.hash == 0;
	return name;
}

/* ---- cells ---- */

static int
first_of_set(uint32 hash)
{
	return (int) (hash % SETS) * WAYS;
}

static QueryCell *
find(uint32 hash)
{
	int			first = first_of_set(hash);

	for (int i = first; i < first + WAYS && hash != 0; i++)
		if (pg_atomic_read_u32(&table->hashes[i]) == hash)
		{
			pg_read_barrier();
			return &table->cells[i];
		}
	return NULL;
}

static int
choose_victim(uint32 hash)
{
	int			first = first_of_set(hash);
	int			oldest = first;

	for (int i = first; i < first + WAYS; i++)
	{
		if (pg_atomic_read_u32(&table->hashes[i]) == 0)
			return i;
		if (pg_atomic_read_u64(&table->cells[i].used) < pg_atomic_read_u64(&table->cells[oldest].used))
			oldest = i;
	}
	return oldest;
}

static void
copy_clipped(char *to, const char *text, int size)
{
	int			len = pg_mbcliplen(text, (int) strnlen(text, size), size - 1);

	memcpy(to, text, len);
	to[len] = '\0';
}

static void
clear_counts(QueryCell *cell)
{
	for (int i = 0; i < MLC_QUERY_COUNTERS; i++)
		pg_atomic_init_u64(&cell->counters[i], 0);
	for (int i = 0; i < MLC_QUERY_TABLES; i++)
	{
		pg_atomic_init_u32(&cell->tables[i], InvalidOid);
		pg_atomic_init_u64(&cell->removed_by[i], 0);
	}
	cell->reason[0] = '\0';
}

/* The caller holds the lock exclusively. */
static QueryCell *
take_cell(const MlcQueryName *name)
{
	int			at = choose_victim(name->hash);
	QueryCell  *cell = &table->cells[at];
	uint32		generation = pg_atomic_read_u32(&table->numbers[at]) / CELLS % GENERATIONS + 1;

	pg_atomic_write_u32(&table->hashes[at], 0);
	pg_atomic_write_u32(&table->numbers[at], generation * CELLS + at);
	pg_atomic_init_u64(&cell->used, GetCurrentStatementStartTimestamp());
	pg_atomic_init_u32(&cell->refused, 0);
	clear_counts(cell);
	cell->dbid = MyDatabaseId;
	cell->role = name->role;
	cell->is_recording = name->is_recording;
	mlc_text_mask(mlc_text_of(name->text, 0, 0), cell->text, sizeof(cell->text));
	pg_write_barrier();
	pg_atomic_write_u32(&table->hashes[at], name->hash);
	return cell;
}

static QueryCell *
enter(const MlcQueryName *name)
{
	QueryCell  *cell = find(name->hash);

	if (likely(cell != NULL))
		return cell;
	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find(name->hash);
	if (cell == NULL)
		cell = take_cell(name);
	LWLockRelease(lock);
	return cell;
}

/* ---- sessions ---- */

void
mlc_queries_count(const MlcQueryName *name, MlcQueryCounter counter)
{
	QueryCell  *cell = enter(name);

	pg_atomic_write_u64(&cell->used, GetCurrentStatementStartTimestamp());
	pg_atomic_fetch_add_u64(&cell->counters[counter], 1);
}

void
mlc_queries_not_cached(const MlcQueryName *name, const char *reason)
{
	char		clipped[MLC_QUERY_REASON];
	QueryCell  *cell;

	mlc_queries_count(name, MLC_QUERY_NOT_CACHED);
	copy_clipped(clipped, reason, sizeof(clipped));

	/* The reason seldom changes, and a wrong answer here costs only the lock. */
	cell = find(name->hash);
	if (cell == NULL || strncmp(cell->reason, clipped, sizeof(clipped)) == 0)
		return;
	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find(name->hash);

	/* Hashes can collide, and a reason is shown to the cell's role. */
	if (cell && cell->role == name->role && cell->dbid == MyDatabaseId)
		strlcpy(cell->reason, clipped, sizeof(cell->reason));
	LWLockRelease(lock);
}

void
mlc_queries_set_refused(const MlcQueryName *name, bool refused)
{
	pg_atomic_write_u32(&enter(name)->refused, refused);
}

bool
mlc_queries_was_refused(const MlcQueryName *name)
{
	QueryCell  *cell = find(name->hash);

	return cell && pg_atomic_read_u32(&cell->refused) != 0;
}

uint16
mlc_queries_number(const MlcQueryName *name)
{
	return (uint16) pg_atomic_read_u32(&table->numbers[enter(name) - table->cells]);
}

/* ---- the relay ---- */

static QueryCell *
find_by_number(uint16 number)
{
	QueryCell  *cell = &table->cells[number % CELLS];

	return number != 0 && pg_atomic_read_u32(&table->numbers[number % CELLS]) == number &&
		cell->dbid == MyDatabaseId ? cell : NULL;
}

void
mlc_queries_removed(uint16 number, Oid relid)
{
	QueryCell  *cell = find_by_number(number);

	if (cell == NULL)
		return;
	pg_atomic_fetch_add_u64(&cell->counters[MLC_QUERY_REMOVED], 1);
	for (int i = 0; i < MLC_QUERY_TABLES && OidIsValid(relid); i++)
	{
		Oid			there = pg_atomic_read_u32(&cell->tables[i]);

		if (there != relid && OidIsValid(there))
			continue;
		pg_atomic_write_u32(&cell->tables[i], relid);
		pg_atomic_fetch_add_u64(&cell->removed_by[i], 1);
		break;
	}
}

void
mlc_queries_evicted(uint16 number)
{
	QueryCell  *cell = find_by_number(number);

	if (cell)
		pg_atomic_fetch_add_u64(&cell->counters[MLC_QUERY_EVICTED], 1);
}

/* ---- reading ---- */

static bool
is_of_this_database(int at)
{
	return pg_atomic_read_u32(&table->hashes[at]) != 0 && table->cells[at].dbid == MyDatabaseId;
}

static bool
has_counted(QueryCell *cell)
{
	for (int i = 0; i < MLC_QUERY_COUNTERS; i++)
		if (pg_atomic_read_u64(&cell->counters[i]) != 0)
			return true;
	return false;
}

bool
mlc_queries_may_see(Oid role)
{
	return has_privs_of_role(GetUserId(), role) || has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_STATS);
}

static void
copy_cell(QueryCell *cell, MlcQueryStat *stat)
{
	stat->role = cell->role;
	stat->is_recording = cell->is_recording;
	strlcpy(stat->text, cell->text, sizeof(stat->text));
	strlcpy(stat->reason, cell->reason, sizeof(stat->reason));
	for (int i = 0; i < MLC_QUERY_COUNTERS; i++)
		stat->counters[i] = pg_atomic_read_u64(&cell->counters[i]);
	stat->ntables = 0;
	for (int i = 0; i < MLC_QUERY_TABLES; i++)
	{
		stat->tables[stat->ntables] = pg_atomic_read_u32(&cell->tables[i]);
		stat->removed_by[stat->ntables] = pg_atomic_read_u64(&cell->removed_by[i]);
		stat->ntables += OidIsValid(stat->tables[stat->ntables]);
	}
}

bool
mlc_queries_next(int *cursor, MlcQueryStat *stat)
{
	bool		found;

	LWLockAcquire(lock, LW_SHARED);
	while (*cursor < CELLS && !(is_of_this_database(*cursor) && has_counted(&table->cells[*cursor])))
		(*cursor)++;
	found = *cursor < CELLS;
	if (found)
		copy_cell(&table->cells[(*cursor)++], stat);
	LWLockRelease(lock);
	return found;
}

void
mlc_queries_reset(void)
{
	LWLockAcquire(lock, LW_EXCLUSIVE);
	for (int i = 0; i < CELLS; i++)
		if (is_of_this_database(i))
			clear_counts(&table->cells[i]);
	LWLockRelease(lock);
}
