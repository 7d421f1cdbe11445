/*-------------------------------------------------------------------------
 *
 * judge/observe.c
 *	  Judges a load by the plans that it runs.
 *
 * No function is judged by its text or its label.  Each statement of a body has a plan, which shows
 * its calls with their casts and defaults, and the functions that were inlined.  The executor brings
 * those of statements, and judge/plpgsql_plugin.c those of simple expressions.  What a plan no longer
 * shows is in its notes (judge/plan_notes.c).  Only the checks of domains and the casts of PL/pgSQL run
 * without one, and are judged by the catalogs.
 *
 * Must not: raise an error that the load would not raise, or keep memory for each call.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/reloptions.h"
#include "access/transam.h"
#include "analysis/call_kind.h"
#include "analysis/datetime_input.h"
#include "analysis/inlined_body.h"
#include "analysis/literals.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_proc.h"
#include "clock/comparisons.h"
#include "clock/span.h"
#include "depend/budget.h"
#include "depend/object_closure.h"
#include "depend/object_tags.h"
#include "depend/scope.h"
#include "depend/scope_check.h"
#include "depend/session_inputs.h"
#include "judge/observe.h"
#include "judge/plan_notes.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "plan/walker.h"
#include "rule/inval.h"
#include "rule/types.h"
#include "rule/uses.h"
#include "rule/watched.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

/* A plan's mark is that of the last recording that has judged it, plus this bit. */
#define NEEDS_PARAMS 1U

/* One pass over the expressions of a plan, or over a stored tree. */
typedef struct Observation
{
	MlcObservations *observed;
	ParamListInfo params;		/* of the plan, or NULL */
	bool		stands_alone;	/* it is a statement that reads no table */
	bool		is_stored;		/* so nothing is inlined yet */
	bool		has_workers;
	bool		has_values;
	bool		has_clock;
	bool		is_plain_call;	/* its arguments are judged with its node */
	bool		has_input;		/* the node at hand calls a function of the
								 * kind INPUT */
} Observation;

static void judge_stored(const Observation *around, Node *tree);

/* Those who ask for a cache answer for the libraries that they use.  NULL is no reason. */
static void
distrust(const Observation *pass, const MlcReason *reason)
{
	if (reason == NULL || MLC_FAULT_SKIP("results-libraries"))
		return;
	pass->observed->runs_untrusted = true;
	if (pass->observed->unasked)
		mlc_recording_refuse_for(reason);
}

static void
note_code(bool has_body)
{
	foreach_recording(recording)
	{
		recording->runs_code = true;
		recording->observed->runs_body |= has_body;
	}
}

/* Any write to the table outdates the load. */
static void
read_whole(Oid relid)
{
	mlc_recording->reads_table = true;
	mlc_recording_add_table(mlc_readtag_relation(MyDatabaseId, mlc_watched_root(relid)));
}

/* ---- calls ---- */

static void
judge_library(const Observation *pass, Oid function)
{
	if (!mlc_recording->stamped)
	{
		note_code(false);
		return;
	}
	distrust(pass, mlc_opaque_distrust(function));
	if (OidIsValid(mlc_opaque_hidden_table(function)) && !MLC_FAULT_SKIP("results-hidden-table"))
		pass->observed->reads_hidden = function;
}

static void
note_body(MlcObservations *observed, HeapTuple row, MlcCallKind kind)
{
	bool		isnull;
	Datum		settings = SysCacheGetAttr(PROCOID, row, Anum_pg_proc_proconfig, &isnull);
	MemoryContext old = MemoryContextSwitchTo(mlc_recording->context);

	note_code(true);
	observed->runs_as_definer |= ((Form_pg_proc) GETSTRUCT(row))->prosecdef;
	if (kind == MLC_CALLS_SQL)
		observed->sql_functions = lappend_oid(observed->sql_functions, ((Form_pg_proc) GETSTRUCT(row))->oid);
	else
		observed->runs_plpgsql = true;
	foreach_ptr(DefElem, setting, isnull ? NIL : untransformRelOptions(settings))
		observed->overridden = lappend(observed->overridden, setting->defname);
	MemoryContextSwitchTo(old);
}

/* What the planner may have put in the place of a call that a stored tree has. */
static void
judge_inlined(const Observation *pass, HeapTuple row)
{
	MlcInlined	body = mlc_inlined_body(row);
	bool		isnull;
	Datum		defaults = SysCacheGetAttr(PROCOID, row, Anum_pg_proc_proargdefaults, &isnull);

	if (body.failed || (body.literals & ~MLC_LITERAL_FORMATTED) != 0)
		mlc_recording_refuse(MLC_WHY_CHECK_UNSEEN, NameStr(((Form_pg_proc) GETSTRUCT(row))->proname));
	judge_stored(pass, body.tree);
	if (!isnull)
		judge_stored(pass, stringToNode(TextDatumGetCString(defaults)));
}

static void
judge_body(const Observation *pass, Oid function, MlcCallKind kind)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form = row ? (Form_pg_proc) GETSTRUCT(row) : NULL;

	if (form == NULL)
		return;
	if (mlc_observations_meet(pass->observed, MLC_MET_FUNCTION, function))
		note_body(pass->observed, row, kind);
	if (pass->has_workers && form->proparallel == PROPARALLEL_SAFE && !MLC_FAULT_SKIP("observe-workers"))
		mlc_recording_refuse(MLC_WHY_CALLS_IN_WORKERS, NameStr(form->proname));
	if (pass->is_stored && mlc_observations_meet(pass->observed, MLC_MET_INLINED, function))
		judge_inlined(pass, row);
}

/* Only stamps follow the search path, memberships and the name of the database. */
static void
need_stamps(Oid function)
{
	if (!mlc_recording->stamped)
		mlc_recording_refuse(MLC_WHY_READS_SERVER, get_func_name(function));
}

/* mlcache.fetch() caches a call that cannot be followed, unless that tells readers apart. */
static void
judge_personal(Oid function)
{
	int			sees = mlc_call_kind_see(function);

	if (sees & MLC_SEES_SESSION)
		mlc_recording_refuse(MLC_WHY_READS_SESSION);
	else if (sees & MLC_SEES_RIGHTS)
		mlc_recording_refuse(MLC_WHY_READS_PRIVILEGES);
	else if (sees & (MLC_SEES_SETTING | MLC_SEES_UNKNOWN))
		mlc_inputs_setting("");
}

/* How a function reads the clock, for a reason. */
static const char *
clock_of(Oid function)
{
	if (get_func_rettype(function) == TIMETZOID)
		return "the zone of a time without a date";
	return psprintf("%s()", get_func_name(function));
}

static bool
judge_call(Oid function, void *arg)
{
	Observation *pass = arg;
	const MlcReason *reason = NULL;
	MlcCallKind kind = mlc_call_kind(function, &reason);
	ListCell   *lc;

	if (function >= FirstNormalObjectId)
		judge_library(pass, function);
	else if (mlc_call_kind_need_zone(function))
		mlc_inputs_zone();
	if (function == F_SET_CONFIG && !mlc_recording->stamped)
	{
		if (!pass->is_plain_call)
			mlc_inputs_set("", false);
		return false;
	}
	pass->has_clock |= kind == MLC_CALLS_NOW || kind == MLC_CALLS_TODAY;
	switch (kind)
	{
		case MLC_CALLS_PURE:
			break;
		case MLC_CALLS_NOW:
			pass->has_values = true;
			mlc_inputs_now(clock_of(function));
			break;
		case MLC_CALLS_SETTING:
			pass->has_values = true;
			pass->observed->values.any_name |= !pass->is_plain_call;
			if (!pass->is_plain_call)
				mlc_inputs_setting("");
			break;
		case MLC_CALLS_SCHEMA:
			need_stamps(function);
			mlc_object_tags_path();
			mlc_inputs_role(false);
			break;
		case MLC_CALLS_DATABASE:
			need_stamps(function);
			pass->observed->sees_database = true;
			break;
		case MLC_CALLS_TODAY:
			mlc_inputs_now(clock_of(function));
			mlc_stable_add_now(&pass->observed->values);
			break;
		case MLC_CALLS_MEMBERSHIP:
			need_stamps(function);
			if (!mlc_recording->stamped)
				judge_personal(function);
			mlc_observations_add_definition(mlc_readtag_relation(InvalidOid, AuthMemRelationId));
			mlc_inputs_role(false);
			break;
		case MLC_CALLS_ROLE:
		case MLC_CALLS_LOGIN:
			mlc_inputs_role(kind == MLC_CALLS_LOGIN);
			break;
		case MLC_CALLS_INPUT:
			pass->has_input = true;
			break;
		case MLC_CALLS_AGGREGATE:
			pass->is_plain_call = false;
			mlc_inputs_text_time(); /* its first state is a text */
			foreach(lc, mlc_catalog_aggregate(function))
				(void) judge_call(lfirst_oid(lc), pass);
			break;
		case MLC_CALLS_SQL:
		case MLC_CALLS_PLPGSQL:
			judge_body(pass, function, kind);
			break;
		case MLC_CALLS_VOLATILE:
			distrust(pass, reason);
			break;
		case MLC_CALLS_CLOCK:
			mlc_inputs_clock(clock_of(function));
			break;
		case MLC_CALLS_OBSTACLE:
			mlc_recording_refuse_for(reason);
			judge_personal(function);
			break;
	}
	return false;
}

/* ---- expressions ---- */

/* Making JSON calls these casts without a hook.  A body in SQL or PL/pgSQL shows when it runs. */
static void
judge_json_casts(const List *types)
{
	Observation pass = {.observed = mlc_recording->observed};
	ListCell   *lc;

	foreach(lc, types)
	{
		Oid			cast = GetSysCacheOid2(CASTSOURCETARGET, Anum_pg_cast_castfunc,
										   ObjectIdGetDatum(lfirst_oid(lc)), ObjectIdGetDatum(JSONOID));

		if (OidIsValid(cast) && mlc_call_kind(cast, NULL) == MLC_CALLS_OBSTACLE)
			(void) judge_call(cast, &pass);
	}
}

/* True if it holds a date or time. */
static bool
judge_type(Oid type)
{
	MlcTypeParts parts = mlc_type_parts(type);

	if (parts.naming != NIL)
		mlc_recording_refuse(MLC_WHY_NAMING_TYPE, format_type_be(linitial_oid(parts.naming)));
	judge_json_casts(parts.types);
	return parts.time;
}

static void
judge_domains(const Observation *pass, Oid type)
{
	if (type >= FirstNormalObjectId && mlc_observations_meet(pass->observed, MLC_MET_DOMAINS, (uint64) pass->has_workers << 32 | type) &&
		!MLC_FAULT_SKIP("observe-checks"))
		judge_stored(pass, (Node *) mlc_type_checks(type));
}

/* The node makes a value of this type, and with "from_text" of a text that may be "now". */
static void
judge_made(const Observation *pass, Oid type, bool from_text)
{
	judge_domains(pass, type);
	if (!(judge_type(type) || type == RECORDOID) || !from_text)
		return;
	mlc_inputs_text_time();
	if (pass->has_workers && type != RECORDOID && !mlc_recording->has_ttl)
		mlc_recording_refuse(MLC_WHY_CLOCK_IN_WORKERS);
}

static void
judge_columns(const Observation *pass, const List *types)
{
	ListCell   *lc;

	foreach(lc, types)
		judge_made(pass, lfirst_oid(lc), true);
}

static void
judge_keyword(Observation *pass, const SQLValueFunction *keyword)
{
	if (mlc_stable_is_clock(keyword))
	{
		pass->has_values = pass->has_clock = true;
		mlc_inputs_now(keyword->op == SVFOP_CURRENT_DATE ? "current_date" : "the current time");
		if (keyword->type != TIMESTAMPTZOID)
			mlc_inputs_zone();
	}
	else if (keyword->op == SVFOP_CURRENT_SCHEMA || keyword->op == SVFOP_CURRENT_CATALOG)
		(void) judge_call(keyword->op == SVFOP_CURRENT_SCHEMA ? F_CURRENT_SCHEMA : F_CURRENT_DATABASE, pass);
	else
		mlc_inputs_role(keyword->op == SVFOP_SESSION_USER);
}

/* The value of a constant or a parameter.  False if it is NULL, or not known. */
static bool
read_argument(Node *argument, ParamListInfo params, Datum *value)
{
	ParamExternData space;
	const ParamExternData *given;

	if (IsA(argument, Const))
	{
		*value = ((Const *) argument)->constvalue;
		return !((Const *) argument)->constisnull;
	}
	if (!IsA(argument, Param))
		return false;
	given = mlc_stable_param((Param *) argument, params, &space);
	if (given == NULL || given->isnull)
		return false;
	*value = given->value;
	return true;
}

/* The first argument of current_setting() or set_config(), or "" if it is not known. */
static const char *
setting_of(const FuncExpr *call, ParamListInfo params)
{
	Datum		name;

	return read_argument(linitial(call->args), params, &name) ? TextDatumGetCString(name) : "";
}

/* A plan that sets is judged at each run, so only its parameters can be relied on. */
static void
judge_setting_call(const Observation *pass, const FuncExpr *call)
{
	Datum		is_local;

	if (call->funcid == F_CURRENT_SETTING_TEXT || call->funcid == F_CURRENT_SETTING_TEXT_BOOL)
		mlc_inputs_setting(setting_of(call, NULL));
	if (call->funcid != F_SET_CONFIG)
		return;
	if (!read_argument(lthird(call->args), pass->params, &is_local))
		is_local = BoolGetDatum(false);
	mlc_inputs_set(setting_of(call, pass->params), pass->stands_alone && DatumGetBool(is_local));
}

static bool
judge_node(Node *node, void *arg)
{
	Observation *pass = arg;

	if (node == NULL)
		return false;
	if (mlc_budget_is_spent())
		return true;
	pass->has_input = false;
	pass->is_plain_call = IsA(node, FuncExpr) || IsA(node, RangeTblFunction);
	(void) check_functions_in_node(node, judge_call, pass);
	if (IsA(node, FuncExpr) && !mlc_recording->stamped)
		judge_setting_call(pass, (FuncExpr *) node);
	if (mlc_recording->stamped)
		distrust(pass, mlc_opaque_distrust_node(node));
	switch (nodeTag(node))
	{
		case T_Query:
			return query_tree_walker((Query *) node, judge_node, pass, 0);
		case T_SQLValueFunction:
			judge_keyword(pass, (SQLValueFunction *) node);
			break;
		case T_TableSampleClause:
			mlc_recording_refuse(MLC_WHY_TABLESAMPLE);
			break;
		case T_RangeTblFunction:
			judge_columns(pass, ((RangeTblFunction *) node)->funccoltypes);
			if (((RangeTblFunction *) node)->funccoltypes != NIL && IsA(((RangeTblFunction *) node)->funcexpr, FuncExpr))
			{
				/* These columns are all that its record holds. */
				node = ((RangeTblFunction *) node)->funcexpr;
				(void) check_functions_in_node(node, judge_call, pass);
			}
			break;
		case T_TableFunc:
			judge_columns(pass, ((TableFunc *) node)->coltypes);
			break;
		case T_CoerceViaIO:
			judge_made(pass, exprType(node), mlc_datetime_input_may_name((Node *) ((CoerceViaIO *) node)->arg));
			break;
		case T_Const:
		case T_CoerceToDomain:
		case T_FuncExpr:
		case T_OpExpr:
			if (!IsA(node, FuncExpr) || ((FuncExpr *) node)->funcid != F_PG_TYPEOF)
				judge_made(pass, exprType(node), pass->has_input);
			break;
		case T_Param:
			/* A hit of a plain statement has its parameters checked too. */
			if (((Param *) node)->paramkind == PARAM_EXTERN && !pass->observed->unasked)
				judge_domains(pass, exprType(node));
			(void) judge_type(exprType(node));
			break;
		case T_ArrayCoerceExpr:
		case T_RelabelType:
		case T_RowExpr:
		case T_Var:
			(void) judge_type(exprType(node));
			break;
		default:
			if (MLC_IS_JSON_QUERY(node))
				judge_made(pass, exprType(node), true);
	}
	return expression_tree_walker(node, judge_node, pass);
}

/* Where the clock is looked for. */
typedef struct ClockPlace
{
	PlannedStmt *stmt;			/* NULL: a stored tree */
	ParamListInfo params;
	MlcPlanUse	use;
	bool		is_searched;
	List	   *bounds;			/* their nodes of the clock */
	List	   *passed;			/* likewise */
} ClockPlace;

/* Each member counts once, since another part of the plan may share the node. */
static bool
strike_off(List **nodes, Node *node)
{
	bool		is_member = list_member_ptr(*nodes, node);

	*nodes = list_delete_ptr(*nodes, node);
	return is_member;
}

/* Each largest expression of the clock comes here.  True leaves it to clock/span.c, or to the parameter that gets it. */
static bool
note_clock(Node *clock, void *arg)
{
	ClockPlace *place = arg;
	MlcObservations *observed = mlc_recording->observed;

	if (place->stmt && !place->is_searched && observed->unasked)
	{
		(void) mlc_comparisons_find(place->stmt, place->params, &place->bounds);
		place->passed = mlc_clock_params_find(place->stmt, place->params, place->use);
	}
	place->is_searched = true;
	if (strike_off(&place->bounds, clock))
	{
		mlc_recording->has_spans = true;
		return true;
	}
	return strike_off(&place->passed, clock) && mlc_stable_pass(&observed->values, clock, place->params);
}

static void
judge_stored(const Observation *around, Node *tree)
{
	Observation pass = {.observed = around->observed,.is_stored = true,.has_workers = around->has_workers};
	ClockPlace	place = {0};
	MlcStableSearch search = {.values = &pass.observed->values,.exempts = note_clock,.arg = &place};
	uint64		epoch = mlc_scope_check_epoch;

	(void) judge_node(tree, &pass);

	/*
	 * Unlike a plan, this tree is not judged again once a SET clause has
	 * ended.
	 */
	if (epoch != mlc_scope_check_epoch)
		mlc_recording_refuse(MLC_WHY_CHECK_BELOW_SET);
	pass.observed->inner_clock |= pass.has_clock;
	if (pass.has_values && mlc_recording->stamped)
		(void) mlc_stable_find(tree, &search);
}

/* ---- the conversions of PL/pgSQL ---- */

/* Copies of the users' casts that an assignment may apply.  A hook shows their calls only once in a transaction. */
static List *
assignment_casts(void)
{
	static uint64 none_at = 0;
	uint64		changes = mlc_inval_changes;
	List	   *casts = NIL;
	ScanKeyData key;

	if (none_at == changes)
		return NIL;
	ScanKeyInit(&key, Anum_pg_cast_oid, BTGreaterEqualStrategyNumber, F_OIDGE, ObjectIdGetDatum(FirstNormalObjectId));
	foreach_ptr(FormData_pg_cast, cast, mlc_catalog_forms(mlc_catalog_begin_keys(CastRelationId, CastOidIndexId, NULL, 1, &key)))
	{
		if (OidIsValid(cast->castfunc) && cast->castcontext != COERCION_CODE_EXPLICIT)
			casts = lappend(casts, cast);
	}
	if (casts == NIL)
		none_at = changes;
	return casts;
}

/* A type that is built in may be a part of any other. */
static bool
may_convert(const MlcObservations *observed, Oid type)
{
	return type < FirstNormalObjectId || list_member_oid(observed->cast_types, type);
}

void
mlc_observe_conversion(Oid type)
{
	MlcObservations *observed = mlc_recording->observed;
	Observation pass = {.observed = observed};
	ListCell   *lc;

	(void) judge_type(type);
	if (observed->cast_types != NIL && may_convert(observed, type))
		return;
	mlc_observations_append(observed, &observed->cast_types, type);
	foreach(lc, mlc_type_parts(type).types)
		mlc_observations_append(observed, &observed->cast_types, lfirst_oid(lc));
	mlc_object_tags_type(type);
	judge_domains(&pass, type);
	if (mlc_recording->stamped)
		distrust(&pass, mlc_opaque_distrust_type(type));
	foreach_ptr(FormData_pg_cast, cast, MLC_FAULT_SKIP("observe-casts") ? NIL : assignment_casts())
	{
		if (may_convert(observed, cast->castsource) && may_convert(observed, cast->casttarget))
		{
			(void) judge_call(cast->castfunc, &pass);
			mlc_object_tags_function(cast->castfunc);
		}
	}
}

/* ---- events ---- */

static void
leave(const MlcObservations *observed, MemoryContext caller)
{
	MemoryContextSwitchTo(caller);
	if (caller != observed->scratch)
		MemoryContextReset(observed->scratch);
}

void
mlc_observe_query(Query *query)
{
	MlcObservations *observed = mlc_recording->observed;

	Assert(observed != NULL && mlc_recording->outer == NULL);
	observed->unasked = true;
	observed->keyed_traits = mlc_object_tags_keyed(query);
}

void
mlc_observe_call(Oid function)
{
	Observation pass = {.observed = mlc_observations(),.is_plain_call = true};
	MemoryContext caller;

	Assert(pass.observed != NULL);
	if (!mlc_observations_meet(pass.observed, MLC_MET_CALL, function))
		return;
	caller = MemoryContextSwitchTo(pass.observed->scratch);
	(void) judge_call(function, &pass);
	mlc_object_tags_function(function);
	leave(pass.observed, caller);
}

/* A new mark has all plans judged again. */
static uint32
own_mark(void)
{
	static uint32 latest = 0;
	MlcObservations *observed = mlc_recording->observed;

	if (observed->epoch != mlc_scope_check_epoch)
	{
		/* 0 is the mark of a new plan. */
		latest = latest % PG_INT32_MAX + 1;
		observed->mark = latest << 1;
		observed->epoch = mlc_scope_check_epoch;
	}
	return observed->mark;
}

bool
mlc_observe_knows(const PlannedStmt *stmt)
{
	const uint32 *mark = mlc_plan_notes_mark(stmt);

	return mark && (*mark & ~NEEDS_PARAMS) == own_mark();
}

bool
mlc_observe_is_final(const PlannedStmt *stmt)
{
	const uint32 *mark = mlc_plan_notes_mark(stmt);

	return mark != NULL && *mark == own_mark() && mlc_recording->observed->values.passed == NIL;
}

static void
note_relations(MlcObservations *observed, const PlannedStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->relationOids)
	{
		if (mlc_observations_meet(observed, MLC_MET_RELATION, lfirst_oid(lc)))
			mlc_observations_append(observed, &observed->relations, lfirst_oid(lc));
		if (stmt != mlc_recording->keyed_plan && mlc_observations_meet(observed, MLC_MET_INNER_RELATION, lfirst_oid(lc)))
			mlc_observations_append(observed, &observed->inner_relations, lfirst_oid(lc));
	}
}

/* True if it takes values from the clock or from settings that go into its entry. */
static bool
judge_plan(MlcObservations *observed, PlannedStmt *stmt, const char *text, ParamListInfo params)
{
	Observation pass = {.observed = observed,.params = params};
	int			traits = mlc_object_tags_plan(stmt) | (stmt == mlc_recording->keyed_plan ? observed->keyed_traits : 0);
	ListCell   *lc;

	pass.has_workers = stmt->parallelModeNeeded && mlc_recording->stamped;
	pass.stands_alone = stmt->relationOids == NIL && observed->frames == NIL;
	if (traits & MLC_CLOSURE_BODY)
		note_code(true);
	if (mlc_recording->stamped)
		note_relations(observed, stmt);
	mlc_walker_walk(stmt, judge_node, &pass);
	foreach(lc, mlc_plan_notes_judge(stmt, text, traits))
		(void) judge_call(lfirst_oid(lc), &pass);
	foreach_ptr(TargetEntry, column, observed->frames != NIL ? stmt->planTree->targetlist : NIL)
		mlc_observe_conversion(exprType((Node *) column->expr));
	observed->inner_clock |= pass.has_clock && stmt != mlc_recording->keyed_plan;
	return pass.has_values && mlc_recording->stamped;
}

void
mlc_observe_plan(PlannedStmt *stmt, const char *text, ParamListInfo params, MlcPlanUse use)
{
	MlcObservations *observed = mlc_observations();
	uint32	   *mark = mlc_plan_notes_mark(stmt);
	uint32		own = own_mark();
	ClockPlace	place = {.stmt = stmt,.params = params,.use = use};
	MlcStableSearch search = {.params = params,.exempts = note_clock,.arg = &place};
	MemoryContext caller;

	Assert(observed != NULL);
	if (mlc_observe_is_final(stmt))
		return;

	/*
	 * Without its parameters a plan depends on whole values, and is judged
	 * once.
	 */
	if (mlc_observe_knows(stmt) && mlc_budget_is_tight())
		search.params = place.params = NULL;
	caller = MemoryContextSwitchTo(observed->scratch);
	search.values = &observed->values;
	if (mlc_observe_knows(stmt) || judge_plan(observed, stmt, text, params) || observed->values.passed != NIL)
	{
		foreach_ptr(SubPlan, subquery, mlc_walker_init_plans(stmt))
			mlc_stable_see_through(&search, subquery, exec_subplan_get_plan(stmt, subquery));
		mlc_walker_walk(stmt, mlc_stable_find, &search);
	}
	Assert(mark != NULL || mlc_recording->refusal != NULL);
	if (mark)
		*mark = own | (search.used_params && !MLC_FAULT_SKIP("observe-params") ? NEEDS_PARAMS : 0);
	leave(observed, caller);
}

void
mlc_observe_blame(const char *source)
{
	ListCell   *lc;

	foreach(lc, source && mlc_recording->refusal ? mlc_recording->observed->sql_functions : NIL)
	{
		HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(lfirst_oid(lc)));
		bool		isnull;

		if (row && strcmp(source, TextDatumGetCString(SysCacheGetAttr(PROCOID, row, Anum_pg_proc_prosrc, &isnull))) == 0)
			mlc_observations_blame(lfirst_oid(lc));
	}
}

/* A statement names its relations once it has started, and their rows when it returns. */
static void
cover_aborted(const MlcObservations *observed)
{
	ListCell   *lc;

	foreach(lc, observed->inner_relations)
	{
		if (observed->aborted)
			read_whole(lfirst_oid(lc));
		else
			mlc_recording_add(mlc_readtag_relation(MyDatabaseId, mlc_watched_root(lfirst_oid(lc))), MLC_COLUMNS_ROWS);
	}
}

void
mlc_observe_end(void)
{
	MlcObservations *observed = mlc_observations();

	Assert(observed != NULL);
	if (observed->frames != NIL)
		mlc_recording_refuse(MLC_WHY_CATCHES_IN_C);
	if (observed->caught && !MLC_FAULT_SKIP("observe-aborted"))
		cover_aborted(observed);
	if (OidIsValid(observed->reads_hidden))
		read_whole(mlc_opaque_hidden_table(observed->reads_hidden));

	/* The text of an error may quote parameters. */
	if (observed->caught)
		mlc_stable_add_passed(&observed->values);
	mlc_span_finish(mlc_recording);
}
