/*-------------------------------------------------------------------------
 *
 * queries/resultcache/invalidate/database_mode.c
 *	  In which databases commits are stamped, and results may be served.
 *
 * Sessions learn of mlcache.cache_results() from the catalogs, each at its own
 * time.  So writers and readers agree through shared memory instead.  A
 * database is absent there, and then starting: its commits are stamped, but
 * some that are not may still be under way.  Each of those has raised its
 * process's flag before it looked.  When no flag is left, all entries are
 * invalidated and the database is on.  Nobody waits for that.
 *
 * To switch a database off is always safe, since the next reader switches it
 * on again.
 *
 * Locks: the area's lock guards the table.  Each process keeps a copy of its
 * database's cell, and takes the lock only when "changes" has moved.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/area.h"
#include "base/compat.h"
#include "base/fault.h"
#include "miscadmin.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/replay.h"
#include "queries/resultcache/invalidate/twophase.h"

#define MAX_DATABASES 4096

typedef enum DatabaseMode
{
	MODE_ABSENT,				/* commits are not stamped */
	MODE_STARTING,				/* new commits are stamped; nothing is served */
	MODE_ON,					/* all commits are stamped */
	MODE_REPLAYING				/* on until the standby is promoted */
} DatabaseMode;

typedef struct ModeCell
{
	Oid			dbid;
	DatabaseMode state;
	bool		statements;		/* plain statements are cached, not only
								 * query() */
	uint32		generation;		/* "changes" when the state began */
} ModeCell;

typedef union UnstampedFlag
{
	pg_atomic_uint32 dbid;		/* of a commit that may not be stamped, or 0 */
	char		padding[PG_CACHE_LINE_SIZE];
} UnstampedFlag;

typedef struct ModeTable
{
	pg_atomic_uint32 changes;	/* counts changes of state; read without the
								 * lock */
	int			count;			/* cells in use */
	ModeCell	cells[MAX_DATABASES];
	UnstampedFlag flags[FLEXIBLE_ARRAY_MEMBER]; /* each written by its process */
} ModeTable;

static ModeTable *table = NULL;
static LWLock *lock;
static ModeCell my_cell;
static uint32 my_cell_copied_at = 0;

static Size
table_size(void)
{
	return offsetof(ModeTable, flags) + MaxBackends * sizeof(UnstampedFlag);
}

void
mlc_mode_init(void)
{
	static const MlcArea area = {
		.name = "mlcache result databases",.size = table_size,
		.tranche = "mlcache result databases",.memory = (void **) &table,.lock = &lock
	};

	mlc_area_want(&area);
}

static ModeCell *
find_cell(Oid dbid)
{
	Assert(LWLockHeldByMe(lock));
	for (int i = 0; i < table->count; i++)
		if (table->cells[i].dbid == dbid)
			return &table->cells[i];
	return NULL;
}

static pg_noinline void
copy_my_cell(void)
{
	const ModeCell absent = {0};
	const ModeCell *cell;

	LWLockAcquire(lock, LW_SHARED);
	cell = find_cell(MyDatabaseId);
	if (cell != NULL)
		my_cell = *cell;
	else
		my_cell = absent;
	my_cell_copied_at = pg_atomic_read_u32(&table->changes);
	LWLockRelease(lock);
}

static inline DatabaseMode
my_state(void)
{
	if (table != NULL && unlikely(my_cell_copied_at != pg_atomic_read_u32(&table->changes)))
		copy_my_cell();
	return my_cell.state;
}

pg_attribute_hot bool
mlc_mode_is_present(void)
{
	return my_state() != MODE_ABSENT;
}

pg_attribute_hot bool
mlc_mode_has_statements(void)
{
	return mlc_mode_is_present() && my_cell.statements;
}

pg_attribute_hot uint32
mlc_mode_generation(void)
{
	DatabaseMode state = my_state();

	if (state == MODE_ON)
		return my_cell.generation;
	if (state == MODE_REPLAYING && RecoveryInProgress())
		return my_cell.generation;
	return 0;
}

/* Changes a cell's state, and makes every process copy its cell again. */
static void
set_state(ModeCell *cell, DatabaseMode state)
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
	{
		if (pg_atomic_read_u32(&table->flags[i].dbid) != MyDatabaseId)
			continue;
		if (MLC_FAULT_SKIP("results-unstamped"))
			return false;
		return true;
	}
	pg_read_barrier();
	return false;
}

/* Switches this database on, or leaves it starting while an unstamped commit is under way. */
static void
try_to_switch_on(ModeCell *cell)
{
	if (RecoveryInProgress())
	{
		mlc_replay_follow();
		set_state(cell, MODE_REPLAYING);
		return;
	}
	if (cell->state != MODE_STARTING)
		set_state(cell, MODE_STARTING);
	if (has_unstamped_commit())
		return;
	if (!MLC_FAULT_SKIP("results-adopt"))
		mlc_twophase_adopt();

	/* Entries from an earlier time may have missed commits. */
	mlc_stamps_write(MLC_TAG_DATABASE(MyDatabaseId), MLC_COLUMNS_ALL, mlc_stamps_advance());
	set_state(cell, MODE_ON);
}

/* Gives this database a cell.  In a full table, that switches another database off. */
static ModeCell *
add_cell(void)
{
	ModeCell   *cell;

	Assert(LWLockHeldByMeInMode(lock, LW_EXCLUSIVE));
	if (table->count < MAX_DATABASES)
		cell = &table->cells[table->count++];
	else
		cell = &table->cells[MyDatabaseId % MAX_DATABASES];
	cell->dbid = MyDatabaseId;
	cell->state = MODE_ABSENT;
	return cell;
}

void
mlc_mode_start(bool statements)
{
	ModeCell   *cell;
	DatabaseMode serving = MODE_ON;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find_cell(MyDatabaseId);
	if (cell == NULL)
		cell = add_cell();
	if (cell->statements != statements)
		set_state(cell, MODE_ABSENT);
	cell->statements = statements;
	if (RecoveryInProgress())
		serving = MODE_REPLAYING;
	if (cell->state != serving)
		try_to_switch_on(cell);
	LWLockRelease(lock);
}

void
mlc_mode_stop(Oid dbid)
{
	ModeCell   *cell;

	LWLockAcquire(lock, LW_EXCLUSIVE);
	cell = find_cell(dbid);
	if (cell != NULL)
	{
		set_state(cell, MODE_ABSENT);
		*cell = table->cells[--table->count];
	}
	LWLockRelease(lock);
}

pg_attribute_hot bool
mlc_mode_begin_commit(void)
{
	if (mlc_mode_is_present())
		return true;

	/* Raise the flag and look again.  Pairs with has_unstamped_commit(). */
	pg_atomic_write_u32(&table->flags[mlc_my_proc_number()].dbid, MyDatabaseId);
	pg_memory_barrier();
	return mlc_mode_is_present();
}

pg_attribute_hot void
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
