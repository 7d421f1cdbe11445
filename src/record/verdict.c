/*-------------------------------------------------------------------------
 *
 * record/verdict.c
 *	  Finds out, while a load runs, whether its result may be cached.
 *
 * Four sources cover each other's gaps.  Every plan that starts shows its
 * relations and expressions.  PL/pgSQL evaluates simple expressions without a
 * plan, so a function is also judged by all that its body may use (rule/uses.c).
 * The object access hook shows the calls that the planner folds into constants, and
 * the planner's hook the types and the functions in SQL that leave no trace in a plan.
 *
 * A load that stamps keep true has only its relations and utility statements judged here, and the
 * rest in record/observe.c.
 *
 * Must not: raise an error that the load would not raise.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "access/xact.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "commands/prepare.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "record/carry.h"
#include "record/effects.h"
#include "record/expressions.h"
#include "record/known.h"
#include "record/memo.h"
#include "record/observe.h"
#include "record/reader.h"
#include "record/recording.h"
#include "record/verdict.h"
#include "rule/mention.h"
#include "rule/types.h"
#include "rule/watched.h"
#include "tcop/pquery.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#define MAX_CLOCK_STRINGS 100

/* Runs the variable "recording" through all that are open. */
#define foreach_recording() \
	for (MlcRecording *recording = mlc_recording; recording != NULL; recording = recording->outer)

/* One pass over the expressions of a statement. */
typedef struct JudgeWalk
{
	MlcUses		uses;			/* of the nodes themselves */
	ParamListInfo params;
	List	   *clock_strings;	/* MlcClockStrings of its text that may have
								 * become times */
	bool		has_call;		/* of a function that is not harmless */
	bool		has_relation;
} JudgeWalk;

uint64		mlc_verdict_utilities = 0;

/*
 * Scope and ttl are a recording's own, so this leaves the others alone.  Those of a
 * document were judged when it was attached.  NULL is no reason.
 */
static void
refuse(MlcRecording *recording, const MlcReason *reason)
{
	if (reason && recording->refusal == NULL && recording->only == NIL)
		recording->refusal = mlc_reason_copy(recording->context, reason);
}

/* Can any open recording still be cached? */
static bool
is_undecided(void)
{
	foreach_recording()
	{
		if (recording->refusal == NULL || MLC_FAULT_SKIP("verdict-decided"))
			return true;
	}
	return false;
}

static void
settle(void)
{
	foreach_recording()
		refuse(recording, mlc_reader_settle(recording->reader));
}

/* ---- settings ---- */

/*
 * The load sets a setting, which a hit would not do.  An application may set what it has
 * declared in the scope of its recording, whose values must hold at the end.  It may also
 * set others for its transaction, in a statement that does nothing else.  The name is ""
 * if it is not known.
 */
static void
judge_setting(const char *name, bool is_local, bool by_itself)
{
	foreach_recording()
	{
		bool		declared = pg_strcasecmp(name, MLC_SCOPE_ROLE) != 0 &&
		(mlc_scope_find(recording->scope, name) || pg_strncasecmp(name, "mlcache.", strlen("mlcache.")) == 0);
		bool		prepares = is_local && by_itself && mlc_recording_is_at_top(recording) &&
		(name[0] ? mlc_scope_find(recording->fixed, name) == NULL : recording->fixed == NIL);

		mlc_reader_unsettle(recording->reader);
		if (!(recording->named && (declared || prepares)) && !MLC_FAULT_SKIP("verdict-sets"))
			refuse(recording, mlc_reason(MLC_WHY_SETS_SETTING));
	}
}

/* The value of a constant or a parameter.  False if it is NULL, or not known yet. */
static bool
read_argument(const JudgeWalk *walk, Node *argument, Datum *value)
{
	ParamListInfo params = walk->params;
	Param	   *param = (Param *) argument;

	if (IsA(argument, Const))
	{
		*value = ((Const *) argument)->constvalue;
		return !((Const *) argument)->constisnull;
	}
	if (!IsA(argument, Param) || param->paramkind != PARAM_EXTERN || params == NULL || params->paramFetch ||
		param->paramid > params->numParams)
		return false;
	*value = params->params[param->paramid - 1].value;
	return !params->params[param->paramid - 1].isnull;
}

static void
judge_set_config(JudgeWalk *walk, FuncExpr *call)
{
	Datum		name;
	Datum		is_local;

	walk->has_call = true;
	judge_setting(read_argument(walk, linitial(call->args), &name) ? TextDatumGetCString(name) : "",
				  read_argument(walk, lthird(call->args), &is_local) && DatumGetBool(is_local), !walk->has_relation);
}

/* ---- functions and expressions ---- */

static void
read_clock(const char *how)
{
	foreach_recording()
	{
		if (!recording->has_ttl)
			refuse(recording, mlc_reason(MLC_WHY_CLOCK, how, recording->stamped ? "" : ", and has no ttl"));
	}
}

/* The part of some uses that does not depend on who asks. */
static void
judge_reads(const MlcUses *uses)
{
	if (uses->obstacle)
		mlc_recording_refuse_for(uses->obstacle);
	if (uses->clock)
		read_clock(uses->clock);
	if (uses->parses_time)
		read_clock("a text that may be \"now\" and become a date or time");
	if (uses->outdated)
		mlc_recording_refuse(MLC_WHY_OLD_COLUMN_TYPE);
}

void
mlc_verdict_uses(const MlcUses *uses)
{
	judge_reads(uses);
	foreach_ptr(char, name, uses->sets)
		judge_setting(name, false, false);
	if (uses->fetches && mlc_effects_is_held(NULL))
		mlc_recording_refuse(MLC_WHY_CALL_MAY_FETCH_HELD);
	foreach_recording()
	{
		refuse(recording, mlc_reader_uses(recording->reader, uses));

		/* The key of a query has all formats. */
		if (uses->zone && recording->named)
			refuse(recording, mlc_reader_zone(recording->reader));
	}
}

void
mlc_verdict_input(Oid type, const char *input)
{
	if (input && mlc_recording && mlc_type_input_has_clock(input) && mlc_type_parts(type).time)
		read_clock(MLC_CLOCK_LITERAL);
}

/* The argument is a JudgeWalk, or NULL. */
static bool
judge_call(Oid function, void *arg)
{
	if (mlc_known_is_harmless(function))
		return false;
	if (arg != NULL)
		((JudgeWalk *) arg)->has_call = true;
	foreach_recording()
		recording->runs_code |= function >= FirstNormalObjectId;
	if (is_undecided())
		mlc_verdict_uses(mlc_known_function(function));
	return false;
}

void
mlc_verdict_call(Oid function)
{
	if (mlc_recording->observed)
	{
		if (mlc_observed())
			mlc_observe_call(function);
		return;
	}

	/* The plan or the body that reads or sets a setting has told the name. */
	if (function != F_CURRENT_SETTING_TEXT && function != F_CURRENT_SETTING_TEXT_BOOL && function != F_SET_CONFIG &&
		!MLC_FAULT_SKIP("verdict-calls"))
		(void) judge_call(function, NULL);
	if (is_undecided())
		mlc_carry_function(function);
}

/* A string that has become a constant of another type is no time. */
static void
note_constant(JudgeWalk *walk, Const *constant)
{
	ListCell   *lc;

	foreach(lc, walk->clock_strings)
	{
		if (((MlcClockString *) lfirst(lc))->location == constant->location && !mlc_type_parts(constant->consttype).time)
			walk->clock_strings = foreach_delete_current(walk->clock_strings, lc);
	}
}

static bool
judge_node(Node *node, void *arg)
{
	JudgeWalk  *walk = arg;

	if (node == NULL)
		return false;
	if (IsA(node, Const))
		note_constant(walk, (Const *) node);
	if (IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid == F_SET_CONFIG)
		judge_set_config(walk, (FuncExpr *) node);
	else if (!mlc_uses_add_node(&walk->uses, node, walk->params) && !MLC_FAULT_SKIP("verdict-plans"))
		(void) check_functions_in_node(node, judge_call, walk);

	(void) judge_node((Node *) mlc_uses_checks(node), walk);

	/* What is made of a parameter is judged at each run. */
	walk->has_call |= IsA(node, CoerceViaIO);
	return expression_tree_walker(node, judge_node, walk);
}

/* The text may hold other statements too. */
static List *
clock_strings_of(const QueryDesc *desc)
{
	const PlannedStmt *stmt = desc->plannedstmt;
	List	   *strings = NIL;

	foreach_ptr(MlcClockString, string, desc->sourceText ? mlc_mention_clock_strings(desc->sourceText) : NIL)
	{
		if (stmt->stmt_location < 0 || (string->location >= stmt->stmt_location &&
										(stmt->stmt_len <= 0 || string->location < stmt->stmt_location + stmt->stmt_len)))
			strings = lappend(strings, string);
	}

	/* Each constant is looked for among them. */
	if (list_length(strings) <= MAX_CLOCK_STRINGS)
		return strings;
	read_clock(MLC_CLOCK_LITERAL);
	return list_truncate(strings, MAX_CLOCK_STRINGS);
}

/* True if they depend on nothing but rows and parameters. */
static bool
judge_expressions(QueryDesc *desc)
{
	JudgeWalk	walk = {.params = desc->params,.clock_strings = clock_strings_of(desc)};

	walk.has_relation = desc->plannedstmt->relationOids != NIL;
	walk.has_call = list_length(walk.clock_strings) == MAX_CLOCK_STRINGS;
	mlc_expressions_walk(desc->plannedstmt, judge_node, &walk);

	/* The parser has made a constant of 'now', which may be folded since. */
	if (walk.clock_strings != NIL)
		walk.uses.clock = MLC_CLOCK_LITERAL;
	mlc_verdict_uses(&walk.uses);
	return !walk.has_call && mlc_known_is_empty(&walk.uses);
}

/* Finds what planning may remove from a query: casts of constants, and calls that are inlined. */
static bool
judge_unplanned(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, judge_unplanned, arg, 0);
	if (IsA(node, Const) || IsA(node, RowExpr) || IsA(node, CoerceToDomain))
		(void) mlc_uses_add_node(arg, node, NULL);
	else if (IsA(node, FuncExpr) || IsA(node, OpExpr))
	{
		Oid			function = IsA(node, FuncExpr) ? ((FuncExpr *) node)->funcid : get_opcode(((OpExpr *) node)->opno);

		if (!mlc_known_is_harmless(function))
			judge_reads(mlc_known_function(function));
	}
	return expression_tree_walker(node, judge_unplanned, arg);
}

static void
judge_query(Node *query)
{
	MlcUses		uses = {0};

	(void) judge_unplanned(query, &uses);
	judge_reads(&uses);
}

/* The plan of a prepared statement no longer shows the functions that were folded. */
static void
judge_prepared(const char *name)
{
	PreparedStatement *prepared = FetchPreparedStatement(name, false);

	if (prepared && !MLC_FAULT_SKIP("verdict-prepared"))
		judge_query((Node *) prepared->plansource->query_list);
}

/* ---- relations ---- */

MlcReasonCode
mlc_verdict_relation(Relation relation, LOCKMODE lock)
{
	Form_pg_class form = relation->rd_rel;

	if (lock >= RowExclusiveLock)
		return MLC_WHY_WRITES_TABLE;
	if (lock == RowShareLock)
		return MLC_WHY_LOCKS_TABLE_ROWS;
	if (form->oid < FirstNormalObjectId)
		return MLC_WHY_CATALOG;
	if (form->relpersistence == RELPERSISTENCE_TEMP)
		return MLC_WHY_TEMPORARY_RELATION;
	if (form->relkind == RELKIND_SEQUENCE)
		return MLC_WHY_READS_SEQUENCE;
	if (form->relkind == RELKIND_FOREIGN_TABLE)
		return MLC_WHY_FOREIGN_TABLE;
	if (form->relpersistence == RELPERSISTENCE_UNLOGGED)
		return MLC_WHY_UNLOGGED_TABLE;
	return MLC_WHY_NONE;
}

bool
mlc_verdict_is_unwatched(Relation relation)
{
	return relation->rd_rel->relkind != RELKIND_VIEW && relation->rd_rel->relkind != RELKIND_MATVIEW &&
		!mlc_watched(relation)->watched;
}

/* A document follows its other tables by their ways back. */
static bool
has_way_back(Relation relation)
{
	return mlc_recording->only != NIL && mlc_recording->outer == NULL &&
		!list_member_oid(mlc_recording->only, mlc_watched(relation)->root);
}

/* True if it is the same for all readers, and can be followed. */
static bool
judge_relation(const RangeTblEntry *rte)
{
	Relation	relation = relation_open(rte->relid, AccessShareLock);
	MlcReasonCode obstacle = mlc_verdict_relation(relation, rte->rellockmode);
	bool		unwatched = obstacle == MLC_WHY_NONE && !mlc_recording->stamped && mlc_verdict_is_unwatched(relation);
	bool		row_security = relation->rd_rel->relrowsecurity;

	if (obstacle == MLC_WHY_NONE && mlc_recording->stamped)
		obstacle = mlc_recording->stamped(relation);
	if (unwatched && !has_way_back(relation))
		obstacle = MLC_WHY_UNWATCHED;
	if (obstacle && RelationIsVisible(rte->relid))
		mlc_recording_refuse(obstacle, RelationGetRelationName(relation));
	else if (obstacle)
		mlc_recording_refuse(obstacle, psprintf("%s.%s", get_namespace_name(RelationGetNamespace(relation)),
												RelationGetRelationName(relation)));
	foreach_recording()
		refuse(recording, recording->stamped ? NULL : mlc_reader_relation(recording->reader, rte->relid, row_security));
	relation_close(relation, NoLock);
	return obstacle == MLC_WHY_NONE && !mlc_recording->stamped && !unwatched && !row_security && !mlc_known_has_namesake(RelationRelationId, rte->relid);
}

static void
judge_relations(const PlannedStmt *stmt, MlcMemo *memo)
{
	for (int i = 0; i < list_length(stmt->rtable); i++)
	{
		const RangeTblEntry *rte = list_nth(stmt->rtable, i);

		/* From PostgreSQL 16 on a view is a subquery that has a relid. */
		if (!OidIsValid(rte->relid) || (memo && memo->plain_relations[i]) || !is_undecided())
			continue;
		if (judge_relation(rte) && memo)
			memo->plain_relations[i] = true;
	}
}

/* ---- statements ---- */

static void
observe_starting(MlcObserved *observed, QueryDesc *desc)
{
	PlannedStmt *stmt = desc->plannedstmt;

	Assert(stmt != NULL);
	observed->repeated = mlc_observe_knows(stmt) ? stmt : NULL;
	if (observed->repeated == NULL)
		judge_relations(stmt, NULL);
	if (mlc_observed())
		mlc_observe_plan(stmt, desc->sourceText, desc->params, MLC_PLAN_STARTS);
	mlc_observe_blame(desc->sourceText);
}

void
mlc_verdict_starting(QueryDesc *desc)
{
	MlcMemo    *memo;

	if (mlc_observed())
		observe_starting(mlc_observed(), desc);
	if (mlc_recording->observed || !is_undecided())
		return;
	memo = mlc_memo_of(desc->plannedstmt);
	foreach_recording()
	{
		recording->reads_table |= desc->plannedstmt->relationOids != NIL;
		refuse(recording, recording->stamped ? NULL : mlc_reader_statement(recording->reader));
	}
	judge_relations(desc->plannedstmt, memo);
	if (!(memo && memo->plain_expressions) && is_undecided() && judge_expressions(desc) && memo)
		memo->plain_expressions = true;
	if (ActivePortal && ActivePortal->prepStmtName && list_member_ptr(ActivePortal->stmts, desc->plannedstmt))
		judge_prepared(ActivePortal->prepStmtName);
	if (is_undecided())
		(void) mlc_carry_plan(desc->plannedstmt);
}

/* EXECUTE evaluates its arguments outside any plan. */
static void
judge_execute(ExecuteStmt *statement)
{
	PreparedStatement *prepared = FetchPreparedStatement(statement->name, false);

	for (int i = 0; prepared && i < Min(list_length(statement->params), prepared->plansource->num_params); i++)
	{
		Node	   *argument = list_nth(statement->params, i);

		if (IsA(argument, TypeCast))
			mlc_carry_anything();
		while (IsA(argument, TypeCast))
			argument = ((TypeCast *) argument)->arg;
		if (!IsA(argument, A_Const))
			mlc_recording_refuse(MLC_WHY_EXECUTE_ARGUMENT);
		else if (!((A_Const *) argument)->isnull && IsA(&((A_Const *) argument)->val, String))
			mlc_verdict_input(prepared->plansource->param_types[i], strVal(&((A_Const *) argument)->val));
	}
	judge_prepared(statement->name);
}

static void
unsettle(void)
{
	foreach_recording()
		mlc_reader_unsettle(recording->reader);
}

void
mlc_verdict_utility(Node *statement)
{
	mlc_verdict_utilities++;
	if (!is_undecided())
		return;

	/* After an error catalogs cannot be read, and all that runs rolls back. */
	if (IsTransactionState())
		settle();
	switch (nodeTag(statement))
	{
		case T_TransactionStmt:
			unsettle();
			break;
		case T_VariableSetStmt:
			{
				VariableSetStmt *set = (VariableSetStmt *) statement;
				const char *name = set->name ? set->name : "";

				judge_setting(name, set->is_local || (set->kind == VAR_SET_MULTI && strcmp(name, "TRANSACTION") == 0), true);
			}
			break;
		case T_ExecuteStmt:
			if (mlc_recording->observed)
				mlc_recording_refuse(MLC_WHY_PREPARED);
			else
				judge_execute((ExecuteStmt *) statement);
			break;
		case T_FetchStmt:
			if (mlc_effects_is_held(((FetchStmt *) statement)->portalname))
				mlc_recording_refuse(MLC_WHY_HELD_CURSOR);
			break;
		case T_DeclareCursorStmt:
		case T_ClosePortalStmt:
			break;
		case T_PrepareStmt:
		case T_DeallocateStmt:
		case T_ConstraintsSetStmt:
			/* Drivers send these by themselves, and functions do not. */
			foreach_recording()
			{
				if (!mlc_recording_is_at_top(recording))
					refuse(recording, mlc_reason(MLC_WHY_UTILITY, CreateCommandName(statement)));
			}
			break;
		default:
			mlc_recording_refuse(MLC_WHY_UTILITY, CreateCommandName(statement));
	}
}

/* Refuses a query that writes to a table or locks its rows, also in a WITH or a subquery. */
static bool
judge_targets(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, judge_targets, NULL, QTW_EXAMINE_RTES_BEFORE);
	if (!IsA(node, RangeTblEntry))
		return expression_tree_walker(node, judge_targets, NULL);
	if (((RangeTblEntry *) node)->rellockmode <= AccessShareLock)
		return false;
	(void) judge_relation((RangeTblEntry *) node);
	return true;
}

void
mlc_verdict_planning(Query *query, const char *text)
{
	bool		writes = query->commandType != CMD_SELECT || query->hasModifyingCTE || query->rowMarks != NIL;

	/* The planner may raise an error, and a function may catch that. */
	if (writes && is_undecided() && !MLC_FAULT_SKIP("verdict-meant-to-write"))
	{
		(void) judge_targets((Node *) query, NULL);
		if (mlc_recording->observed != NULL)
			mlc_observe_blame(text);
	}
	if (is_undecided() && mlc_recording->observed == NULL && !MLC_FAULT_SKIP("verdict-unplanned"))
		judge_query((Node *) query);
}
