/*-------------------------------------------------------------------------
 *
 * writeback/flusher/pass.c
 *	  The flusher's pass over the queue.
 *
 * It also moves the marks of writeback/merge/flush.h.  Tables are spread over lanes with a mark
 * each, so one that is locked does not send the readers of all others to their rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "base/fault.h"
#include "base/redact.h"
#include "writeback/flusher/pass.h"
#include "writeback/merge/flush.h"
#include "writeback/merge/horizon.h"
#include "writeback/merge/ledger.h"
#include "writeback/merge/parked.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/reorder.h"
#include "writeback/merge/transaction.h"
#include "miscadmin.h"
#include "rule/spi.h"
#include "shm/trouble.h"
#include "writeback/site/state.h"
#include "utils/inval.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

typedef struct PassWork
{
	MemoryContext context;
	MlcPass		pass;
	List	   *rules;
	uint64		rules_seen;
	bool		anew;			/* the marks are not to be trusted */
	bool		failed_without_table;
	MlcFlushSweep before;		/* as the last pass has left it */
	MlcFlushSweep after;
	int64		starts[MLC_FLUSH_LANES];	/* where this one begins */

	/* of the rule whose turn it is */
	MlcQueueTake take;
	char	   *subject;
	bool		tried;
	bool		more_parked;
	int64		taken;
	MlcApplied	done;
} PassWork;

/* mlc_rule_changes when the whole queue was last gone through. */
static uint64 surveyed = PG_UINT64_MAX;

/* Marks that readers get once the relay has delivered all commits up to to_show_at. */
static uint64 to_show[MLC_FLUSH_LANES];
static XLogRecPtr to_show_at = InvalidXLogRecPtr;

void
mlc_pass_report(const char *subject, ErrorData *error)
{
	if (error == NULL)
	{
		mlc_trouble_clear(MyDatabaseId, MLC_FINDING_BATCH_FAILS, subject);
		return;
	}
	mlc_redact_error(error);
	if (mlc_trouble_report(MyDatabaseId, MLC_FINDING_BATCH_FAILS, subject, error->message,
						   error->hint ? error->hint : "The changes are kept, and tried again until the cause is removed."))
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("could not flush changes of %s: %s", subject, error->message)));
}

static void
list_rules(void *arg)
{
	PassWork   *work = arg;
	ListCell   *lc;

	work->pass.horizon = mlc_horizon_look(&work->after);
	mlc_flush_get_sweep(&work->before);
	PushActiveSnapshot(GetLatestSnapshot());
	for (int lane = 0; lane < MLC_FLUSH_LANES; lane++)
		work->starts[lane] = mlc_horizon_start(&work->before, lane);
	PopActiveSnapshot();
	AcceptInvalidationMessages();
	work->rules_seen = mlc_rule_changes;
	work->anew = work->rules_seen != surveyed;
	MemoryContextSwitchTo(work->context);
	foreach(lc, mlc_merge_tables())
		work->rules = lappend_int(work->rules, ((MlcMergeTable *) lfirst(lc))->rule->id);
	if (work->anew)
		MLC_FAULT("flusher-before-survey");

	/*
	 * Changes whose rule has gone find a new one by their key, or are
	 * rejected.
	 */
	foreach(lc, work->anew ? mlc_spi_run("SELECT DISTINCT rule FROM mlcache.merge_queue") : NIL)
		work->rules = list_append_unique_int(work->rules, atoi(((char **) lfirst(lc))[0]));
	if (work->anew)
		mlc_parked_reset(work->rules);
}

void
mlc_pass_count(int64 rows, int64 refused)
{
	if (rows + refused == 0)
		return;
	(void) mlc_ledger_advance(MLC_QUEUE_WRITER, mlc_ledger_applied(MLC_QUEUE_WRITER) + 1);
	mlc_ledger_count(MLC_QUEUE_WRITER, rows, refused, 0);
	MLC_FAULT("flusher-before-commit");
}

static void
apply_batch(void *arg)
{
	PassWork   *work = arg;
	MlcMergeTable *table = mlc_merge_table_committed(work->take.rule, InvalidOid);
	List	   *changes;

	if (table)
		work->subject = MemoryContextStrdup(work->context, mlc_merge_table_name(table));
	if (mlc_queue_is_being_restored() || mlc_site_is_copy() || (table && mlc_apply_lock(table, false) == NULL))
		return;
	work->tried = true;
	changes = mlc_parked_take(work->take.rule, &work->more_parked);
	changes = list_concat(changes, mlc_queue_take(&work->take));
	work->taken = list_length(changes);
	work->done = mlc_reorder_first_try(MLC_QUEUE_WRITER, changes, false);
	mlc_pass_count(work->done.rows, work->done.refused);
}

/* Returns the position before which the rule has only parked and uncommitted changes. */
static int64
pass_rule(PassWork *work, int32 rule)
{
	int64		from = work->anew ? 0 : work->starts[rule % MLC_FLUSH_LANES];
	MlcQueueTake take = {.rule = rule,.until = PG_INT64_MAX,.sweep = &work->before,.position = from,.end = PG_INT64_MAX};
	ErrorData  *error;

	work->take = take;
	work->subject = NULL;
	work->tried = false;
	error = mlc_transaction_try(apply_batch, work);
	mlc_parked_end(error == NULL);
	mlc_pass_report(work->subject ? work->subject : MLC_QUEUE_WRITER, error);

	/* Only a survey finds the changes that have no table. */
	if (work->subject == NULL)
		work->rules_seen = PG_UINT64_MAX;
	work->failed_without_table |= error && work->subject == NULL;
	if (error || !work->tried)
		return from;
	work->pass.taken += work->taken;
	pg_atomic_fetch_sub_u64(&mlc_flush_here()->backlog, work->taken);
	work->pass.more |= work->more_parked;
	if (work->take.more)
	{
		work->pass.reached = Min(work->pass.reached, work->take.position);
		work->pass.more |= list_length(work->done.deferred) - list_length(work->done.doubtful) < work->taken;
	}
	if (work->take.missed != 0)
		return work->take.missed;
	return work->take.more ? work->take.position : PG_INT64_MAX;
}

MlcPass
mlc_pass_run(void)
{
	MlcFlushShared *shared = mlc_flush_here();
	PassWork	work = {.context = CurrentMemoryContext,.pass.reached = mlc_flush_stamp()};
	ErrorData  *error = mlc_transaction_try(list_rules, &work);
	int64		least = work.pass.horizon;

	if (error)
	{
		surveyed = PG_UINT64_MAX;
		mlc_pass_report(MLC_QUEUE_WRITER, error);
		return work.pass;
	}
	for (int lane = 0; lane < MLC_FLUSH_LANES; lane++)
	{
		int64		emptied = work.pass.horizon;
		ListCell   *lc;

		foreach(lc, work.rules)
		{
			int64		position;
			MlcStamp	parked;

			if (lfirst_int(lc) % MLC_FLUSH_LANES != lane)
				continue;
			position = pass_rule(&work, lfirst_int(lc));
			parked = mlc_parked_since(lfirst_int(lc));
			work.after.lanes[lane] = Min(work.after.lanes[lane], position);
			emptied = Min(emptied, Min(position, parked));
		}
		pg_atomic_write_u64(&shared->lanes[lane].emptied, emptied);
		least = Min(least, emptied);
	}
	pg_atomic_write_u64(&shared->all.emptied, least);
	mlc_flush_set_sweep(&work.after);
	surveyed = work.rules_seen;
	if (!work.failed_without_table)
		mlc_pass_report(MLC_QUEUE_WRITER, NULL);
	return work.pass;
}

void
mlc_pass_show(void)
{
	MlcFlushShared *shared = mlc_flush_here();
	MlcRelayShared *relay = mlc_segment_my_relay();
	uint64		least = PG_UINT64_MAX;

	if (pg_atomic_read_u64(&relay->safe_lsn) < to_show_at)
		return;
	for (int lane = 0; lane < MLC_FLUSH_LANES; lane++)
	{
		pg_atomic_write_u64(&shared->lanes[lane].shown, to_show[lane]);
		least = Min(least, to_show[lane]);
		to_show[lane] = pg_atomic_read_u64(&shared->lanes[lane].emptied);
	}
	pg_atomic_write_u64(&shared->all.shown, least);

	/* After a restart, want_lsn knows nothing of the commits before it. */
	if (to_show_at == InvalidXLogRecPtr)
		to_show_at = GetFlushRecPtr(NULL);
	to_show_at = Max(to_show_at, pg_atomic_read_u64(&relay->want_lsn));
}
