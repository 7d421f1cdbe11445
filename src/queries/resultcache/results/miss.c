/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/miss.c
 *	  Runs a client's statement under a recording, and stores its rows.
 *
 * Planning, starting and each fetch are calls of their own, and the client may
 * send other statements between them.  So the recording is open only during
 * these calls, and anything else that the session does ends the load.  The
 * statement itself goes on in any case.
 *
 * Must not: raise an error that the statement would not raise.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "l1/l1.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/follow/recheck_quals.h"
#include "queries/recording/judge/observe.h"
#include "queries/recording/plan/execstate.h"
#include "queries/resultcache/incremental/maintain.h"
#include "queries/resultcache/invalidate/config.h"
#include "queries/resultcache/results/miss.h"
#include "queries/resultcache/results/sample.h"
#include "queries/resultcache/stats/admission.h"
#include "queries/resultcache/store/tuples.h"
#include "queries/shared/parallel.h"
#include "rule/opaque.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

/* Of each shape, the audit knows the first loads and then one in so many. */
#define SAMPLED 64

/* Sending is timed for this many first rows of a load, and then for one row in so many. */
#define TIMED_ROWS 17

/* The time of a key is the mean of so many loads, and begins anew if one differs by this factor. */
#define AVERAGED_LOADS 8
#define OUTLIER 4

/* The load of a client's statement, in the memory of its recording. */
typedef struct MlcStatementLoad
{
	DestReceiver receiver;		/* must be first; passes rows on to "client" */
	DestReceiver *client;
	MlcEntryLoad entry;
	MlcRecheckLoad recheck;
	MlcShape   *shape;
	QueryDesc  *query;			/* NULL until the executor starts */
	bool		active;			/* inside one of the calls */
	bool		is_planned;		/* the plan was made before the load began */
	int64		planning_ns;
	int64		spent_ns;		/* in the calls; while active, add
								 * mlc_clock_ns() */
	uint64		workers_before; /* MlcWorkerSums.cpu_ns at the start */
	StringInfoData rows;		/* the value, as
								 * queries/resultcache/store/tuples.c builds
								 * it */
	MlcTuples  *previous;		/* the head of the key's last value, or NULL */
	uint64		nrows;
	MlcRunCost	sending;		/* the time to keep and send one row */
} MlcStatementLoad;

MlcStatementLoad *mlc_loading = NULL;

static bool trial_has_passed = false;

/* ---- judging ---- */

/* The number of an anonymous row type means another type in each session. */
static bool
has_pseudo_type(const Node *expr)
{
	return get_typtype(exprType(expr)) == TYPTYPE_PSEUDO;
}

/* A tree walker that refuses untrusted libraries and parameters of pseudo-types. */
static bool
judge_node(Node *node, void *arg)
{
	const MlcReason *reason;

	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, judge_node, NULL,
								 QTW_IGNORE_JOINALIASES | QTW_EXAMINE_SORTGROUP);
	reason = mlc_opaque_distrust_node(node);
	if (MLC_FAULT_SKIP("results-libraries"))
		reason = NULL;
	if (reason != NULL)
		mlc_recording_refuse_for(reason);
	if (IsA(node, Param) && ((Param *) node)->paramkind == PARAM_EXTERN && has_pseudo_type(node))
		mlc_recording_refuse(MLC_WHY_PSEUDO_PARAMETER);
	return expression_tree_walker(node, judge_node, NULL);
}

static void
judge_columns(const Query *query)
{
	if (MLC_FAULT_SKIP("results-records"))
		return;
	foreach_ptr(TargetEntry, target, query->targetList)
	{
		if (!target->resjunk && has_pseudo_type((Node *) target->expr))
			mlc_recording_refuse(MLC_WHY_PSEUDO_RESULT);
	}
}

void
mlc_miss_judge(Query *query)
{
	(void) judge_node((Node *) query, NULL);
	judge_columns(query);
	mlc_observe_query(query);
}

/* ---- the calls ---- */

/* Counts the outcome and frees the load.  "refusal" is NULL if the result was accepted. */
static void
end_load(const MlcReason *refusal)
{
	MlcStatementLoad *load = mlc_loading;

	mlc_loading = NULL;
	if (load->entry.dry_run)
		trial_has_passed = refusal == NULL;
	else
		mlc_shapes_loaded(load->shape, refusal);
	mlc_validated_release(refusal == NULL);
	mlc_recording_end(load->entry.recording);
}

/* Makes the load's recording the innermost one, and starts to count time. */
static void
resume_load(MlcStatementLoad *load)
{
	load->entry.recording->outer = mlc_recording;
	mlc_recording = load->entry.recording;
	load->active = true;
	load->spent_ns -= mlc_clock_ns();
}

/* Closes the recording until the next call.  A refused load ends instead, with false. */
static bool
suspend_load(MlcStatementLoad *load)
{
	MlcRecording *recording = load->entry.recording;

	load->spent_ns += mlc_clock_ns();
	load->active = false;
	if (mlc_recording != recording || recording->outer != NULL)
		recording->refusal = mlc_reason(MLC_WHY_BESIDE_RECORDING);
	if (recording->refusal)
		end_load(recording->refusal);
	else
		mlc_recording = NULL;
	return mlc_loading != NULL;
}

pg_attribute_hot void
mlc_miss_interrupt(void)
{
	MlcStatementLoad *load = mlc_loading;

	if (load == NULL || load->active)
		return;
	if (load->entry.recording->refusal == NULL)
		load->entry.recording->refusal = mlc_reason(MLC_WHY_PARTLY_FETCHED);
	resume_load(load);
	(void) suspend_load(load);
}

pg_attribute_hot void
mlc_miss_abort_subxact(SubTransactionId subxact)
{
	if (mlc_loading && mlc_loading->entry.recording->subxact >= subxact)
	{
		/* Between two fetches, the error is that of another statement. */
		if (mlc_loading->active && !mlc_loading->entry.dry_run)
			mlc_shapes_failed();
		mlc_loading = NULL;
	}
	if (mlc_loading == NULL)
		mlc_validated_release(false);
}

static void
begin_load(MlcShape *shape, MlcHash128 key, Query *query, bool is_trial)
{
	MlcEntryLoad entry;

	MLC_FAULT("results-before-load");
	mlc_entry_begin(&entry, key);
	mlc_loading = MemoryContextAllocZero(entry.recording->context, sizeof(MlcStatementLoad));
	mlc_loading->entry = entry;
	mlc_loading->shape = shape;
	mlc_loading->is_planned = true;
	mlc_loading->active = true;
	mlc_loading->entry.dry_run = is_trial;
	mlc_loading->recheck.began_us = mlc_clock_us();
	if (!is_trial)
	{
		mlc_loading->entry.statement = &mlc_loading->recheck;
		entry.recording->quals = mlc_recheck_quals_create(entry.recording->context);
	}
	mlc_budget_restrict(entry.recording, mlc_shapes_plain_time(shape));
	MLC_BUDGETED(mlc_miss_judge(query));
	mlc_loading->workers_before = pg_atomic_read_u64(&mlc_parallel_sums()->cpu_ns);
	mlc_loading->spent_ns = -mlc_clock_ns();
	(void) suspend_load(mlc_loading);
}

void
mlc_miss_begin(MlcShape *shape, MlcHash128 key, Query *query, const MlcEntry *previous)
{
	begin_load(shape, key, query, false);
	if (mlc_loading == NULL || previous == NULL)
		return;
	mlc_loading->previous = MemoryContextAlloc(mlc_loading->entry.recording->context,
											   sizeof(MlcTuples));
	*mlc_loading->previous = *mlc_tuples_of(previous);
}

void
mlc_miss_begin_trial(MlcShape *shape, MlcHash128 key, Query *query)
{
	trial_has_passed = false;
	if (mlc_entry_may_load() && mlc_config_apply())
		begin_load(shape, key, query, true);
}

bool
mlc_miss_trial_has_passed(void)
{
	return trial_has_passed;
}

void
mlc_miss_before_planning(MlcEffects *effects)
{
	Assert(mlc_loading != NULL);
	mlc_loading->is_planned = false;
	resume_load(mlc_loading);
	mlc_effects_begin(effects);
}

void
mlc_miss_after_planning(MlcEffects *effects)
{
	MlcStatementLoad *load = mlc_loading;

	mlc_effects_end(effects);
	if (suspend_load(load))
		load->planning_ns = load->spent_ns;
}

void
mlc_miss_other_statement(const PlannedStmt *stmt)
{
	mlc_miss_interrupt();
	if (mlc_loading == NULL)
		return;

	/* A hit would hide the statements of functions from an auditing hook. */
	if (ExecutorCheckPerms_hook != NULL && stmt->relationOids != NIL)
		mlc_recording_refuse(MLC_WHY_AUDITED);
	mlc_loading->entry.open_ended = true;
}

void
mlc_miss_renew_snapshot(QueryDesc *query)
{
	Snapshot	older = query->snapshot;

	if (IsolationUsesXactSnapshot())
		return;
	PopActiveSnapshot();
	PushActiveSnapshot(GetTransactionSnapshot());
	query->snapshot = RegisterSnapshot(GetActiveSnapshot());
	UnregisterSnapshot(older);
}

void
mlc_miss_start(ExecutorStart_hook_type start, QueryDesc *query)
{
	MlcStatementLoad *load = mlc_loading;
	ErrorContextCallback messages;
	MemoryContext old;

	Assert(load != NULL);

	/* The portal may have taken its snapshot before the load read the clock. */
	if (!MLC_FAULT_SKIP("results-new-snapshot"))
		mlc_miss_renew_snapshot(query);
	load->query = query;
	load->entry.recording->keyed_plan = query->plannedstmt;
	resume_load(load);

	/* Pruning partitions calls functions. */
	mlc_effects_listen(&messages);
	start(query, 0);
	error_context_stack = messages.previous;
	old = MemoryContextSwitchTo(load->entry.recording->context);
	mlc_tuples_begin(&load->rows, query->tupDesc);
	MemoryContextSwitchTo(old);
	(void) suspend_load(load);
}

/* ---- the rows ---- */

static void
begin_rows(DestReceiver *self, int operation, TupleDesc desc)
{
	DestReceiver *client = ((MlcStatementLoad *) self)->client;

	client->rStartup(client, operation, desc);
}

/* A hit sends its rows too, so that time is not saved. */
static bool
pass_row(TupleTableSlot *slot, DestReceiver *self)
{
	MlcStatementLoad *load = (MlcStatementLoad *) self;
	MemoryContext old;
	bool		is_timed;
	bool		wants_more;
	int64		began = 0;

	load->nrows++;
	if (load->entry.recording->refusal)
		return load->client->receiveSlot(slot, load->client);
	is_timed = load->nrows <= TIMED_ROWS || load->nrows % TIMED_ROWS == 0;
	if (is_timed)
		began = mlc_clock_ns();
	old = MemoryContextSwitchTo(GetPerTupleMemoryContext(load->query->estate));
	if (!mlc_tuples_append(&load->rows, slot, mlc_l1_largest_stamped()))
		mlc_recording_refuse(MLC_WHY_TOO_LARGE);
	MemoryContextSwitchTo(old);
	wants_more = load->client->receiveSlot(slot, load->client);
	if (!wants_more)
		mlc_recording_refuse(MLC_WHY_CLIENT_GONE);
	if (is_timed)
	{
		int64		time = mlc_clock_ns() - began;

		mlc_admission_measure(&load->sending, time);
		load->spent_ns -= time;
	}
	else
		load->spent_ns -= load->sending.time;
	return wants_more;
}

static void
end_rows(DestReceiver *self)
{
	DestReceiver *client = ((MlcStatementLoad *) self)->client;

	client->rShutdown(client);
}

/* Appends the relations that a hit must lock or check privileges on.  Returns the value's head. */
static MlcTuples *
add_relations(MlcStatementLoad *load, const PlannedStmt *stmt)
{
	MlcTuples  *rows;

	if (mlc_tuples_add_plan(&load->rows, stmt) || load->entry.recording->runs_code)
		load->entry.open_ended = true;
	mlc_tuples_add_locks(&load->rows, load->entry.recording->observed->inner_relations);
	rows = (MlcTuples *) load->rows.data;
	if (load->entry.open_ended)
		rows->locks_more = true;
	return rows;
}

/*
 * Turns the load's time into CPU time, with that of its workers.  A wait for a
 * CPU, a lock or the disk need not come again, so hits get no credit for it.
 */
static void
leave_out_waits(MlcStatementLoad *load)
{
	int64		cpu = mlc_clock_cpu_ns() - mlc_budget_start_cpu_ns(load->entry.recording);
	uint64		workers = pg_atomic_read_u64(&mlc_parallel_sums()->cpu_ns) - load->workers_before;

	cpu = Max(cpu - (int64) load->nrows * load->sending.time, cpu / 2);
	if (cpu < load->spent_ns)
	{
		load->planning_ns = Min(load->planning_ns, cpu / 2);
		load->spent_ns = cpu;
	}
	load->spent_ns += (int64) workers;
}

/* Each hit is credited with these times, and those of one load vary twofold on a busy machine. */
static void
average_times(MlcTuples *rows, const MlcTuples *previous)
{
	rows->loads = 1;
	if (previous == NULL || previous->generic != rows->generic)
		return;
	if (Max(rows->running_ns, previous->running_ns) >
		OUTLIER * Min(rows->running_ns, previous->running_ns))
		return;
	rows->loads = Min(previous->loads + 1, AVERAGED_LOADS);
	rows->planning_ns = (previous->planning_ns * (rows->loads - 1) + rows->planning_ns) / rows->loads;
	rows->running_ns = (previous->running_ns * (rows->loads - 1) + rows->running_ns) / rows->loads;
}

/* Completes the value, stores it unless the load is refused, and ends the load. */
static void
store_result(MlcStatementLoad *load)
{
	const PlannedStmt *stmt = load->query->plannedstmt;
	MemoryContext old = MemoryContextSwitchTo(load->entry.recording->context);
	MlcTuples  *rows = add_relations(load, stmt);
	uint64		fills = mlc_shapes_sum(load->shape, MLC_SHAPE_FILLS);
	const MlcReason *refusal;
	bool		is_sampled = fills < SAMPLED || fills % SAMPLED == 0;
	bool		is_stored;
	bool		will_hit;

	load->spent_ns += mlc_clock_ns();
	load->spent_ns = Max(load->spent_ns, load->planning_ns);
	rows->elapsed_ms = (uint32) (load->spent_ns / 1000000);
	leave_out_waits(load);
	rows->has_span = load->entry.recording->has_spans;
	rows->generic = load->is_planned && load->query->params != NULL;
	rows->planning_ns = load->planning_ns;
	rows->running_ns = load->spent_ns - load->planning_ns;
	load->recheck.running_ns = rows->running_ns;
	average_times(rows, load->previous);

	/* Maintenance begins from an outdated entry. */
	load->entry.keeps_stale = mlc_result_incremental && mlc_maintain_is_slow(rows->running_ns);
	load->entry.saving = mlc_shapes_saving(load->shape, !load->is_planned, load->spent_ns);
	refusal = mlc_entry_store(&load->entry, load->rows.data, load->rows.len);
	is_stored = refusal == NULL && !load->entry.dry_run;
	if (is_stored && is_sampled)
		mlc_statement_sample_keep(&load->entry, load->query,
								  load->entry.recording->observed->relations);
	MemoryContextSwitchTo(old);
	will_hit = is_stored && !load->entry.overtaken;
	end_load(refusal);
	if (MLC_FAULT_SKIP("results-silence"))
	{
		if (will_hit)
			elog(INFO, "mlcache: stored");
	}
}

bool
mlc_miss_before_run(QueryDesc *query, ScanDirection direction)
{
	MlcStatementLoad *load = mlc_loading;

	Assert(load != NULL);
	if (load->query != query || !ScanDirectionIsForward(direction))
	{
		mlc_miss_interrupt();
		return false;
	}
	load->client = query->dest;
	load->receiver.rStartup = begin_rows;
	load->receiver.receiveSlot = pass_row;
	load->receiver.rShutdown = end_rows;
	load->receiver.mydest = query->dest->mydest;
	query->dest = &load->receiver;
	resume_load(load);
	return true;
}

bool
mlc_miss_has_fetched_all(const QueryDesc *query, uint64 count)
{
	if (count == 0 || query->estate->es_processed < count)
		return true;

	/* Some drivers ask for one row, and never for the next. */
	return mlc_execstate_is_exhausted(query->planstate);
}

void
mlc_miss_after_run(QueryDesc *query, uint64 count)
{
	query->dest = mlc_loading->client;
	if (mlc_miss_has_fetched_all(query, count))
		store_result(mlc_loading);
	else
		(void) suspend_load(mlc_loading);
}
