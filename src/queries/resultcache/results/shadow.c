/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/shadow.c
 *	  Follows a run that takes the place of a hit, and compares its rows with the entry.
 *
 * The run is a plain one.  Its rows pass through a checksum on their way to
 * the client, in as many fetches as the client likes.  Anything else that the
 * session does in between ends the comparison, since it may change what the
 * rest of the run sees.
 *
 * A session can keep a function compiled in a way that gives another result
 * than a new session gets.  Only a load notices that, so a statement that
 * calls functions also runs as a trial load.
 *
 * Must not: change what the client gets.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/fault.h"
#include "executor/executor.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/ties.h"
#include "queries/recording/plan/undetermined.h"
#include "queries/resultcache/results/checksum.h"
#include "queries/resultcache/results/miss.h"
#include "queries/resultcache/results/shadow.h"
#include "queries/resultcache/store/spatial_refs.h"

/*
 * A comparison lives in the executor's memory, and so ends with its statement,
 * also after an error.
 */
typedef struct MlcShadowRun
{
	DestReceiver receiver;		/* must be first; passes rows on to "client" */
	DestReceiver *client;		/* NULL between fetches */
	QueryDesc  *query;
	MemoryContextCallback ended;	/* clears mlc_shadowing */
	MlcWithheld hit;
	MlcChecksum returned;		/* of the rows sent so far */
	bool		is_cut_short;	/* the client's receiver has stopped the run */
	bool		calls_undetermined; /* a function ran a query with several
									 * correct results */
} MlcShadowRun;

MlcShadowRun *mlc_shadowing = NULL;

/* ---- the rows ---- */

static void
begin_rows(DestReceiver *self, int operation, TupleDesc desc)
{
	DestReceiver *client = ((MlcShadowRun *) self)->client;

	client->rStartup(client, operation, desc);
}

static bool
pass_row(TupleTableSlot *slot, DestReceiver *self)
{
	MlcShadowRun *run = (MlcShadowRun *) self;
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(run->query->estate));

	mlc_checksum_add(&run->returned, slot);
	MemoryContextSwitchTo(old);
	run->is_cut_short = !run->client->receiveSlot(slot, run->client);
	return !run->is_cut_short;
}

static void
end_rows(DestReceiver *self)
{
	DestReceiver *client = ((MlcShadowRun *) self)->client;

	client->rShutdown(client);
}

/* ---- the verdict ---- */

bool
mlc_shadow_needs_trial(const MlcEntry *entry)
{
	if (MLC_FAULT_SKIP("verify-trial"))
		return false;
	return entry->open_ended;
}

/* A function may take only the first row of its query, or go through the rows in order. */
static bool
inner_query_is_undetermined(const QueryDesc *query, uint64 count)
{
	PlannedStmt *stmt = query->plannedstmt;
	uint64		rows = query->estate->es_processed;
	bool		is_stopped = count > 0 && rows == count;
	bool		may_loop = query->dest->mydest == DestSPI && rows > 1;

	if ((is_stopped || may_loop) && mlc_ties_possible_in_order(stmt, stmt->planTree))
		return true;
	return mlc_undetermined(stmt, NULL);
}

/* Could two runs on the same data differ too?  Then a difference proves nothing. */
static bool
is_undetermined(const MlcShadowRun *run, MlcChecksum cached)
{
	PlanState  *top = run->query->planstate;
	const Plan *exempt = NULL;

	if (run->calls_undetermined || mlc_spatial_refs_is_old())
		return true;
	if (mlc_shadow_needs_trial(run->hit.entry) && !mlc_miss_trial_has_passed())
		return true;

	/* Ties at the last LIMIT matter only if it cuts, and keep the row count. */
	if (IsA(top->plan, Limit) && (cached.rows != run->returned.rows || !mlc_execstate_has_cut(top)))
		exempt = top->plan;
	return mlc_undetermined(run->query->plannedstmt, exempt);
}

static void
compare_with_entry(const MlcShadowRun *run)
{
	const QueryDesc *query = run->query;
	const PlannedStmt *stmt = query->plannedstmt;
	MlcChecksum cached = mlc_checksum_of_tuples(mlc_tuples_of(run->hit.entry), query->tupDesc);

	if (mlc_checksum_equal(cached, run->returned))
		mlc_verify_same();
	else
		mlc_verify_differs(&run->hit, is_undetermined(run, cached),
						   mlc_text_of(query->sourceText, stmt->stmt_location, stmt->stmt_len));
}

/* ---- the calls ---- */

static void
forget_run(void *run)
{
	if (mlc_shadowing == run)
		mlc_shadowing = NULL;
}

void
mlc_shadow_begin(QueryDesc *query, const MlcWithheld *hit)
{
	MemoryContext old = MemoryContextSwitchTo(query->estate->es_query_cxt);
	MlcShadowRun *run = palloc0(sizeof(MlcShadowRun));

	Assert(mlc_shadowing == NULL || mlc_shadowing->client == NULL);
	run->receiver.rStartup = begin_rows;
	run->receiver.receiveSlot = pass_row;
	run->receiver.rShutdown = end_rows;
	run->query = query;
	run->hit = *hit;
	run->hit.entry = palloc(VARSIZE(hit->entry));
	memcpy(run->hit.entry, hit->entry, VARSIZE(hit->entry));
	run->ended.func = forget_run;
	run->ended.arg = run;
	MemoryContextRegisterResetCallback(CurrentMemoryContext, &run->ended);
	MemoryContextSwitchTo(old);
	mlc_shadowing = run;
}

pg_attribute_hot void
mlc_shadow_interrupt(void)
{
	if (mlc_shadowing == NULL)
		return;
	if (MLC_FAULT_SKIP("verify-interrupt"))
		return;
	if (mlc_shadowing->client == NULL)
		mlc_shadowing = NULL;
}

void
mlc_shadow_before_run(QueryDesc *query, ScanDirection direction)
{
	MlcShadowRun *run = mlc_shadowing;

	Assert(run != NULL);
	if (query != run->query || !ScanDirectionIsForward(direction))
	{
		mlc_shadow_interrupt();
		return;
	}
	run->client = query->dest;
	run->receiver.mydest = query->dest->mydest;
	query->dest = &run->receiver;
}

static void
end_fetch(MlcShadowRun *run, uint64 count)
{
	QueryDesc  *query = run->query;

	query->dest = run->client;
	run->client = NULL;
	if (run->is_cut_short)
		mlc_shadowing = NULL;
	else if (mlc_miss_has_fetched_all(query, count))
	{
		mlc_shadowing = NULL;
		compare_with_entry(run);
	}
}

void
mlc_shadow_after_run(QueryDesc *query, uint64 count)
{
	MlcShadowRun *run = mlc_shadowing;
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(query->estate));

	if (query == run->query)
		end_fetch(run, count);
	else if (!run->calls_undetermined && !mlc_budget_is_spent())
		MLC_BUDGETED(run->calls_undetermined = inner_query_is_undetermined(query, count));
	MemoryContextSwitchTo(old);
}
