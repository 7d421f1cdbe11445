/*-------------------------------------------------------------------------
 *
 * queries/recording/judge/plpgsql_plugin.c
 *	  Follows the statements of PL/pgSQL under a load, as a plugin of that language.
 *
 * A simple expression never reaches the executor, and has a plan only once it has
 * run.  So a statement that begins is only noted as pending.  A statement computes
 * its own expressions before any statement inside it begins, and can therefore be
 * judged at the next event of its function, or of a caller that has caught its
 * error.
 *
 * PL/pgSQL also converts values when it assigns or returns them.  No plan shows
 * that, so conversions that may read the clock are found by their types.
 *
 * Locks: none of ours.
 *
 * Must not: read the variables of a call that an error has ended, or keep an event
 * from the plugin that was installed before.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/catalog.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_coerce.h"
#include "queries/recording/analysis/compiled_function.h"
#include "queries/recording/analysis/datetime_input.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/depend/object_tags.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/recording/depend/session_inputs.h"
#include "queries/recording/judge/effects.h"
#include "queries/recording/judge/observe.h"
#include "queries/recording/judge/plan_notes.h"
#include "queries/recording/judge/plpgsql_plugin.h"
#include "rule/types.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

/* A running call of a function in PL/pgSQL. */
typedef struct CallFrame
{
	PLpgSQL_execstate *state;	/* NULL once an error has ended the call */
	const PLpgSQL_function *function;	/* outlives the state */
	const PLpgSQL_stmt *pending;	/* begun but not yet judged, or NULL */

	/* While the pending statement is being judged: */
	bool		is_new;			/* its conversions have yet to be judged */
	int			changed;		/* the variable that it has assigned to */
	bool		declares;		/* the expression is MLC_PLAN_HAS_DECLARED */
	bool		is_final;		/* another run would show nothing new */
} CallFrame;

/*
 * A statement that need not be judged again, as long as the counters stay.  Most statements of a
 * loop take less time than it takes to find their plans.
 */
typedef struct JudgedStatement
{
	const PLpgSQL_stmt *statement;
	uint64		recording;		/* serial of the recording that has judged */
	uint64		changes;		/* see count_changes() */
} JudgedStatement;

/* The slots of a cache by address; a prime, since addresses are aligned. */
#define JUDGED_STATEMENTS 251

/* For CallFrame.changed. */
#define NO_VARIABLE (-1)
#define ANY_VARIABLE (-2)

/* The pending statement of the variable "frame", as the struct of its kind. */
#define PENDING(kind) ((const PLpgSQL_stmt_##kind *) frame->pending)

static PLpgSQL_plugin plugin;
static PLpgSQL_plugin **rendezvous = NULL;	/* where PL/pgSQL finds its plugin */
static PLpgSQL_plugin *next_plugin = NULL;	/* the one that was there before */

static void follow_statements(bool follow);

/* ---- expressions ---- */

/*
 * A ParamFetchHook that gives the value which a variable had when the pending
 * statement began.  Sets ptype to InvalidOid if that value is not known.
 */
static ParamExternData *
fetch_variable(ParamListInfo params, int id, bool speculative, ParamExternData *value)
{
	const CallFrame *frame = params->paramFetchArg;
	const PLpgSQL_var *variable = (const PLpgSQL_var *) frame->state->datums[id - 1];

	value->ptype = InvalidOid;
	if (variable->dtype != PLPGSQL_DTYPE_VAR)
		return value;

	/* The statement has run, and may have overwritten these two. */
	if (variable->dno == frame->changed || variable->dno == frame->state->found_varno)
		return value;

	value->ptype = variable->datatype->typoid;
	value->value = variable->value;
	value->isnull = variable->isnull;
	return value;
}

/*
 * Returns the plan of an expression that has run as a simple one in this
 * transaction, or else NULL.  Only then is the plan pinned, and safe to read.
 */
static PlannedStmt *
simple_plan(const PLpgSQL_expr *expression)
{
	if (expression == NULL || expression->expr_simple_expr == NULL)
		return NULL;
	if (expression->expr_simple_plan == NULL || expression->expr_simple_plan_lxid != MLC_MY_LXID)
		return NULL;
	return linitial_node(PlannedStmt, expression->expr_simple_plan->stmt_list);
}

/* Does the current role lack the privilege to execute this function? */
static bool
is_denied(Oid function, void *arg)
{
	if (!SearchSysCacheExists1(PROCOID, ObjectIdGetDatum(function)))
		return false;
	return mlc_function_aclcheck(function, GetUserId(), ACL_EXECUTE) != ACLCHECK_OK;
}

/*
 * Tree walker that finds a call which the current role may not make.  PL/pgSQL
 * checks the privileges of a simple expression for the first role of a transaction
 * only.
 */
static bool
has_denied_call(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (check_functions_in_node(node, is_denied, NULL))
		return true;
	return expression_tree_walker(node, has_denied_call, NULL);
}

/*
 * Judges an expression, or NULL, if it has run as a simple one.  The executor shows
 * others.
 */
static void
judge_expression(CallFrame *frame, const PLpgSQL_expr *expression)
{
	PlannedStmt *stmt = simple_plan(expression);
	ParamListInfoData variables = {
		.paramFetch = fetch_variable,
		.paramFetchArg = frame,
		.numParams = frame->function->ndatums
	};
	ParamListInfo params = NULL;
	MlcPlanUse	use = MLC_PLAN_HAS_RUN;

	if (stmt == NULL)
	{
		/*
		 * An ELSIF that was not reached may later run the plan of an earlier
		 * transaction.
		 */
		if (expression != NULL && expression->expr_simple_expr != NULL)
			frame->is_final = false;
		return;
	}
	if (!mlc_observe_is_final(stmt))
		frame->is_final = false;
	if (mlc_observations() == NULL)
		return;
	if (MLC_FAULT_SKIP("observe-simple"))
		return;

	if (!mlc_observe_knows(stmt) && has_denied_call((Node *) expression->expr_simple_expr, NULL))
	{
		if (!MLC_FAULT_SKIP("observe-rights"))
		{
			mlc_recording_refuse(MLC_WHY_CALLS_AS_OTHER);
			return;
		}
	}

	if (frame->state != NULL && frame->changed != ANY_VARIABLE)
		params = &variables;
	if (frame->declares)
		use = MLC_PLAN_HAS_DECLARED;
	mlc_observe_plan(stmt, expression->query, params, use);
}

static void
judge_expressions(CallFrame *frame, const PLpgSQL_expr *first, List *others)
{
	judge_expression(frame, first);
	foreach_ptr(PLpgSQL_expr, expression, others)
		judge_expression(frame, expression);
}

/* ---- conversions to dates and times, which no plan shows ---- */

/* Judges a conversion that may go through a text.  InvalidOid is an unknown type. */
static void
judge_conversion(Oid source, Oid target)
{
	if (OidIsValid(source))
	{
		if (source == target)
			return;

		/* No date prints as "now", but a bare time may get today's offset. */
		if (TypeCategory(source) == TYPCATEGORY_DATETIME && source != TIMEOID)
			return;
	}
	if (!OidIsValid(target) || mlc_type_parts(target).time)
		mlc_inputs_text_time();
}

/* The type of a query's column, counted from 0, or InvalidOid if it is not known. */
static Oid
column_type(const PLpgSQL_expr *query, int column)
{
	List	   *sources;
	TupleDesc	columns;

	if (query == NULL || query->plan == NULL)
		return InvalidOid;
	sources = SPI_plan_get_plan_sources(query->plan);
	if (list_length(sources) != 1)
		return InvalidOid;
	columns = ((CachedPlanSource *) linitial(sources))->resultDesc;
	if (columns == NULL || column >= columns->natts)
		return InvalidOid;
	return TupleDescAttr(columns, column)->atttypid;
}

static Oid
variable_type(const CallFrame *frame, int number)
{
	return mlc_compiled_type(frame->function->datums[number]);
}

/* Might converting the value of this expression to a date or time read the clock? */
static bool
conversion_may_read_clock(const PLpgSQL_expr *expression)
{
	if (simple_plan(expression) == NULL || expression->expr_simple_type == TIMEOID)
		return true;
	return mlc_datetime_input_may_be_now((Node *) expression->expr_simple_expr);
}

/* Judges an expression, or NULL, and the conversion of its value to the type "target". */
static void
judge_value(CallFrame *frame, const PLpgSQL_expr *expression, Oid target)
{
	judge_expression(frame, expression);
	if (!frame->is_new || expression == NULL)
		return;
	if (conversion_may_read_clock(expression))
		judge_conversion(column_type(expression, 0), target);
}

/* Judges the conversion of a query's columns to the fields of a composite type. */
static void
judge_into_record(const PLpgSQL_expr *query, Oid type)
{
	Oid			relid = get_typ_typrelid(getBaseType(type));
	FormData_pg_attribute field;
	int			column = 0;

	for (int attnum = 1; mlc_catalog_column(relid, attnum, &field); attnum++)
	{
		if (!field.attisdropped)
			judge_conversion(column_type(query, column++), field.atttypid);
	}
}

/*
 * Judges the assignment of a query's rows to "target".  A NULL query has unknown
 * columns.
 */
static void
judge_into(const CallFrame *frame, const PLpgSQL_expr *query, const PLpgSQL_variable *target)
{
	if (!frame->is_new || target == NULL)
		return;
	if (target->dtype == PLPGSQL_DTYPE_ROW)
	{
		const PLpgSQL_row *row = (const PLpgSQL_row *) target;

		for (int i = 0; i < row->nfields; i++)
			judge_conversion(column_type(query, i), variable_type(frame, row->varnos[i]));
	}
	else if (target->dtype == PLPGSQL_DTYPE_REC)
		judge_into_record(query, variable_type(frame, target->dno));
	else
		judge_conversion(InvalidOid, variable_type(frame, target->dno));
}

/* The variable with this number, or NULL for a negative one. */
static const PLpgSQL_variable *
variable_at(const CallFrame *frame, int number)
{
	Assert(number < frame->function->ndatums);

	if (number < 0)
		return NULL;
	return (const PLpgSQL_variable *) frame->function->datums[number];
}

/* ---- statements ---- */

/*
 * Does the block's variable at this position hold a timestamp exactly as its
 * default computed it, which no later default has read?  Then all uses of the value
 * are still to come, and the clock can be followed through the variable.
 */
static bool
has_unread_time(const CallFrame *frame, const PLpgSQL_stmt_block *block, int position)
{
	int			number = block->initvarnos[position];
	const PLpgSQL_var *variable = (const PLpgSQL_var *) variable_at(frame, number);
	Oid			type;

	if (variable->dtype != PLPGSQL_DTYPE_VAR || simple_plan(variable->default_val) == NULL)
		return false;
	type = variable->default_val->expr_simple_type;
	if (type != TIMESTAMPTZOID && type != TIMESTAMPOID)
		return false;

	/* A cast or a precision would have changed the value. */
	if (variable->datatype->typoid != type || variable->datatype->atttypmod >= 0)
		return false;

	if (MLC_FAULT_SKIP("passed-late"))
		return true;
	for (int i = position + 1; i < block->n_initvars; i++)
	{
		const PLpgSQL_expr *later = variable_at(frame, block->initvarnos[i])->default_val;

		if (later && bms_is_member(variable->dno, later->paramnos))
			return false;
	}
	return true;
}

/* Judges the defaults of the variables that a block declares. */
static void
judge_block(CallFrame *frame, const PLpgSQL_stmt_block *block)
{
	frame->changed = NO_VARIABLE;
	for (int i = 0; i < block->n_initvars; i++)
	{
		int			number = block->initvarnos[i];

		frame->declares = has_unread_time(frame, block, i);
		judge_value(frame, variable_at(frame, number)->default_val, variable_type(frame, number));
	}
	frame->declares = false;
}

/*
 * RETURN takes a variable, or the row of OUT arguments, without a plan.  If a
 * passed clock may leave the function in this way, the result depends on its exact
 * time.
 */
static void
judge_returned(const CallFrame *frame, int number)
{
	const PLpgSQL_row *row = (const PLpgSQL_row *) variable_at(frame, number);
	MlcStableExprs *values = &mlc_recording->observed->values;
	ParamListInfoData params = {.paramFetchArg = (void *) frame};
	ParamExternData value;

	Assert(number >= 0);

	if (row->dtype == PLPGSQL_DTYPE_ROW)
	{
		for (int i = 0; i < row->nfields; i++)
			judge_returned(frame, row->varnos[i]);
	}
	if (frame->state == NULL ||
		mlc_stable_clock_of(values, fetch_variable(&params, number + 1, true, &value)))
		mlc_stable_add_passed(values);
}

/* Judges RETURN or RETURN NEXT.  "variable" is negative unless a variable is returned. */
static void
judge_return(CallFrame *frame, const PLpgSQL_expr *expression, int variable)
{
	frame->changed = NO_VARIABLE;
	judge_value(frame, expression, frame->function->fn_rettype);
	if (variable >= 0 && mlc_recording->observed->values.passed != NIL)
		judge_returned(frame, variable);
	if (frame->is_new && variable >= 0)
		judge_conversion(variable_type(frame, variable), frame->function->fn_rettype);
}

/* Judges the assignment of arguments, if there are any, to the parameters of a cursor. */
static void
judge_cursor(const CallFrame *frame, int cursor, const PLpgSQL_expr *arguments)
{
	const PLpgSQL_var *variable;

	if (arguments == NULL)
		return;
	variable = (const PLpgSQL_var *) variable_at(frame, cursor);
	judge_into(frame, arguments, variable_at(frame, variable->cursor_explicit_argrow));
}

/* Refuses a RAISE whose message a hit would fail to send, and judges its arguments. */
static void
judge_raise(CallFrame *frame, const PLpgSQL_stmt_raise *raise)
{
	/* Another session may log what this one does not. */
	bool		may_be_sent = raise->elog_level == LOG ||
	message_level_is_interesting(raise->elog_level);

	frame->is_final = false;	/* a SET clause may change what is logged */
	if (raise->elog_level < ERROR && may_be_sent)
	{
		if (!MLC_FAULT_SKIP("observe-raise"))
			mlc_recording_refuse(MLC_WHY_RAISES);
	}
	judge_expressions(frame, NULL, raise->params);
	foreach_ptr(PLpgSQL_raise_option, option, raise->options)
		judge_expression(frame, option->expr);
}

/* Judges a pending statement that runs a query or uses a cursor.  False for any other. */
static bool
judge_query(CallFrame *frame)
{
	switch (frame->pending->cmd_type)
	{
		case PLPGSQL_STMT_PERFORM:
			judge_expression(frame, PENDING(perform)->expr);
			return true;
		case PLPGSQL_STMT_EXECSQL:
			judge_expression(frame, PENDING(execsql)->sqlstmt);
			judge_into(frame, PENDING(execsql)->sqlstmt, PENDING(execsql)->target);
			return true;
		case PLPGSQL_STMT_DYNEXECUTE:
			judge_expressions(frame, PENDING(dynexecute)->query, PENDING(dynexecute)->params);
			judge_into(frame, NULL, PENDING(dynexecute)->target);
			return true;
		case PLPGSQL_STMT_RETURN_QUERY:
			frame->changed = NO_VARIABLE;
			judge_expressions(frame, PENDING(return_query)->dynquery,
							  PENDING(return_query)->params);
			return true;
		case PLPGSQL_STMT_FORS:
			judge_into(frame, PENDING(fors)->query, PENDING(fors)->var);
			return true;
		case PLPGSQL_STMT_DYNFORS:
			judge_expressions(frame, PENDING(dynfors)->query, PENDING(dynfors)->params);
			judge_into(frame, NULL, PENDING(dynfors)->var);
			return true;
		case PLPGSQL_STMT_FORC:
			judge_expression(frame, PENDING(forc)->argquery);
			judge_cursor(frame, PENDING(forc)->curvar, PENDING(forc)->argquery);
			return true;
		case PLPGSQL_STMT_OPEN:
			judge_expression(frame, PENDING(open)->argquery);
			judge_expressions(frame, PENDING(open)->dynquery, PENDING(open)->params);
			judge_cursor(frame, PENDING(open)->curvar, PENDING(open)->argquery);
			return true;
		case PLPGSQL_STMT_FETCH:
			judge_expression(frame, PENDING(fetch)->expr);
			judge_into(frame, NULL, PENDING(fetch)->target);
			if (frame->is_new && mlc_effects_is_held(NULL))
				mlc_recording_refuse(MLC_WHY_MAY_FETCH_HELD);
			return true;
		default:
			return frame->pending->cmd_type == PLPGSQL_STMT_CLOSE;
	}
}

static void
judge_if(CallFrame *frame, const PLpgSQL_stmt_if *statement)
{
	frame->changed = NO_VARIABLE;
	judge_expression(frame, statement->cond);
	foreach_ptr(PLpgSQL_if_elsif, branch, statement->elsif_list)
		judge_expression(frame, branch->cond);
}

static void
judge_case(CallFrame *frame, const PLpgSQL_stmt_case *statement)
{
	judge_expression(frame, statement->t_expr);
	foreach_ptr(PLpgSQL_case_when, branch, statement->case_when_list)
		judge_expression(frame, branch->expr);
}

/* Judges a pending statement that branches or loops.  Returns false for any other. */
static bool
judge_control(CallFrame *frame)
{
	switch (frame->pending->cmd_type)
	{
		case PLPGSQL_STMT_IF:
			judge_if(frame, (const PLpgSQL_stmt_if *) frame->pending);
			return true;
		case PLPGSQL_STMT_CASE:
			judge_case(frame, (const PLpgSQL_stmt_case *) frame->pending);
			return true;
		case PLPGSQL_STMT_WHILE:
			judge_expression(frame, ((const PLpgSQL_stmt_while *) frame->pending)->cond);
			return true;
		case PLPGSQL_STMT_FORI:
			judge_expressions(frame, PENDING(fori)->lower,
							  list_make2(PENDING(fori)->upper, PENDING(fori)->step));
			return true;
		case PLPGSQL_STMT_FOREACH_A:
			judge_expression(frame, PENDING(foreach_a)->expr);
			judge_into(frame, NULL, variable_at(frame, PENDING(foreach_a)->varno));
			return true;
		case PLPGSQL_STMT_EXIT:
			judge_expression(frame, PENDING(exit)->cond);
			return true;
		default:
			return frame->pending->cmd_type == PLPGSQL_STMT_LOOP;
	}
}

/* Judges the pending statement, without those inside it.  An unlisted kind is refused. */
static void
judge_statement(CallFrame *frame)
{
	const PLpgSQL_stmt_return *result = (const PLpgSQL_stmt_return *) frame->pending;

	Assert(frame->pending != NULL);

	/* Trust no variable's value, unless the kind of statement says more. */
	frame->changed = ANY_VARIABLE;
	switch (frame->pending->cmd_type)
	{
		case PLPGSQL_STMT_BLOCK:
			judge_block(frame, PENDING(block));
			break;
		case PLPGSQL_STMT_ASSIGN:
			frame->changed = PENDING(assign)->varno;
			judge_value(frame, PENDING(assign)->expr, variable_type(frame, PENDING(assign)->varno));
			break;
		case PLPGSQL_STMT_RETURN:
			judge_return(frame, result->expr, result->retvarno);
			break;
		case PLPGSQL_STMT_RETURN_NEXT:
			judge_return(frame, PENDING(return_next)->expr, PENDING(return_next)->retvarno);
			break;
		case PLPGSQL_STMT_RAISE:
			judge_raise(frame, PENDING(raise));
			break;
		case PLPGSQL_STMT_ASSERT:
			judge_expressions(frame, PENDING(assert)->cond, list_make1(PENDING(assert)->message));
			break;
		case PLPGSQL_STMT_GETDIAG:
			foreach_ptr(PLpgSQL_diag_item, item, PENDING(getdiag)->diag_items)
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
	return mlc_plan_notes_plannings + mlc_scope_check_epoch +
		list_length(mlc_recording->observed->values.passed);
}

/*
 * The slow path of judge_pending().  Fills "judged" if the statement can be skipped
 * later.
 */
static pg_noinline void
judge_anew(CallFrame *frame, JudgedStatement *judged)
{
	MlcObservations *observed = mlc_recording->observed;
	JudgedStatement now = {frame->pending, mlc_recording->serial, count_changes()};
	MemoryContext caller = MemoryContextSwitchTo(observed->scratch);

	frame->is_new = mlc_observations_meet(observed, MLC_MET_STATEMENT, (uintptr_t) frame->pending);
	frame->is_final = observed->values.passed == NIL;
	MLC_BUDGETED(judge_statement(frame));
	if (MLC_FAULT_SKIP("observe-again"))
		frame->is_final = true;
	if (frame->is_final)
		*judged = now;
	MemoryContextSwitchTo(caller);
	MemoryContextReset(observed->scratch);
}

static inline bool
is_judged(const JudgedStatement *judged, const PLpgSQL_stmt *statement)
{
	if (judged->statement != statement || judged->recording != mlc_recording->serial)
		return false;
	return judged->changes == count_changes();
}

/* Judges the frame's pending statement, if any, and lets a refusal mention the function. */
static pg_attribute_always_inline void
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
	Assert(observed->frames != NIL);

	pfree(llast(observed->frames));
	observed->frames = list_delete_last(observed->frames);
}

/*
 * Returns the observations that hold the frame of a call, or NULL.  A call belongs
 * to the recording that was the innermost when the call began.
 */
static MlcObservations *
owner_of(const PLpgSQL_execstate *state)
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

/*
 * Judges what has run since the last event.  Returns the call's owner, whose last
 * frame is then that of the call, or NULL if the call is not followed.
 */
static MlcObservations *
judge_since_last_event(const PLpgSQL_execstate *state)
{
	MlcObservations *owner;
	CallFrame  *frame;

	Assert(mlc_recording != NULL);

	if (mlc_in_sandbox)
		return NULL;
	owner = owner_of(state);
	if (owner == NULL)
		return NULL;

	/* Later frames are those of callees that an error has ended. */
	for (frame = llast(owner->frames); frame->state != state; frame = llast(owner->frames))
	{
		/* The callee may have had another search path than the current one. */
		mlc_object_tags_anything();
		frame->state = NULL;
		judge_pending(frame);
		pop_frame(owner);
	}
	judge_pending(frame);
	return owner;
}

/*
 * Judges what has run since the last event, and returns the call's frame or NULL.  This runs twice
 * for each statement, and nearly always for the innermost call of the innermost recording.
 */
static pg_attribute_always_inline CallFrame *
advance_call(const PLpgSQL_execstate *state)
{
	const List *frames = mlc_recording->observed->frames;
	MlcObservations *owner;

	if (likely(frames != NIL && !mlc_in_sandbox))
	{
		CallFrame  *frame = llast(frames);

		if (likely(frame->state == state))
		{
			judge_pending(frame);
			return frame;
		}
	}
	owner = judge_since_last_event(state);
	if (owner == NULL)
		return NULL;
	return llast(owner->frames);
}

/* Judges what compiling has fixed in a function: the types of its variables and result. */
static void
judge_compiled(const PLpgSQL_function *function)
{
	mlc_observe_call(function->fn_oid);
	mlc_inputs_plpgsql();
	if (!mlc_compiled_is_current(function))
	{
		if (!MLC_FAULT_SKIP("observe-compiled"))
			mlc_recording_refuse(MLC_WHY_OLD_VARIABLES);
	}

	/*
	 * Nothing tells which table a %TYPE refers to.  For a read set,
	 * queries/recording/depend/object_closure.c finds the table by the words
	 * of the body.
	 */
	if (mlc_recording_is_stamped(mlc_recording) && mlc_compiled_copies_types(function->fn_oid))
	{
		if (!MLC_FAULT_SKIP("observe-copied-types"))
			mlc_object_tags_anything();
	}
	mlc_observe_conversion(function->fn_rettype);
	for (int i = 0; i < function->ndatums; i++)
		mlc_observe_conversion(mlc_compiled_type(function->datums[i]));
}

/* Begins to follow a call, and judges the compiled function once in a load. */
static void
push_frame(MlcObservations *observed, PLpgSQL_execstate *state)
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

/* The first callback of each call, and the only one of ours that is always set. */
static void
function_setup(PLpgSQL_execstate *state, PLpgSQL_function *function)
{
	const size_t services_at = offsetof(PLpgSQL_plugin, error_callback);

	follow_statements(mlc_recording != NULL && !mlc_plugin_is_displaced());
	if (mlc_observations() && !mlc_plugin_is_displaced())
		push_frame(mlc_observations(), state);
	if (next_plugin == NULL)
		return;

	/* PL/pgSQL fills the last fields of its plugin with functions to call. */
	memcpy((char *) next_plugin + services_at, (char *) &plugin + services_at,
		   sizeof(plugin) - services_at);
	if (next_plugin->func_setup)
		next_plugin->func_setup(state, function);
}

static void
function_end(PLpgSQL_execstate *state, PLpgSQL_function *function)
{
	if (mlc_recording != NULL)
	{
		MlcObservations *owner = judge_since_last_event(state);

		if (owner != NULL)
			pop_frame(owner);
	}
	if (next_plugin && next_plugin->func_end)
		next_plugin->func_end(state, function);
}

static void
statement_begin(PLpgSQL_execstate *state, PLpgSQL_stmt *statement)
{
	if (mlc_recording != NULL)
	{
		CallFrame  *frame = advance_call(state);

		if (frame != NULL)
			frame->pending = statement;
	}
	if (next_plugin && next_plugin->stmt_beg)
		next_plugin->stmt_beg(state, statement);
}

static void
statement_end(PLpgSQL_execstate *state, PLpgSQL_stmt *statement)
{
	if (mlc_recording)
		(void) advance_call(state);
	if (next_plugin && next_plugin->stmt_end)
		next_plugin->stmt_end(state, statement);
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
	const PLpgSQL_plugin *callbacks = &none;

	if (follow)
		callbacks = &following;
	else if (next_plugin != NULL)
		callbacks = next_plugin;
	plugin.func_end = callbacks->func_end;
	plugin.stmt_beg = callbacks->stmt_beg;
	plugin.stmt_end = callbacks->stmt_end;
}

void
mlc_plugin_yield(void)
{
	if (rendezvous != NULL && mlc_plugin_is_displaced())
		follow_statements(false);
}

pg_attribute_hot void
mlc_plugin_install(void)
{
	if (rendezvous != NULL)
		return;
	rendezvous = (PLpgSQL_plugin **) find_rendezvous_variable("PLpgSQL_plugin");
	next_plugin = *rendezvous;
	plugin.func_setup = function_setup;
	if (next_plugin != NULL)
		plugin.func_beg = next_plugin->func_beg;
	follow_statements(false);
	*rendezvous = &plugin;
}

bool
mlc_plugin_is_displaced(void)
{
	Assert(rendezvous != NULL);
	return *rendezvous != &plugin;
}
