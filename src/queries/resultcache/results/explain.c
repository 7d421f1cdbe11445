/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/explain.c
 *	  Runs a statement as the result cache would load it, and stores nothing.
 *
 * Only a run shows whether a result can be cached.  So the statement goes
 * through the recording and the checks of a real load, up to the point where
 * queries/resultcache/store/entry.c would put it into L1.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "base/clock.h"
#include "base/guc.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "l1/l1.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "parser/analyze.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/follow/recheck_quals.h"
#include "queries/recording/judge/verdict.h"
#include "queries/resultcache/results/explain.h"
#include "queries/resultcache/results/miss.h"
#include "queries/resultcache/results/statement.h"
#include "queries/resultcache/store/tuples.h"
#include "queries/shared/watched.h"
#include "tcop/tcopprot.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

typedef struct DryRun
{
	DestReceiver receiver;		/* must be first */
	MlcEntryLoad load;
	QueryDesc  *query;
	StringInfoData rows;		/* kept only to find the size of the entry */
	int			nfilters;		/* for rechecks */
} DryRun;

/* Could mlcache.query() and recordings follow the query's tables? */
static pg_noinline bool
all_tables_are_watched(Query *query)
{
	bool		watched = mlc_watched_any();
	List	   *relations;
	List	   *items;
	bool		has_policies;
	ListCell   *lc;

	extract_query_dependencies((Node *) query, &relations, &items, &has_policies);
	foreach(lc, relations)
	{
		char		kind = get_rel_relkind(lfirst_oid(lc));
		Relation	table;

		if (kind != RELKIND_RELATION && kind != RELKIND_PARTITIONED_TABLE &&
			kind != RELKIND_MATVIEW)
			continue;
		table = table_open(lfirst_oid(lc), AccessShareLock);
		if (mlc_verdict_is_unwatched(table))
			watched = false;
		table_close(table, NoLock);
	}
	return watched;
}

/* Converts texts into parameters.  One whose type the parser has left open is a text. */
static ParamListInfo
read_parameters(int count, char **texts, const Oid *types)
{
	ParamListInfo params = makeParamList(count);

	for (int i = 0; i < count; i++)
	{
		ParamExternData *param = &params->params[i];
		Oid			input;
		Oid			element;

		param->ptype = types[i];
		if (!OidIsValid(param->ptype))
			param->ptype = TEXTOID;
		getTypeInputInfo(param->ptype, &input, &element);
		param->value = OidInputFunctionCall(input, texts[i], element, -1);
		param->isnull = texts[i] == NULL;
		param->pflags = PARAM_FLAG_CONST;
	}
	return params;
}

static bool
take_row(TupleTableSlot *slot, DestReceiver *self)
{
	DryRun	   *run = (DryRun *) self;
	MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(run->query->estate));

	if (run->load.recording->refusal == NULL &&
		!mlc_tuples_append(&run->rows, slot, mlc_l1_largest_stamped()))
		mlc_recording_refuse(MLC_WHY_TOO_LARGE);
	MemoryContextSwitchTo(old);
	return true;
}

/* Returns why the result would not be stored, or NULL. */
static const MlcReason *
plan_and_run(DryRun *run, Query *query, const char *source, ParamListInfo params)
{
	MlcRecording *recording = run->load.recording;
	PlannedStmt *plan;
	MlcEffects	effects;
	int64		began;
	const MlcReason *refusal;

	recording->quals = mlc_recheck_quals_create(recording->context);
	mlc_miss_judge(query);
	mlc_effects_begin(&effects);
	plan = pg_plan_query(query, source, CURSOR_OPT_PARALLEL_OK, params MLC_PLAN_NO_EXPLAIN);
	recording->keyed_plan = plan;
	mlc_effects_end(&effects);
	run->query = CreateQueryDesc(plan, source, GetActiveSnapshot(), InvalidSnapshot,
								 &run->receiver, params, NULL, 0);
	began = mlc_clock_ns();
	ExecutorStart(run->query, 0);
	mlc_tuples_begin(&run->rows, run->query->tupDesc);
	ExecutorRun(run->query, ForwardScanDirection, 0 MLC_RUN_ONCE);
	if (ExecutorCheckPerms_hook != NULL && recording->observed->inner_relations != NIL)
		mlc_recording_refuse(MLC_WHY_AUDITED);
	run->load.open_ended = recording->runs_code;
	refusal = mlc_entry_store(&run->load, run->rows.data, run->rows.len);
	if (refusal == NULL)
		(void) mlc_recheck_quals_finish(recording->quals, mlc_clock_ns() - began,
										&run->nfilters);
	ExecutorFinish(run->query);
	ExecutorEnd(run->query);
	FreeQueryDesc(run->query);
	return refusal;
}

/* Why the statement would not even be looked up, or NULL. */
static const MlcReason *
bypass_reason(const Query *query)
{
	if (!mlc_result_cache)
		return mlc_reason(MLC_WHY_RESULT_CACHE_OFF);
	if (mlc_recording != NULL)
		return mlc_reason(MLC_WHY_NESTED);
	if (IsolationIsSerializable())
		return mlc_reason(MLC_WHY_SERIALIZABLE);
	if (!mlc_results_is_candidate(query))
		return mlc_reason(MLC_WHY_NO_TABLE);
	return NULL;
}

static List *
describe_entry(const MlcEntryLoad *load, int nparams)
{
	const MlcStableExprs *values = &load->recording->observed->values;
	const MlcKeyedSettings *defined = mlc_keyed_settings();
	List	   *lines = list_make1("Cached: The result cache stores it when it repeats.");

	if (nparams > 0)
		lines = lappend(lines, "Keyed by: its text, its parameters, and the role.");
	else
		lines = lappend(lines, "Keyed by: its text, and the role.");
	foreach_ptr(char, name, load->read_settings)
		lines = lappend(lines, psprintf("Keyed by: what it reads of the setting \"%s\".", name));
	if (values->any_name)
		lines = lappend(lines, "Keyed by: all settings, since it computes the name of one.");
	for (int i = 0; i < defined->count; i++)
		if (mlc_keyed_is_own(defined->all[i]))
			lines = lappend(lines,
							psprintf("Keyed by: the setting \"%s\", which this session has set.",
									 defined->all[i]->name));
	if (values->clocks != NIL || load->recording->has_spans)
		lines = lappend(lines,
						"Outdated by: the clock, as soon as what it takes from that changes.");
	return lines;
}

static void
explain_query(MlcExplained *answer, Query *query, const char *source, ParamListInfo params)
{
	const MlcHash128 no_key = {0};
	DryRun		run = {.receiver = *None_Receiver};

	answer->refusal = bypass_reason(query);
	if (answer->refusal != NULL)
		return;
	run.receiver.receiveSlot = take_row;
	mlc_key_settings_known = false;
	mlc_entry_begin(&run.load, no_key);
	run.load.dry_run = true;
	answer->refusal = mlc_reason_copy(CurrentMemoryContext,
									  plan_and_run(&run, query, source, params));
	if (answer->refusal == NULL)
		answer->lines = describe_entry(&run.load, params->numParams);
	if (run.nfilters > 0)
		answer->lines = lappend(answer->lines,
								"Rechecked: It is slow, so it outlives writes to rows "
								"that its conditions are found to exclude.");
	mlc_recording_end(run.load.recording);
}

bool
mlc_explain_statement(MlcExplained *answer, const char *source, int nparams, char **params,
					  MlcTrace *trace)
{
	List	   *parsed;
	Oid		   *types;
	int			ntypes = nparams;
	MlcTrace   *outer = mlc_trace;
	Query	   *query;

	if (mlc_l1_size == 0 || !mlc_config_apply())
		return false;
	parsed = pg_parse_query(source);
	if (list_length(parsed) != 1 || !IsA(linitial_node(RawStmt, parsed)->stmt, SelectStmt))
		return false;
	types = palloc0(nparams * sizeof(Oid));
	query = parse_analyze_varparams(linitial(parsed), source, &types, &ntypes, NULL);
	if (query->commandType != CMD_SELECT || query->hasModifyingCTE || ntypes != nparams)
		return false;
	query = linitial(pg_rewrite_query(query));
	answer->is_watched = all_tables_are_watched(query);
	PG_TRY();
	{
		mlc_trace = trace;
		explain_query(answer, query, source, read_parameters(nparams, params, types));
	}
	PG_FINALLY();
	{
		mlc_trace = outer;
		mlc_key_settings_known = false; /* the caller's statement goes on */
	}
	PG_END_TRY();
	return true;
}
