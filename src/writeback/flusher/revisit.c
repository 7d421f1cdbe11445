/*-------------------------------------------------------------------------
 *
 * writeback/flusher/revisit.c
 *	  Returns to the changes that a pass over the queue cannot finish.
 *
 * A pass skips locked rows, so it never gets one for which writers queue up.  The flusher joins
 * such a queue for one row at a time, and holds no other row meanwhile.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "writeback/flusher/pass.h"
#include "writeback/flusher/revisit.h"
#include "writeback/merge/parked.h"
#include "writeback/merge/queue.h"
#include "writeback/merge/reorder.h"
#include "writeback/merge/transaction.h"
#include "writeback/merge/wait.h"

/* In ms. */
#define LONGEST_VISIT 500		/* no further row is waited for after this */
#define SETBACK_REST 4000		/* after a trigger has met a long transaction */

typedef struct Revisit
{
	MlcBusyRow	row;
	MlcStamp	tried;
	int64		taken;
} Revisit;

static bool
is_of_row(const MlcChange *change, void *arg)
{
	const MlcBusyRow *row = arg;

	return strcmp(change->key, row->key) == 0;
}

static void
apply_busy_row(void *arg)
{
	Revisit    *work = arg;
	const MlcMergeTable *table = mlc_merge_table_of_rule(work->row.rule);
	MlcQueueTake take = {.rule = work->row.rule,.until = PG_INT64_MAX,.filter = is_of_row,.arg = &work->row};
	List	   *changes;
	MlcApplied	own;
	MlcApplied	others;
	bool		more;

	if (table == NULL || mlc_apply_lock(table, false) == NULL)
	{
		mlc_parked_served(&work->row);
		return;
	}
	take.position = MLC_QUEUE_PARKED + mlc_parked_since(take.rule);
	changes = mlc_queue_take(&take);
	work->taken = list_length(changes);
	own = mlc_reorder_first_try(MLC_QUEUE_WRITER, changes, true);

	/* Other changes may need the same lock, which is ours until the commit. */
	mlc_parked_served(&work->row);
	changes = mlc_parked_take(take.rule, &more);
	work->taken += list_length(changes);
	others = mlc_reorder_first_try(MLC_QUEUE_WRITER, changes, false);
	mlc_pass_count(own.rows + others.rows, own.refused + others.refused);
}

/* Returns how many changes have left the queue. */
static int64
finish(const Revisit *work, bool committed)
{
	mlc_parked_end(committed);
	if (!committed)
		return 0;
	pg_atomic_fetch_sub_u64(&mlc_flush_here()->backlog, work->taken);
	return work->taken;
}

int64
mlc_revisit_busy(bool in_haste)
{
	static int64 rest_until = 0;
	static int64 setbacks_from = 0;
	int64		began = mlc_clock_ms();
	int64		now = began;
	int64		taken = 0;
	Revisit		work = {0};

	if (mlc_parked_is_empty(false))
		mlc_pass_report("busy rows", NULL);

	/* A backlog gets at least half of the time. */
	if (in_haste && now < rest_until)
		return 0;
	while (now < began + LONGEST_VISIT && mlc_parked_busy(&work.row, now >= setbacks_from))
	{
		int			patience = mlc_wait_patience(work.row.holders);
		MlcWait		wait = {.patience = patience,.budget = patience};
		ErrorData  *error;

		work.taken = 0;
		error = mlc_wait_try(apply_busy_row, &work, &wait);
		mlc_pass_report("busy rows", error);
		taken += finish(&work, error == NULL && !wait.gave_way);
		now = mlc_clock_ms();
		if (work.row.setback && (error || (wait.gave_way && !wait.moved)))
			setbacks_from = now + SETBACK_REST + wait.waited;
		if (error || wait.gave_way)
			break;
	}
	rest_until = now + (now - began);
	return taken;
}

static void
apply_refused(void *arg)
{
	Revisit    *work = arg;
	List	   *changes = mlc_parked_take_refused(work->tried);

	work->taken = list_length(changes);
	mlc_reorder_second_try(changes, false);
}

int64
mlc_revisit_refused(MlcStamp tried)
{
	Revisit		work = {.tried = tried};
	ErrorData  *error;

	if (mlc_parked_is_empty(true))
		mlc_pass_report("refused rows", NULL);
	if (!mlc_parked_has_refused(tried))
		return 0;
	error = mlc_transaction_try(apply_refused, &work);
	mlc_pass_report("refused rows", error);
	return finish(&work, error == NULL);
}
