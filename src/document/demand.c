/*-------------------------------------------------------------------------
 *
 * document/demand.c
 *	  Hands the conditions of a query down to its tables.
 *
 * Leaving a condition out is always safe: more rows then count as relevant.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/strict.h"
#include "document/demand.h"
#include "document/view.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"

#define EXPANSIONS_MAX 64		/* subquery branches opened for one condition */
#define GROWTH_MAX 1000			/* nodes that a subquery may add to a
								 * condition */

typedef struct Substitution
{
	MlcTree    *tree;
	MlcItem    *item;
	MlcBranch  *branch;
	bool		only_open;
} Substitution;

static void hand_down(MlcTree *tree, MlcJoin *join, List *conditions);

/* Replaces the columns of a subquery by what one of its branches selects. */
static Node *
substitute(Node *node, void *arg)
{
	Substitution *by = arg;
	Var		   *var = (Var *) node;
	Node	   *value;

	if (node == NULL)
		return NULL;
	mlc_tree_step(by->tree);
	if (!IsA(node, Var) || var->varno != by->item->number)
		return expression_tree_mutator(node, substitute, arg);
	value = mlc_tree_replace(node, by->branch->targets, var->varattno);
	if (!by->only_open || bms_is_member(var->varattno, by->branch->open))
		return value;
	if (IsA(value, Var) && mlc_view_width(value) < 0)
		mlc_tree_item(by->tree, ((Var *) value)->varno)->closed_type = var->vartype;
	return mlc_tree_unknown(node);
}

/* Each level of subqueries could double a condition, so that is cut short. */
static Node *
rewrite(Node *condition, Substitution *by)
{
	int			limit = mlc_tree_size(condition, PG_INT32_MAX) + GROWTH_MAX;
	Node	   *result = substitute(condition, by);

	return mlc_tree_size(result, limit) > limit ? mlc_tree_unknown(condition) : result;
}

/*
 * Rewrites a condition on a subquery's row as one on the rows it was made of.
 * A row of a UNION comes from one branch or another, which gives an OR.
 */
static Node *
expand(MlcTree *tree, Node *condition, int *budget)
{
	Bitmapset  *present;
	List	   *arms = NIL;
	ListCell   *lc;

	mlc_tree_step(tree);
	if (is_andclause(condition) || is_orclause(condition))
	{
		foreach(lc, ((BoolExpr *) condition)->args)
			arms = lappend(arms, expand(tree, lfirst(lc), budget));
		return (Node *) makeBoolExpr(((BoolExpr *) condition)->boolop, arms, -1);
	}
	present = mlc_strict_tables(condition);
	for (int n = -1; arms == NIL && (n = bms_next_member(present, n)) >= 0;)
	{
		MlcItem    *item = mlc_tree_item(tree, n);

		if ((*budget -= list_length(item->branches)) < 0)
			break;
		foreach(lc, item->branches)
		{
			Substitution by = {tree, item, lfirst(lc), false};

			arms = lappend(arms, expand(tree, rewrite(condition, &by), budget));
		}
	}
	if (arms == NIL)
		return condition;
	return list_length(arms) == 1 ? linitial(arms) : (Node *) make_orclause(arms);
}

static void
hand_to_item(MlcTree *tree, MlcItem *item, List *conditions)
{
	List	   *own = NIL;
	ListCell   *lc;

	foreach(lc, conditions)
	{
		int			budget = EXPANSIONS_MAX;
		Bitmapset  *numbers = mlc_tree_numbers(lfirst(lc));
		bool		is_own = bms_is_member(item->number, numbers);

		bms_free(numbers);
		if (!is_own)
			continue;
		own = lappend(own, lfirst(lc));
		if (OidIsValid(item->relid))
			item->conditions = lappend(item->conditions,
									   expand(tree, lfirst(lc), &budget));
	}
	foreach(lc, item->branches)
	{
		Substitution by = {tree, item, lfirst(lc), true};
		List	   *inner = NIL;

		for (int i = 0; i < list_length(own); i++)
			inner = lappend(inner, rewrite(list_nth(own, i), &by));
		hand_down(tree, by.branch->from, inner);
	}
}

/*
 * A side of an outer join that can come out as NULLs takes no condition from
 * above: its row may fail there, and still keep the NULLs from appearing.  ON
 * counts for a side only if its rows are dropped when they find no partner.
 */
static void
hand_to_outer_join(MlcTree *tree, MlcJoin *join, List *above)
{
	Bitmapset  *present = mlc_strict_tables((Node *) above);
	MlcJoin    *sides[2] = {linitial(join->parts), lsecond(join->parts)};
	bool		nullable[2];

	nullable[0] = join->type == JOIN_FULL && !bms_overlap(present, sides[0]->numbers);
	nullable[1] = !bms_overlap(present, sides[1]->numbers);
	for (int i = 0; i < 2; i++)
		hand_down(tree, sides[i],
				  list_concat_copy(nullable[i] ? NIL : above,
								   nullable[1 - i] ? NIL : join->conditions));
}

static void
hand_down(MlcTree *tree, MlcJoin *join, List *conditions)
{
	ListCell   *lc;

	mlc_tree_step(tree);
	if (join->type != JOIN_INNER)
	{
		hand_to_outer_join(tree, join, conditions);
		return;
	}
	conditions = list_concat_copy(conditions, join->conditions);
	if (join->item)
		hand_to_item(tree, join->item, conditions);
	foreach(lc, join->parts)
		hand_down(tree, lfirst(lc), conditions);
	list_free(conditions);
}

void
mlc_demand_derive(MlcTree *tree)
{
	ListCell   *lc;

	foreach(lc, tree->roots)
		hand_down(tree, lfirst(lc), NIL);
}
