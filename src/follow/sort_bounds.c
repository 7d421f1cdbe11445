/*-------------------------------------------------------------------------
 *
 * follow/sort_bounds.c
 *	  The conditions that follow from an ordered node not being read to its end.
 *
 * Whatever has stopped reading it, a LIMIT, min() or a merge join, has seen nothing that sorts after
 * the last row.  So the scan that gives the first sort keys needs only the rows that sort no later,
 * ties included.  The nodes in between must neither combine rows nor put NULL for a missing one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/nbtree.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_am.h"
#include "catalog/pg_type.h"
#include "depend/budget.h"
#include "follow/sort_bounds.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "plan/execstate.h"
#include "plan/scan_columns.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/typcache.h"

#define MAX_KEYS 4
#define MAX_KEY_NODES 200

typedef struct BoundKey
{
	Expr	   *expr;			/* as the node at hand would compute it */
	Expr	   *last;			/* of the last row; it has no Var */
	Oid			before;			/* the operator */
	Oid			collation;
	bool		nulls_first;
} BoundKey;

typedef struct SortBound
{
	int			count;
	BoundKey	keys[MAX_KEYS];
} SortBound;

/* Puts a child's expressions in place of the Vars that stand for its output. */
typedef struct BoundDescent
{
	int			side;
	List	   *targets;
	bool		failed;
} BoundDescent;

/* ---- the condition ---- */

static Expr *
null_test(Expr *expr, NullTestType type)
{
	NullTest   *test = makeNode(NullTest);

	test->arg = expr;
	test->nulltesttype = type;
	test->location = -1;
	return (Expr *) test;
}

/* Does the first value sort before the second? */
static Expr *
sorts_before(const BoundKey *key, Expr *first, Expr *second)
{
	Expr	   *compared = make_opclause(key->before, BOOLOID, false, first, second, InvalidOid, key->collation);
	CoalesceExpr *either = makeNode(CoalesceExpr);

	set_opfuncid((OpExpr *) compared);
	either->coalescetype = BOOLOID;
	either->location = -1;

	/* The operator gives NULL only if one of them is. */
	either->args = list_make2(compared, null_test(key->nulls_first ? second : first, IS_NOT_NULL));
	return (Expr *) either;
}

static Expr *
sorts_no_later(const BoundKey *key, int count)
{
	Expr	   *not_after = make_notclause(sorts_before(key, key->last, key->expr));
	Expr	   *before = sorts_before(key, key->expr, key->last);

	if (count == 1)
		return MLC_FAULT_SKIP("recheck-ties") ? before : not_after;
	return make_andclause(list_make2(not_after, make_orclause(list_make2(before, sorts_no_later(key + 1, count - 1)))));
}

/* ---- from the ordered node down to the scans ---- */

static Node *
in_terms_of_child(Node *node, void *arg)
{
	BoundDescent *descent = arg;
	const Var  *var = (const Var *) node;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Var))
		return expression_tree_mutator(node, in_terms_of_child, arg);
	descent->failed |= var->varno != descent->side || var->varattno <= 0;
	return descent->failed ? node : (Node *) list_nth_node(TargetEntry, descent->targets, var->varattno - 1)->expr;
}

/* A walker that stops when it has seen more nodes than *room. */
static bool
exceeds(Node *node, void *room)
{
	if (node == NULL)
		return false;
	if (--*(int *) room < 0)
		return true;
	return expression_tree_walker(node, exceeds, room);
}

static void push_down(PlanState *node, const SortBound *bound, MlcScanLookup lookup);

/* Goes on with the first keys that need only this child. */
static void
descend(PlanState *child, int side, const SortBound *bound, MlcScanLookup lookup)
{
	BoundDescent descent = {side, child ? child->plan->targetlist : NIL, false};
	SortBound	below = *bound;

	for (below.count = 0; child != NULL && below.count < bound->count; below.count++)
	{
		BoundKey   *key = &below.keys[below.count];
		int			room = MAX_KEY_NODES;

		key->expr = (Expr *) in_terms_of_child((Node *) key->expr, &descent);

		/* A key that uses a column twice doubles with each subquery. */
		if (descent.failed || exceeds((Node *) key->expr, &room))
			break;
	}
	if (below.count > 0)
		push_down(child, &below, lookup);
}

static void
push_down(PlanState *node, const SortBound *bound, MlcScanLookup lookup)
{
	MlcReadScan *scan = lookup(node);
	JoinType	type;

	check_stack_depth();
	if (mlc_budget_is_spent())
		return;
	if (scan != NULL)
		scan->bounds = lappend(scan->bounds, sorts_no_later(bound->keys, bound->count));
	foreach_ptr(PlanState, member, mlc_execstate_members(node))
		descend(member, IsA(node, SubqueryScanState) ? (int) ((Scan *) node->plan)->scanrelid : OUTER_VAR, bound, lookup);
	switch (nodeTag(node))
	{
		case T_HashJoinState:
		case T_MergeJoinState:
		case T_NestLoopState:
			type = MLC_FAULT_SKIP("recheck-nullable") ? JOIN_INNER : ((JoinState *) node)->jointype;
			if (!mlc_join_keeps_unmatched(type, INNER_VAR))
				descend(outerPlanState(node), OUTER_VAR, bound, lookup);
			if (!mlc_join_keeps_unmatched(type, OUTER_VAR) && type != JOIN_SEMI)
				descend(innerPlanState(node), INNER_VAR, bound, lookup);
			break;
		case T_GatherMergeState:
		case T_GatherState:
		case T_HashState:
		case T_IncrementalSortState:
		case T_MaterialState:
		case T_MemoizeState:
		case T_ResultState:
		case T_SortState:
			descend(outerPlanState(node), OUTER_VAR, bound, lookup);
			break;
		default:
			if (MLC_FAULT_SKIP("recheck-combined"))
				descend(outerPlanState(node), OUTER_VAR, bound, lookup);
	}
}

/* ---- ordered nodes ---- */

static Node *
with_values_of(Node *node, void *slot)
{
	const Var  *var = (const Var *) node;
	Form_pg_attribute column;
	Datum		value;
	bool		isnull;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Var) || var->varattno <= 0)
		return expression_tree_mutator(node, with_values_of, slot);
	column = TupleDescAttr(((TupleTableSlot *) slot)->tts_tupleDescriptor, var->varattno - 1);
	value = slot_getattr(slot, var->varattno, &isnull);
	return (Node *) makeConst(var->vartype, var->vartypmod, var->varcollid, column->attlen, value, isnull, column->attbyval);
}

static void
add_key(SortBound *bound, TupleTableSlot *last, Expr *expr, Oid before, Oid collation, bool nulls_first)
{
	BoundKey	key = {expr, (Expr *) with_values_of((Node *) expr, last), before, collation, nulls_first};

	Assert(bound->count < MAX_KEYS);
	bound->keys[bound->count++] = key;
}

static Expr *
column_of(const TupleTableSlot *slot, int side, AttrNumber position)
{
	Form_pg_attribute column = TupleDescAttr(slot->tts_tupleDescriptor, position - 1);

	return (Expr *) makeVar(side, position, column->atttypid, column->atttypmod, column->attcollation, 0);
}

/* Sort and GatherMerge have the same fields. */
#define ADD_SORT_KEYS(bound, last, plan) \
	for (int i = 0; i < Min((plan)->numCols, MAX_KEYS); i++) \
		add_key(bound, last, column_of(last, OUTER_VAR, (plan)->sortColIdx[i]), (plan)->sortOperators[i], (plan)->collations[i], (plan)->nullsFirst[i])

static void
add_index_keys(SortBound *bound, PlanState *scan, TupleTableSlot *last, const MlcIndexSearch *search)
{
	Relation	index = mlc_execstate_index(scan);
	bool		backward = ScanDirectionIsBackward(search->direction);

	if (index->rd_rel->relam != BTREE_AM_OID)
		return;

	/* The index may be searched once for each element. */
	foreach_ptr(ScalarArrayOpExpr, qual, search->key_quals)
	{
		if (IsA(qual, ScalarArrayOpExpr) && mlc_columns_index_key(linitial(qual->args)) != 1)
			return;
	}
	for (int i = 0; i < Min(IndexRelationGetNumberOfKeyAttributes(index), MAX_KEYS) && index->rd_index->indkey.values[i] > 0; i++)
	{
		bool		descends = ((index->rd_indoption[i] & INDOPTION_DESC) != 0) != backward;
		Oid			type = index->rd_opcintype[i];
		Oid			before = get_opfamily_member(index->rd_opfamily[i], type, type, descends ? BTGreaterStrategyNumber : BTLessStrategyNumber);

		if (!OidIsValid(before))
			return;
		add_key(bound, last,
				IsA(scan, IndexScanState) ? column_of(last, 1, index->rd_index->indkey.values[i]) : column_of(last, INDEX_VAR, (AttrNumber) (i + 1)),
				before, index->rd_indcollation[i], ((index->rd_indoption[i] & INDOPTION_NULLS_FIRST) != 0) != backward);
	}
}

/* Other indexes that search for the nearest rows may be approximate. */
static void
add_distance(SortBound *bound, PlanState *scan, TupleTableSlot *last, Expr *distance)
{
	Oid			method = mlc_execstate_index(scan)->rd_rel->relam;
	Oid			before = lookup_type_cache(exprType((Node *) distance), TYPECACHE_LT_OPR)->lt_opr;

	if ((method == GIST_AM_OID || method == SPGIST_AM_OID) && OidIsValid(before))
		add_key(bound, last, distance, before, InvalidOid, false);
}

static void
find_keys(PlanState *node, SortBound *bound)
{
	TupleTableSlot *last = mlc_execstate_last_row(node);
	Plan	   *plan = node->plan;
	MlcIndexSearch search = mlc_execstate_index_search(plan);

	if (last == NULL)
		return;
	if (IsA(plan, Sort))
	{
		ADD_SORT_KEYS(bound, last, (Sort *) plan);
	}
	else if (IsA(plan, GatherMerge))
	{
		ADD_SORT_KEYS(bound, last, (GatherMerge *) plan);
	}
	else if (search.distances != NIL)
		add_distance(bound, node, last, linitial(search.distances));
	else if (mlc_execstate_index(node) != NULL)
		add_index_keys(bound, node, last, &search);
}

void
mlc_sort_bounds_find(PlanState *node, MlcScanLookup lookup, bool has_workers)
{
	SortBound	bound = {0};

	if (node == NULL)
		return;
	check_stack_depth();
	find_keys(node, &bound);
	if (bound.count > 0)
		push_down(node, &bound, lookup);

	/* Go on only to the children that have run once, and here. */
	if (IsA(node, GatherMergeState) || (IsA(node, GatherState) && has_workers))
		return;
	foreach_ptr(PlanState, member, mlc_execstate_members(node))
		mlc_sort_bounds_find(member, lookup, has_workers);
	mlc_sort_bounds_find(outerPlanState(node), lookup, has_workers);
	if (IsA(node, HashJoinState) || MLC_FAULT_SKIP("recheck-once"))
		mlc_sort_bounds_find(innerPlanState(node), lookup, has_workers);
}
