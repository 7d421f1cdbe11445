/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/statement.c
 *	  The result cache: which statements are the client's own, and what becomes of each.
 *
 * Planning mostly costs more than running, so we look before the planner does,
 * and on a hit return a stand-in plan.  The executor starts within the same
 * message of the client, and takes the entry over.  A prepared statement with
 * a generic plan does not pass the planner, so for that we look when the
 * executor starts.
 *
 * Must not: let a stand-in plan run, or stay valid in the plan cache.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "commands/prepare.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/judge/plan_notes.h"
#include "queries/recording/plan/memo.h"
#include "queries/resultcache/incremental/usage.h"
#include "queries/resultcache/invalidate/database_mode.h"
#include "queries/resultcache/invalidate/writes.h"
#include "queries/resultcache/results/hit.h"
#include "queries/resultcache/results/lookup.h"
#include "queries/resultcache/results/miss.h"
#include "queries/resultcache/results/shadow.h"
#include "queries/resultcache/results/statement.h"
#include "queries/resultcache/store/key.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "utils/datum.h"
#include "utils/snapmgr.h"

/* What the planner leaves for the executor's start of the client's statement. */
typedef struct Handover
{
	bool		planning;		/* the client's statement is in the planner */
	bool		planned;		/* the planner has returned */
	bool		decided;		/* the cache was asked, or is not to be */
	bool		generic;		/* the plan cache may keep the plan */
	SubTransactionId subxact;	/* in which planning began */
	MlcEntry   *entry;			/* the plan is a stand-in for this */
	MlcWithheld withheld;		/* the run is to be compared with this */
} Handover;

/* What is known of a generic plan.  It lives in the plan's memory. */
typedef struct KeptPlan
{
	uint64		shape;			/* 0: the statement is no candidate */
	MlcText		text;
	MlcHash128	fingerprint;
	MlcHash128	settings;		/* under which its constants were folded */
	TupleDesc	desc;			/* of the result */
} KeptPlan;

bool		mlc_results_in_use = false;
MlcExecute	mlc_results_execute;

static Handover handover;
static bool has_run = false;	/* something but hits, in this transaction */

/*
 * The addresses of the texts of named statements without parameters.  The plan
 * cache keeps their first plan, so from their second run on they get a real
 * one.
 */
static const char *needs_real_plan[61];

#define NEEDS_REAL_PLAN(text) needs_real_plan[(uintptr_t) (text) % lengthof(needs_real_plan)]

/* Anything but a hit may change settings, now or when its transaction ends. */
static inline void
note_run(void)
{
	has_run = true;
	mlc_key_settings_known = false;
}

static void
drop_handover(void)
{
	/* A stand-in that has not reached the executor may be in the plan cache. */
	if (handover.entry != NULL && handover.generic)
		ResetPlanCache();
	memset(&handover, 0, sizeof(handover));
}

static bool
may_read_table(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, SubLink))
		return true;
	if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid >= FirstNormalObjectId)
		return true;
	return expression_tree_walker(node, may_read_table, NULL);
}

pg_attribute_hot bool
mlc_results_is_candidate(const Query *query)
{
	if (query->commandType != CMD_SELECT || query->hasModifyingCTE)
		return false;

	/* A query that a rule has added is not what the text says. */
	if (query->querySource != QSRC_ORIGINAL || !query->canSetTag)
		return false;
	return query->rtable != NIL || may_read_table((Node *) query->targetList, NULL);
}

static bool
apply_config(void)
{
	/* Reading our table would leave a predicate lock. */
	if (IsolationIsSerializable())
		return false;
	return mlc_config_apply();
}

/* Is the current statement to be looked up, or else to be counted as bypassing the cache? */
static pg_attribute_hot bool
cache_is_wanted(void)
{
	if (!mlc_result_cache || mlc_l1_size == 0)
		return false;

	/* A hit shows a recording no scans. */
	if (mlc_recording != NULL)
		return false;
	if (mlc_mode_generation() != 0 && mlc_mode_has_statements())
		return true;

	/* The cache may be asked for, and not be switched on yet. */
	if (mlc_config_is_off() || !apply_config())
		return false;
	return mlc_mode_generation() != 0;
}

bool
mlc_results_are_on(void)
{
	/* A hit takes no predicate locks. */
	return !IsolationIsSerializable() && cache_is_wanted();
}

/* Returns the shape of a statement that is to be looked up.  Any other is only counted. */
static MlcShape *
shape_to_look_up(uint64 hash, uint64 query_id, MlcText text, Query *to_plan)
{
	MlcShape   *shape = mlc_shapes_find_awake(hash, query_id, text);

	if (shape == NULL || !IsolationIsSerializable())
		return shape;
	mlc_shapes_bypass(shape, to_plan, MLC_WHY_SERIALIZABLE);
	return NULL;
}

/* Identifies the statement's shape.  The lowest bit is set, since 0 stands for none. */
static uint64
shape_of(const Query *query, MlcText text)
{
	if (query->queryId != 0)
		return (uint64) query->queryId | 1;
	return (mlc_text_shape(text) << 1) | 1;
}

/* The prepared statement of the active portal, by the protocol or by EXECUTE. */
static CachedPlanSource *
prepared_source(void)
{
	if (ActivePortal->prepStmtName != NULL)
		return FetchPreparedStatement(ActivePortal->prepStmtName, true)->plansource;
	return mlc_results_execute.source;
}

static Query *
prepared_query(void)
{
	return linitial(prepared_source()->query_list);
}

/* ---- planning ---- */

/* The protocol plans outside any portal.  A function or a trigger has a text of its own. */
static bool
is_planned_for_client(const char *source)
{
	if (handover.planning || source == NULL || MyBackendType != B_BACKEND)
		return false;
	if (ActivePortal == NULL)
		return source == debug_query_string;
	if (mlc_results_execute.source == NULL || ActivePortal != mlc_results_execute.portal)
		return false;
	return source == mlc_results_execute.source->query_string;
}

static inline bool
database_caches_statements(void)
{
	return mlc_mode_has_statements() || apply_config();
}

/* Has the hooks follow this session's statements from now on. */
static inline void
follow_session(void)
{
	/* A transaction that we have not followed may have run anything. */
	if (!mlc_results_in_use)
		has_run = true;
	mlc_results_in_use = true;
}

/* Looks the query up, and leaves the outcome in "handover". */
static void
look_before_planning(Query *query, const char *source, ParamListInfo params)
{
	MlcText		text = mlc_text_of(source, query->stmt_location, query->stmt_len);
	MlcShape   *shape = shape_to_look_up(shape_of(query, text), query->queryId, text, query);
	MlcFingerprint fingerprint;
	MlcLookup	lookup = {.query = query,.source = source,.params = params};

	Assert(handover.planning);
	handover.decided = true;
	if (shape == NULL)
		return;
	fingerprint = mlc_key_fingerprint(query, text);
	if (fingerprint.has_params && params == NULL)
	{
		/* A generic plan gets its parameters when the executor starts. */
		handover.decided = false;
		return;
	}
	lookup.fingerprint = fingerprint.hash;
	lookup.key = mlc_key_of_call(fingerprint.hash, params, GetSessionUserId());
	handover.entry = mlc_lookup(shape, &lookup, NULL, &handover.withheld);
}

pg_attribute_hot PlannedStmt *
mlc_results_plan(planner_hook_type plan, Query *query, const char *source, int options,
				 ParamListInfo params MLC_PLAN_PARAMETER)
{
	PlannedStmt *stmt;
	MlcEffects	effects;
	bool		for_client = is_planned_for_client(source);

	mlc_miss_interrupt();
	if (!for_client || !database_caches_statements() || !mlc_results_is_candidate(query))
		return plan(query, source, options, params MLC_PLAN_ARGUMENT);

	follow_session();
	if (mlc_result_cache)
		mlc_entry_prepare();
	drop_handover();
	handover.planning = true;
	handover.generic = params == NULL;
	handover.subxact = GetCurrentSubTransactionId();
	if (params == NULL && NEEDS_REAL_PLAN(source) == source)
		NEEDS_REAL_PLAN(source) = NULL;
	else if (cache_is_wanted())
		look_before_planning(query, source, params);

	if (mlc_loading)
		mlc_miss_before_planning(&effects);
	if (handover.entry != NULL)
		stmt = mlc_hit_plan(query, handover.entry);
	else
		stmt = plan(query, source, options, params MLC_PLAN_ARGUMENT);
	if (mlc_loading)
		mlc_miss_after_planning(&effects);
	handover.planning = false;
	handover.planned = true;
	return stmt;
}

pg_attribute_hot void
mlc_results_call(void)
{
	note_run();
	mlc_miss_interrupt();
	mlc_shadow_interrupt();
}

/* ---- starting ---- */

/* Is the active portal being started for this statement? */
static bool
starts_portal(const QueryDesc *query, int flags)
{
	if (flags != 0 || handover.planning || ActivePortal == NULL)
		return false;
	if (ActivePortal->status != PORTAL_DEFINED || ActivePortal->strategy != PORTAL_ONE_SELECT)
		return false;
	return linitial(ActivePortal->stmts) == query->plannedstmt;
}

/* Does the active portal run a statement that the client has prepared under a name? */
static bool
portal_is_prepared(void)
{
	if (ActivePortal->cplan == NULL)
		return false;
	if (ActivePortal->prepStmtName != NULL)
		return true;
	return mlc_results_execute.source != NULL &&
		mlc_results_execute.source->gplan == ActivePortal->cplan;
}

/*
 * Attaches a KeptPlan to the portal's plan.  Returns NULL if the plan is not
 * the generic one, or if we have not seen under which settings it was made.
 */
static KeptPlan *
keep_plan(const PlannedStmt *stmt, const Handover *from_planner)
{
	CachedPlanSource *source = prepared_source();
	CachedPlan *plan = ActivePortal->cplan;
	Query	   *query = linitial(source->query_list);
	KeptPlan   *kept;
	MemoryContext old;

	if (plan != source->gplan)
		return NULL;
	if (!from_planner->planned && mlc_results_is_candidate(query))
	{
		/* Have the plan cache plan again for the next run, in our sight. */
		if (!mlc_config_is_off() && cache_is_wanted())
			plan->is_valid = false;
		return NULL;
	}
	kept = mlc_memo_attach(plan->context, plan, sizeof(KeptPlan));
	if (kept == NULL || !from_planner->planned)
		return kept;
	kept->text = mlc_text_of(source->query_string, query->stmt_location, query->stmt_len);
	kept->fingerprint = mlc_key_fingerprint(query, kept->text).hash;
	kept->settings = mlc_key_settings();
	old = MemoryContextSwitchTo(plan->context);
	kept->desc = ExecCleanTypeFromTL(stmt->planTree->targetlist);
	MemoryContextSwitchTo(old);
	kept->shape = shape_of(query, kept->text);
	return kept;
}

/* Looks up a run of a generic plan.  Returns the entry to serve, or NULL as mlc_lookup() does. */
static MlcEntry *
look_before_starting(const KeptPlan *kept, const QueryDesc *query, MlcWithheld *withheld)
{
	uint64		query_id = query->plannedstmt->queryId;
	MlcShape   *shape = shape_to_look_up(kept->shape, query_id, kept->text, NULL);
	MlcHash128	key = kept->fingerprint;
	MlcLookup	lookup = {.source = query->sourceText,.params = query->params,.fingerprint = key};

	if (shape == NULL)
		return NULL;

	/* Constants that were folded under other settings can change the result. */
	if (!mlc_hash128_equal(kept->settings, mlc_key_settings()))
		key = mlc_key_combine(key, kept->settings);
	lookup.key = mlc_key_of_call(key, query->params, GetSessionUserId());
	return mlc_lookup(shape, &lookup, prepared_query, withheld);
}

/* Serves the entry that was found before planning. */
static void
start_stand_in(ExecutorStart_hook_type start, QueryDesc *query, const Handover *from_planner)
{
	TupleDesc	desc;
	Datum		entry;

	Assert(from_planner->entry != NULL);

	/* The plan cache must not use the stand-in a second time. */
	if (from_planner->generic && ActivePortal->cplan != NULL)
	{
		ActivePortal->cplan->is_valid = false;
		if (portal_is_prepared())
		{
			const char *source = prepared_source()->query_string;

			NEEDS_REAL_PLAN(source) = source;
		}
	}
	desc = ExecCleanTypeFromTL(query->plannedstmt->planTree->targetlist);

	/*
	 * The planner's memory goes with the client's message, and the portal's
	 * does not.
	 */
	entry = datumCopy(PointerGetDatum(from_planner->entry), false, -1);
	mlc_hit_start(start, query, (MlcEntry *) DatumGetPointer(entry), desc);
}

/* Starts a run whose rows are to be compared with a withheld entry. */
static void
start_compared(ExecutorStart_hook_type start, QueryDesc *query, const MlcWithheld *withheld)
{
	/* The entry may be newer than the snapshot that the portal has taken. */
	if (!MLC_FAULT_SKIP("verify-new-snapshot"))
		mlc_miss_renew_snapshot(query);
	if (mlc_loading)
		mlc_miss_start(start, query);
	else
		start(query, 0);
	mlc_shadow_begin(query, withheld);
}

/* Starts a hit, a comparison or a load.  Returns false if the caller must start a plain run. */
static bool
start_for_client(ExecutorStart_hook_type start, QueryDesc *query)
{
	Handover	from_planner = handover;
	KeptPlan   *kept = NULL;
	MlcEntry   *entry = NULL;

	memset(&handover, 0, sizeof(handover));
	if (from_planner.entry != NULL)
	{
		start_stand_in(start, query, &from_planner);
		return true;
	}
	if (!from_planner.planned)
		mlc_miss_interrupt();
	if (portal_is_prepared())
	{
		bool		is_candidate;

		kept = mlc_memo_attached(ActivePortal->cplan->context, ActivePortal->cplan);
		if (kept == NULL)
			kept = keep_plan(query->plannedstmt, &from_planner);
		is_candidate = kept != NULL && kept->shape != 0;
		if (is_candidate && !from_planner.decided && cache_is_wanted())
			entry = look_before_starting(kept, query, &from_planner.withheld);
	}
	mlc_shapes_starting(query);
	if (entry != NULL)
		mlc_hit_start(start, query, entry, kept->desc);
	else if (from_planner.withheld.entry != NULL)
		start_compared(start, query, &from_planner.withheld);
	else if (mlc_loading)
		mlc_miss_start(start, query);
	else
		return false;
	return true;
}

pg_attribute_hot void
mlc_results_start(ExecutorStart_hook_type start, QueryDesc *query, int flags)
{
	bool		for_client;

	for_client = starts_portal(query, flags) && (handover.planned || portal_is_prepared());
	if (for_client && start_for_client(start, query))
		return;
	if (mlc_hit_is_stand_in(query->plannedstmt))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("the plan of a cached result was run by another extension"),
				 errhint("SET mlcache.result_cache = off;")));
	if (handover.planned && handover.entry == NULL)
		drop_handover();
	if (mlc_loading)
		mlc_miss_other_statement(query->plannedstmt);
	start(query, flags);
}

pg_attribute_hot bool
mlc_results_before_run(QueryDesc *query, ScanDirection direction)
{
	if (!mlc_hit_is_serving(query))
		note_run();
	if (unlikely(mlc_usage_is_due))
		mlc_usage_charge(query);
	if (mlc_shadowing)
		mlc_shadow_before_run(query, direction);
	return mlc_loading && mlc_miss_before_run(query, direction);
}

/* ---- other statements, and transactions ---- */

static bool
imports_snapshot(const Node *statement)
{
	const VariableSetStmt *set = (const VariableSetStmt *) statement;

	if (!IsA(statement, VariableSetStmt))
		return false;
	if (MLC_FAULT_SKIP("results-imported"))
		return false;
	return set->kind == VAR_SET_MULTI && strcmp(set->name, "TRANSACTION SNAPSHOT") == 0;
}

/* Counts a client's utility statement if it wraps a SELECT, which we do not look up. */
static void
count_wrapped_select(const PlannedStmt *utility, const char *source)
{
	const Node *statement = utility->utilityStmt;
	const Node *copied = NULL;
	MlcReasonCode why = MLC_WHY_COPY;
	MlcText		text;
	MlcText		hashed;
	MlcShape   *shape;

	if (IsA(statement, CopyStmt))
		copied = ((const CopyStmt *) statement)->query;
	if (IsA(statement, DeclareCursorStmt))
		why = MLC_WHY_CURSOR;
	else if (copied == NULL || !IsA(copied, SelectStmt))
		return;
	if (mlc_config_is_off() || !cache_is_wanted())
		return;

	hashed = text = mlc_text_of(source, utility->stmt_location, utility->stmt_len);
	if (why == MLC_WHY_CURSOR)
	{
		/* Drivers give each cursor a new name, which must not make a shape. */
		while (hashed.start < hashed.end && pg_strncasecmp(hashed.start, "select", 6) != 0)
			hashed.start++;
	}
	shape = mlc_shapes_find_awake(mlc_text_shape(hashed) << 1, 0, text);
	if (shape != NULL)
		mlc_shapes_bypass(shape, NULL, why);
	mlc_shapes_forget_run();
}

void
mlc_results_utility(const PlannedStmt *utility, const char *source, bool top_level)
{
	const Node *statement = utility->utilityStmt;
	PreparedStatement *prepared = NULL;

	note_run();
	mlc_miss_interrupt();
	mlc_shadow_interrupt();

	/* An imported snapshot may be of any age. */
	if (imports_snapshot(statement))
		mlc_entry_snapshot_tick = 0;
	else if (!FirstSnapshotSet && !mlc_config_is_off())
		mlc_entry_snapshot_tick = mlc_stamps_now();
	if (top_level)
		count_wrapped_select(utility, source);
	if (top_level && IsA(statement, ExecuteStmt))
		prepared = FetchPreparedStatement(((const ExecuteStmt *) statement)->name, false);
	if (prepared != NULL)
		mlc_results_execute.source = prepared->plansource;
	else
		mlc_results_execute.source = NULL;
	mlc_results_execute.portal = ActivePortal;

	/* EXPLAIN may have made the plan, so that the planner is not called. */
	if (prepared != NULL && !mlc_results_in_use && !mlc_config_is_off() && cache_is_wanted())
		follow_session();
	(void) mlc_writes_begin_statement();
}

void
mlc_results_abort_subxact(SubTransactionId subxact)
{
	mlc_key_settings_known = false;
	mlc_writes_abort_subxact(subxact);
	mlc_miss_abort_subxact(subxact);
	if (handover.subxact >= subxact)
		drop_handover();
}

pg_attribute_hot void
mlc_results_end(void)
{
	mlc_miss_abort_subxact(TopSubTransactionId);
	mlc_shapes_forget_run();
	drop_handover();
	if (has_run)
		mlc_key_settings_known = false;
	mlc_usage_is_due = false;
	has_run = false;
	mlc_entry_catalogs_tick = mlc_entry_snapshot_tick = mlc_stamps_now();

	/*
	 * From here on the session pays what one does that has never seen the
	 * cache on.
	 */
	if (mlc_config_is_off() && !mlc_mode_is_present())
	{
		mlc_results_in_use = false;
		mlc_key_settings_known = false;
		mlc_plan_notes_wanted = mlc_recording_was_used;
	}
}
