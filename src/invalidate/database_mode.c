/*-------------------------------------------------------------------------
 *
 * invalidate/database_mode.c
 *	  In which databases commits are stamped, and results may be served.
 *
 * Sessions learn of mlcache.cache_results() from the catalogs, each at its own time.  So
 * writers and readers agree through shared memory instead.  A database is absent there, and
 * then starting: its commits are stamped, but some that are not may still be under way.  Each
 * of those has raised its process's flag before it looked.  When no flag is left, all entries
 * are stamped as outdated and the database is on.  Nobody waits for that.
 *
 * To switch a database off is always safe, since the next reader switches it on again.
 *
 * Locks: the area's lock guards the table.  Each process keeps a copy of its database's
 * cell, and takes the lock only when "changes" has moved.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/area.h"
#include "base/compat.h"
#include "base/fault.h"
#include "invalidate/database_mode.h"
#include "invalidate/replay.h"
#include "invalidate/twophase.h"
#include "miscadmin.h"

#define MAX_DATABASES 4096

typedef enum SwitchState
{
	SWITCH_ABSENT,
	SWITCH_STARTING,
	SWITCH_ON,
	SWITCH_REPLAYING			/* on until the standby is promoted */
} SwitchState;

typedef struct SwitchCell
{
	Oid			dbid;
	SwitchState state;
	bool		statements;		/* plain ones too, and not only query() */
	uint32		generation;		/* "changes" when the state began */
} SwitchCell;

typedef union UnstampedFlag
{
	pg_atomic_uint32 dbid;		/* of a commit that may not be stamped, or 0 */
	char		padding[PG_CACHE_LINE_SIZE];
} UnstampedFlag;

typedef struct SwitchTable
{
	pg_atomic_uint32 changes;
	int			count;
	SwitchCell	cells[MAX_DATABASES];
	UnstampedFlag flags[FLEXIBLE_ARRAY_MEMBER]; /* each written by its process */
} SwitchTable;

static SwitchTable *table = NULL;
static LWLock *lock;
static SwitchCell mine;
static uint32 mine_at = 0;

static Size
table_size(void)
{
	return offsetof(SwitchTable, flags) + MaxBackends * sizeof(UnstampedFlag);
}

static void
attach(void *memory, bool found, LWLockPadded *locks)
{
	table = memory;
	lock = &locks->lock;
	if (!found)
		memset(table, 0, table_size());
}

void
mlc_mode_init(void)
{
	static const MlcArea area = {
		.name = "mlcache result databases",.size = table_size,.tranche = "mlcache result databases",.attach = attach
	};

	mlc_area_want(&area);
}

static SwitchCell *
find(Oid dbid)
{
	Assert(LWLockHeldByMe(lock));
	for (int i = 0; i < table->count; i++)
		if (table->cells[i].dbid == dbid)
			return &table->cells[i];
	return NULL;
}

static pg_noinline void
copy_mine(void)
{
	const SwitchCell absent = {0};
	const SwitchCell *cell;

	LWLockAcquire(lock, LW_SHARED);
	cell = find(MyDatabaseId);
	mine = cell ? *cell : absent;
	mine_at = pg_atomic_read_u32(&table->changes);
	LWLockRelease(lock);
}

static inline SwitchState
my_state(void)
{
	if (table != NULL && unlikely(mine_at != pg_atomic_read_u32(&table->changes)))
		copy_mine();
	return mine.state;
}

bool
mlc_mode_is_present(void)
{
	return my_state() != SWITCH_ABSENT;
}

bool
mlc_mode_has_statements(void)
{
	return mlc_mode_is_present() && mine.statements;
}

uint32
mlc_mode_generation(void)
{
	SwitchState state = my_state();

	return state == SWITCH_ON || (state == SWITCH_REPLAYING && RecoveryInProgress()) ? mine.generation : 0;
}

static void
enter(SwitchCell *cell, SwitchState state)
{
	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));
	cell->state = state;
	cell->generation = pg_atomic_add_fetch_u32(&table->changes, 1);
}

static bool
has_unstamped_commit(void)
{
	/* Either a commit sees the new state, or we see its flag. */
	pg_memory_barrier();
	for (int i = 0; i < MaxBackends; i++)
		if (pg_atomic_read_u32(&table->flags[i].dbid) == MyDatabaseId)
			return !MLC_FAULT_SKIP("results-unstamped");
	pg_read_barrier();
	return false;
}

static void
advance(SwitchCell *cell)
{
	if (RecoveryInProgress())
	{
		mlc_replay_follow();
		enter(cell, SWITCH_REPLAYING);
		return;
	}
	if (cell->state != SWITCH_STARTING)
		enter(cell, SWITCH_STARTING);
	if (has_unstamped_commit())
		return;
	if (!MLC_FAULT_SKIP("results-adopt"))
		mlc_twophase_adopt();
	mlc_stamps_write(MLC_NAME_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL, mlc_stamps_advance());
	enter(cell, SWITCH_ON);
}

void
mlc_mode_start(bool statements)
{
	SwitchCell *cell;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find(MyDatabaseId);
	if (cell == NULL)
	{
		cell = &table->cells[table->count < MAX_DATABASES ? (Oid) table->count++ : MyDatabaseId % MAX_DATABASES];
		cell->dbid = MyDatabaseId;
		cell->state = SWITCH_ABSENT;
	}
	if (cell->statements != statements)
		enter(cell, SWITCH_ABSENT);
	cell->statements = statements;
	if (cell->state != (RecoveryInProgress() ? SWITCH_REPLAYING : SWITCH_ON))
		advance(cell);
	LWLockRelease(lock);
}

void
mlc_mode_stop(Oid dbid)
{
	SwitchCell *cell;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find(dbid);
	if (cell != NULL)
	{
		enter(cell, SWITCH_ABSENT);
		*cell = table->cells[--table->count];
	}
	LWLockRelease(lock);
}

bool
mlc_mode_begin_commit(void)
{
	if (mlc_mode_is_present())
		return true;
	pg_atomic_write_u32(&table->flags[mlc_my_proc_number()].dbid, MyDatabaseId);
	pg_memory_barrier();
	return mlc_mode_is_present();
}

void
mlc_mode_end_commit(void)
{
	pg_write_barrier();
	pg_atomic_write_u32(&table->flags[mlc_my_proc_number()].dbid, InvalidOid);
}

List *
mlc_mode_databases(void)
{
	List	   *databases = NIL;

	LWLockAcquire(lock, LW_SHARED);
	for (int i = 0; i < table->count; i++)
		if (table->cells[i].statements)
			databases = lappend_oid(databases, table->cells[i].dbid);
	LWLockRelease(lock);
	return databases;
}
