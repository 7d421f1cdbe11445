/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/observe.c
 *	  Judges a load by the plans that it runs.
 *
 * No function is judged by its text or its volatility label.  Each statement of a
 * body has a plan, which shows its calls with their casts and defaults, and the
 * functions that were inlined.  The executor hook brings the plans of statements,
 * and queries/recording/judge/plpgsql_plugin.c those of simple expressions.  What planning has
 * removed is in the plan notes (queries/recording/judge/plan_notes.c).  Only the checks of domains
 * and the casts of PL/pgSQL run without a plan, and are judged by the catalogs.
 *
 * To judge means to note what the result depends on, and to refuse the load if a
 * dependency cannot be followed.  A function may run a plan for every row, so a
 * judged plan gets a mark that lets later runs skip the work.
 *
 * Locks: none of ours; all state belongs to the session.
 *
 * Must not: raise an error that the load would not raise, or keep memory for each
 * call.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/reloptions.h"
#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_proc.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parsetree.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/analysis/datetime_input.h"
#include "queries/recording/analysis/inlined_body.h"
#include "queries/recording/analysis/literals.h"
#include "queries/recording/clock/comparisons.h"
#include "queries/recording/clock/span.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/object_closure.h"
#include "queries/recording/depend/object_tags.h"
#include "queries/recording/depend/privileges.h"
#include "queries/recording/depend/role_tags.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/recording/depend/session_inputs.h"
#include "queries/recording/judge/observe.h"
#include "queries/recording/judge/plan_notes.h"
#include "queries/recording/plan/walker.h"
#include "queries/shared/watched.h"
#include "rule/inval.h"
#include "rule/temporary.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

/*
 * A plan's mark is current_mark() of the last recording that has judged the plan.
 * This bit is added if a run with other parameters may have other stable
 * expressions.
 */
#define NEEDS_PARAMS 1U

/* One pass over the expressions of a plan, or over a stored tree. */
typedef struct JudgePass
{
	MlcObservations *observed;	/* where findings go */
	ParamListInfo params;		/* of the plan, or NULL */
	bool		stands_alone;	/* no table is read, and no PL/pgSQL runs */
	bool		is_stored;		/* a tree from the catalogs, not yet inlined */
	bool		has_workers;	/* parallel workers may run the expressions */

	/* Found so far: */
	bool		has_stable_exprs;	/* work for mlc_stable_find() */
	bool		has_clock;		/* a read of the transaction's time */

	/* About the current node: */
	bool		is_plain_call;	/* the call's arguments are judged too */
	bool		has_input;		/* calls a function of MLC_CALLS_INPUT */
} JudgePass;

static void judge_stored(const JudgePass *around, Node *tree);

/*
 * Notes code of a library that we cannot vouch for; a NULL reason means none.  Only
 * a plain statement is refused: callers who ask for a cache answer for their
 * libraries.
 */
static void
note_untrusted(const JudgePass *pass, const MlcReason *reason)
{
	if (reason == NULL)
		return;
	if (MLC_FAULT_SKIP("results-libraries"))
		return;

	pass->observed->runs_untrusted = true;
	if (pass->observed->is_plain)
		mlc_recording_refuse_for(reason);
}

/* Tells all open recordings that a function runs which is not built in. */
static void
note_code(bool has_body)
{
	foreach_recording(recording)
	{
		recording->runs_code = true;
		if (has_body)
			recording->observed->runs_body = true;
	}
}

/* The relation tag under which writes to a table are reported. */
static uint64
root_tag(Oid relid)
{
	return mlc_readtag_relation(MyDatabaseId, mlc_watched_root(relid));
}

/* Lets any write to the table invalidate the result. */
static void
depend_on_whole_table(Oid relid)
{
	mlc_recording->reads_table = true;
	mlc_recording_add_table(root_tag(relid));
}

/* ---- calls ---- */

/* Judges where a function comes from, and whether it reads a table that no plan shows. */
static void
judge_library(const JudgePass *pass, Oid function)
{
	Assert(function >= FirstNormalObjectId);

	if (!mlc_recording_is_stamped(mlc_recording))
	{
		note_code(false);
		return;
	}
	mlc_role_tags_function(function);
	note_untrusted(pass, mlc_opaque_distrust(function));
	if (!OidIsValid(mlc_opaque_hidden_table(function)))
		return;
	if (MLC_FAULT_SKIP("results-hidden-table"))
		return;
	pass->observed->reads_hidden = function;
}

/* Notes the language, SECURITY DEFINER and SET clauses of a row of pg_proc. */
static void
note_body(MlcObservations *observed, HeapTuple row, MlcCallKind kind)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);
	bool		isnull;
	Datum		settings = SysCacheGetAttr(PROCOID, row, Anum_pg_proc_proconfig, &isnull);
	MemoryContext old = MemoryContextSwitchTo(mlc_recording->context);

	Assert(kind == MLC_CALLS_SQL || kind == MLC_CALLS_PLPGSQL);

	note_code(true);
	if (form->prosecdef)
		observed->runs_as_definer = true;
	if (kind == MLC_CALLS_SQL)
		observed->sql_functions = lappend_oid(observed->sql_functions, form->oid);
	else
		observed->runs_plpgsql = true;
	if (!isnull)
	{
		foreach_ptr(DefElem, setting, untransformRelOptions(settings))
		{
			observed->overridden = lappend(observed->overridden, setting->defname);
			if (mlc_recording_is_stamped(mlc_recording))
				mlc_role_tags_setting(setting->defname);
		}
	}
	MemoryContextSwitchTo(old);
}

/*
 * Judges the body and the defaults of a function that a stored tree calls.  The
 * planner may put both in the place of the call, and no hook shows the result.
 */
static void
judge_inlined(const JudgePass *pass, HeapTuple row)
{
	Form_pg_proc form = (Form_pg_proc) GETSTRUCT(row);
	MlcInlined	body = mlc_inlined_body(row);
	Node	   *defaults = mlc_catalog_cached_tree(PROCOID, row, Anum_pg_proc_proargdefaults);

	if (body.failed || (body.literals & ~MLC_LITERAL_FORMATTED) != 0)
		mlc_recording_refuse(MLC_WHY_CHECK_UNSEEN, NameStr(form->proname));
	judge_stored(pass, body.tree);
	if (defaults)
		judge_stored(pass, defaults);
}

/*
 * Judges a call in SQL or PL/pgSQL.  The statements of the body are judged when
 * they run.
 */
static void
judge_body(const JudgePass *pass, Oid function, MlcCallKind kind)
{
	HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(function));
	Form_pg_proc form;

	if (row == NULL)
		return;
	form = (Form_pg_proc) GETSTRUCT(row);
	if (mlc_observations_meet(pass->observed, MLC_MET_FUNCTION, function))
		note_body(pass->observed, row, kind);

	/* A parallel worker has no recording, so the body would run unseen. */
	if (pass->has_workers && form->proparallel == PROPARALLEL_SAFE)
	{
		if (!MLC_FAULT_SKIP("observe-workers"))
			mlc_recording_refuse(MLC_WHY_CALLS_IN_WORKERS, NameStr(form->proname));
	}
	if (pass->is_stored && mlc_observations_meet(pass->observed, MLC_MET_INLINED, function))
		judge_inlined(pass, row);
}

/* Only stamps follow the search path, memberships and the name of the database. */
static void
refuse_unless_stamped(Oid function)
{
	if (!mlc_recording_is_stamped(mlc_recording))
		mlc_recording_refuse(MLC_WHY_READS_SERVER, get_func_name(function));
}

/*
 * Judges what a call that cannot be followed may know of the session.
 * mlcache.fetch() tolerates such a call, unless two sessions may get different
 * results from it.  So reading the session's state or privileges refuses the
 * load, and unknown code counts as reading any setting.
 */
static void
judge_session_use(Oid function)
{
	int			sees = mlc_call_kind_sees(function);

	if (sees & MLC_SEES_SESSION)
		mlc_recording_refuse(MLC_WHY_READS_SESSION);
	else if (sees & MLC_SEES_RIGHTS)
		mlc_recording_refuse(MLC_WHY_READS_PRIVILEGES);
	else if (sees & (MLC_SEES_SETTING | MLC_SEES_UNKNOWN))
		mlc_inputs_setting("");
}

/* Says how a function reads the clock, for the message of a refusal. */
static const char *
describe_clock(Oid function)
{
	if (get_func_rettype(function) == TIMETZOID)
		return "the zone of a time without a date";
	return psprintf("%s()", get_func_name(function));
}

/*
 * Judges one call by its kind.  This is a callback of check_functions_in_node(),
 * with a JudgePass, and returns false so that all calls are visited.
 */
static bool
judge_call(Oid function, void *arg)
{
	JudgePass  *pass = arg;
	const MlcReason *reason = NULL;
	MlcCallKind kind = mlc_call_kind(function, &reason);
	ListCell   *lc;

	mlc_privileges_note_function(function);
	if (function >= FirstNormalObjectId)
		judge_library(pass, function);

	/* judge_setting_call() reads the arguments of a plain set_config(). */
	if (function == F_SET_CONFIG && !mlc_recording_is_stamped(mlc_recording))
	{
		if (!pass->is_plain_call)
			mlc_inputs_set("", false);
		return false;
	}

	if (kind == MLC_CALLS_NOW || kind == MLC_CALLS_TODAY)
		pass->has_clock = true;
	switch (kind)
	{
		case MLC_CALLS_PURE:
			break;
		case MLC_CALLS_NOW:
			pass->has_stable_exprs = true;
			mlc_inputs_now(describe_clock(function));
			break;
		case MLC_CALLS_SETTING:
			pass->has_stable_exprs = true;
			if (!pass->is_plain_call)
			{
				/* Behind an operator or aggregate, any setting may be read. */
				pass->observed->values.any_name = true;
				mlc_inputs_setting("");
			}
			break;
		case MLC_CALLS_SCHEMA:
			refuse_unless_stamped(function);
			if (mlc_temporary_schema_is_current())
				mlc_recording_refuse(MLC_WHY_READS_SESSION);
			mlc_object_tags_path();
			mlc_inputs_role(false);
			break;
		case MLC_CALLS_DATABASE:
			refuse_unless_stamped(function);
			pass->observed->sees_database = true;
			break;
		case MLC_CALLS_TODAY:
			mlc_inputs_now(describe_clock(function));
			mlc_stable_add_now(&pass->observed->values);
			break;
		case MLC_CALLS_MEMBERSHIP:
			refuse_unless_stamped(function);
			if (!mlc_recording_is_stamped(mlc_recording))
				judge_session_use(function);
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
			mlc_inputs_text_time(); /* initcond is read from a text */
			foreach(lc, mlc_catalog_aggregate(function))
				(void) judge_call(lfirst_oid(lc), pass);
			break;
		case MLC_CALLS_SQL:
		case MLC_CALLS_PLPGSQL:
			judge_body(pass, function, kind);
			break;
		case MLC_CALLS_VOLATILE:
			note_untrusted(pass, reason);
			break;
		case MLC_CALLS_CLOCK:
			mlc_inputs_clock(describe_clock(function));
			break;
		case MLC_CALLS_OBSTACLE:
			mlc_recording_refuse_for(reason);
			judge_session_use(function);
			break;
	}
	return false;
}

/* ---- expressions ---- */

/*
 * Judges the casts of these types to json, which to_json() and its kin call without
 * a hook.  Only obstacles matter here: a body in SQL or PL/pgSQL is seen when it
 * runs.
 */
static void
judge_json_casts(const List *types)
{
	JudgePass	pass = {.observed = mlc_recording->observed};
	ListCell   *lc;

	foreach(lc, types)
	{
		Oid			cast = GetSysCacheOid2(CASTSOURCETARGET, Anum_pg_cast_castfunc,
										   ObjectIdGetDatum(lfirst_oid(lc)),
										   ObjectIdGetDatum(JSONOID));

		if (OidIsValid(cast) && mlc_call_kind(cast, NULL) == MLC_CALLS_OBSTACLE)
			(void) judge_call(cast, &pass);
	}
}

/* Judges a type and its parts.  Returns true if one of them is a date or time. */
static bool
judge_type(Oid type)
{
	MlcTypeParts parts = mlc_type_parts(type);

	if (parts.naming != NIL)
		mlc_recording_refuse(MLC_WHY_NAMING_TYPE, format_type_be(linitial_oid(parts.naming)));
	judge_json_casts(parts.types);
	return parts.time;
}

/* Judges the CHECK constraints of the domains in a type. */
static void
judge_domains(const JudgePass *pass, Oid type)
{
	uint64		met_key = type;

	if (type < FirstNormalObjectId)
		return;

	/* A check that has passed without workers may be refused with them. */
	if (pass->has_workers)
		met_key |= UINT64CONST(1) << 32;
	if (!mlc_observations_meet(pass->observed, MLC_MET_DOMAINS, met_key))
		return;
	if (MLC_FAULT_SKIP("observe-checks"))
		return;
	judge_stored(pass, (Node *) mlc_type_checks(type));
}

/* Judges the making of a value.  "from_text": the source is a text that may be "now". */
static void
judge_new_value(const JudgePass *pass, Oid type, bool from_text)
{
	bool		may_hold_time;

	judge_domains(pass, type);
	may_hold_time = judge_type(type) || type == RECORDOID;
	if (!may_hold_time || !from_text)
		return;
	mlc_inputs_text_time();
	if (pass->has_workers)
		mlc_datetime_input_watch_workers();
}

/* Judges a column definition list, whose values may be made from texts. */
static void
judge_columns(const JudgePass *pass, const List *types)
{
	ListCell   *lc;

	foreach(lc, types)
		judge_new_value(pass, lfirst_oid(lc), true);
}

/*
 * Notes what current_date, current_user or another keyword reads.  Each open
 * recording then decides whether its key or entry can hold that input.
 */
static void
judge_keyword(JudgePass *pass, const SQLValueFunction *keyword)
{
	if (mlc_stable_is_clock(keyword))
	{
		pass->has_stable_exprs = true;
		pass->has_clock = true;
		if (keyword->op == SVFOP_CURRENT_DATE)
		{
			pass->observed->has_current_date = true;
			mlc_inputs_now("current_date");
		}
		else
			mlc_inputs_now("the current time");
	}
	else if (keyword->op == SVFOP_CURRENT_SCHEMA)
		(void) judge_call(F_CURRENT_SCHEMA, pass);
	else if (keyword->op == SVFOP_CURRENT_CATALOG)
		(void) judge_call(F_CURRENT_DATABASE, pass);
	else
		mlc_inputs_role(keyword->op == SVFOP_SESSION_USER);
}

/* Reads a constant or a parameter.  Returns false if the value is NULL or unknown. */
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
setting_name(const FuncExpr *call, ParamListInfo params)
{
	Datum		name;

	if (!read_argument(linitial(call->args), params, &name))
		return "";
	return TextDatumGetCString(name);
}

/*
 * Tells the scope check which setting a call reads or sets.  A plan that sets one
 * is judged at each run, so its parameters can be relied on.  A plan that only
 * reads is judged once, so only a constant tells the name.
 */
static void
judge_setting_call(const JudgePass *pass, const FuncExpr *call)
{
	Datum		is_local;

	if (call->funcid == F_CURRENT_SETTING_TEXT || call->funcid == F_CURRENT_SETTING_TEXT_BOOL)
		mlc_inputs_setting(setting_name(call, NULL));
	if (call->funcid != F_SET_CONFIG)
		return;
	if (!read_argument(lthird(call->args), pass->params, &is_local))
		is_local = BoolGetDatum(false);
	mlc_inputs_set(setting_name(call, pass->params), pass->stands_alone && DatumGetBool(is_local));
}

/* Judges a function in FROM.  Returns the node whose children remain to be judged. */
static Node *
judge_range_function(JudgePass *pass, RangeTblFunction * function)
{
	judge_columns(pass, function->funccoltypes);
	if (function->funccoltypes == NIL || !IsA(function->funcexpr, FuncExpr))
		return (Node *) function;

	/* The listed columns are all that the record holds, so skip its type. */
	(void) check_functions_in_node(function->funcexpr, judge_call, pass);
	return function->funcexpr;
}

/* Does the node's value depend on nothing but its operands, and the functions that it names? */
static bool
is_plain_node(const Node *node)
{
	static const NodeTag plain[] = {
		T_List, T_TargetEntry, T_BoolExpr, T_ScalarArrayOpExpr, T_NullTest, T_BooleanTest, T_DistinctExpr,
		T_NullIfExpr, T_CoalesceExpr, T_MinMaxExpr, T_CaseExpr, T_CaseWhen, T_CaseTestExpr, T_RowCompareExpr,
		T_ArrayExpr, T_SubscriptingRef, T_FieldSelect, T_FieldStore, T_ConvertRowtypeExpr, T_CollateExpr,
		T_CoerceToDomainValue, T_NamedArgExpr, T_XmlExpr, T_Aggref, T_GroupingFunc, T_WindowFunc,
		T_SubLink, T_SubPlan, T_AlternativeSubPlan, T_FromExpr, T_JoinExpr, T_RangeTblRef, T_SetOperationStmt,
		T_SortGroupClause, T_WindowClause, T_CommonTableExpr, T_CTESearchClause, T_CTECycleClause,
		MLC_NEWER_PLAIN_NODES
	};

	if (IsA(node, MinMaxExpr) && MLC_FAULT_SKIP("observe-known-node"))
		return false;
	for (size_t i = 0; i < lengthof(plain); i++)
		if (nodeTag(node) == plain[i])
			return true;
	return false;
}

/* Tree walker that judges all calls and types.  Stops when the budget is spent. */
static bool
judge_node(Node *node, void *arg)
{
	JudgePass  *pass = arg;

	if (node == NULL)
		return false;
	if (mlc_budget_is_spent())
		return true;
	pass->has_input = false;
	pass->is_plain_call = IsA(node, FuncExpr) || IsA(node, RangeTblFunction);
	(void) check_functions_in_node(node, judge_call, pass);
	if (IsA(node, FuncExpr) && !mlc_recording_is_stamped(mlc_recording))
		judge_setting_call(pass, (FuncExpr *) node);
	if (mlc_recording_is_stamped(mlc_recording))
		note_untrusted(pass, mlc_opaque_distrust_node(node));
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
			node = judge_range_function(pass, (RangeTblFunction *) node);
			break;
		case T_TableFunc:
			judge_columns(pass, ((TableFunc *) node)->coltypes);
			break;
		case T_CoerceViaIO:
			judge_new_value(pass, exprType(node),
							mlc_datetime_input_may_be_now((Node *) ((CoerceViaIO *) node)->arg));
			break;
		case T_Const:
		case T_CoerceToDomain:
		case T_FuncExpr:
		case T_OpExpr:
			if (!IsA(node, FuncExpr) || ((FuncExpr *) node)->funcid != F_PG_TYPEOF)
				judge_new_value(pass, exprType(node), pass->has_input);
			break;
		case T_Param:
			/* A hit of a plain statement has its parameters checked too. */
			if (((Param *) node)->paramkind == PARAM_EXTERN && !pass->observed->is_plain)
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
				judge_new_value(pass, exprType(node), true);
			else if (!is_plain_node(node))
				mlc_recording_refuse(MLC_WHY_UNKNOWN_NODE);
	}
	return expression_tree_walker(node, judge_node, pass);
}

/* The state of clock_is_exempt() for one plan or stored tree. */
typedef struct ClockSearch
{
	PlannedStmt *stmt;			/* NULL for a stored tree */
	ParamListInfo params;		/* of the plan, or NULL */
	MlcPlanUse	use;			/* how the load came to the plan */
	bool		is_searched;	/* the lists below have been made */
	List	   *bounds;			/* clock nodes for which a span answers */
	List	   *passed;			/* clock nodes that are handed to parameters */
} ClockSearch;

/*
 * Removes one occurrence of a node, and returns whether there was one.  Each
 * occurrence exempts one use only, since another part of the plan may share the
 * node.
 */
static bool
remove_member(List **nodes, Node *node)
{
	bool		is_member = list_member_ptr(*nodes, node);

	*nodes = list_delete_ptr(*nodes, node);
	return is_member;
}

/*
 * Called for each largest expression of the clock.  Returns true if the entry need
 * not depend on its exact value, because a span (queries/recording/clock/span.c) answers for the
 * expression, or because we follow the parameter that receives it.
 */
static bool
clock_is_exempt(Node *clock, void *arg)
{
	ClockSearch *clocks = arg;
	MlcObservations *observed = mlc_recording->observed;
	bool		may_exempt = clocks->stmt != NULL && observed->is_plain;

	if (mlc_recording->ignores_rows)
		return false;

	/* Search only now, so that a plan without a clock pays nothing. */
	if (may_exempt && !clocks->is_searched)
	{
		(void) mlc_comparisons_find(clocks->stmt, clocks->params, &clocks->bounds);
		clocks->passed = mlc_clock_params_find(clocks->stmt, clocks->params, clocks->use);
	}
	clocks->is_searched = true;

	if (remove_member(&clocks->bounds, clock))
	{
		mlc_recording->has_spans = true;
		return true;
	}
	if (!remove_member(&clocks->passed, clock))
		return false;
	return mlc_stable_pass(&observed->values, clock, clocks->params);
}

/* Judges a tree from the catalogs that runs without a plan, on behalf of another pass. */
static void
judge_stored(const JudgePass *around, Node *tree)
{
	JudgePass	pass = {
		.observed = around->observed,
		.is_stored = true,
		.has_workers = around->has_workers
	};
	ClockSearch clocks = {0};
	MlcStableSearch search = {
		.values = &pass.observed->values,
		.exempts = clock_is_exempt,
		.arg = &clocks
	};
	uint64		epoch = mlc_scope_check_epoch;

	(void) judge_node(tree, &pass);

	/*
	 * Unlike a plan, this tree is not judged again once a SET clause has
	 * ended.
	 */
	if (epoch != mlc_scope_check_epoch)
		mlc_recording_refuse(MLC_WHY_CHECK_BELOW_SET);
	if (pass.has_clock)
		pass.observed->inner_clock = true;
	if (pass.has_stable_exprs && mlc_recording_is_stamped(mlc_recording))
		(void) mlc_stable_find(tree, &search);
}

/* ---- the conversions of PL/pgSQL ---- */

/*
 * Returns copies of the user-defined casts that an assignment may apply.  We cannot
 * wait for their calls, which a hook shows only once in a transaction.
 */
static List *
assignment_casts(void)
{
	static uint64 none_at = 0;
	uint64		changes = mlc_inval_changes;
	List	   *casts = NIL;
	List	   *user_casts;
	ScanKeyData key;

	/* Most databases have none, which holds until the catalogs change. */
	if (none_at == changes)
		return NIL;
	ScanKeyInit(&key, Anum_pg_cast_oid, BTGreaterEqualStrategyNumber, F_OIDGE,
				ObjectIdGetDatum(FirstNormalObjectId));
	user_casts = mlc_catalog_forms(mlc_catalog_begin_keys(CastRelationId, CastOidIndexId,
														  NULL, 1, &key));
	foreach_ptr(FormData_pg_cast, cast, user_casts)
	{
		if (OidIsValid(cast->castfunc) && cast->castcontext != COERCION_CODE_EXPLICIT)
			casts = lappend(casts, cast);
	}
	if (casts == NIL)
		none_at = changes;
	return casts;
}

/*
 * May PL/pgSQL convert from or to this type in this load?  True for the types
 * noted so far, and for every built-in type, which may be part of any other.
 */
static bool
may_convert(const MlcObservations *observed, Oid type)
{
	return type < FirstNormalObjectId || list_member_oid(observed->cast_types, type);
}

void
mlc_observe_conversion(Oid type)
{
	MlcObservations *observed = mlc_recording->observed;
	JudgePass	pass = {.observed = observed};
	ListCell   *lc;

	(void) judge_type(type);

	/* After the first call, only a new type can bring further casts. */
	if (observed->cast_types != NIL && may_convert(observed, type))
		return;
	mlc_observations_append(observed, &observed->cast_types, type);
	foreach(lc, mlc_type_parts(type).types)
		mlc_observations_append(observed, &observed->cast_types, lfirst_oid(lc));
	mlc_object_tags_type(type);
	judge_domains(&pass, type);
	if (mlc_recording_is_stamped(mlc_recording))
		note_untrusted(&pass, mlc_opaque_distrust_type(type));

	if (MLC_FAULT_SKIP("observe-casts"))
		return;
	foreach_ptr(FormData_pg_cast, cast, assignment_casts())
	{
		if (may_convert(observed, cast->castsource) && may_convert(observed, cast->casttarget))
		{
			(void) judge_call(cast->castfunc, &pass);
			mlc_object_tags_function(cast->castfunc);
		}
	}
}

/* ---- events ---- */

/*
 * Switches back to the caller's context.  Events nest, and the outermost frees the
 * garbage.
 */
static void
leave_scratch(const MlcObservations *observed, MemoryContext caller)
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
	observed->is_plain = true;
	observed->keyed_traits = mlc_object_tags_keyed(query);
}

void
mlc_observe_call(Oid function)
{
	JudgePass	pass = {.observed = mlc_observations(),.is_plain_call = true};
	MemoryContext caller;

	Assert(pass.observed != NULL);
	if (!mlc_observations_meet(pass.observed, MLC_MET_CALL, function))
		return;
	caller = MemoryContextSwitchTo(pass.observed->scratch);
	(void) judge_call(function, &pass);
	mlc_object_tags_function(function);
	leave_scratch(pass.observed, caller);
}

/*
 * Returns the mark of the plans that the innermost recording has judged.  A new
 * epoch of the scope check brings a new mark, so that all plans are judged again.
 */
static uint32
current_mark(void)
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
	Assert((observed->mark & NEEDS_PARAMS) == 0);
	return observed->mark;
}

bool
mlc_observe_knows(const PlannedStmt *stmt)
{
	const uint32 *mark = mlc_plan_notes_mark(stmt);

	return mark && (*mark & ~NEEDS_PARAMS) == current_mark();
}

bool
mlc_observe_is_final(const PlannedStmt *stmt)
{
	const uint32 *mark = mlc_plan_notes_mark(stmt);

	if (mark == NULL || *mark != current_mark())
		return false;

	/* Any parameter of the next run may carry a passed clock. */
	return mlc_recording->observed->values.passed == NIL;
}

/* Lists the relations of a plan, each once in a load. */
static void
note_relations(MlcObservations *observed, const PlannedStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->relationOids)
	{
		Oid			relid = lfirst_oid(lc);

		if (mlc_observations_meet(observed, MLC_MET_RELATION, relid))
			mlc_observations_append(observed, &observed->relations, relid);
		if (stmt == mlc_recording->keyed_plan)
			continue;
		if (mlc_observations_meet(observed, MLC_MET_INNER_RELATION, relid))
			mlc_observations_append(observed, &observed->inner_relations, relid);
	}
}

/*
 * Judges a plan that lacks the current mark.  Returns true if the plan takes values
 * from the clock or from settings that must go into the entry or its key.
 */
static bool
judge_plan(MlcObservations *observed, PlannedStmt *stmt, const char *text, ParamListInfo params)
{
	JudgePass	pass = {.observed = observed,.params = params};
	int			traits = mlc_object_tags_plan(stmt);
	ListCell   *lc;

	if (stmt == mlc_recording->keyed_plan)
		traits |= observed->keyed_traits;

	pass.has_workers = stmt->parallelModeNeeded && mlc_recording_is_stamped(mlc_recording);
	pass.stands_alone = stmt->relationOids == NIL && observed->frames == NIL;
	if (traits & MLC_CLOSURE_BODY)
		note_code(true);
	if (mlc_recording_is_stamped(mlc_recording))
		note_relations(observed, stmt);
	mlc_walker_walk(stmt, judge_node, &pass);
	foreach(lc, mlc_plan_notes_judge(stmt, text, traits))
		(void) judge_call(lfirst_oid(lc), &pass);

	/* PL/pgSQL may convert each column to the type of a variable. */
	if (observed->frames != NIL)
	{
		foreach_ptr(TargetEntry, column, stmt->planTree->targetlist)
			mlc_observe_conversion(exprType((Node *) column->expr));
	}
	if (pass.has_clock && stmt != mlc_recording->keyed_plan)
		observed->inner_clock = true;
	return pass.has_stable_exprs && mlc_recording_is_stamped(mlc_recording);
}

void
mlc_observe_plan(PlannedStmt *stmt, const char *text, ParamListInfo params, MlcPlanUse use)
{
	MlcObservations *observed = mlc_observations();
	uint32	   *mark = mlc_plan_notes_mark(stmt);
	uint32		new_mark = current_mark();
	ClockSearch clocks = {.stmt = stmt,.params = params,.use = use};
	MlcStableSearch search = {.params = params,.exempts = clock_is_exempt,.arg = &clocks};
	MemoryContext caller;
	bool		needs_search;

	Assert(observed != NULL);
	if (mlc_observe_is_final(stmt))
		return;

	/*
	 * Without its parameters a plan depends on whole values, and is judged
	 * once.
	 */
	if (mlc_observe_knows(stmt) && mlc_budget_is_tight())
	{
		clocks.params = NULL;
		search.params = NULL;
	}
	caller = MemoryContextSwitchTo(observed->scratch);
	search.values = &observed->values;

	/* A known plan comes here only for the sake of its parameters. */
	if (mlc_observe_knows(stmt))
		needs_search = true;
	else
		needs_search = judge_plan(observed, stmt, text, params);
	if (needs_search || observed->values.passed != NIL)
	{
		foreach_ptr(SubPlan, subquery, mlc_walker_init_plans(stmt))
			mlc_stable_see_through(&search, subquery, exec_subplan_get_plan(stmt, subquery));
		mlc_walker_walk(stmt, mlc_stable_find, &search);
	}

	if (MLC_FAULT_SKIP("observe-params"))
		search.used_params = false;
	if (search.used_params)
		new_mark |= NEEDS_PARAMS;

	/* A plan without notes has been refused. */
	Assert(mark != NULL || mlc_recording->refusal != NULL);
	if (mark != NULL)
		*mark = new_mark;
	leave_scratch(observed, caller);
}

bool
mlc_observe_needs_calendar(void)
{
	const MlcObservations *observed = mlc_observations();

	if (observed == NULL || !observed->is_plain || !observed->has_current_date)
		return false;

	/* The conversions in a function show only when it runs. */
	return observed->makes_times || observed->runs_plpgsql || observed->sql_functions != NIL;
}

void
mlc_observe_blame(const char *source)
{
	ListCell   *lc;

	if (source == NULL || mlc_recording->refusal == NULL)
		return;
	foreach(lc, mlc_recording->observed->sql_functions)
	{
		HeapTuple	row = SearchSysCacheCopy1(PROCOID, ObjectIdGetDatum(lfirst_oid(lc)));

		if (row == NULL)
			continue;
		if (strcmp(source, mlc_catalog_cached_text(PROCOID, row, Anum_pg_proc_prosrc)) == 0)
			mlc_observations_blame(lfirst_oid(lc));
	}
}

/*
 * Makes up for the tags that a caught error has cost.  A statement adds the tags of
 * its relations once it has started, and those of their rows only when it returns.
 */
static void
add_tags_lost_to_error(const MlcObservations *observed)
{
	ListCell   *lc;

	Assert(observed->caught);

	if (MLC_FAULT_SKIP("observe-aborted"))
		return;
	foreach(lc, observed->inner_relations)
	{
		/*
		 * A statement that failed while it ran may have read any row.
		 * Otherwise only the tag of the relation's definition can be missing.
		 */
		if (observed->aborted)
			depend_on_whole_table(lfirst_oid(lc));
		else
			mlc_recording_add(root_tag(lfirst_oid(lc)), MLC_COLUMNS_ROWS);
	}
}

void
mlc_observe_end(void)
{
	MlcObservations *observed = mlc_observations();

	Assert(observed != NULL);

	/* A frame is left if its error was caught outside of PL/pgSQL. */
	if (observed->frames != NIL)
		mlc_recording_refuse(MLC_WHY_CATCHES_IN_C);
	mlc_role_tags_finish();
	if (observed->caught)
		add_tags_lost_to_error(observed);
	if (OidIsValid(observed->reads_hidden))
		depend_on_whole_table(mlc_opaque_hidden_table(observed->reads_hidden));

	/* The text of an error may quote parameters. */
	if (observed->caught)
		mlc_stable_add_passed(&observed->values);
	mlc_span_finish(mlc_recording);
}
