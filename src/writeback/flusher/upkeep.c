/*-------------------------------------------------------------------------
 *
 * writeback/flusher/upkeep.c
 *	  The flusher's housekeeping: health, old stamps, vacuum.
 *
 * Autovacuum comes once a minute at best, by when a busy queue has millions of dead
 * rows.  So the flusher vacuums its tables itself.  It shrinks them once it is idle, or
 * far larger than the present load needs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/guc.h"
#include "base/list.h"
#include "commands/vacuum.h"
#include "ddl/locks.h"
#include "writeback/merge/rights.h"
#include "writeback/flusher/pass.h"
#include "writeback/flusher/upkeep.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/horizon.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/stamp.h"
#include "writeback/merge/transaction.h"
#include "miscadmin.h"
#include "rule/inval.h"
#include "rule/spi.h"
#include "shm/trouble.h"
#include "storage/lmgr.h"
#include "storage/lock.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/memutils.h"

#define VACUUM_ROWS 10000
#define SMALL_BYTES 65536		/* a table of this size is not shrunk */
#define ROW_BYTES 512			/* ample for most rows */
#define MANY_CONFLICTS 10000
#define COUNT_INTERVAL 5000		/* ms between two counts of the conflicts */

static int64 dead_rows = 0;		/* since the last vacuum */
static uint64 idle_rounds = 0;
static uint64 bloated_rounds = 0;
static bool held_back = false;	/* pruning and vacuum would free nothing */
static uint64 pruned_after = 0; /* MlcFlushShared.finished at the last pruning */

/* Returns the stamp of the oldest change. */
static MlcStamp
look_at_queue(bool restoring)
{
	const MlcMergeTable *slowest = NULL;
	int64		count = 0;
	MlcStamp	oldest = PG_INT64_MAX;
	int64		age;

	foreach_ptr(MlcMergeTable, table, mlc_merge_tables())
	{
		MlcStamp	since;

		count += mlc_queue_count(table->rule->id, &since);
		if (since < oldest)
			slowest = table;
		oldest = Min(oldest, since);
	}
	age = (mlc_flush_stamp() - oldest) / 1000;

	/* The running count knows nothing of rollbacks. */
	pg_atomic_write_u64(&mlc_flush_here()->backlog, count);
	if (count > 0 && count >= mlc_merge_queue_limit)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_MERGE_QUEUE_FULL, MLC_QUEUE_WRITER,
								  "mlcache.merge() locks and updates rows itself until there is room.",
								  "SELECT * FROM mlcache.stat_writers; -- or raise mlcache.merge_queue_limit");
	if (slowest && mlc_alert_lag > 0 && age > (int64) mlc_alert_lag + mlc_flush_interval)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_CHANGES_WAIT, MLC_QUEUE_WRITER,
								  psprintf("A write-back change of %s has waited for %lld s. %s", mlc_merge_table_name(slowest), (long long) age / 1000,
										   restoring ? "The session that restored it is still open." :
										   "Its row or table is locked, or the worker that writes the changes cannot keep up."),
								  "SELECT pid, xact_start, query FROM pg_stat_activity ORDER BY xact_start;");
	else
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_CHANGES_WAIT, NULL);
	return oldest;
}

static void
look_at_rejected(void)
{
	const char *sql =
	"SELECT count(*), string_agg(DISTINCT coalesce(relation::text, 'no table'), ', ')"
	" FROM (SELECT relation FROM mlcache.merge_rejected LIMIT 1000) r";
	char	  **row = linitial(mlc_spi_run(sql));

	if (row[1])
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_CHANGES_REJECTED, "mlcache.rejected",
								  psprintf("Table %s has refused at least %s queued change(s).", row[1], row[0]),
								  "SELECT * FROM mlcache.rejected; -- then mlcache.retry(id), or DELETE them");
	else
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_CHANGES_REJECTED, NULL);
}

/* Only the user removes conflicts.  The newest ones tell which column makes them. */
static void
look_at_conflicts(void)
{
	static int64 due = 0;
	const char *sql =
	"SELECT mode() WITHIN GROUP (ORDER BY concat_ws('.', relation, quote_ident(column_name)))"
	" FROM (SELECT relation, column_name FROM mlcache.merge_conflict"
	"  WHERE relation IN (SELECT oid FROM pg_class) ORDER BY id DESC LIMIT %d) c HAVING count(*) = %d";
	List	   *rows;

	if (mlc_clock_ms() < due)
		return;
	due = mlc_clock_ms() + COUNT_INTERVAL;
	rows = mlc_spi_run(psprintf(sql, MANY_CONFLICTS, MANY_CONFLICTS));
	if (rows != NIL)
		(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_MANY_CONFLICTS, "mlcache.conflicts",
								  psprintf("mlcache.conflicts has %d rows or more, which stay until you delete them. Among the newest conflicts, %s has the most.",
										   MANY_CONFLICTS, ((char **) linitial(rows))[0]),
								  "DELETE FROM mlcache.conflicts; -- and give a column such as updated_at the merge rule \"greatest\"");
	else
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_MANY_CONFLICTS, NULL);
}

static void
look(void *horizon)
{
	/*
	 * A restore brings changes before their rule, without which they are not
	 * seen here.
	 */
	bool		restoring = mlc_queue_is_being_restored();
	MlcStamp	oldest;
	uint64		finished;
	uint64		changes = mlc_inval_changes;
	static uint64 fitted_after = PG_UINT64_MAX;

	AcceptInvalidationMessages();
	oldest = look_at_queue(restoring);
	finished = pg_atomic_read_u64(&mlc_flush_here()->finished);
	look_at_rejected();
	look_at_conflicts();
	if (fitted_after != changes && mlc_rights_fit())
		fitted_after = changes;
	MLC_FAULT("flusher-before-prune");
	held_back = mlc_horizon_held_back() > 0;

	/* Pruning also gives a prepared deletion the time of its commit. */
	if (!restoring && (!held_back || finished != pruned_after))
		dead_rows += mlc_stamp_prune(Min(oldest, *(MlcStamp *) horizon));
	pruned_after = finished;
}

/* VACUUM would wait five seconds for the lock that it shrinks a table under. */
static bool
is_unused(const char *name)
{
	int			users;

	(void) mlc_locks_holders(mlc_merge_relid(name), AccessExclusiveLock, &users);
	return users == 0;
}

static bool
all_are_unused(void)
{
	return is_unused("merge_queue") && is_unused("merge_stamp") && is_unused("site_outbox");
}

static bool
exceeds(const char *name, int64 bytes)
{
	return DatumGetInt64(DirectFunctionCall2(pg_relation_size, ObjectIdGetDatum(mlc_merge_relid(name)),
											 CStringGetTextDatum("main"))) > bytes;
}

/* An old snapshot or a new row may be in the way, so shrinking is tried at doubling intervals. */
static bool
is_due(uint64 rounds)
{
	return rounds > 1 && (rounds & (rounds - 1)) == 0;
}

/* Counts a round in which what a burst has left could be given back. */
static void
look_at_size(void *taken)
{
	int64		rows = VACUUM_ROWS + *(int64 *) taken + (int64) pg_atomic_read_u64(&mlc_flush_here()->backlog);

	if (held_back || !(exceeds("merge_queue", rows * ROW_BYTES) || exceeds("site_outbox", rows * ROW_BYTES)))
		bloated_rounds = 0;
	else if (all_are_unused())
		bloated_rounds++;
}

static void
vacuum_tables(void *arg)
{
	bool		shrink = *(bool *) arg &&
	(exceeds("merge_queue", SMALL_BYTES) || exceeds("merge_stamp", SMALL_BYTES) || exceeds("site_outbox", SMALL_BYTES)) &&
	all_are_unused();
	const char *sql = "VACUUM (SKIP_LOCKED, PARALLEL 0, TRUNCATE %d) mlcache.merge_queue, mlcache.merge_stamp, mlcache.site_outbox";
	RawStmt    *parsed;

	if (!shrink && dead_rows < VACUUM_ROWS)
		return;
	MemoryContextSwitchTo(PortalContext);
	parsed = linitial(pg_parse_query(psprintf(sql, shrink)));
	ExecVacuum(make_parsestate(NULL), castNode(VacuumStmt, parsed->stmt), true);
	dead_rows = 0;
}

void
mlc_merge_upkeep(MlcStamp horizon, int64 taken)
{
	int64		before = dead_rows;
	uint64		bloated_before = bloated_rounds;
	ErrorData  *error = mlc_transaction_try(look, &horizon);
	bool		shrink;

	dead_rows += taken;
	idle_rounds = dead_rows > before || held_back ? 0 : idle_rounds + 1;
	if (error == NULL && taken > 0)
		error = mlc_transaction_try(look_at_size, &taken);
	shrink = is_due(idle_rounds) || (bloated_rounds > bloated_before && is_due(bloated_rounds));
	if (error == NULL && !held_back && (dead_rows >= VACUUM_ROWS || shrink))
	{
		/* VACUUM keeps there what outlasts its transactions. */
		PortalContext = CurrentMemoryContext;
		error = mlc_transaction_try(vacuum_tables, &shrink);
		PortalContext = NULL;
	}
	mlc_pass_report("upkeep", error);
}

void
mlc_merge_upkeep_end(void)
{
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_CHANGES_WAIT, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_CHANGES_REJECTED, NULL);
	mlc_trouble_clear(MyDatabaseId, MLC_FINDING_MANY_CONFLICTS, NULL);
	mlc_pass_report(NULL, NULL);
}
