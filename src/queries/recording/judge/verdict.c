/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/verdict.c
 *	  Finds out, while a load runs, whether its result may be cached.
 *
 * Every load is judged by what it runs, whichever cache it is for.  Its relations and utility
 * statements are judged here, and its expressions and calls in queries/recording/judge/observe.c.
 *
 * Recordings nest.  A finding about what runs goes to all open ones, but each has a
 * scope check of its own, since each has its own key.
 *
 * Locks: AccessShareLock on each judged relation, until the transaction ends.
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
#include "optimizer/optimizer.h"
#include "queries/recording/depend/object_cache.h"
#include "queries/recording/depend/object_tags.h"
#include "queries/recording/depend/privileges.h"
#include "queries/recording/depend/recording.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/recording/depend/session_inputs.h"
#include "queries/recording/judge/effects.h"
#include "queries/recording/judge/observe.h"
#include "queries/recording/judge/plan_notes.h"
#include "queries/recording/judge/plpgsql_plugin.h"
#include "queries/recording/judge/verdict.h"
#include "queries/recording/plan/memo.h"
#include "queries/shared/watched.h"
#include "rule/types.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/rls.h"

/* Can any open recording still be cached? */
static bool
is_undecided(void)
{
	foreach_recording(recording)
	{
		if (recording->refusal == NULL)
			return true;
		if (MLC_FAULT_SKIP("verdict-decided"))
			return true;
	}
	return false;
}

/* ---- the beginning and the end ---- */

pg_attribute_hot void
mlc_verdict_prepare(void)
{
	mlc_plan_notes_want();
	mlc_plugin_install();
}

MlcRecording *
mlc_verdict_begin(void)
{
	MlcRecording *recording;

	mlc_verdict_prepare();
	recording = mlc_recording_begin_scoped();
	mlc_observations_attach(recording);
	return recording;
}

/* Refuses a load without a ttl that may have made a time of a text such as "now". */
static void
judge_text_time(MlcRecording *recording)
{
	if (recording->has_ttl || !mlc_observations_has_read_now(recording->observed))
		return;
	if (MLC_FAULT_SKIP("observe-calendar"))
		return;

	if (recording->observed->is_plain)
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_CLOCK_TEXT));
	else
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_CLOCK_TEXT_NO_TTL));
}

const MlcReason *
mlc_verdict_finish(MlcRecording *recording)
{
	const MlcObservations *observed = recording->observed;

	Assert(observed != NULL);

	judge_text_time(recording);

	/* Without our plugin, simple expressions may have run unseen. */
	if (observed->runs_body && mlc_plugin_is_displaced())
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_OTHER_PLUGIN));
	if (recording->scope_check != NULL)
		mlc_recording_refuse_one(recording, mlc_scope_check_again(recording->scope_check));

	/*
	 * Nobody follows the rest of a function that ends the recording in which
	 * it began.
	 */
	if (observed->frames != NIL)
	{
		for (MlcRecording *outer = recording->outer; outer != NULL; outer = outer->outer)
			mlc_recording_refuse_one(outer, mlc_reason(MLC_WHY_BESIDE_RECORDING));
	}
	return mlc_reason_copy(CurrentMemoryContext, recording->refusal);
}

void
mlc_verdict_input(Oid type, const char *input)
{
	if (input == NULL || mlc_recording == NULL)
		return;
	if (mlc_type_input_has_clock(input) && mlc_type_parts(type).time)
		mlc_inputs_clock(MLC_CLOCK_LITERAL);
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
	char		relkind = relation->rd_rel->relkind;

	if (relkind == RELKIND_VIEW || relkind == RELKIND_MATVIEW)
		return false;
	return !mlc_watched(relation)->watched;
}

/*
 * Is the only load that of a document, which follows this table by its way back
 * from a row to the key?  Such a table needs no watch.
 */
static bool
has_way_back(Relation relation)
{
	if (mlc_recording->kind != MLC_RECORDING_DOCUMENT || mlc_recording->outer != NULL)
		return false;
	return !list_member_oid(mlc_recording->only, mlc_watched(relation)->root);
}

const char *
mlc_verdict_relation_name(Relation relation)
{
	if (RelationIsVisible(RelationGetRelid(relation)))
		return RelationGetRelationName(relation);
	return psprintf("%s.%s", get_namespace_name(RelationGetNamespace(relation)),
					RelationGetRelationName(relation));
}

/*
 * Refuses the load if changes of the relation cannot be followed.  Returns true if
 * later runs of the plan may skip the relation: it can be followed by a read set,
 * and is the same for all roles and search paths.
 */
static bool
judge_relation(const RangeTblEntry *rte)
{
	Relation	relation = relation_open(rte->relid, AccessShareLock);
	MlcReasonCode obstacle = mlc_verdict_relation(relation, rte->rellockmode);
	bool		unwatched = false;
	bool		row_security;

	if (obstacle == MLC_WHY_NONE && !mlc_recording_is_stamped(mlc_recording))
		unwatched = mlc_verdict_is_unwatched(relation);
	row_security = relation->rd_rel->relrowsecurity;
	if (obstacle == MLC_WHY_NONE && mlc_recording_is_stamped(mlc_recording))
		obstacle = mlc_recording->relation_obstacle(relation);
	if (unwatched && !has_way_back(relation))
		obstacle = MLC_WHY_UNWATCHED;
	if (obstacle != MLC_WHY_NONE)
		mlc_recording_refuse(obstacle, mlc_verdict_relation_name(relation));

	foreach_recording(recording)
	{
		const MlcReason *reason;

		if (recording->scope_check == NULL)
			continue;
		reason = mlc_scope_check_relation(recording->scope_check, rte->relid, row_security);
		mlc_recording_refuse_one(recording, reason);
	}
	relation_close(relation, NoLock);

	if (obstacle != MLC_WHY_NONE || unwatched)
		return false;
	if (mlc_recording_is_stamped(mlc_recording) || row_security)
		return false;
	return !mlc_object_cache_has_namesake(RelationRelationId, rte->relid);
}

/*
 * Refuses row security under mlcache.fetch(): no change of a policy invalidates its
 * result.
 */
static void
judge_fetched_relation(const PlannedStmt *stmt, RangeTblEntry *rte)
{
	const		MlcRights *privileges = MLC_PLAN_RIGHTS(stmt, rte);

	if (privileges == NULL || privileges->requiredPerms == 0)
		return;

	/* A call that the planner makes for a fetch has a recording of its own. */
	mlc_privileges_note_relation(rte->relid, privileges->checkAsUser);
	if (!mlc_recording_is_fetch(mlc_recording))
		return;
	if (check_enable_rls(rte->relid, privileges->checkAsUser, true) == RLS_ENABLED)
		mlc_recording_refuse(MLC_WHY_ROW_SECURITY);
}

/* Judges the range table.  "memo", unless NULL, remembers what later runs may skip. */
static void
judge_relations(const PlannedStmt *stmt, MlcMemo *memo)
{
	Assert(stmt != NULL);
	for (int i = 0; i < list_length(stmt->rtable); i++)
	{
		RangeTblEntry *rte = list_nth(stmt->rtable, i);

		/* From PostgreSQL 16 on a view is a subquery that has a relid. */
		if (!OidIsValid(rte->relid))
			continue;
		if (memo != NULL && memo->plain_relations[i])
			continue;
		if (!is_undecided())
			continue;
		if (mlc_recording_is_lenient(mlc_recording))
			judge_fetched_relation(stmt, rte);
		if (judge_relation(rte) && memo)
			memo->plain_relations[i] = true;
	}
}

/* ---- statements ---- */

/* Does it only call set_config() or functions that return nothing, so that no result can show a time zone? */
static bool
only_prepares_session(const PlannedStmt *stmt)
{
	Result	   *plan = (Result *) stmt->planTree;

	if (!IsA(plan, Result) || plan->resconstantqual || plan->plan.lefttree || stmt->subplans != NIL)
		return false;
	foreach_ptr(TargetEntry, column, plan->plan.targetlist)
	{
		FuncExpr   *call = (FuncExpr *) column->expr;

		if (!IsA(call, FuncExpr))
			return false;
		if (call->funcresulttype != VOIDOID && (call->funcid != F_SET_CONFIG || contain_mutable_functions((Node *) call->args)))
			return false;
	}
	return true;
}

/* Any expression may read the time zone.  The key of a query has all formats anyway. */
static void
require_zone_of_key(void)
{
	foreach_recording(recording)
	{
		if (recording->named && mlc_recording_is_at_top(recording))
			mlc_recording_refuse_one(recording, mlc_scope_check_zone(recording->scope_check));
	}
}

void
mlc_verdict_starting(QueryDesc *desc)
{
	PlannedStmt *stmt = desc->plannedstmt;
	bool		is_read_set = mlc_recording_is_read_set(mlc_recording);

	if (mlc_in_sandbox || !is_undecided())
		return;
	foreach_recording(recording)
	{
		if (stmt->relationOids != NIL)
			recording->reads_table = true;
		if (recording->scope_check != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_statement(recording->scope_check));
	}

	if (mlc_observe_knows(stmt))
		mlc_recording->observed->repeated = stmt;
	else
		mlc_recording->observed->repeated = NULL;

	/*
	 * A read set judges its relations at each run: its key may lack the
	 * search path, which can differ from run to run.
	 */
	if (is_read_set)
		judge_relations(stmt, mlc_memo_of(stmt));
	else if (mlc_recording->observed->repeated == NULL)
		judge_relations(stmt, NULL);
	if (mlc_observations())
		mlc_observe_plan(stmt, desc->sourceText, desc->params, MLC_PLAN_STARTS);
	if (!only_prepares_session(stmt))
		require_zone_of_key();
	mlc_observe_blame(desc->sourceText);
}

/* EXECUTE evaluates its arguments outside any plan, so only literals are accepted. */
static void
judge_execute_argument(Node *argument, Oid type)
{
	A_Const    *literal;

	/* The raw tree does not tell which type or function a cast resolves to. */
	if (IsA(argument, TypeCast))
		mlc_object_tags_anything();
	while (IsA(argument, TypeCast))
		argument = ((TypeCast *) argument)->arg;
	if (!IsA(argument, A_Const))
	{
		mlc_recording_refuse(MLC_WHY_EXECUTE_ARGUMENT);
		return;
	}
	literal = (A_Const *) argument;
	if (!literal->isnull && IsA(&literal->val, String))
		mlc_verdict_input(type, strVal(&literal->val));
}

/* Judges the name and the arguments of an EXECUTE.  The plan is judged when it starts. */
static void
judge_execute(ExecuteStmt *statement)
{
	PreparedStatement *prepared = FetchPreparedStatement(statement->name, false);

	/* Only an application knows what the name stands for in its sessions. */
	foreach_recording(recording)
	{
		if (!recording->named)
			mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_PREPARED));
	}

	/* PostgreSQL will report a wrong name or number of arguments. */
	if (prepared == NULL)
		return;
	for (int i = 0; i < Min(list_length(statement->params), prepared->plansource->num_params); i++)
		judge_execute_argument(list_nth(statement->params, i),
							   prepared->plansource->param_types[i]);
}

/* Reports a SET or RESET, and whether its effect ends with the transaction. */
static void
judge_set(const VariableSetStmt *set)
{
	const char *name = "";
	bool		is_set_transaction;

	if (set->name != NULL)
		name = set->name;
	is_set_transaction = set->kind == VAR_SET_MULTI && strcmp(name, "TRANSACTION") == 0;
	mlc_inputs_set(name, set->is_local || is_set_transaction);
}

/*
 * Checks what the loads have read of the session so far, before a utility statement
 * changes the session.  "ends_settings": the statement may undo earlier SETs.
 */
static void
run_scope_checks(bool ends_settings)
{
	foreach_recording(recording)
	{
		if (recording->scope_check == NULL)
			continue;

		/*
		 * After an error catalogs cannot be read, and all that runs rolls
		 * back.
		 */
		if (IsTransactionState())
			mlc_recording_refuse_one(recording, mlc_scope_check_again(recording->scope_check));
		if (ends_settings)
			mlc_scope_check_note_change(recording->scope_check);
	}
}

/* Accepts a statement that drivers send by themselves, but not from inside a function. */
static void
refuse_inside_function(Node *statement)
{
	foreach_recording(recording)
	{
		if (!mlc_recording_is_at_top(recording))
			mlc_recording_refuse_one(recording,
									 mlc_reason(MLC_WHY_UTILITY, CreateCommandName(statement)));
	}
}

void
mlc_verdict_utility(Node *statement)
{
	if (!is_undecided())
		return;
	run_scope_checks(IsA(statement, TransactionStmt));
	switch (nodeTag(statement))
	{
		case T_VariableSetStmt:
			judge_set((VariableSetStmt *) statement);
			break;
		case T_ExecuteStmt:
			judge_execute((ExecuteStmt *) statement);
			break;
		case T_FetchStmt:
			if (mlc_effects_is_held(((FetchStmt *) statement)->portalname))
				mlc_recording_refuse(MLC_WHY_HELD_CURSOR);
			break;
		case T_TransactionStmt:
		case T_DeclareCursorStmt:
		case T_ClosePortalStmt:
			break;
		case T_PrepareStmt:
			require_zone_of_key();
			refuse_inside_function(statement);
			break;
		case T_DeallocateStmt:
		case T_ConstraintsSetStmt:
			refuse_inside_function(statement);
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
	bool		writes = query->commandType != CMD_SELECT || query->hasModifyingCTE;

	if (!writes && query->rowMarks == NIL)
		return;
	if (!is_undecided())
		return;
	if (MLC_FAULT_SKIP("verdict-meant-to-write"))
		return;

	/* Do not wait for the plan: a function may catch the planner's error. */
	(void) judge_targets((Node *) query, NULL);
	mlc_observe_blame(text);
}
