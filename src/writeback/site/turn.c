/*-------------------------------------------------------------------------
 *
 * writeback/site/turn.c
 *	  What the flusher does for a site.
 *
 * Each task is a transaction that gives way to the application (writeback/merge/wait.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/guc.h"
#include "writeback/buffer/describe.h"
#include "writeback/merge/horizon.h"
#include "writeback/merge/transaction.h"
#include "writeback/merge/wait.h"
#include "miscadmin.h"
#include "shm/trouble.h"
#include "writeback/site/apply.h"
#include "writeback/site/compare_worker.h"
#include "writeback/site/contention.h"
#include "writeback/site/pages.h"
#include "writeback/site/seal.h"
#include "writeback/site/sequence.h"
#include "writeback/site/sum.h"
#include "writeback/site/turn.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* All times are in ms. */
#define TEND_INTERVAL 1000
#define TABLE_PATIENCE 100
#define LONGEST_TURN 500
#define LINK_GRACE 5000			/* a link may be down for so long */

typedef void (*SiteTask) (MlcSiteSelf *self);

/* What mlcache.site_findings() can say. */
static const MlcFindingKind findings[] = {
	MLC_FINDING_COPY_OF_SITE,
	MLC_FINDING_THIS_SITE_GIVEN_UP,
	MLC_FINDING_SITE_GIVEN_UP,
	MLC_FINDING_SITES_DIFFER,
	MLC_FINDING_SITE_BEHIND,
	MLC_FINDING_SITE_BATCHES_MISSING,
	MLC_FINDING_SITE_COLUMN_MISSING,
};

/* A subscription that brings nothing. */
typedef struct SiteLink
{
	Oid			oid;
	TimestampTz down_since;
} SiteLink;

static bool more;				/* batches are ready */
static bool begun = false;		/* this process has skipped its numbers */
static TimestampTz tended_at = 0;

static void
run_task(void *argument)
{
	SiteTask   *task = argument;
	MlcSiteSelf self;

	mlc_describe_all_closed = mlc_site_is_given_up();
	if (!mlc_site_exists())
		return;
	mlc_site_fault("site-turn");

	/* Our tables grow and shrink faster than their statistics. */
	mlc_transaction_set("enable_seqscan", "off");
	mlc_transaction_set("enable_bitmapscan", "off");
	mlc_transaction_set("enable_tidscan", "on");
	mlc_transaction_set("plan_cache_mode", "force_generic_plan");
	mlc_transaction_set("max_parallel_workers_per_gather", "0");
	mlc_site_lock();
	SPI_connect();
	if (mlc_site_self(&self))
	{
		/* A restore fills the outbox without counting. */
		if (!self.is_copy)
			mlc_pages_survey();
		(*task) (&self);
	}
	SPI_finish();
}

/* Runs a task that locks no rows.  If it gives way, a later turn repeats it. */
static void
run(SiteTask task)
{
	MlcWait		wait = {.patience = TABLE_PATIENCE,.budget = LONGEST_TURN};
	ErrorData  *error = mlc_wait_try(run_task, &task, &wait);

	if (error)
		ReThrowError(error);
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
	more = is_active(self) && mlc_site_apply(self);
}

static void
report_findings(void)
{
	SPITupleTable *found = mlc_site_query("SELECT * FROM mlcache.site_findings()", "");

	for (size_t kind = 0; kind < lengthof(findings); kind++)
		for (uint64 i = 0; i < found->numvals; i++)
			if (strcmp(mlc_site_text(found, i, 0), mlc_findings[findings[kind]].name) == 0)
				(void) mlc_trouble_report(MyDatabaseId, findings[kind], mlc_site_text(found, i, 1),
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
			(void) mlc_trouble_report(MyDatabaseId, MLC_FINDING_LINK_TO_SITE_DOWN, mlc_site_text(found, i, 1),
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

		/*
		 * What is removed under an old snapshot stays, and is in the way of
		 * every scan.
		 */
		keep = Max(keep, mlc_site_grace) + mlc_horizon_held_back();
		result = mlc_site_query("SELECT mlcache.site_tend($1 * interval '1 s', $2)", "ii", keep, most);
		if (DatumGetBool(mlc_site_field(result, 0, 0)))
			tended_at = 0;
		report_links();
		mlc_sequence_report();
	}
	else if (!self->takes_part && !self->is_copy)
		(void) mlc_site_query("DELETE FROM mlcache.site_outbox", "");
	report_findings();
}

static MlcTurn
turn(bool asked)
{
	static bool failed = false; /* an error leaves it true */
	TimestampTz began = GetCurrentTimestamp();
	SiteTask	task = apply;
	bool		applied;

	if (!begun)
		run(begin);

	/* After an error, a sum that cannot be computed must cost only its row. */
	mlc_sum_careful = failed;
	if (began < tended_at || TimestampDifferenceExceeds(tended_at, began, TEND_INTERVAL))
	{
		tended_at = began;
		run(tend);
	}
	failed = true;
	do
	{
		run(seal);
		more = false;
		applied = mlc_contention_run(run_task, &task);
	} while (applied && more && !TimestampDifferenceExceeds(began, GetCurrentTimestamp(), LONGEST_TURN));
	failed = false;

	/* mlcache.flush() does not wait for other sites. */
	return more && applied ? MLC_TURN_BUSY : MLC_TURN_DONE;
}

const MlcWriter mlc_site_writer = {.name = "sites",.turn = turn,.has_work = mlc_site_exists};
