/*-------------------------------------------------------------------------
 *
 * queries/recording/follow/sort_bounds.c
 *	  Derives quals from an ordered node that was not read to its end.
 *
 * A LIMIT, min() or merge join that has stopped reading an ordered node has
 * seen nothing that sorts after the last row.  So the scan that gives the
 * first sort keys needs only the rows that sort no later, ties included.  The
 * nodes in between must neither combine rows nor put NULL for a missing one.
 *
 * This file only builds expressions.  It must not run the plan, and locks no
 * table.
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
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/depend/budget.h"
#include "queries/recording/follow/sort_bounds.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/scan_columns.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/typcache.h"

#define MAX_KEYS 4				/* further sort keys count as ties */
#define MAX_KEY_NODES 200		/* in the expression of one key */

/* A sort key, and its value in the last row that was read. */
typedef struct BoundKey
{
	Expr	   *expr;			/* as the node at hand would compute the key */
	Expr	   *last;			/* the key with the last row's values for Vars */
	Oid			before;			/* operator for "sorts before" */
	Oid			collation;
	bool		nulls_first;
} BoundKey;

/* The leading sort keys of a node, the most significant first. */
typedef struct SortBound
{
	int			count;
	BoundKey	keys[MAX_KEYS];
} SortBound;

/* Puts a child's expressions in place of the Vars that stand for its output. */
typedef struct BoundDescent
{
	int			side;			/* varno of those Vars */
	List	   *targets;		/* the child's target list */
	bool		failed;			/* some Var is no column of this child */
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

/* Builds the qual "first sorts before second", which is never NULL. */
static Expr *
sorts_before(const BoundKey *key, Expr *first, Expr *second)
{
	Expr	   *compared = make_opclause(key->before, BOOLOID, false, first, second,
										 InvalidOid, key->collation);
	CoalesceExpr *either = makeNode(CoalesceExpr);

	set_opfuncid((OpExpr *) compared);
	either->coalescetype = BOOLOID;
	either->location = -1;

	/* The operator gives NULL only if an operand is NULL. */
	if (key->nulls_first)
		either->args = list_make2(compared, null_test(second, IS_NOT_NULL));
	else
		either->args = list_make2(compared, null_test(first, IS_NOT_NULL));
	return (Expr *) either;
}

/* Builds the qual "the row sorts no later than the last" for an array of keys. */
static Expr *
sorts_no_later(const BoundKey *key, int count)
{
	Expr	   *not_after = make_notclause(sorts_before(key, key->last, key->expr));
	Expr	   *before = sorts_before(key, key->expr, key->last);
	Expr	   *tie_break;

	Assert(count >= 1 && count <= MAX_KEYS);
	if (count == 1)
	{
		if (MLC_FAULT_SKIP("recheck-ties"))
			return before;
		return not_after;
	}
	tie_break = sorts_no_later(key + 1, count - 1);
	return make_andclause(list_make2(not_after, make_orclause(list_make2(before, tie_break))));
}

/* ---- from the ordered node down to the scans ---- */

/* Mutator for a BoundDescent.  The result is useless once "failed" is set. */
static Node *
in_terms_of_child(Node *node, void *arg)
{
	BoundDescent *descent = arg;
	const Var  *var = (const Var *) node;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Var))
		return expression_tree_mutator(node, in_terms_of_child, arg);
	if (var->varno != descent->side || var->varattno <= 0)
		descent->failed = true;
	if (descent->failed)
		return node;
	return (Node *) list_nth_node(TargetEntry, descent->targets, var->varattno - 1)->expr;
}

/* A walker that stops when it has seen more nodes than *room. */
static bool
has_too_many_nodes(Node *node, void *room)
{
	if (node == NULL)
		return false;
	*(int *) room -= 1;
	if (*(int *) room < 0)
		return true;
	return expression_tree_walker(node, has_too_many_nodes, room);
}

static void push_down(PlanState *node, const SortBound *bound, MlcScanLookup lookup);

/* Pushes down the leading keys that need only this child, which may be NULL. */
static void
descend(PlanState *child, int side, const SortBound *bound, MlcScanLookup lookup)
{
	BoundDescent descent = {.side = side};
	SortBound	below = *bound;

	if (child == NULL)
		return;
	descent.targets = child->plan->targetlist;
	for (below.count = 0; below.count < bound->count; below.count++)
	{
		BoundKey   *key = &below.keys[below.count];
		int			room = MAX_KEY_NODES;

		key->expr = (Expr *) in_terms_of_child((Node *) key->expr, &descent);

		/* A key that uses a column twice doubles with each subquery. */
		if (descent.failed || has_too_many_nodes((Node *) key->expr, &room))
			break;
	}
	if (below.count > 0)
		push_down(child, &below, lookup);
}

/* Pushes a bound to each side of a join that is never replaced by NULLs. */
static void
descend_join(JoinState * join, const SortBound *bound, MlcScanLookup lookup)
{
	JoinType	type = join->jointype;

	if (MLC_FAULT_SKIP("recheck-nullable"))
		type = JOIN_INNER;
	if (!mlc_join_keeps_unmatched(type, INNER_VAR))
		descend(outerPlanState(join), OUTER_VAR, bound, lookup);
	if (!mlc_join_keeps_unmatched(type, OUTER_VAR) && type != JOIN_SEMI)
		descend(innerPlanState(join), INNER_VAR, bound, lookup);
}

/* Gives a bound to the scans from which the node takes the keys. */
static void
push_down(PlanState *node, const SortBound *bound, MlcScanLookup lookup)
{
	MlcReadScan *scan = lookup(node);

	check_stack_depth();
	if (mlc_budget_is_spent())
		return;
	if (scan != NULL)
		scan->bounds = lappend(scan->bounds, sorts_no_later(bound->keys, bound->count));
	foreach_ptr(PlanState, member, mlc_execstate_members(node))
	{
		if (IsA(node, SubqueryScanState))
			descend(member, (int) ((Scan *) node->plan)->scanrelid, bound, lookup);
		else
			descend(member, OUTER_VAR, bound, lookup);
	}
	switch (nodeTag(node))
	{
		case T_HashJoinState:
		case T_MergeJoinState:
		case T_NestLoopState:
			descend_join((JoinState *) node, bound, lookup);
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
			/* Any other node may combine rows, so the bound ends here. */
			if (MLC_FAULT_SKIP("recheck-combined"))
				descend(outerPlanState(node), OUTER_VAR, bound, lookup);
	}
}

/* ---- ordered nodes ---- */

/* Mutator that replaces columns by the slot's values, without copying these. */
static Node *
substitute_values(Node *node, void *slot)
{
	const Var  *var = (const Var *) node;
	Form_pg_attribute column;
	Datum		value;
	bool		isnull;

	if (node == NULL)
		return NULL;
	if (!IsA(node, Var) || var->varattno <= 0)
		return expression_tree_mutator(node, substitute_values, slot);
	column = TupleDescAttr(((TupleTableSlot *) slot)->tts_tupleDescriptor, var->varattno - 1);
	value = slot_getattr(slot, var->varattno, &isnull);
	return (Node *) makeConst(var->vartype, var->vartypmod, var->varcollid, column->attlen,
							  value, isnull, column->attbyval);
}

static void
add_key(SortBound *bound, TupleTableSlot *last, Expr *expr, Oid before, Oid collation,
		bool nulls_first)
{
	Expr	   *last_value = (Expr *) substitute_values((Node *) expr, last);
	BoundKey	key = {expr, last_value, before, collation, nulls_first};

	Assert(bound->count < MAX_KEYS);
	bound->keys[bound->count++] = key;
}

/* Makes a Var with the varno "side" for a column of the slot. */
static Expr *
column_of(const TupleTableSlot *slot, int side, AttrNumber position)
{
	Form_pg_attribute column = TupleDescAttr(slot->tts_tupleDescriptor, position - 1);

	return (Expr *) makeVar(side, position, column->atttypid, column->atttypmod,
							column->attcollation, 0);
}

/* Adds the keys of a Sort or Gather Merge, given the arrays of its plan. */
static void
add_sort_keys(SortBound *bound, TupleTableSlot *last, int count, const AttrNumber *positions,
			  const Oid *operators, const Oid *collations, const bool *nulls_first)
{
	for (int i = 0; i < Min(count, MAX_KEYS); i++)
		add_key(bound, last, column_of(last, OUTER_VAR, positions[i]),
				operators[i], collations[i], nulls_first[i]);
}

/* Adds the columns of a B-tree as keys, up to its first expression. */
static void
add_index_keys(SortBound *bound, PlanState *scan, TupleTableSlot *last,
			   const MlcIndexSearch *search)
{
	Relation	index = mlc_execstate_index(scan);
	bool		backward = ScanDirectionIsBackward(search->direction);

	if (index->rd_rel->relam != BTREE_AM_OID)
		return;

	/* A search for each element of an array may break the index's order. */
	foreach_ptr(ScalarArrayOpExpr, qual, search->key_quals)
	{
		if (IsA(qual, ScalarArrayOpExpr) && mlc_columns_index_key(linitial(qual->args)) != 1)
			return;
	}
	for (int i = 0; i < Min(IndexRelationGetNumberOfKeyAttributes(index), MAX_KEYS); i++)
	{
		AttrNumber	attno = index->rd_index->indkey.values[i];
		bool		descends = (index->rd_indoption[i] & INDOPTION_DESC) != 0;
		bool		nulls_first = (index->rd_indoption[i] & INDOPTION_NULLS_FIRST) != 0;
		Oid			type = index->rd_opcintype[i];
		int16		strategy = BTLessStrategyNumber;
		Oid			before;
		Expr	   *column;

		if (attno <= 0)
			return;
		if (backward)
		{
			descends = !descends;
			nulls_first = !nulls_first;
		}
		if (descends)
			strategy = BTGreaterStrategyNumber;
		before = get_opfamily_member(index->rd_opfamily[i], type, type, strategy);
		if (!OidIsValid(before))
			return;

		/* The row of an index-only scan has the index's columns. */
		if (IsA(scan, IndexScanState))
			column = column_of(last, 1, attno);
		else
			column = column_of(last, INDEX_VAR, (AttrNumber) (i + 1));
		add_key(bound, last, column, before, index->rd_indcollation[i], nulls_first);
	}
}

/*
 * Adds the distance of a nearest-neighbor search as a key.  Only GiST and
 * SP-GiST qualify, since other indexes may be approximate.
 */
static void
add_distance(SortBound *bound, PlanState *scan, TupleTableSlot *last, Expr *distance)
{
	Oid			method = mlc_execstate_index(scan)->rd_rel->relam;
	Oid			before = lookup_type_cache(exprType((Node *) distance), TYPECACHE_LT_OPR)->lt_opr;

	if ((method == GIST_AM_OID || method == SPGIST_AM_OID) && OidIsValid(before))
		add_key(bound, last, distance, before, InvalidOid, false);
}

/* Fills an empty bound, if the node is ordered and its last row is known. */
static void
find_keys(PlanState *node, SortBound *bound)
{
	TupleTableSlot *last = mlc_execstate_last_row(node);
	Plan	   *plan = node->plan;
	MlcIndexSearch search = mlc_execstate_index_search(plan);

	Assert(bound->count == 0);
	if (last == NULL)
		return;
	if (IsA(plan, Sort))
	{
		const Sort *sort = (const Sort *) plan;

		add_sort_keys(bound, last, sort->numCols, sort->sortColIdx,
					  sort->sortOperators, sort->collations, sort->nullsFirst);
	}
	else if (IsA(plan, GatherMerge))
	{
		const		GatherMerge *merge = (const GatherMerge *) plan;

		add_sort_keys(bound, last, merge->numCols, merge->sortColIdx,
					  merge->sortOperators, merge->collations, merge->nullsFirst);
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
	bool		inner_ran_once;

	if (node == NULL)
		return;
	check_stack_depth();
	find_keys(node, &bound);
	if (bound.count > 0)
		push_down(node, &bound, lookup);

	/* Go on only to the children that have run once, and in this process. */
	if (IsA(node, GatherMergeState) || (IsA(node, GatherState) && has_workers))
		return;
	foreach_ptr(PlanState, member, mlc_execstate_members(node))
		mlc_sort_bounds_find(member, lookup, has_workers);
	mlc_sort_bounds_find(outerPlanState(node), lookup, has_workers);

	/* Other joins may rescan or rewind their inner side. */
	inner_ran_once = IsA(node, HashJoinState);
	if (MLC_FAULT_SKIP("recheck-once"))
		inner_ran_once = true;
	if (inner_ran_once)
		mlc_sort_bounds_find(innerPlanState(node), lookup, has_workers);
}
