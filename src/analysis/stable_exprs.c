/*-------------------------------------------------------------------------
 *
 * analysis/stable_exprs.c
 *	  What a load has taken from the clock and from settings, as expressions that a reader can compute.
 *
 * Such an expression is closed: it has only constants and built-in functions.  Of each the largest
 * is kept, since date_trunc('day', now()) repeats where now() does not, and so does one claim of a
 * token.  A parameter counts as the constant that it was.  That is enough, because a reader who
 * gets the same from all earlier expressions comes to the same parameter.
 *
 * A parameter with the time of a passed clock (clock/clock_params.c) counts as that clock.  It may have the
 * time by chance.  That only costs hits, as long as nothing else in its expression changes.
 *
 * Must not: compute anything but through analysis/sandbox.h.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/transam.h"
#include "analysis/call_kind.h"
#include "analysis/sandbox.h"
#include "analysis/stable_exprs.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "rule/types.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#define MAX_EXPRESSIONS 32		/* of each list; then smaller ones are taken */
#define MAX_CONSTANT 1024		/* bytes */
#define MAX_PASSED 8
#define PARSED_TEXTS 64

#define READS_CLOCK 0x01
#define READS_SETTING 0x02
#define READS_PARAM 0x04

typedef struct Closure
{
	const MlcStableSearch *search;
	int			reads;
	int			sources;		/* nodes that read the clock or a setting */
	bool		has_passed;
} Closure;

typedef struct PassedClock
{
	Expr	   *clock;
	Timestamp	time;
} PassedClock;

/* Such as (SELECT current_setting('token')::json). */
typedef struct ClosedSubquery
{
	int			param;			/* that has its result */
	List	   *targetlist;
} ClosedSubquery;

typedef struct Computation
{
	List	   *expressions;
	List	   *results;		/* Consts */
} Computation;

/* ---- closed expressions ---- */

bool
mlc_stable_is_clock(const SQLValueFunction *keyword)
{
	return keyword->type != NAMEOID;
}

Const *
mlc_stable_constant(Node *like, Datum value, bool isnull)
{
	int16		len;
	bool		by_value;

	get_typlenbyval(exprType(like), &len, &by_value);
	return makeConst(exprType(like), exprTypmod(like), exprCollation(like), len, isnull ? 0 : value, isnull, by_value);
}

static bool
is_large(Oid type, Datum value, bool isnull)
{
	return !isnull && get_typlen(type) == -1 && toast_raw_datum_size(value) > MAX_CONSTANT;
}

const ParamExternData *
mlc_stable_param(const Param *param, ParamListInfo params, ParamExternData *space)
{
	const ParamExternData *given;

	if (params == NULL || param->paramkind != PARAM_EXTERN || param->paramid > params->numParams)
		return NULL;
	given = params->paramFetch ? params->paramFetch(params, param->paramid, true, space) : &params->params[param->paramid - 1];
	return given->ptype == param->paramtype ? given : NULL;
}

Expr *
mlc_stable_clock_of(const MlcStableExprs *values, const ParamExternData *value)
{
	foreach_ptr(PassedClock, passed, value ? values->passed : NIL)
	{
		if (value->ptype == exprType((Node *) passed->clock) && !value->isnull && DatumGetTimestamp(value->value) == passed->time)
			return passed->clock;
	}
	return NULL;
}

Expr *
mlc_stable_clock_in(const MlcStableExprs *values, const Node *node, ParamListInfo params)
{
	ParamExternData space;

	return values->passed != NIL && IsA(node, Param) ? mlc_stable_clock_of(values, mlc_stable_param((const Param *) node, params, &space)) : NULL;
}

/* NULL if it is not known, or large. */
static Const *
value_of(Param *param, ParamListInfo params)
{
	ParamExternData space;
	const ParamExternData *given = mlc_stable_param(param, params, &space);

	if (given == NULL || is_large(given->ptype, given->value, given->isnull))
		return NULL;
	return mlc_stable_constant((Node *) param, given->value, given->isnull);
}

/* The expression of a ClosedSubquery in place of its parameter; any other node as it is. */
static Node *
resolve(Node *node, List *subqueries)
{
	foreach_ptr(ClosedSubquery, subquery, node && IsA(node, Param) && ((Param *) node)->paramkind == PARAM_EXEC ? subqueries : NIL)
	{
		if (subquery->param == ((Param *) node)->paramid)
			return (Node *) linitial_node(TargetEntry, subquery->targetlist)->expr;
	}
	return node;
}

/* True if the expression is open with one more such source. */
static bool
add_source(Closure *closure, int reads)
{
	closure->reads |= reads;
	return ++closure->sources > 1 && closure->has_passed && !MLC_FAULT_SKIP("passed-alone");
}

static bool
call_is_open(Oid function, void *arg)
{
	Closure    *closure = arg;
	MlcCallKind kind = function < FirstNormalObjectId ? mlc_call_kind(function, NULL) : MLC_CALLS_OBSTACLE;

	if (kind == MLC_CALLS_NOW || kind == MLC_CALLS_SETTING)
		return add_source(closure, kind == MLC_CALLS_NOW ? READS_CLOCK : READS_SETTING);
	return kind != MLC_CALLS_PURE && kind != MLC_CALLS_INPUT;
}

/* Of the node without its operands and its type. */
static bool
node_is_open(Node *node, Closure *closure)
{
	switch (nodeTag(node))
	{
		case T_Const:
			return is_large(exprType(node), ((Const *) node)->constvalue, ((Const *) node)->constisnull);
		case T_Param:
			if (mlc_stable_clock_in(closure->search->values, node, closure->search->params))
			{
				closure->has_passed = true;
				return add_source(closure, READS_CLOCK);
			}
			closure->reads |= READS_PARAM;
			return value_of((Param *) node, closure->search->params) == NULL;
		case T_SQLValueFunction:
			return add_source(closure, READS_CLOCK) || !mlc_stable_is_clock((SQLValueFunction *) node);
		case T_FuncExpr:
			return ((FuncExpr *) node)->funcretset || check_functions_in_node(node, call_is_open, closure);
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
			return check_functions_in_node(node, call_is_open, closure);
		default:
			return true;
	}
}

static bool
is_open(Node *node, void *closure)
{
	node = resolve(node, ((Closure *) closure)->search->subqueries);
	if (node == NULL)
		return false;
	if (!IsA(node, List) && (node_is_open(node, closure) || exprType(node) >= FirstNormalObjectId ||
							 get_typtype(exprType(node)) == TYPTYPE_PSEUDO || mlc_type_parts(exprType(node)).catalogs != NIL))
		return true;
	return expression_tree_walker(node, is_open, closure);
}

static Node *
substitute(Node *node, void *arg)
{
	MlcStableSearch *search = arg;
	Expr	   *clock;

	node = resolve(node, search->subqueries);
	if (node == NULL || !IsA(node, Param))
		return expression_tree_mutator(node, substitute, search);
	clock = mlc_stable_clock_in(search->values, node, search->params);
	return clock ? (Node *) clock : (Node *) value_of((Param *) node, search->params);
}

Expr *
mlc_stable_closed(MlcStableExprs *values, Node *clock, ParamListInfo params)
{
	MlcStableSearch search = {.values = values,.params = params};
	Closure		closure = {.search = &search};

	return is_open(clock, &closure) || (closure.reads & READS_SETTING) ? NULL : (Expr *) substitute(clock, &search);
}

/* ---- finding them ---- */

/* False if there is no room. */
static bool
keep(const MlcStableExprs *values, List **list, Node *expression, int room)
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

static bool
keep_closed(MlcStableSearch *search, List **list, Node *node, int reads)
{
	/* Nothing is smaller than now(), and there are few of its kind. */
	bool		is_leaf = IsA(node, SQLValueFunction) || (IsA(node, FuncExpr) && ((FuncExpr *) node)->args == NIL);

	if (!keep(search->values, list, substitute(node, search), is_leaf ? PG_INT32_MAX : MAX_EXPRESSIONS))
		return false;
	search->used_params |= (reads & READS_PARAM) != 0;
	return true;
}

void
mlc_stable_add_name(MlcStableExprs *values, const char *name)
{
	(void) keep(values, &values->names,
				(Node *) makeConst(TEXTOID, -1, DEFAULT_COLLATION_OID, -1, CStringGetTextDatum(name), false, false), PG_INT32_MAX);
}

void
mlc_stable_add_now(MlcStableExprs *values)
{
	(void) keep(values, &values->clocks,
				(Node *) makeFuncExpr(F_NOW, TIMESTAMPTZOID, NIL, InvalidOid, InvalidOid, COERCE_EXPLICIT_CALL), PG_INT32_MAX);
}

void
mlc_stable_add_passed(MlcStableExprs *values)
{
	foreach_ptr(PassedClock, passed, MLC_FAULT_SKIP("passed-unseen") ? NIL : values->passed)
		(void) keep(values, &values->clocks, (Node *) passed->clock, PG_INT32_MAX);
}

static bool
reads_setting(Node *node)
{
	return IsA(node, FuncExpr) && ((FuncExpr *) node)->funcid < FirstNormalObjectId &&
		mlc_call_kind(((FuncExpr *) node)->funcid, NULL) == MLC_CALLS_SETTING;
}

static void
keep_name(MlcStableSearch *search, Node *name)
{
	Closure		closure = {.search = search};

	if (is_open(name, &closure) || (closure.reads & ~READS_PARAM) || !keep_closed(search, &search->values->names, name, closure.reads))
		search->values->any_name = true;
}

/* False if the search has to go on in its operands. */
static bool
take(MlcStableSearch *search, Node *node)
{
	Closure		closure = {.search = search};

	if (IsA(node, List) || is_open(node, &closure))
		return false;
	if ((closure.reads & ~READS_PARAM) == 0)
		return true;

	/* A function that tests each row would give an expression for each. */
	if ((closure.reads & READS_PARAM) && exprType(node) == BOOLOID)
		return false;
	if (!(closure.reads & READS_SETTING))
	{
		/* Other parameters may not be exempt. */
		search->used_params |= (closure.reads & READS_PARAM) != 0;
		return (search->exempts && search->exempts(node, search->arg)) || keep_closed(search, &search->values->clocks, node, closure.reads);
	}

	/*
	 * These only pass a value on, and a whole setting is the quickest to
	 * compare.
	 */
	if (!(closure.reads & READS_CLOCK) &&
		(IsA(node, CoerceViaIO) || IsA(node, RelabelType) || IsA(node, NullIfExpr) || IsA(node, CoalesceExpr) || reads_setting(node)))
		return false;
	return keep_closed(search, &search->values->settings, node, closure.reads);
}

void
mlc_stable_see_through(MlcStableSearch *search, const SubPlan * subquery, const Plan *plan)
{
	MlcStableSearch alone = {.values = search->values,.params = search->params};
	Closure		closure = {.search = &alone};
	ClosedSubquery *closed;

	if (subquery->subLinkType != EXPR_SUBLINK || plan == NULL || !IsA(plan, Result) || plan->lefttree || plan->qual ||
		((const Result *) plan)->resconstantqual || list_length(plan->targetlist) != 1)
		return;
	if (is_open((Node *) linitial_node(TargetEntry, plan->targetlist)->expr, &closure) || (closure.reads & ~READS_PARAM) != READS_SETTING)
		return;
	closed = palloc(sizeof(ClosedSubquery));
	closed->param = linitial_int(subquery->setParam);
	closed->targetlist = plan->targetlist;
	search->subqueries = lappend(search->subqueries, closed);
}

bool
mlc_stable_find(Node *node, void *arg)
{
	List	   *subqueries = ((MlcStableSearch *) arg)->subqueries;
	const MlcStableExprs *values = ((MlcStableSearch *) arg)->values;

	if (values->gives_up != NULL && values->gives_up())
		return true;

	foreach_ptr(ClosedSubquery, subquery, subqueries)
	{
		if (node == (Node *) subquery->targetlist)
			return false;
	}
	node = resolve(node, subqueries);
	if (node == NULL || take(arg, node))
		return false;

	/* Its value is not known, or there was no room. */
	if (IsA(node, Param) && ((Param *) node)->paramkind == PARAM_EXTERN && (exprType(node) == TIMESTAMPTZOID || exprType(node) == TIMESTAMPOID))
		mlc_stable_add_passed(((MlcStableSearch *) arg)->values);
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, mlc_stable_find, arg, 0);
	if (reads_setting(node))
		keep_name(arg, linitial(((FuncExpr *) node)->args));
	return expression_tree_walker(node, mlc_stable_find, arg);
}

static bool
take_apart(Node *node, void *search)
{
	Closure		closure = {.search = search};

	if (node == NULL)
		return false;
	if (!is_open(node, &closure) && !(closure.reads & READS_SETTING))
		return mlc_stable_find(node, search);
	if (reads_setting(node))
		keep_name(search, linitial(((FuncExpr *) node)->args));
	return expression_tree_walker(node, take_apart, search);
}

MlcStableExprs
mlc_stable_whole(const MlcStableExprs *values)
{
	MlcStableExprs whole = {CurrentMemoryContext, list_copy(values->clocks), NIL, list_copy(values->names), values->any_name, values->passed, NULL};
	MlcStableSearch search = {.values = &whole};

	(void) take_apart((Node *) values->settings, &search);
	Assert(whole.settings == NIL);
	return whole;
}

/* ---- computing them ---- */

static void
compute(void *arg)
{
	Computation *computation = arg;
	ExprContext *context = CreateStandaloneExprContext();

	foreach_ptr(Expr, expression, computation->expressions)
	{
		bool		isnull;
		Datum		value = ExecEvalExpr(ExecInitExpr(expression, NULL), context, &isnull);

		computation->results = lappend(computation->results, mlc_stable_constant((Node *) expression, value, isnull));
	}
	FreeExprContext(context, true);
}

bool
mlc_stable_pass(MlcStableExprs *values, Node *clock, ParamListInfo params)
{
	Expr	   *closed = mlc_stable_closed(values, clock, params);
	Computation computation = {list_make1(closed), NIL};
	ParamExternData value = {.ptype = exprType(clock)};
	PassedClock *added;
	MemoryContext old;

	Assert(closed != NULL && (value.ptype == TIMESTAMPTZOID || value.ptype == TIMESTAMPOID));
	foreach_ptr(PassedClock, passed, values->passed)
	{
		if (equal(passed->clock, closed))
			return true;
	}
	if (list_length(values->passed) == MAX_PASSED || mlc_sandbox_try(compute, &computation) != 0 || linitial_node(Const, computation.results)->constisnull)
		return false;

	/* Two expressions that agree now need not agree later. */
	value.value = linitial_node(Const, computation.results)->constvalue;
	if (mlc_stable_clock_of(values, &value) && !MLC_FAULT_SKIP("passed-apart"))
		return false;
	old = MemoryContextSwitchTo(values->context);
	added = palloc(sizeof(PassedClock));
	added->clock = copyObject(closed);
	added->time = DatumGetTimestamp(value.value);
	values->passed = lappend(values->passed, added);
	MemoryContextSwitchTo(old);
	return true;
}

List *
mlc_stable_names(MlcStableExprs *values)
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
	values->any_name |= computation.expressions != NIL && mlc_sandbox_try(compute, &computation) != 0;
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
	for (const char *found; (found = strstr(rest, field)) != NULL;)
	{
		found += strlen(field);
		appendBinaryStringInfo(&text, rest, (int) (found - rest));
		appendStringInfoString(&text, "-1");
		rest = found + strspn(found, "-0123456789");
	}
	appendStringInfoString(&text, rest);
	return text.data;
}

/* Reading a text takes longer than the rest of a hit.  The result is good until the next call. */
static List *
parse(const char *text)
{
	static struct
	{
		MemoryContext context;
		const char *text;
		List	   *expressions;
	}			parsed[PARSED_TEXTS];
	uint32		place = hash_bytes((const unsigned char *) text, (int) strlen(text)) % PARSED_TEXTS;
	MemoryContext old;

	if (parsed[place].text && strcmp(parsed[place].text, text) == 0)
		return parsed[place].expressions;
	if (parsed[place].context == NULL)
		parsed[place].context = AllocSetContextCreate(CacheMemoryContext, "mlcache values", ALLOCSET_SMALL_SIZES);
	parsed[place].text = NULL;
	MemoryContextReset(parsed[place].context);
	old = MemoryContextSwitchTo(parsed[place].context);
	parsed[place].expressions = stringToNode(text);
	parsed[place].text = pstrdup(text);
	MemoryContextSwitchTo(old);
	return parsed[place].expressions;
}

bool
mlc_stable_compute(const char *text, StringInfo results)
{
	Computation computation = {parse(text), NIL};

	if (mlc_sandbox_try(compute, &computation) != 0)
		return false;
	foreach_ptr(Const, result, computation.results)
	{
		char	   *end;

		enlargeStringInfo(results, (int) datumEstimateSpace(result->constvalue, result->constisnull, result->constbyval, result->constlen));
		end = results->data + results->len;
		datumSerialize(result->constvalue, result->constisnull, result->constbyval, result->constlen, &end);
		results->len = (int) (end - results->data);
	}
	return true;
}
