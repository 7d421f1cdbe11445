/*-------------------------------------------------------------------------
 *
 * site/turn.c
 *	  What the flusher does for a site.
 *
 * A batch needs all of its rows at once, and so it can deadlock with the application.
 * The flusher gives way then (site/wait.c).  It has other work, so it waits only briefly
 * for a transaction that does not end, but as long as it takes in a queue that moves.
 * Where writers keep it from ever having all rows, it locks their tables for a moment.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "merge/transaction.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "site/apply.h"
#include "site/compare_worker.h"
#include "site/seal.h"
#include "site/sum.h"
#include "site/turn.h"
#include "site/wait.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* All times are in ms. */
#define TEND_INTERVAL 1000
#define ROW_PATIENCE 25
#define QUEUE_PATIENCE 16000	/* the most for a row whose holders change */
#define QUEUE_SPELL 10000		/* what a queue has needed is kept so long */
#define TABLE_PATIENCE 100		/* at first; it doubles with each failure */
#define EXCLUSIVE_SPELL 2000	/* tables are locked for so long once it
								 * helped */
#define TELL_AFTER 10000
#define LONGEST_TURN 500
#define LINK_GRACE 5000			/* a link may be down for so long */

typedef void (*SiteTask) (MlcSiteSelf *self);

typedef struct SiteRun
{
	SiteTask	task;
	int			patience;		/* for each lock */
	bool		watched;		/* see site/wait.h */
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

static const MlcTroubleKind link_down = {.name = "link to a site is down",.lifetime = 4};

/* A subscription that brings nothing. */
typedef struct SiteLink
{
	Oid			oid;
	TimestampTz down_since;
} SiteLink;

static bool more;				/* batches are ready */
static bool exclusive;
static bool begun = false;		/* this process has skipped its numbers */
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
	set_local("lock_timeout", psprintf("%d", work->patience));
	if (work->watched)
		mlc_site_wait_watch(work->patience > ROW_PATIENCE && !exclusive);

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

/* Runs a task in a transaction.  Returns 0, or the SQLSTATE with which it has given way. */
static int
run(SiteTask task, int patience, bool watched)
{
	SiteRun		work = {task, watched && !exclusive ? patience : Min(patience, DeadlockTimeout / 2 + 1), watched};
	ErrorData  *error = mlc_transaction_try(run_task, &work);

	mlc_site_wait_unwatch();
	if (error && error->sqlerrcode != ERRCODE_LOCK_NOT_AVAILABLE &&
		ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_TRANSACTION_ROLLBACK)
		ReThrowError(error);
	return error ? error->sqlerrcode : 0;
}

static bool
is_active(const MlcSiteSelf *self)
{
	return begun && self->takes_part && !self->is_copy;
}

static void
seal(MlcSiteSelf *self)
{
	if (is_active(self))
		(void) mlc_seal(self);
}

static void
begin(MlcSiteSelf *self)
{
	if (self->takes_part && !self->is_copy)
		mlc_seal_skip(self);
	begun = !self->is_copy;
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
report_links(void)
{
	static List *known = NIL;
	SPITupleTable *found = mlc_site_query("SELECT oid, name, detail, fix FROM mlcache.site_broken_link", "");
	TimestampTz now = GetCurrentTimestamp();
	List	   *down = NIL;

	for (uint64 i = 0; i < found->numvals; i++)
	{
		MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);
		SiteLink   *link = palloc(sizeof(SiteLink));

		*link = (SiteLink)
		{
			DatumGetObjectId(mlc_site_field(found, i, 0)), now
		};
		down = lappend(down, link);
		MemoryContextSwitchTo(old);
		for (int j = 0; j < list_length(known); j++)
			if (((SiteLink *) list_nth(known, j))->oid == link->oid)
				*link = *(SiteLink *) list_nth(known, j);
		if (TimestampDifferenceExceeds(link->down_since, now, LINK_GRACE))
			(void) mlc_trouble_report(MyDatabaseId, &link_down, mlc_site_text(found, i, 1),
									  mlc_site_text(found, i, 2), mlc_site_text(found, i, 3));
	}
	list_free_deep(known);
	known = down;
}

static void
tend(MlcSiteSelf *self)
{
	int64		most = mlc_slot_max_retained < 0 ? PG_INT64_MAX : mlc_slot_max_retained * INT64CONST(1048576);

	if (is_active(self))
	{
		int64		keep = mlc_compare_tend();
		SPITupleTable *result;

		(void) mlc_site_query("SELECT mlcache.site_release_wal($1)", "i", most);
		result = mlc_site_query("SELECT mlcache.site_tend($1 * interval '1 s', $2)", "ii", Max(keep, mlc_site_grace), most);
		if (DatumGetBool(mlc_site_field(result, 0, 0)))
			tended_at = 0;
		if (mlc_site_is_current())
		{
			report_links();
			(void) mlc_site_query("SELECT mlcache.site_fit_rights()", "");
		}
	}
	else if (!self->takes_part && !self->is_copy)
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
	static TimestampTz timed_out_at = 0;
	static int	queue_patience = ROW_PATIENCE;
	static bool stuck = false;	/* behind the same transaction as before */
	TimestampTz now = GetCurrentTimestamp();
	int			patience;
	int			sqlstate;

	if (TimestampDifferenceExceeds(timed_out_at, now, QUEUE_SPELL))
		queue_patience = ROW_PATIENCE;
	if (failures >= 2 && !stuck && now >= exclusive_from)
		exclusive_until = TimestampTzPlusMilliseconds(now, EXCLUSIVE_SPELL);
	exclusive = now < exclusive_until && !MLC_FAULT_SKIP("site-exclusive");
	patience = exclusive ? TABLE_PATIENCE << Min(table_failures, 3) : stuck ? ROW_PATIENCE : queue_patience;
	if ((sqlstate = run(apply, patience, true)) == 0)
	{
		stuck = false;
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
	else if (sqlstate != ERRCODE_LOCK_NOT_AVAILABLE)
		stuck = false;
	else if (!(stuck = mlc_site_wait_is_stuck()))
	{
		queue_patience = Min(4 * queue_patience, QUEUE_PATIENCE);
		timed_out_at = GetCurrentTimestamp();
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

	if (!begun)
		(void) run(begin, TABLE_PATIENCE, false);

	/* After an error, a sum that cannot be computed must cost only its row. */
	mlc_sum_careful = !applied;

	/* Applying seals, too, but our changes must go out even while it fails. */
	if (!applied)
		(void) run(seal, TABLE_PATIENCE, false);
	if (began < tended_at || TimestampDifferenceExceeds(tended_at, began, TEND_INTERVAL))
	{
		tended_at = began;
		(void) run(tend, TABLE_PATIENCE, false);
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
