/*-------------------------------------------------------------------------
 *
 * judge/verdict.c
 *	  Finds out, while a load runs, whether its result may be cached.
 *
 * Every load is judged by what it runs, whichever cache it is for.  Its relations and utility
 * statements are judged here, and its expressions and calls in judge/observe.c.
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
#include "commands/prepare.h"
#include "depend/object_cache.h"
#include "depend/object_tags.h"
#include "depend/recording.h"
#include "depend/scope_check.h"
#include "depend/session_inputs.h"
#include "executor/executor.h"
#include "judge/effects.h"
#include "judge/observe.h"
#include "judge/plan_notes.h"
#include "judge/plpgsql_plugin.h"
#include "judge/verdict.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "plan/memo.h"
#include "rule/types.h"
#include "rule/watched.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/rls.h"

/* Can any open recording still be cached? */
static bool
is_undecided(void)
{
	foreach_recording(recording)
	{
		if (recording->refusal == NULL || MLC_FAULT_SKIP("verdict-decided"))
			return true;
	}
	return false;
}

/* ---- the beginning and the end ---- */

void
mlc_verdict_prepare(void)
{
	mlc_plan_notes_wanted = true;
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

static const MlcReason *
why_text_time(const MlcObservations *observed)
{
	return mlc_reason(observed->unasked ? MLC_WHY_CLOCK_TEXT : MLC_WHY_CLOCK_TEXT_NO_TTL);
}

const MlcReason *
mlc_verdict_finish(MlcRecording *recording)
{
	const MlcObservations *observed = recording->observed;

	if (!recording->has_ttl && mlc_observations_has_read_now(observed) && !MLC_FAULT_SKIP("observe-calendar"))
		mlc_recording_refuse_one(recording, why_text_time(observed));
	if (observed->runs_body && mlc_plugin_is_displaced())
		mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_OTHER_PLUGIN));
	if (recording->reader != NULL)
		mlc_recording_refuse_one(recording, mlc_scope_check_settle(recording->reader));

	/*
	 * Nobody follows the rest of a function that ends the recording in which
	 * it began.
	 */
	for (MlcRecording *outer = recording->outer; outer && observed->frames; outer = outer->outer)
		mlc_recording_refuse_one(outer, mlc_reason(MLC_WHY_BESIDE_RECORDING));
	return mlc_reason_copy(CurrentMemoryContext, recording->refusal);
}

void
mlc_verdict_input(Oid type, const char *input)
{
	if (input && mlc_recording && mlc_type_input_has_clock(input) && mlc_type_parts(type).time)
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
	foreach_recording(recording)
	{
		if (recording->reader != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_relation(recording->reader, rte->relid, row_security));
	}
	relation_close(relation, NoLock);
	return obstacle == MLC_WHY_NONE && !mlc_recording->stamped && !unwatched && !row_security && !mlc_object_cache_has_namesake(RelationRelationId, rte->relid);
}

/* No change of a policy removes a result of mlcache.fetch(). */
static void
judge_fetched_relation(const PlannedStmt *stmt, RangeTblEntry *rte)
{
	const		MlcRights *rights = MLC_PLAN_RIGHTS(stmt, rte);

	if (rights == NULL || rights->requiredPerms == 0)
		return;
	if (check_enable_rls(rte->relid, rights->checkAsUser, true) == RLS_ENABLED)
		mlc_recording_refuse(MLC_WHY_ROW_SECURITY);
}

static void
judge_relations(const PlannedStmt *stmt, MlcMemo *memo)
{
	for (int i = 0; i < list_length(stmt->rtable); i++)
	{
		RangeTblEntry *rte = list_nth(stmt->rtable, i);

		/* From PostgreSQL 16 on a view is a subquery that has a relid. */
		if (!OidIsValid(rte->relid) || (memo && memo->plain_relations[i]) || !is_undecided())
			continue;
		if (mlc_recording_is_fetch(mlc_recording))
			judge_fetched_relation(stmt, rte);
		if (judge_relation(rte) && memo)
			memo->plain_relations[i] = true;
	}
}

/* ---- statements ---- */

void
mlc_verdict_starting(QueryDesc *desc)
{
	PlannedStmt *stmt = desc->plannedstmt;
	bool		is_read_set = !mlc_recording->stamped && !mlc_recording->is_lenient;

	if (mlc_in_sandbox || !is_undecided())
		return;
	foreach_recording(recording)
	{
		recording->reads_table |= stmt->relationOids != NIL;
		if (recording->reader != NULL)
			mlc_recording_refuse_one(recording, mlc_scope_check_statement(recording->reader));
	}

	/*
	 * The key of a read set may lack the search path, which can differ at
	 * each run.
	 */
	mlc_recording->observed->repeated = mlc_observe_knows(stmt) ? stmt : NULL;
	if (is_read_set)
		judge_relations(stmt, mlc_memo_of(stmt));
	else if (mlc_recording->observed->repeated == NULL)
		judge_relations(stmt, NULL);
	if (mlc_observations())
		mlc_observe_plan(stmt, desc->sourceText, desc->params, MLC_PLAN_STARTS);
	mlc_observe_blame(desc->sourceText);
}

/* EXECUTE evaluates its arguments outside any plan. */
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
	for (int i = 0; prepared && i < Min(list_length(statement->params), prepared->plansource->num_params); i++)
	{
		Node	   *argument = list_nth(statement->params, i);

		if (IsA(argument, TypeCast))
			mlc_object_tags_anything();
		while (IsA(argument, TypeCast))
			argument = ((TypeCast *) argument)->arg;
		if (!IsA(argument, A_Const))
			mlc_recording_refuse(MLC_WHY_EXECUTE_ARGUMENT);
		else if (!((A_Const *) argument)->isnull && IsA(&((A_Const *) argument)->val, String))
			mlc_verdict_input(prepared->plansource->param_types[i], strVal(&((A_Const *) argument)->val));
	}
}

/* Checks what the load has depended on so far, which the statement may change. */
static void
settle(bool ends_settings)
{
	foreach_recording(recording)
	{
		if (recording->reader == NULL)
			continue;

		/*
		 * After an error catalogs cannot be read, and all that runs rolls
		 * back.
		 */
		if (IsTransactionState())
			mlc_recording_refuse_one(recording, mlc_scope_check_settle(recording->reader));
		if (ends_settings)
			mlc_scope_check_unsettle(recording->reader);
	}
}

void
mlc_verdict_utility(Node *statement)
{
	if (!is_undecided())
		return;
	settle(IsA(statement, TransactionStmt));
	switch (nodeTag(statement))
	{
		case T_VariableSetStmt:
			{
				VariableSetStmt *set = (VariableSetStmt *) statement;
				const char *name = set->name ? set->name : "";

				mlc_inputs_set(name, set->is_local || (set->kind == VAR_SET_MULTI && strcmp(name, "TRANSACTION") == 0));
			}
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
		case T_DeallocateStmt:
		case T_ConstraintsSetStmt:
			/* Drivers send these by themselves, and functions do not. */
			foreach_recording(recording)
			{
				if (!mlc_recording_is_at_top(recording))
					mlc_recording_refuse_one(recording, mlc_reason(MLC_WHY_UTILITY, CreateCommandName(statement)));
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
		mlc_observe_blame(text);
	}
}
