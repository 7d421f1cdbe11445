/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/refresh.c
 *	  Gives the current result of a maintained statement, from its tables or by deltas.
 *
 * A maintained statement has two entries in L1.  Its state depends on all that a
 * result does, except for the rows that writers log.  Its result depends on the
 * state's tags and on those rows too, and is served like any other.
 *
 * Each refresh records what it runs, and inherits the dependencies of the state
 * that it began with.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/clock.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "queries/recording/depend/observations.h"
#include "queries/recording/judge/observe.h"
#include "queries/resultcache/incremental/advice.h"
#include "queries/resultcache/incremental/cuts.h"
#include "queries/resultcache/incremental/delta.h"
#include "queries/resultcache/incremental/partials.h"
#include "queries/resultcache/incremental/refresh.h"
#include "queries/resultcache/incremental/sources.h"
#include "queries/resultcache/incremental/state.h"
#include "queries/resultcache/incremental/strategy.h"
#include "queries/shared/watched.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

/* ---- entries ---- */

static void
begin_entry(MlcEntryLoad *load, const MlcRefresh *refresh, MlcHash128 key)
{
	mlc_entry_begin(load, key);
	load->saving = refresh->saving;
	load->keeps_stale = true;
	load->dry_run = refresh->is_private;
	load->recording->is_tentative = true;
	mlc_observe_query(refresh->client.query);
}

/* Stores a value and ends its recording.  What the judge refuses is not served either. */
static void
store_entry(MlcEntryLoad *load, MlcRefresh *refresh, const StringInfoData *value)
{
	const MlcReason *refusal;
	MlcReasonCode code = MLC_WHY_NONE;

	if (load->recording->runs_code)
		load->open_ended = true;
	refusal = mlc_entry_store(load, value->data, value->len);
	if (refusal != NULL)
		code = refusal->code;
	mlc_recording_end(load->recording);

	/*
	 * Such a load has used the catalogs that a run would use.  And a standby
	 * that has fallen behind since the snapshot still has the right result.
	 */
	if ((code == MLC_WHY_OLD_CATALOGS && refresh->state.entry == NULL) || code == MLC_WHY_CATCHING_UP)
		refresh->is_private = true;
	else if (code == MLC_WHY_TOO_LARGE)
		mlc_attempt_fail(MLC_WHY_DELTA_SIZE);
	else if (code != MLC_WHY_NONE)
		mlc_attempt_fail(MLC_WHY_DELTA_ERROR);
}

/* ---- the result ---- */

/* Initializes "out" with the head of the state's result, and no rows. */
static void
begin_result(StringInfo out, const MlcMaintainedState *state)
{
	initStringInfo(out);
	appendBinaryStringInfo(out, (const char *) state->result, state->result->first_row);
	((MlcTuples *) out->data)->end_of_rows = out->len;
}

/* Makes the rows of the statement's own plan the state's result. */
static void
run_for_list(MlcMaintainedState *state, PlannedStmt *plan)
{
	StringInfoData out;

	begin_result(&out, state);
	mlc_attempt_run(plan, mlc_attempt_append_row, &out);
	state->result = (MlcTuples *) out.data;
	state->head.has_result = true;
}

/* Gives the state its result, unless that would choose among tied rows. */
static void
run_final_query(MlcRefresh *refresh, MlcMaintainedState *state, const MlcSplit *split)
{
	StringInfoData out;

	for (int i = 0; i < list_length(split->aggregates); i++)
		mlc_partials_provide(list_nth(split->aggregates, i), list_nth(state->partials, i));
	begin_result(&out, state);
	refresh->has_cut = !mlc_cuts_run_final(split, mlc_attempt_append_row, &out);
	state->result = (MlcTuples *) out.data;
	state->head.has_result = !refresh->has_cut;
}

/* Adds the logged rows to the inherited tags.  A maximum age may forgive all but DDL. */
static void
depend_on_rows(const MlcSplit *split)
{
	if (MLC_FAULT_SKIP("delta-result-tags"))
		return;
	foreach_ptr(MlcPart, part, split->parts)
	{
		foreach_ptr(MlcSource, source, part->sources)
		{
			MlcReadTag	gaps[MLC_GAP_TAGS];

			mlc_recording_add_to(mlc_recording, mlc_readtag_logged(source->relation),
								 source->masks.read);
			mlc_sources_gap_tags(source, gaps);
			for (int i = 1; i < MLC_GAP_TAGS; i++)
				mlc_recording_relax(mlc_recording, gaps[i].name);
		}
	}
}

/*
 * A maximum age must know what the policies depend on, and this recording has not run the
 * parts.  So tell it what a run of the whole statement would have shown.
 */
static void
observe_whole_statement(MlcRecording *recording, Query *query, const MlcEntry *state)
{
	MlcObservations *observed = recording->observed;
	List	   *relations;
	List	   *functions;
	bool		has_policies;
	ListCell   *lc;

	if (MLC_FAULT_SKIP("delta-age-policies"))
		return;
	extract_query_dependencies((Node *) query, &relations, &functions, &has_policies);
	foreach(lc, relations)
	{
		if (mlc_observations_meet(observed, MLC_MET_RELATION, lfirst_oid(lc)))
			mlc_observations_append(observed, &observed->relations, lfirst_oid(lc));
	}
	observed->inner_clock |= state->clock_len > 0;
	recording->runs_code |= state->open_ended;
}

/* Stores the result of a state that "stored" has just stored, and hands it to the caller. */
static void
store_result(MlcRefresh *refresh, MlcMaintainedState *state, const MlcSplit *split,
			 const MlcEntryLoad *stored)
{
	MlcRecheckLoad aging = {.began_us = refresh->began_us,.is_maintained = true};
	MlcEntryLoad load;
	StringInfoData value;
	List	   *inner_relations;
	Size		head_size;

	begin_entry(&load, refresh, refresh->statement);
	load.statement = &aging;
	load.tick = stored->tick;
	load.generation = stored->generation;
	mlc_entry_inherit(&load, &stored->made);
	depend_on_rows(split);
	if (!state->head.has_result)
		run_final_query(refresh, state, split);
	if (refresh->has_cut)
	{
		mlc_recording_end(load.recording);
		return;
	}
	observe_whole_statement(load.recording, refresh->client.query, stored->made.entry);

	/* A hit would hide the statements of functions from an auditing hook. */
	inner_relations = load.recording->observed->inner_relations;
	if (inner_relations != NIL && ExecutorCheckPerms_hook != NULL)
		mlc_attempt_fail(MLC_WHY_DELTA_FUNCTION);

	initStringInfo(&value);
	appendBinaryStringInfo(&value, (const char *) state->result, state->result->end_of_rows);
	appendStringInfoSpaces(&value, (int) MAXALIGN(value.len) - value.len);
	appendBinaryStringInfo(&value, state->relations.data, state->relations.len);
	mlc_tuples_add_locks(&value, inner_relations);
	((MlcTuples *) value.data)->account = refresh->account_id;
	store_entry(&load, refresh, &value);

	head_size = VARSIZE(load.made.entry);
	refresh->result = repalloc(load.made.entry, head_size + value.len);
	memcpy((char *) refresh->result + head_size, value.data, value.len);
	SET_VARSIZE(refresh->result, head_size + value.len);
	refresh->result_key = load.made.key;
}

/* ---- the state ---- */

/* Has writers log what the parts need, and makes the recording depend on all that they do not. */
static void
depend_on_gaps(const MlcSplit *split)
{
	foreach_ptr(MlcPart, part, split->parts)
	{
		foreach_ptr(MlcSource, source, part->sources)
		{
			MlcReadTag	gaps[MLC_GAP_TAGS];

			mlc_ring_want(source->relation, source->masks);
			if (MLC_FAULT_SKIP("delta-gap"))
				continue;
			mlc_sources_gap_tags(source, gaps);
			for (int i = 0; i < MLC_GAP_TAGS; i++)
				mlc_recording_add(gaps[i].name, gaps[i].columns);
		}
	}
}

static void
begin_state(MlcEntryLoad *load, const MlcRefresh *refresh)
{
	begin_entry(load, refresh, mlc_state_key(refresh->statement));
	load->recording->ignores_rows = true;
}

/* Pushes the snapshot of the refresh, which is younger than the tick of its state. */
static MlcStoredSnapshot *
push_snapshot(MlcEntryLoad *load)
{
	MLC_FAULT("delta-before-snapshot");
	PushActiveSnapshot(GetTransactionSnapshot());
	MLC_FAULT("delta-after-snapshot");
	if (MLC_FAULT_SKIP("delta-tick-first"))
		load->tick = mlc_stamps_now();
	return mlc_changes_snapshot(load->tick);
}

/* Has a function read a table?  No part knows of it, so its changes would be missed. */
static bool
has_hidden_tables(const MlcRecording *recording)
{
	if (MLC_FAULT_SKIP("delta-functions"))
		return false;
	return recording->observed->inner_relations != NIL;
}

/* Stores a state whose parts are up to date, and then its result.  Pops the snapshot. */
static void
store_state(MlcRefresh *refresh, MlcMaintainedState *state, const MlcSplit *split,
			MlcEntryLoad *load)
{
	StringInfoData value;

	if (split->is_closed && !state->head.has_result)
		run_final_query(refresh, state, split);
	if (has_hidden_tables(load->recording))
		mlc_attempt_fail(MLC_WHY_DELTA_FUNCTION);
	mlc_state_write(&value, state);
	store_entry(load, refresh, &value);
	if (!refresh->has_cut)
		store_result(refresh, state, split, load);
	PopActiveSnapshot();
}

/* Gives a new state what a hit must know of the client's own plan. */
static void
describe_plan(MlcMaintainedState *state, const PlannedStmt *plan, const MlcTuples *previous)
{
	StringInfoData value;
	int			head_size;
	ListCell   *lc;

	mlc_tuples_begin(&value, ExecCleanTypeFromTL(plan->planTree->targetlist));
	head_size = value.len;
	(void) mlc_tuples_add_plan(&value, plan);
	state->relations.data = value.data + head_size;
	state->relations.len = value.len - head_size;
	state->result = (MlcTuples *) value.data;
	state->result->planning_ns = previous->planning_ns;
	state->result->running_ns = previous->running_ns;
	state->result->loads = previous->loads;

	foreach(lc, plan->relationOids)
	{
		Oid			root = mlc_watched_root(lfirst_oid(lc));

		mlc_recording_add(mlc_readtag_relation(MyDatabaseId, root), MLC_COLUMNS_ALL);
	}
}

static MlcChosenSplit
choose_split(MlcRefresh *refresh)
{
	MlcChosenSplit chosen = mlc_strategy_choose(refresh->client.query,
												mlc_tuples_of(refresh->previous),
												refresh->may_aggregate, refresh->may_list);

	refresh->obstacle = chosen.obstacle;
	refresh->is_list = chosen.loads == NIL;
	refresh->has_planned = chosen.plain != NULL;
	return chosen;
}

void
mlc_refresh_forecast(void *arg)
{
	MlcRefresh *refresh = arg;
	MlcEntryLoad load;
	const MlcSplit *split;

	begin_state(&load, refresh);
	split = choose_split(refresh).split;
	refresh->would_help = split != NULL && mlc_advice_can_follow(split, refresh->previous->tick);
	mlc_recording_end(load.recording);
}

void
mlc_refresh_by_load(void *arg)
{
	MlcRefresh *refresh = arg;
	MlcMaintainedState state = {0};
	MlcEntryLoad load;
	MlcChosenSplit chosen;

	begin_state(&load, refresh);
	chosen = choose_split(refresh);
	if (chosen.split == NULL)
	{
		mlc_recording_end(load.recording);
		return;
	}
	state.head.strategy = chosen.split->strategy;
	state.head.signature = mlc_split_signature(chosen.split);
	describe_plan(&state, chosen.plain, mlc_tuples_of(refresh->previous));
	depend_on_gaps(chosen.split);
	state.snapshot = push_snapshot(&load);
	for (int i = 0; i < list_length(chosen.loads); i++)
	{
		const MlcPart *part = list_nth(chosen.split->aggregates, i);

		state.partials = lappend(state.partials,
								 mlc_partials_load(part, list_nth(chosen.loads, i)));
	}
	if (refresh->is_list)
		run_for_list(&state, chosen.plain);

	/* The tables may have grown since the last plain run. */
	state.result->elapsed_ms = Max(mlc_tuples_of(refresh->previous)->elapsed_ms,
								   (uint32) ((mlc_clock_us() - refresh->began_us) / 1000));
	store_state(refresh, &state, chosen.split, &load);
}

/* Moves the state to a snapshot.  Returns whether its partial aggregates have changed. */
static bool
apply_deltas(MlcMaintainedState *state, const MlcSplit *split, MlcStoredSnapshot *snapshot)
{
	ListCell   *next = list_head(state->partials);
	bool		has_changed = false;

	foreach_ptr(MlcPart, part, split->parts)
	{
		MlcRowSet  *delta;
		MlcTuples  *partials;

		MemoryContextReset(mlc_attempt_delta_memory());
		delta = mlc_delta_compute(part, state->snapshot, snapshot);
		if (delta == NULL)
			continue;
		Assert(next != NULL);
		partials = mlc_partials_apply(part, lfirst(next), delta);
		if (partials != lfirst(next))
			has_changed = true;
		lfirst(next) = partials;
		next = lnext(state->partials, next);
	}
	state->snapshot = snapshot;
	return has_changed;
}

/* May one of the two snapshots see DDL or unlogged rows that the other does not? */
static bool
has_gap(const MlcEntry *state, MlcTick tick)
{
	if (MLC_FAULT_SKIP("delta-late-gap"))
		return false;
	return mlc_stamps_last(state->tags, state->ntags) > Min(state->tick, tick);
}

void
mlc_refresh_by_delta(void *arg)
{
	MlcRefresh *refresh = arg;
	MlcMaintainedState state = mlc_state_read(refresh->state.entry);
	MlcSplit   *split = mlc_split(refresh->client.query, state.head.strategy);
	MlcStoredSnapshot *snapshot;
	MlcEntryLoad load;

	if (mlc_split_signature(split) != state.head.signature)
		mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	begin_state(&load, refresh);
	if (!MLC_FAULT_SKIP("delta-inherit"))
		mlc_entry_inherit(&load, &refresh->state);
	depend_on_gaps(split);
	snapshot = push_snapshot(&load);

	/*
	 * Replay shows a commit before the ring has it, and after a promotion it
	 * never will.
	 */
	if (!MLC_FAULT_SKIP("standby-catch-up") && !mlc_entry_stamps_are_complete(refresh->state.entry))
		mlc_attempt_fail(MLC_WHY_CATCHING_UP);
	refresh->has_changed = apply_deltas(&state, split, snapshot);
	if (has_gap(refresh->state.entry, load.tick))
		mlc_attempt_fail(MLC_WHY_DELTA_GAP);
	if (refresh->has_changed)
		state.head.has_result = false;
	store_state(refresh, &state, split, &load);
}
