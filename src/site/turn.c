/*-------------------------------------------------------------------------
 *
 * site/turn.c
 *	  What the flusher does for a site.
 *
 * A batch needs all of its rows at once, and so it can deadlock with the application.
 * The flusher waits for less than deadlock_timeout and then gives way.  Where writers
 * keep it from ever having all rows, it locks their tables for a moment.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "merge/attempt.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "site/apply.h"
#include "site/seal.h"
#include "site/turn.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

/* All times are in ms. */
#define TEND_INTERVAL 1000
#define ROW_PATIENCE 25
#define TABLE_PATIENCE 100		/* at first; it doubles with each failure */
#define EXCLUSIVE_SPELL 2000	/* tables are locked for so long once it
								 * helped */
#define TELL_AFTER 10000
#define LONGEST_TURN 500

typedef void (*SiteTask) (MlcSiteSelf *self);

typedef struct SiteRun
{
	SiteTask	task;
	int			patience;		/* for each lock */
} SiteRun;

/* What mlcache.site_findings() can say. */
static const MlcTroubleKind findings[] = {
	{.name = "copy of a site",.lifetime = 4},
	{.name = "this site was given up",.critical = true,.lifetime = 4},
	{.name = "site was given up",.critical = true,.lifetime = 4},
	{.name = "sites differ",.critical = true,.lifetime = 4},
	{.name = "site is behind",.lifetime = 4},
	{.name = "batches of a site are missing",.critical = true,.lifetime = 4},
	{.name = "column is missing at this site",.lifetime = 4},
};
static const MlcTroubleKind held_up = {.name = "changes of sites wait for a lock"};

static bool more;				/* batches are ready */
static bool exclusive;
static TimestampTz tended_at = 0;

static void
set_local(const char *name, const char *value)
{
	(void) set_config_option(name, value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

static void
run_task(void *argument)
{
	SiteRun    *work = argument;
	MlcSiteSelf self;

	if (!mlc_site_exists())
		return;
	MLC_FAULT("site-turn");
	set_local("lock_timeout", psprintf("%d", Min(work->patience, DeadlockTimeout / 2 + 1)));

	/* Our tables grow and shrink faster than their statistics. */
	set_local("enable_seqscan", "off");
	set_local("enable_bitmapscan", "off");
	set_local("plan_cache_mode", "force_generic_plan");
	set_local("max_parallel_workers_per_gather", "0");
	mlc_site_lock();
	SPI_connect();
	if (mlc_site_self(&self))
		work->task(&self);
	SPI_finish();
}

/* Runs a task in a transaction.  False: another transaction was in the way. */
static bool
run(SiteTask task, int patience)
{
	SiteRun		work = {task, patience};
	ErrorData  *error = mlc_attempt_transaction(run_task, &work);

	if (error && error->sqlerrcode != ERRCODE_LOCK_NOT_AVAILABLE &&
		ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_TRANSACTION_ROLLBACK)
		ReThrowError(error);
	return error == NULL;
}

static bool
is_active(const MlcSiteSelf *self)
{
	return self->takes_part && !self->is_copy;
}

static void
seal(MlcSiteSelf *self)
{
	if (is_active(self))
		(void) mlc_seal(self);
}

static void
apply(MlcSiteSelf *self)
{
	more = is_active(self) && mlc_site_apply(self, exclusive);
}

static void
report_findings(void)
{
	SPITupleTable *found = mlc_site_query("SELECT * FROM mlcache.site_findings()", "");

	for (size_t kind = 0; kind < lengthof(findings); kind++)
		for (uint64 i = 0; i < found->numvals; i++)
			if (strcmp(mlc_site_text(found, i, 0), findings[kind].name) == 0)
				(void) mlc_trouble_report(MyDatabaseId, &findings[kind], mlc_site_text(found, i, 1),
										  mlc_site_text(found, i, 2), mlc_site_text(found, i, 3));
}

static void
tend(MlcSiteSelf *self)
{
	int64		most = mlc_slot_max_retained < 0 ? PG_INT64_MAX : mlc_slot_max_retained * INT64CONST(1048576);

	if (is_active(self))
	{
		SPITupleTable *result;

		(void) mlc_site_query("SELECT mlcache.site_release_wal($1)", "i", most);
		result = mlc_site_query("SELECT mlcache.site_tend($1 * interval '1 s', $2)", "ii", (int64) mlc_site_grace, most);
		if (DatumGetBool(mlc_site_field(result, 0, 0)))
			tended_at = 0;
	}
	else if (!self->is_copy)
		(void) mlc_site_query("DELETE FROM mlcache.site_outbox", "");
	report_findings();
}

/* False: it has given way. */
static bool
apply_with_locks(void)
{
	static int	failures = 0;	/* in a row */
	static int	table_failures = 0;
	static TimestampTz failing_since;
	static TimestampTz exclusive_until = 0;
	static TimestampTz exclusive_from = 0;
	TimestampTz now = GetCurrentTimestamp();
	int			patience;

	if (failures >= 2 && now >= exclusive_from)
		exclusive_until = TimestampTzPlusMilliseconds(now, EXCLUSIVE_SPELL);
	exclusive = now < exclusive_until && !MLC_FAULT_SKIP("site-exclusive");
	patience = exclusive ? TABLE_PATIENCE << Min(table_failures, 3) : ROW_PATIENCE;
	if (run(apply, patience))
	{
		failures = table_failures = 0;
		mlc_trouble_clear(MyDatabaseId, &held_up, NULL);
		return true;
	}
	if (failures++ == 0)
		failing_since = now;
	if (exclusive)
	{
		/* Writers have queued behind us in vain, and get most of the time. */
		table_failures++;
		exclusive_until = 0;
		exclusive_from = TimestampTzPlusMilliseconds(now, 8 * patience);
	}
	if (TimestampDifferenceExceeds(failing_since, now, TELL_AFTER))
		(void) mlc_trouble_report(MyDatabaseId, &held_up, "mlcache flusher",
								  "A transaction holds a row or table that the next batch needs.",
								  "SELECT pid, xact_start, query FROM pg_stat_activity ORDER BY xact_start;");
	return false;
}

static MlcTurn
turn(bool asked)
{
	static bool applied = true; /* an error leaves it false */
	TimestampTz began = GetCurrentTimestamp();

	/* Applying seals, too, but our changes must go out even while it fails. */
	if (!applied)
		(void) run(seal, TABLE_PATIENCE);
	if (began < tended_at || TimestampDifferenceExceeds(tended_at, began, TEND_INTERVAL))
	{
		tended_at = began;
		(void) run(tend, TABLE_PATIENCE);
	}
	do
	{
		applied = more = false;
		applied = apply_with_locks();
	} while (more && !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), LONGEST_TURN));

	/* mlcache.flush() does not wait for other sites. */
	return MLC_TURN_DONE;
}

const MlcWriter mlc_site_writer = {.name = "sites",.turn = turn,.has_work = mlc_site_exists};
