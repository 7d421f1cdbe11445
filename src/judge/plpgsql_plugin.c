/*-------------------------------------------------------------------------
 *
 * judge/plpgsql_plugin.c
 *	  Follows the statements of PL/pgSQL under a load, as a plugin of that language.
 *
 * A simple expression never reaches the executor, and has a plan only once it has run.  A statement
 * computes its own expressions before any statement inside it begins.  So it is judged at the next
 * event of its function, or of a caller that has caught its error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "analysis/compiled_function.h"
#include "analysis/datetime_input.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "depend/budget.h"
#include "depend/object_tags.h"
#include "depend/scope_check.h"
#include "depend/session_inputs.h"
#include "judge/effects.h"
#include "judge/observe.h"
#include "judge/plan_notes.h"
#include "judge/plpgsql_plugin.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "rule/types.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

/* A running call. */
typedef struct CallFrame
{
	PLpgSQL_execstate *state;	/* NULL once an error has ended it */
	const		PLpgSQL_function *function;
	const		PLpgSQL_stmt *pending;	/* it has begun, and is not judged yet */
	bool		is_new;			/* the load runs that for the first time */
	int			changed;		/* the variable that it has assigned to */
	bool		declares;		/* the expression at hand is
								 * MLC_PLAN_HAS_DECLARED */
	bool		is_final;		/* judging it again would show nothing new */
} CallFrame;

/*
 * A statement that need not be judged again, as long as the counters stay.  Most statements of a
 * loop take less time than it takes to find their plans.
 */
typedef struct JudgedStatement
{
	const		PLpgSQL_stmt *statement;
	uint64		recording;		/* its serial */
	uint64		changes;		/* see count_changes() */
} JudgedStatement;

#define JUDGED_STATEMENTS 251

/* For CallFrame.changed. */
#define NO_VARIABLE (-1)
#define ANY_VARIABLE (-2)

#define AS(kind) ((const PLpgSQL_stmt_##kind *) frame->pending)

static PLpgSQL_plugin plugin;
static PLpgSQL_plugin * *place = NULL;
static PLpgSQL_plugin * next = NULL;

static void follow_statements(bool follow);

/* ---- expressions ---- */

/* Gives the value that a variable had for the pending statement, or no type. */
static ParamExternData *
fetch_variable(ParamListInfo params, int id, bool speculative, ParamExternData *value)
{
	const CallFrame *frame = params->paramFetchArg;
	const		PLpgSQL_var *variable = (const PLpgSQL_var *) frame->state->datums[id - 1];

	value->ptype = InvalidOid;
	if (variable->dtype == PLPGSQL_DTYPE_VAR && variable->dno != frame->changed && variable->dno != frame->state->found_varno)
	{
		value->ptype = variable->datatype->typoid;
		value->value = variable->value;
		value->isnull = variable->isnull;
	}
	return value;
}

/* NULL unless it has run as a simple expression in this transaction, which then holds its plan. */
static PlannedStmt *
simple_plan(const PLpgSQL_expr * expression)
{
	if (expression == NULL || expression->expr_simple_expr == NULL || expression->expr_simple_plan == NULL ||
		expression->expr_simple_plan_lxid != MLC_MY_LXID)
		return NULL;
	return linitial_node(PlannedStmt, expression->expr_simple_plan->stmt_list);
}

static bool
is_denied(Oid function, void *arg)
{
	return SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(function)) && mlc_function_aclcheck(function, GetUserId(), ACL_EXECUTE) != ACLCHECK_OK;
}

/* PL/pgSQL checks the rights of a simple expression for the first role of a transaction only. */
static bool
has_denied_call(Node *node, void *arg)
{
	return node != NULL && (check_functions_in_node(node, is_denied, NULL) || expression_tree_walker(node, has_denied_call, NULL));
}

static void
judge_expression(CallFrame *frame, const PLpgSQL_expr * expression)
{
	PlannedStmt *stmt = simple_plan(expression);
	ParamListInfoData params = {.paramFetch = fetch_variable,.paramFetchArg = frame,.numParams = frame->function->ndatums};

	/*
	 * An ELSIF that was not reached may later run the plan of an earlier
	 * transaction.
	 */
	if (stmt != NULL)
		frame->is_final &= mlc_observe_is_final(stmt);
	else if (expression != NULL && expression->expr_simple_expr != NULL)
		frame->is_final = false;
	if (stmt == NULL || mlc_observations() == NULL || MLC_FAULT_SKIP("observe-simple"))
		return;
	if (!mlc_observe_knows(stmt) && has_denied_call((Node *) expression->expr_simple_expr, NULL) && !MLC_FAULT_SKIP("observe-rights"))
		mlc_recording_refuse(MLC_WHY_CALLS_AS_OTHER);
	else
		mlc_observe_plan(stmt, expression->query, frame->state && frame->changed != ANY_VARIABLE ? &params : NULL,
						 frame->declares ? MLC_PLAN_HAS_DECLARED : MLC_PLAN_HAS_RUN);
}

static void
judge_expressions(CallFrame *frame, const PLpgSQL_expr * first, List *others)
{
	judge_expression(frame, first);
	foreach_ptr(PLpgSQL_expr, expression, others)
		judge_expression(frame, expression);
}

/* ---- conversions to dates and times, which no plan shows ---- */

static void
note_zone(Oid source, Oid target)
{
	Oid			other = source == TIMESTAMPTZOID ? target : source;

	if (source != TIMESTAMPTZOID && target != TIMESTAMPTZOID)
		return;
	if (other == DATEOID || other == TIMESTAMPOID || other == TIMEOID || other == TIMETZOID)
		mlc_inputs_zone();
}

/* InvalidOid stands for a type that is not known.  A time without a date may get today's offset. */
static void
convert(Oid source, Oid target)
{
	note_zone(source, target);
	if (OidIsValid(source) && (source == target || (TypeCategory(source) == TYPCATEGORY_DATETIME && source != TIMEOID)))
		return;
	if (!OidIsValid(target) || mlc_type_parts(target).time)
		mlc_inputs_text_time();
}

static Oid
column_type(const PLpgSQL_expr * query, int column)
{
	List	   *sources = query && query->plan ? SPI_plan_get_plan_sources(query->plan) : NIL;
	TupleDesc	columns = list_length(sources) == 1 ? ((CachedPlanSource *) linitial(sources))->resultDesc : NULL;

	return columns && column < columns->natts ? TupleDescAttr(columns, column)->atttypid : InvalidOid;
}

static Oid
variable_type(const CallFrame *frame, int number)
{
	return mlc_compiled_type(frame->function->datums[number]);
}

static void
judge_value(CallFrame *frame, const PLpgSQL_expr * expression, Oid target)
{
	judge_expression(frame, expression);
	if (frame->is_new && expression && (simple_plan(expression) == NULL || expression->expr_simple_type == TIMEOID ||
										mlc_datetime_input_may_name((Node *) expression->expr_simple_expr)))
		convert(column_type(expression, 0), target);
	else if (frame->is_new && expression)
		note_zone(expression->expr_simple_type, target);
}

/* The rows of a query, or with NULL unknown ones, go into these variables. */
static void
judge_into(const CallFrame *frame, const PLpgSQL_expr * query, const PLpgSQL_variable * target)
{
	const		PLpgSQL_row *row = (const PLpgSQL_row *) target;
	FormData_pg_attribute field;
	int			column = 0;

	if (!frame->is_new || target == NULL)
		return;
	if (target->dtype == PLPGSQL_DTYPE_ROW)
	{
		for (; column < row->nfields; column++)
			convert(column_type(query, column), variable_type(frame, row->varnos[column]));
	}
	else if (target->dtype != PLPGSQL_DTYPE_REC)
		convert(InvalidOid, variable_type(frame, target->dno));
	else
	{
		for (int i = 1; mlc_catalog_column(get_typ_typrelid(getBaseType(variable_type(frame, target->dno))), i, &field); i++)
			if (!field.attisdropped)
				convert(column_type(query, column++), field.atttypid);
	}
}

static const PLpgSQL_variable *
variable_at(const CallFrame *frame, int number)
{
	return number < 0 ? NULL : (const PLpgSQL_variable *) frame->function->datums[number];
}

/* ---- statements ---- */

/* Has the variable got a time as it was computed, and no later default read it? */
static bool
has_unread_time(const CallFrame *frame, const PLpgSQL_stmt_block * block, int position)
{
	const		PLpgSQL_var *variable = (const PLpgSQL_var *) variable_at(frame, block->initvarnos[position]);
	Oid			type = variable->dtype == PLPGSQL_DTYPE_VAR && simple_plan(variable->default_val) ? variable->default_val->expr_simple_type : InvalidOid;

	if ((type != TIMESTAMPTZOID && type != TIMESTAMPOID) || variable->datatype->typoid != type || variable->datatype->atttypmod >= 0)
		return false;
	for (int i = position + 1; i < block->n_initvars && !MLC_FAULT_SKIP("passed-late"); i++)
	{
		const		PLpgSQL_expr *later = variable_at(frame, block->initvarnos[i])->default_val;

		if (later && bms_is_member(variable->dno, later->paramnos))
			return false;
	}
	return true;
}

static void
judge_block(CallFrame *frame, const PLpgSQL_stmt_block * block)
{
	frame->changed = NO_VARIABLE;
	for (int i = 0; i < block->n_initvars; i++)
	{
		frame->declares = has_unread_time(frame, block, i);
		judge_value(frame, variable_at(frame, block->initvarnos[i])->default_val, variable_type(frame, block->initvarnos[i]));
	}
	frame->declares = false;
}

/* RETURN takes a variable, or the row of OUT arguments, without a plan. */
static void
judge_returned(const CallFrame *frame, int number)
{
	const		PLpgSQL_row *row = (const PLpgSQL_row *) variable_at(frame, number);
	MlcStableExprs *values = &mlc_recording->observed->values;
	ParamListInfoData params = {.paramFetchArg = (void *) frame};
	ParamExternData value;

	for (int i = 0; row->dtype == PLPGSQL_DTYPE_ROW && i < row->nfields; i++)
		judge_returned(frame, row->varnos[i]);
	if (frame->state == NULL || mlc_stable_clock_of(values, fetch_variable(&params, number + 1, true, &value)))
		mlc_stable_add_passed(values);
}

static void
judge_return(CallFrame *frame, const PLpgSQL_expr * expression, int variable)
{
	frame->changed = NO_VARIABLE;
	judge_value(frame, expression, frame->function->fn_rettype);
	if (variable >= 0 && mlc_recording->observed->values.passed != NIL)
		judge_returned(frame, variable);
	if (frame->is_new && variable >= 0)
		convert(variable_type(frame, variable), frame->function->fn_rettype);
}

static void
judge_cursor(const CallFrame *frame, int cursor, const PLpgSQL_expr * arguments)
{
	if (arguments)
		judge_into(frame, arguments, variable_at(frame, ((const PLpgSQL_var *) variable_at(frame, cursor))->cursor_explicit_argrow));
}

static void
judge_raise(CallFrame *frame, const PLpgSQL_stmt_raise * raise)
{
	/* Another reader may log what this one does not. */
	bool		may_be_sent = raise->elog_level == LOG || message_level_is_interesting(raise->elog_level);

	frame->is_final = false;	/* a SET clause may change what is logged */
	if (raise->elog_level < ERROR && may_be_sent && !MLC_FAULT_SKIP("observe-raise"))
		mlc_recording_refuse(MLC_WHY_RAISES);
	judge_expressions(frame, NULL, raise->params);
	foreach_ptr(PLpgSQL_raise_option, option, raise->options)
		judge_expression(frame, option->expr);
}

/* Those that run a query or use a cursor.  False for any other. */
static bool
judge_query(CallFrame *frame)
{
	switch (frame->pending->cmd_type)
	{
		case PLPGSQL_STMT_PERFORM:
			judge_expression(frame, AS(perform)->expr);
			return true;
		case PLPGSQL_STMT_EXECSQL:
			judge_expression(frame, AS(execsql)->sqlstmt);
			judge_into(frame, AS(execsql)->sqlstmt, AS(execsql)->target);
			return true;
		case PLPGSQL_STMT_DYNEXECUTE:
			judge_expressions(frame, AS(dynexecute)->query, AS(dynexecute)->params);
			judge_into(frame, NULL, AS(dynexecute)->target);
			return true;
		case PLPGSQL_STMT_RETURN_QUERY:
			frame->changed = NO_VARIABLE;
			judge_expressions(frame, AS(return_query)->dynquery, AS(return_query)->params);
			return true;
		case PLPGSQL_STMT_FORS:
			judge_into(frame, AS(fors)->query, AS(fors)->var);
			return true;
		case PLPGSQL_STMT_DYNFORS:
			judge_expressions(frame, AS(dynfors)->query, AS(dynfors)->params);
			judge_into(frame, NULL, AS(dynfors)->var);
			return true;
		case PLPGSQL_STMT_FORC:
			judge_expression(frame, AS(forc)->argquery);
			judge_cursor(frame, AS(forc)->curvar, AS(forc)->argquery);
			return true;
		case PLPGSQL_STMT_OPEN:
			judge_expression(frame, AS(open)->argquery);
			judge_expressions(frame, AS(open)->dynquery, AS(open)->params);
			judge_cursor(frame, AS(open)->curvar, AS(open)->argquery);
			return true;
		case PLPGSQL_STMT_FETCH:
			judge_expression(frame, AS(fetch)->expr);
			judge_into(frame, NULL, AS(fetch)->target);
			if (frame->is_new && mlc_effects_is_held(NULL))
				mlc_recording_refuse(MLC_WHY_MAY_FETCH_HELD);
			return true;
		default:
			return frame->pending->cmd_type == PLPGSQL_STMT_CLOSE;
	}
}

/* Those that branch or loop.  False for any other. */
static bool
judge_control(CallFrame *frame)
{
	switch (frame->pending->cmd_type)
	{
		case PLPGSQL_STMT_IF:
			frame->changed = NO_VARIABLE;
			judge_expression(frame, ((const PLpgSQL_stmt_if *) frame->pending)->cond);
			foreach_ptr(PLpgSQL_if_elsif, branch, ((const PLpgSQL_stmt_if *) frame->pending)->elsif_list)
				judge_expression(frame, branch->cond);
			return true;
		case PLPGSQL_STMT_CASE:
			judge_expression(frame, ((const PLpgSQL_stmt_case *) frame->pending)->t_expr);
			foreach_ptr(PLpgSQL_case_when, branch, ((const PLpgSQL_stmt_case *) frame->pending)->case_when_list)
				judge_expression(frame, branch->expr);
			return true;
		case PLPGSQL_STMT_WHILE:
			judge_expression(frame, ((const PLpgSQL_stmt_while *) frame->pending)->cond);
			return true;
		case PLPGSQL_STMT_FORI:
			judge_expressions(frame, AS(fori)->lower, list_make2(AS(fori)->upper, AS(fori)->step));
			return true;
		case PLPGSQL_STMT_FOREACH_A:
			judge_expression(frame, AS(foreach_a)->expr);
			judge_into(frame, NULL, variable_at(frame, AS(foreach_a)->varno));
			return true;
		case PLPGSQL_STMT_EXIT:
			judge_expression(frame, AS(exit)->cond);
			return true;
		default:
			return frame->pending->cmd_type == PLPGSQL_STMT_LOOP;
	}
}

static void
judge_statement(CallFrame *frame)
{
	const		PLpgSQL_stmt_return *result = (const PLpgSQL_stmt_return *) frame->pending;

	frame->changed = ANY_VARIABLE;
	switch (frame->pending->cmd_type)
	{
		case PLPGSQL_STMT_BLOCK:
			judge_block(frame, AS(block));
			break;
		case PLPGSQL_STMT_ASSIGN:
			frame->changed = AS(assign)->varno;
			judge_value(frame, AS(assign)->expr, variable_type(frame, AS(assign)->varno));
			break;
		case PLPGSQL_STMT_RETURN:
			judge_return(frame, result->expr, result->retvarno);
			break;
		case PLPGSQL_STMT_RETURN_NEXT:
			judge_return(frame, AS(return_next)->expr, AS(return_next)->retvarno);
			break;
		case PLPGSQL_STMT_RAISE:
			judge_raise(frame, AS(raise));
			break;
		case PLPGSQL_STMT_ASSERT:
			judge_expressions(frame, AS(assert)->cond, list_make1(AS(assert)->message));
			break;
		case PLPGSQL_STMT_GETDIAG:
			foreach_ptr(PLpgSQL_diag_item, item, AS(getdiag)->diag_items)
				judge_into(frame, NULL, variable_at(frame, item->target));
			break;
		default:
			if (!judge_control(frame) && !judge_query(frame))
				mlc_recording_refuse(MLC_WHY_PLPGSQL_STATEMENT);
	}
}

/* ---- events ---- */

/* Grows when a statement may get another plan, or its plan another verdict. */
static inline uint64
count_changes(void)
{
	return mlc_plan_notes_plannings + mlc_scope_check_epoch + list_length(mlc_recording->observed->values.passed);
}

static pg_noinline void
judge_anew(CallFrame *frame, JudgedStatement *judged)
{
	MlcObservations *observed = mlc_recording->observed;
	JudgedStatement now = {frame->pending, mlc_recording->serial, count_changes()};
	MemoryContext caller = MemoryContextSwitchTo(observed->scratch);

	frame->is_new = mlc_observations_meet(observed, MLC_MET_STATEMENT, (uintptr_t) frame->pending);

	/* Its conversions may run in another time zone than before. */
	frame->is_new |= observed->sees_zone && observed->first_epoch != mlc_scope_check_epoch;
	frame->is_final = observed->values.passed == NIL;
	MLC_BUDGETED(judge_statement(frame));
	if (frame->is_final || MLC_FAULT_SKIP("observe-again"))
		*judged = now;
	MemoryContextSwitchTo(caller);
	MemoryContextReset(observed->scratch);
}

static inline bool
is_judged(const JudgedStatement *judged, const PLpgSQL_stmt * statement)
{
	if (judged->statement != statement || judged->recording != mlc_recording->serial)
		return false;
	return judged->changes == count_changes();
}

static inline void
judge_pending(CallFrame *frame)
{
	static JudgedStatement statements[JUDGED_STATEMENTS];

	if (frame->pending != NULL)
	{
		JudgedStatement *judged = &statements[(uintptr_t) frame->pending % JUDGED_STATEMENTS];

		if (!is_judged(judged, frame->pending) && mlc_observations())
			judge_anew(frame, judged);
		frame->pending = NULL;
	}
	if (mlc_recording->refusal != NULL)
		mlc_observations_blame(frame->function->fn_oid);
}

static void
pop_frame(MlcObservations *observed)
{
	pfree(llast(observed->frames));
	observed->frames = list_delete_last(observed->frames);
}

/* A call belongs to the recording that was the innermost when it began.  NULL if there is none. */
static MlcObservations *
owner_of(const PLpgSQL_execstate * state)
{
	foreach_recording(recording)
	{
		const List *frames = recording->observed->frames;

		for (int i = list_length(frames) - 1; i >= 0; i--)
			if (((CallFrame *) list_nth(frames, i))->state == state)
				return recording->observed;
	}
	return NULL;
}

/* Judges what has run since the last event.  Returns the call's owner, whose last frame it is. */
static MlcObservations *
catch_up(const PLpgSQL_execstate * state)
{
	MlcObservations *owner = mlc_in_sandbox ? NULL : owner_of(state);
	CallFrame  *frame;

	if (owner == NULL)
		return NULL;
	while ((frame = llast(owner->frames))->state != state)
	{
		/* It may have had another search path than the one that is left. */
		mlc_object_tags_anything();
		frame->state = NULL;
		judge_pending(frame);
		pop_frame(owner);
	}
	judge_pending(frame);
	return owner;
}

static void
judge_compiled(const PLpgSQL_function * function)
{
	mlc_observe_call(function->fn_oid);
	mlc_inputs_plpgsql();
	if (!mlc_compiled_is_current(function) && !MLC_FAULT_SKIP("observe-compiled"))
		mlc_recording_refuse(MLC_WHY_OLD_VARIABLES);

	/*
	 * For a read set, depend/object_closure.c finds the table by the words of
	 * the body.
	 */
	if (mlc_recording->stamped && mlc_compiled_copies_types(function->fn_oid) &&
		!MLC_FAULT_SKIP("observe-copied-types"))
		mlc_object_tags_anything();
	mlc_observe_conversion(function->fn_rettype);
	for (int i = 0; i < function->ndatums; i++)
		mlc_observe_conversion(mlc_compiled_type(function->datums[i]));
}

static void
push_frame(MlcObservations *observed, PLpgSQL_execstate * state)
{
	MemoryContext caller = MemoryContextSwitchTo(mlc_recording->context);
	CallFrame  *frame = palloc0(sizeof(CallFrame));

	frame->state = state;
	frame->function = state->func;
	observed->frames = lappend(observed->frames, frame);
	MemoryContextSwitchTo(observed->scratch);
	if (mlc_observations_meet(observed, MLC_MET_COMPILED, (uintptr_t) state->func))
		MLC_BUDGETED(judge_compiled(state->func));
	MemoryContextSwitchTo(caller);
}

static void
function_setup(PLpgSQL_execstate * state, PLpgSQL_function * function)
{
	const size_t given = offsetof(PLpgSQL_plugin, error_callback);

	follow_statements(mlc_recording != NULL && !mlc_plugin_is_displaced());
	if (mlc_observations() && !mlc_plugin_is_displaced())
		push_frame(mlc_observations(), state);
	if (next == NULL)
		return;

	/* PL/pgSQL hands its plugin some functions. */
	memcpy((char *) next + given, (char *) &plugin + given, sizeof(plugin) - given);
	if (next->func_setup)
		next->func_setup(state, function);
}

static void
function_end(PLpgSQL_execstate * state, PLpgSQL_function * function)
{
	MlcObservations *owner = mlc_recording ? catch_up(state) : NULL;

	if (owner)
		pop_frame(owner);
	if (next && next->func_end)
		next->func_end(state, function);
}

static void
statement_begin(PLpgSQL_execstate * state, PLpgSQL_stmt * statement)
{
	MlcObservations *owner = mlc_recording ? catch_up(state) : NULL;

	if (owner)
		((CallFrame *) llast(owner->frames))->pending = statement;
	if (next && next->stmt_beg)
		next->stmt_beg(state, statement);
}

static void
statement_end(PLpgSQL_execstate * state, PLpgSQL_stmt * statement)
{
	if (mlc_recording)
		(void) catch_up(state);
	if (next && next->stmt_end)
		next->stmt_end(state, statement);
}

/*
 * A plugin that is loaded later passes its events on to this one.  plpgsql_check 2.3 can crash in
 * doing so, but skips the callbacks that are NULL.  So they are set only while they are needed.
 */
static void
follow_statements(bool follow)
{
	static const PLpgSQL_plugin none = {0};
	static const PLpgSQL_plugin following = {
		.func_end = function_end,.stmt_beg = statement_begin,.stmt_end = statement_end
	};
	const		PLpgSQL_plugin *callbacks = next ? next : &none;

	if (follow)
		callbacks = &following;
	plugin.func_end = callbacks->func_end;
	plugin.stmt_beg = callbacks->stmt_beg;
	plugin.stmt_end = callbacks->stmt_end;
}

void
mlc_plugin_yield(void)
{
	if (place != NULL && mlc_plugin_is_displaced())
		follow_statements(false);
}

void
mlc_plugin_install(void)
{
	if (place != NULL)
		return;
	place = (PLpgSQL_plugin * *) find_rendezvous_variable("PLpgSQL_plugin");
	next = *place;
	plugin.func_setup = function_setup;
	plugin.func_beg = next ? next->func_beg : NULL;
	follow_statements(false);
	*place = &plugin;
}

bool
mlc_plugin_is_displaced(void)
{
	Assert(place != NULL);
	return *place != &plugin;
}
