/*-------------------------------------------------------------------------
 *
 * commit/filter.c
 *	  Decides whether a rule's filter spares a changed row its event.
 *
 * A row that fails the filter is never cached, so its changes concern nobody.  That holds only
 * if the writer gets the answer that every reader got, and if no loader reads the row anyway.
 * So a filter that depends on more than the row excludes nothing, and neither does one that a
 * loader ignores, one that reads a virtual column, or one that raises an error.  Catching an error
 * takes a subtransaction for each row, which a filter is spared if it consists only of what is
 * known not to raise.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/sysattr.h"
#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "base/subxact.h"
#include "catalog/partition.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "commit/filter.h"
#include "common/string.h"
#include "executor/executor.h"
#include "model/keytype.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "rewrite/rewriteManip.h"
#include "rule/access.h"
#include "rule/bound.h"
#include "rule/disguise.h"
#include "rule/uses.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"

struct MlcFilter
{
	MemoryContext context;
	Node	   *condition;		/* NULL: it excludes nothing */
	bool		needs_owner;
	bool		may_raise;		/* for some row */
	EState	   *estate;			/* NULL until it is needed */
	ExprState  *state;
};

typedef struct FilterSetup
{
	MlcFilter  *filter;
	MlcRule    *rule;
	Relation	relation;
	Node	   *condition;		/* over the rule's table as relation 1 */
} FilterSetup;

typedef struct FilterTest
{
	MlcFilter  *filter;
	TupleTableSlot *row;
	bool		passes;
} FilterTest;

/* ---- loaders ---- */

/* Is the relation in the join, and on no side that can come out as NULLs?  Adds the conditions on it. */
static bool
find_conditions(Node *from, int rtindex, List **conditions)
{
	List	   *parts;
	Node	   *own;

	if (IsA(from, RangeTblRef))
		return ((RangeTblRef *) from)->rtindex == rtindex;
	if (IsA(from, FromExpr))
	{
		parts = ((FromExpr *) from)->fromlist;
		own = ((FromExpr *) from)->quals;
	}
	else
	{
		JoinExpr   *join = castNode(JoinExpr, from);

		if (join->jointype != JOIN_INNER)
			return join->jointype == JOIN_LEFT && find_conditions(join->larg, rtindex, conditions);
		parts = list_make2(join->larg, join->rarg);
		own = join->quals;
	}
	foreach_ptr(Node, part, parts)
	{
		if (!find_conditions(part, rtindex, conditions))
			continue;
		*conditions = list_concat(*conditions, make_ands_implicit((Expr *) eval_const_expressions(NULL, own)));
		return true;
	}
	return false;
}

static bool
is_below(Oid relid, Oid ancestor)
{
	return list_member_oid(find_all_inheritors(ancestor, NoLock, NULL), relid);
}

static bool
scan_ignores_filter(const FilterSetup *setup, Query *query, int rtindex)
{
	RangeTblEntry *entry = list_nth(query->rtable, rtindex - 1);
	Oid			table = setup->rule->relid;
	List	   *conditions = NIL;
	Node	   *filter;

	if (entry->rtekind != RTE_RELATION)
		return false;
	if (entry->relid != table)
		return entry->relkind == RELKIND_VIEW || is_below(entry->relid, table) || is_below(table, entry->relid);
	if (!find_conditions((Node *) query->jointree, rtindex, &conditions))
		return true;
	filter = copyObject(setup->condition);
	ChangeVarNodes(filter, 1, rtindex, 0);
	return !predicate_implied_by(make_ands_implicit((Expr *) filter), conditions, false);
}

static bool
query_ignores_filter(Node *node, void *setup)
{
	if (node == NULL)
		return false;
	if (!IsA(node, Query))
		return expression_tree_walker(node, query_ignores_filter, setup);
	for (int rtindex = 1; rtindex <= list_length(((Query *) node)->rtable); rtindex++)
	{
		if (scan_ignores_filter(setup, (Query *) node, rtindex))
			return true;
	}
	return query_tree_walker((Query *) node, query_ignores_filter, setup, 0);
}

/* May the loader of the rule, or of another with its keys, read rows that fail the filter? */
static bool
loader_ignores_filter(FilterSetup *setup)
{
	/* The filter of a document's source has been derived from the query. */
	if (setup->rule->tag || setup->rule->document || MLC_FAULT_SKIP("filter-loader"))
		return false;
	foreach_ptr(MlcRule, rule, mlc_rule_all())
	{
		if (rule->loader == NULL || !mlc_keytype_overlap(rule->template, setup->rule->template))
			continue;
		if (!OidIsValid(mlc_bound_function(rule, MLC_BOUND_LOADER)) || mlc_uses_of_rule(rule)->has_body ||
			query_ignores_filter((Node *) mlc_bound_peek(rule), setup))
			return true;
	}
	return false;
}

/* ---- preparing ---- */

/* The body of a function counts, whatever it is declared to be. */
static bool
sees_more_than_row(const MlcUses *uses)
{
	if (uses->sees || uses->clock || uses->parses_time || uses->scope != NIL || uses->naming != NIL || uses->obstacle)
		return true;
	foreach_ptr(MlcUse, use, uses->all)
	{
		if (use->class == RelationRelationId)
			return true;
	}
	return false;
}

/*
 * Takes out the casts that print a value, and tells whether there were any.  Whatever they
 * are declared to be, they depend on formats, and those are pinned for the owner.
 */
static Node *
strip_printing(Node *node, void *found)
{
	CoerceViaIO *cast = (CoerceViaIO *) node;

	if (node == NULL)
		return NULL;
	if (!IsA(node, CoerceViaIO) || TypeCategory(cast->resulttype) != TYPCATEGORY_STRING)
		return expression_tree_mutator(node, strip_printing, found);
	*(bool *) found = true;
	return (Node *) makeRelabelType((Expr *) strip_printing((Node *) cast->arg, found), cast->resulttype, -1,
									cast->resultcollid, COERCE_IMPLICIT_CAST);
}

/* LIKE refuses a pattern that ends in its escape character. */
static bool
is_plain_pattern(Node *pattern)
{
	return IsA(pattern, Const) && !((Const *) pattern)->constisnull && ((Const *) pattern)->consttype == TEXTOID &&
		!pg_str_endswith(TextDatumGetCString(((Const *) pattern)->constvalue), "\\");
}

/* A leakproof function raises no error that depends on its arguments, but it may refuse a collation. */
static bool
call_may_raise(Oid function, Oid collation, List *args)
{
	static const Oid harmless[] = {
		F_ENUM_EQ, F_ENUM_NE, F_ENUM_LT, F_ENUM_LE, F_ENUM_GT, F_ENUM_GE,
		F_NUMERIC_EQ, F_NUMERIC_NE, F_NUMERIC_LT, F_NUMERIC_LE, F_NUMERIC_GT, F_NUMERIC_GE,
		F_JSONB_OBJECT_FIELD, F_JSONB_OBJECT_FIELD_TEXT, F_JSONB_EXISTS
	};

	foreach_ptr(Node, arg, args)
	{
		if (type_is_collatable(exprType(arg)) && !(OidIsValid(collation) && get_collation_isdeterministic(collation)))
			return true;
	}
	for (int i = 0; i < (int) lengthof(harmless); i++)
	{
		if (function == harmless[i])
			return false;
	}
	if (function == F_TEXTLIKE || function == F_TEXTNLIKE)
		return !is_plain_pattern(lsecond(args));
	return function >= FirstGenbkiObjectId || !get_func_leakproof(function);
}

static bool
may_raise(Node *node, void *unused)
{
	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_OpExpr:
		case T_DistinctExpr:
			if (call_may_raise(((OpExpr *) node)->opfuncid, ((OpExpr *) node)->inputcollid, ((OpExpr *) node)->args))
				return true;
			break;
		case T_ScalarArrayOpExpr:
			{
				ScalarArrayOpExpr *any = (ScalarArrayOpExpr *) node;

				if (call_may_raise(any->opfuncid, any->inputcollid, any->args))
					return true;
				break;
			}
		case T_FuncExpr:
			{
				FuncExpr   *call = (FuncExpr *) node;

				if (call->funcformat == COERCE_EXPLICIT_CALL || call_may_raise(call->funcid, call->inputcollid, call->args))
					return true;
				break;
			}
		case T_BoolExpr:
		case T_BooleanTest:
		case T_CaseExpr:
		case T_CaseTestExpr:
		case T_CoalesceExpr:
		case T_Const:
		case T_List:
		case T_NullTest:
		case T_RelabelType:
		case T_Var:
			break;
		default:
			return true;
	}
	return expression_tree_walker(node, may_raise, unused);
}

/* A partition's columns may lie elsewhere.  Its lock keeps those of the root as they are. */
static Node *
map_columns(Node *condition, Oid root_id, Relation relation)
{
	Relation	root;

	if (root_id == RelationGetRelid(relation))
		return condition;
	root = RelationIdGetRelation(root_id);
	condition = linitial(map_partition_varattnos(list_make1(condition), 1, relation, root));
	RelationClose(root);
	return condition;
}

/* A trigger's row has NULL for a virtual column, also where the filter takes the row as a whole. */
static bool
reads_virtual_column(Node *condition, Relation relation)
{
	TupleDesc	desc = RelationGetDescr(relation);
	Bitmapset  *read = NULL;
	bool		reads_whole_row;

	pull_varattnos(condition, 1, &read);
	reads_whole_row = bms_is_member(-FirstLowInvalidHeapAttributeNumber, read);
	for (int attnum = 1; attnum <= desc->natts; attnum++)
	{
		if (TupleDescAttr(desc, attnum - 1)->attgenerated != ATTRIBUTE_GENERATED_VIRTUAL)
			continue;
		if (reads_whole_row || bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, read))
			return true;
	}
	return false;
}

static void
plan_condition(FilterSetup *setup)
{
	MlcFilter  *filter = setup->filter;
	MlcRule    *rule = setup->rule;
	Node	   *written = (Node *) castNode(BooleanTest, mlc_bound_filter(rule))->arg;
	MlcUses    *uses = mlc_uses_of_query(written, mlc_disguise_path(rule->relid));
	Node	   *condition;
	bool		prints = false;
	MemoryContext old;

	/* Planning would put the value of a falsely immutable call in its place. */
	if (sees_more_than_row(uses) && !MLC_FAULT_SKIP("filter-varies"))
		return;
	setup->condition = (Node *) expression_planner((Expr *) written);
	if (contain_mutable_functions(strip_printing(setup->condition, &prints)) && !MLC_FAULT_SKIP("filter-varies"))
		return;
	if (loader_ignores_filter(setup))
		return;
	condition = map_columns(setup->condition, rule->relid, setup->relation);
	if (reads_virtual_column(condition, setup->relation) && !MLC_FAULT_SKIP("virtual-filter"))
		return;
	filter->needs_owner = uses->all != NIL || prints;
	filter->may_raise = may_raise(condition, NULL);
	old = MemoryContextSwitchTo(filter->context);
	filter->condition = copyObject(condition);
	MemoryContextSwitchTo(old);
}

/* As the owner, since planning runs and inlines functions. */
static void
plan_as_owner(void *arg)
{
	FilterSetup *setup = arg;
	MlcDisguise disguise;

	mlc_disguise_put_on(&disguise, setup->rule->relid);
	mlc_access_guard_filter(setup->rule);
	plan_condition(setup);
	mlc_disguise_take_off(&disguise);
}

MlcFilter *
mlc_filter_prepare(MlcRule *rule, Relation relation, MemoryContext context)
{
	FilterSetup setup = {.filter = MemoryContextAllocZero(context, sizeof(MlcFilter)),.rule = rule,.relation = relation};

	setup.filter->context = context;
	if (!mlc_bound_is_suspended(rule) && mlc_subxact_try(plan_as_owner, &setup) != NULL)
		setup.filter->condition = NULL;
	return setup.filter;
}

bool
mlc_filter_needs_owner(const MlcFilter *filter)
{
	return filter->needs_owner;
}

/* ---- evaluating ---- */

static void
evaluate(void *arg)
{
	FilterTest *test = arg;
	MlcFilter  *filter = test->filter;
	ExprState  *state = filter->state;
	ExprContext *econtext;

	/*
	 * An error may leave the state half changed, so it is kept only after a
	 * success.
	 */
	filter->state = NULL;
	if (state == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(filter->context);

		if (filter->estate)
			MemoryContextDelete(filter->estate->es_query_cxt);
		filter->estate = NULL;
		filter->estate = CreateExecutorState();
		MemoryContextSwitchTo(filter->estate->es_query_cxt);
		state = ExecInitQual(list_make1(filter->condition), NULL);
		MemoryContextSwitchTo(old);
	}
	econtext = GetPerTupleExprContext(filter->estate);
	econtext->ecxt_scantuple = test->row;
	test->passes = ExecQualAndReset(state, econtext);
	filter->state = state;
}

bool
mlc_filter_excludes(MlcFilter *filter, TupleTableSlot *row)
{
	FilterTest	test = {.filter = filter,.row = row};

	if (filter->condition == NULL)
		return false;
	if (filter->may_raise)
		MLC_FAULT("filter-may-raise");

	/* Making the state checks privileges, so that can fail for any filter. */
	if ((filter->state && !filter->may_raise) || MLC_FAULT_SKIP("filter-errors"))
		evaluate(&test);
	else if (mlc_subxact_try(evaluate, &test) != NULL)
		return false;
	return !test.passes;
}
