/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/stable_exprs.c
 *	  Finds the expressions by which a load has read the clock and settings.
 *
 * A later lookup computes these expressions again, and may use the entry if it gets
 * equal values.  So they must be "closed": made only of constants and built-in
 * functions, which need no row and no plan.  All others are "open".  We keep the
 * largest closed expressions, since date_trunc('day', now()) repeats where now()
 * does not, and so does one claim of a token.  A parameter counts as the constant
 * that it was.  That is enough, because a session that gets equal values from all
 * earlier expressions comes to the same parameter.
 *
 * A parameter with the time of a passed clock (queries/recording/clock/clock_params.c) counts as that
 * clock.  The parameter may have that time by chance, which only costs hits, as
 * long as nothing else in its expression changes.
 *
 * Locks: none of ours.
 *
 * Must not: compute anything outside the sandbox.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/analysis/sandbox.h"
#include "queries/recording/analysis/stable_exprs.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define MAX_EXPRESSIONS 32		/* of each list; then smaller ones are taken */
#define MAX_CONSTANT 1024		/* bytes */
#define MAX_PASSED 8			/* passed clocks of one load */
#define PARSED_TEXTS 64			/* slots of parse_cached() */
#define NO_LIMIT PG_INT32_MAX	/* for add_unique() */

#define READS_CLOCK 0x01
#define READS_SETTING 0x02
#define READS_PARAM 0x04

/* What is_open() has found an expression to read. */
typedef struct ExprInputs
{
	const MlcStableSearch *search;	/* has the parameters and subqueries */
	int			reads;			/* READS_ bits */
	int			sources;		/* nodes that read the clock or a setting */
	bool		has_passed;		/* one of those is a passed clock */
} ExprInputs;

/* An expression of the clock whose value the load has handed to a parameter. */
typedef struct PassedClock
{
	Expr	   *clock;			/* closed */
	Timestamp	time;			/* the value by which we know the parameter */
} PassedClock;

/* An init plan such as (SELECT current_setting('token')::json). */
typedef struct ClosedSubquery
{
	int			param;			/* the PARAM_EXEC that gets the result */
	List	   *targetlist;		/* one closed expression */
} ClosedSubquery;

/* The argument of compute(). */
typedef struct Computation
{
	List	   *expressions;	/* in: closed expressions */
	List	   *results;		/* out: a Const is appended for each */
} Computation;

/* ---- closed expressions ---- */

bool
mlc_stable_is_clock(const SQLValueFunction *keyword)
{
	/* All other keywords give the name of a role, schema or database. */
	return keyword->type != NAMEOID;
}

Const *
mlc_stable_constant(Node *like, Datum value, bool isnull)
{
	int16		len;
	bool		by_value;

	get_typlenbyval(exprType(like), &len, &by_value);
	if (isnull)
		value = (Datum) 0;
	return makeConst(exprType(like), exprTypmod(like), exprCollation(like), len,
					 value, isnull, by_value);
}

/* Is the value too large to be stored as a part of an expression? */
static bool
is_large(Oid type, Datum value, bool isnull)
{
	if (isnull || get_typlen(type) != -1)
		return false;
	return toast_raw_datum_size(value) > MAX_CONSTANT;
}

const ParamExternData *
mlc_stable_param(const Param *param, ParamListInfo params, ParamExternData *space)
{
	const ParamExternData *given;

	if (params == NULL || param->paramkind != PARAM_EXTERN)
		return NULL;
	if (param->paramid > params->numParams)
		return NULL;
	if (params->paramFetch != NULL)
		given = params->paramFetch(params, param->paramid, true, space);
	else
		given = &params->params[param->paramid - 1];
	if (given->ptype != param->paramtype)
		return NULL;
	return given;
}

Expr *
mlc_stable_clock_of(const MlcStableExprs *values, const ParamExternData *value)
{
	if (value == NULL)
		return NULL;
	foreach_ptr(PassedClock, passed, values->passed)
	{
		/* Test the type first: an unknown value has no other field set. */
		if (value->ptype != exprType((Node *) passed->clock) || value->isnull)
			continue;
		if (DatumGetTimestamp(value->value) == passed->time)
			return passed->clock;
	}
	return NULL;
}

Expr *
mlc_stable_clock_in(const MlcStableExprs *values, const Node *node, ParamListInfo params)
{
	ParamExternData space;

	if (values->passed == NIL || !IsA(node, Param))
		return NULL;
	return mlc_stable_clock_of(values, mlc_stable_param((const Param *) node, params, &space));
}

/* The value of a parameter as a Const, or NULL if the value is unknown or large. */
static Const *
param_as_const(Param *param, ParamListInfo params)
{
	ParamExternData space;
	const ParamExternData *given = mlc_stable_param(param, params, &space);

	if (given == NULL || is_large(given->ptype, given->value, given->isnull))
		return NULL;
	return mlc_stable_constant((Node *) param, given->value, given->isnull);
}

/* The expression of a ClosedSubquery in place of its parameter; any other node as it is. */
static Node *
resolve_subquery(Node *node, List *subqueries)
{
	if (node == NULL || !IsA(node, Param))
		return node;
	if (((Param *) node)->paramkind != PARAM_EXEC)
		return node;
	foreach_ptr(ClosedSubquery, subquery, subqueries)
	{
		if (subquery->param == ((Param *) node)->paramid)
			return (Node *) linitial_node(TargetEntry, subquery->targetlist)->expr;
	}
	return node;
}

/*
 * Counts a node that reads the clock or a setting.  Returns true if that makes the
 * expression open: a passed clock must be the only source, as the banner explains.
 */
static bool
source_makes_open(ExprInputs *inputs, int reads)
{
	Assert(reads == READS_CLOCK || reads == READS_SETTING);

	inputs->reads |= reads;
	inputs->sources++;
	if (MLC_FAULT_SKIP("passed-alone"))
		return false;
	return inputs->sources > 1 && inputs->has_passed;
}

/* Callback of check_functions_in_node(): does this call make an expression open? */
static bool
call_is_open(Oid function, void *arg)
{
	ExprInputs *inputs = arg;
	MlcCallKind kind;

	if (function >= FirstNormalObjectId)
		return true;
	kind = mlc_call_kind(function, NULL);
	if (kind == MLC_CALLS_NOW)
		return source_makes_open(inputs, READS_CLOCK);
	if (kind == MLC_CALLS_SETTING)
		return source_makes_open(inputs, READS_SETTING);
	return kind != MLC_CALLS_PURE && kind != MLC_CALLS_INPUT;
}

/* Is the node open, apart from its operands and its type?  An unlisted kind of node is. */
static bool
node_is_open(Node *node, ExprInputs *inputs)
{
	switch (nodeTag(node))
	{
		case T_Const:
			return is_large(exprType(node), ((Const *) node)->constvalue,
							((Const *) node)->constisnull);
		case T_Param:
			if (mlc_stable_clock_in(inputs->search->values, node, inputs->search->params))
			{
				inputs->has_passed = true;
				return source_makes_open(inputs, READS_CLOCK);
			}
			inputs->reads |= READS_PARAM;
			return param_as_const((Param *) node, inputs->search->params) == NULL;
		case T_SQLValueFunction:
			if (source_makes_open(inputs, READS_CLOCK))
				return true;
			return !mlc_stable_is_clock((SQLValueFunction *) node);
		case T_FuncExpr:
			if (((FuncExpr *) node)->funcretset)
				return true;
			return check_functions_in_node(node, call_is_open, inputs);
		case T_ArrayExpr:
		case T_BoolExpr:
		case T_BooleanTest:
		case T_CaseExpr:
		case T_CoalesceExpr:
		case T_CoerceViaIO:
		case T_DistinctExpr:
		case T_MinMaxExpr:
		case T_NullIfExpr:
		case T_NullTest:
		case T_OpExpr:
		case T_RelabelType:
		case T_ScalarArrayOpExpr:
		case T_SubscriptingRef:
			return check_functions_in_node(node, call_is_open, inputs);
		default:
			return true;
	}
}

/* Does a value of this type need the catalogs or its session to be understood? */
static bool
type_is_open(Oid type)
{
	if (type >= FirstNormalObjectId || get_typtype(type) == TYPTYPE_PSEUDO)
		return true;
	return mlc_type_parts(type).catalogs != NIL;
}

/* Tree walker: is the expression open?  If not, the ExprInputs say all that it reads. */
static bool
is_open(Node *node, void *arg)
{
	ExprInputs *inputs = arg;

	node = resolve_subquery(node, inputs->search->subqueries);
	if (node == NULL)
		return false;
	if (!IsA(node, List))
	{
		if (node_is_open(node, inputs) || type_is_open(exprType(node)))
			return true;
	}
	return expression_tree_walker(node, is_open, inputs);
}

/* Copies a closed expression, with each parameter replaced by what it stands for. */
static Node *
substitute(Node *node, void *arg)
{
	MlcStableSearch *search = arg;
	Expr	   *clock;

	node = resolve_subquery(node, search->subqueries);
	if (node == NULL || !IsA(node, Param))
		return expression_tree_mutator(node, substitute, search);
	clock = mlc_stable_clock_in(search->values, node, search->params);
	if (clock != NULL)
		return (Node *) clock;
	return (Node *) param_as_const((Param *) node, search->params);
}

Expr *
mlc_stable_closed(MlcStableExprs *values, Node *clock, ParamListInfo params)
{
	MlcStableSearch search = {.values = values,.params = params};
	ExprInputs	inputs = {.search = &search};

	if (is_open(clock, &inputs) || (inputs.reads & READS_SETTING))
		return NULL;
	return (Expr *) substitute(clock, &search);
}

/* ---- finding the expressions ---- */

/*
 * Appends a copy unless the list has an equal member.  Returns false if there is no
 * room.
 */
static bool
add_unique(const MlcStableExprs *values, List **list, Node *expression, int room)
{
	MemoryContext old;

	if (list_member(*list, expression))
		return true;
	if (list_length(*list) >= room)
		return false;
	old = MemoryContextSwitchTo(values->context);
	*list = lappend(*list, copyObjectImpl(expression));
	MemoryContextSwitchTo(old);
	return true;
}

/* Adds a closed expression with these READS_ bits to a list.  False if there is no room. */
static bool
keep_closed(MlcStableSearch *search, List **list, Node *node, int reads)
{
	bool		is_bare_call = IsA(node, FuncExpr) && ((FuncExpr *) node)->args == NIL;
	int			room = MAX_EXPRESSIONS;

	/* Nothing is smaller than now(), and there are few of its kind. */
	if (is_bare_call || IsA(node, SQLValueFunction))
		room = NO_LIMIT;
	if (!add_unique(search->values, list, substitute(node, search), room))
		return false;
	if (reads & READS_PARAM)
		search->used_params = true;
	return true;
}

void
mlc_stable_add_setting(MlcStableExprs *values, const char *name)
{
	Const	   *constant = makeConst(TEXTOID, -1, DEFAULT_COLLATION_OID, -1,
									 CStringGetTextDatum(name), false, false);

	(void) add_unique(values, &values->names, (Node *) constant, NO_LIMIT);
}

void
mlc_stable_add_now(MlcStableExprs *values)
{
	FuncExpr   *now = makeFuncExpr(F_NOW, TIMESTAMPTZOID, NIL, InvalidOid, InvalidOid,
								   COERCE_EXPLICIT_CALL);

	(void) add_unique(values, &values->clocks, (Node *) now, NO_LIMIT);
}

void
mlc_stable_add_passed(MlcStableExprs *values)
{
	if (MLC_FAULT_SKIP("passed-unseen"))
		return;
	foreach_ptr(PassedClock, passed, values->passed)
		(void) add_unique(values, &values->clocks, (Node *) passed->clock, NO_LIMIT);
}

/* Is the node a call of current_setting()? */
static bool
reads_setting(Node *node)
{
	const FuncExpr *call = (const FuncExpr *) node;

	if (!IsA(node, FuncExpr) || call->funcid >= FirstNormalObjectId)
		return false;
	return mlc_call_kind(call->funcid, NULL) == MLC_CALLS_SETTING;
}

/*
 * Depends on the whole value of the setting whose name this expression gives.  If
 * the name is not fixed, or there is no room, any setting may have been read.
 */
static void
keep_setting_name(MlcStableSearch *search, Node *name)
{
	ExprInputs	inputs = {.search = search};
	bool		is_fixed = !is_open(name, &inputs) && (inputs.reads & ~READS_PARAM) == 0;

	if (!is_fixed || !keep_closed(search, &search->values->names, name, inputs.reads))
		search->values->any_name = true;
}

/*
 * Does the node only hand a value on, so that its result repeats no more often than
 * that?
 */
static bool
only_passes_value(Node *node)
{
	switch (nodeTag(node))
	{
		case T_CoalesceExpr:
		case T_CoerceViaIO:
		case T_NullIfExpr:
		case T_RelabelType:
			return true;
		default:
			return reads_setting(node);
	}
}

/* Deals with an expression as a whole.  Returns false if its operands must be searched. */
static bool
take_if_closed(MlcStableSearch *search, Node *node)
{
	ExprInputs	inputs = {.search = search};

	if (IsA(node, List) || is_open(node, &inputs))
		return false;
	if ((inputs.reads & ~READS_PARAM) == 0)
		return true;

	/* A function that tests each row would give an expression for each. */
	if ((inputs.reads & READS_PARAM) && exprType(node) == BOOLOID)
		return false;
	if (!(inputs.reads & READS_SETTING))
	{
		/* Other parameters may not be exempt. */
		if (inputs.reads & READS_PARAM)
			search->used_params = true;
		if (search->exempts != NULL && search->exempts(node, search->arg))
			return true;
		return keep_closed(search, &search->values->clocks, node, inputs.reads);
	}

	/* A whole setting is quicker to compare than an expression. */
	if (!(inputs.reads & READS_CLOCK) && only_passes_value(node))
		return false;
	return keep_closed(search, &search->values->settings, node, inputs.reads);
}

/* Does the plan, which may be NULL, always return one row with one computed column? */
static bool
is_single_expression(const Plan *plan)
{
	if (plan == NULL || !IsA(plan, Result))
		return false;
	if (plan->lefttree != NULL)
		return false;
	if (plan->qual != NIL || ((const Result *) plan)->resconstantqual != NULL)
		return false;
	return list_length(plan->targetlist) == 1;
}

void
mlc_stable_see_through(MlcStableSearch *search, const SubPlan * subquery, const Plan *plan)
{
	MlcStableSearch alone = {.values = search->values,.params = search->params};
	ExprInputs	inputs = {.search = &alone};
	ClosedSubquery *closed;

	if (subquery->subLinkType != EXPR_SUBLINK || !is_single_expression(plan))
		return;
	if (is_open((Node *) linitial_node(TargetEntry, plan->targetlist)->expr, &inputs))
		return;
	if ((inputs.reads & ~READS_PARAM) != READS_SETTING)
		return;
	closed = palloc(sizeof(ClosedSubquery));
	closed->param = linitial_int(subquery->setParam);
	closed->targetlist = plan->targetlist;
	search->subqueries = lappend(search->subqueries, closed);
}

/* Is the node a parameter of a kind and type that can carry a passed clock? */
static bool
may_be_passed_clock(const Node *node)
{
	const Param *param = (const Param *) node;

	if (!IsA(node, Param) || param->paramkind != PARAM_EXTERN)
		return false;
	return param->paramtype == TIMESTAMPTZOID || param->paramtype == TIMESTAMPOID;
}

bool
mlc_stable_find(Node *node, void *arg)
{
	MlcStableSearch *search = arg;
	MlcStableExprs *values = search->values;

	if (values->gives_up != NULL && values->gives_up())
		return true;

	/* A closed subquery counts where its result is used, and not here. */
	foreach_ptr(ClosedSubquery, subquery, search->subqueries)
	{
		if (node == (Node *) subquery->targetlist)
			return false;
	}
	node = resolve_subquery(node, search->subqueries);
	if (node == NULL || take_if_closed(search, node))
		return false;

	/* A parameter comes here if its value is unknown, or there was no room. */
	if (may_be_passed_clock(node))
		mlc_stable_add_passed(values);
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, mlc_stable_find, search, 0);
	if (reads_setting(node))
		keep_setting_name(search, linitial(((FuncExpr *) node)->args));
	return expression_tree_walker(node, mlc_stable_find, search);
}

/* Tree walker that splits expressions into whole settings and expressions of the clock. */
static bool
find_whole_settings(Node *node, void *search)
{
	ExprInputs	inputs = {.search = search};

	if (node == NULL)
		return false;
	if (!is_open(node, &inputs) && !(inputs.reads & READS_SETTING))
		return mlc_stable_find(node, search);
	if (reads_setting(node))
		keep_setting_name(search, linitial(((FuncExpr *) node)->args));
	return expression_tree_walker(node, find_whole_settings, search);
}

MlcStableExprs
mlc_stable_whole_settings(const MlcStableExprs *values)
{
	MlcStableExprs whole = {
		.context = CurrentMemoryContext,
		.clocks = list_copy(values->clocks),
		.names = list_copy(values->names),
		.any_name = values->any_name,
		.passed = values->passed
	};
	MlcStableSearch search = {.values = &whole};

	(void) find_whole_settings((Node *) values->settings, &search);
	Assert(whole.settings == NIL);
	return whole;
}

/* ---- computing the expressions ---- */

/* Evaluates a Computation.  May raise errors, such as that of a missing setting. */
static void
compute(void *arg)
{
	Computation *computation = arg;
	ExprContext *context = CreateStandaloneExprContext();

	Assert(mlc_in_sandbox);

	foreach_ptr(Expr, expression, computation->expressions)
	{
		bool		isnull;
		Datum		value = ExecEvalExpr(ExecInitExpr(expression, NULL), context, &isnull);
		Const	   *result = mlc_stable_constant((Node *) expression, value, isnull);

		computation->results = lappend(computation->results, result);
	}
	FreeExprContext(context, true);
}

bool
mlc_stable_pass(MlcStableExprs *values, Node *clock, ParamListInfo params)
{
	Expr	   *closed = mlc_stable_closed(values, clock, params);
	Computation computation = {list_make1(closed), NIL};
	ParamExternData value = {.ptype = exprType(clock)};
	const Const *result;
	PassedClock *added;
	MemoryContext old;

	Assert(closed != NULL && (value.ptype == TIMESTAMPTZOID || value.ptype == TIMESTAMPOID));
	foreach_ptr(PassedClock, passed, values->passed)
	{
		if (equal(passed->clock, closed))
			return true;
	}
	if (list_length(values->passed) == MAX_PASSED)
		return false;
	if (mlc_sandbox_try(compute, &computation) != 0)
		return false;
	result = linitial_node(Const, computation.results);
	if (result->constisnull)
		return false;

	/* Two expressions that agree now need not agree later. */
	value.value = result->constvalue;
	if (mlc_stable_clock_of(values, &value) != NULL)
	{
		if (!MLC_FAULT_SKIP("passed-apart"))
			return false;
	}

	Assert(list_length(values->passed) < MAX_PASSED);
	old = MemoryContextSwitchTo(values->context);
	added = palloc(sizeof(PassedClock));
	added->clock = copyObject(closed);
	added->time = DatumGetTimestamp(value.value);
	values->passed = lappend(values->passed, added);
	MemoryContextSwitchTo(old);
	return true;
}

List *
mlc_stable_setting_names(MlcStableExprs *values)
{
	Computation computation = {NIL, NIL};
	List	   *names = NIL;

	foreach_ptr(Node, name, values->names)
	{
		if (IsA(name, Const))
			computation.results = lappend(computation.results, name);
		else
			computation.expressions = lappend(computation.expressions, name);
	}
	if (computation.expressions != NIL && mlc_sandbox_try(compute, &computation) != 0)
		values->any_name = true;
	foreach_ptr(Const, name, computation.results)
	{
		if (!name->constisnull)
			names = lappend(names, TextDatumGetCString(name->constvalue));
	}
	return names;
}

char *
mlc_stable_text(List *expressions)
{
	const char *field = ":location ";
	const char *rest = nodeToString(expressions);
	StringInfoData text;

	initStringInfo(&text);
	for (const char *found = strstr(rest, field); found != NULL; found = strstr(rest, field))
	{
		found += strlen(field);
		appendBinaryStringInfo(&text, rest, (int) (found - rest));
		appendStringInfoString(&text, "-1");
		rest = found + strspn(found, "-0123456789");
	}
	appendStringInfoString(&text, rest);
	return text.data;
}

/*
 * Returns the expressions of a text from mlc_stable_text(), valid until the next
 * call.  They are cached, since reading the text takes longer than the rest of a
 * hit.
 */
static List *
parse_cached(const char *text)
{
	static struct
	{
		MemoryContext context;
		const char *text;
		List	   *expressions;
	}			parsed[PARSED_TEXTS];
	uint32		slot = hash_bytes((const unsigned char *) text, (int) strlen(text)) % PARSED_TEXTS;
	MemoryContext old;

	if (parsed[slot].text && strcmp(parsed[slot].text, text) == 0)
		return parsed[slot].expressions;
	if (parsed[slot].context == NULL)
		parsed[slot].context = AllocSetContextCreate(CacheMemoryContext, "mlcache values",
													 ALLOCSET_SMALL_SIZES);

	/* The slot must be empty if parsing raises an error. */
	parsed[slot].text = NULL;
	MemoryContextReset(parsed[slot].context);
	old = MemoryContextSwitchTo(parsed[slot].context);
	parsed[slot].expressions = stringToNode(text);
	parsed[slot].text = pstrdup(text);
	MemoryContextSwitchTo(old);
	return parsed[slot].expressions;
}

bool
mlc_stable_compute(const char *text, StringInfo results)
{
	Computation computation = {parse_cached(text), NIL};

	if (mlc_sandbox_try(compute, &computation) != 0)
		return false;
	foreach_ptr(Const, result, computation.results)
	{
		Size		size = datumEstimateSpace(result->constvalue, result->constisnull,
											  result->constbyval, result->constlen);
		char	   *end;

		enlargeStringInfo(results, (int) size);
		end = results->data + results->len;
		datumSerialize(result->constvalue, result->constisnull,
					   result->constbyval, result->constlen, &end);
		results->len = (int) (end - results->data);
	}
	return true;
}
