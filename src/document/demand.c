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

#include "document/demand.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/clauses.h"

#define EXPANSIONS_MAX 64		/* subquery branches opened for one condition */

typedef struct Substitution
{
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

	if (node == NULL)
		return NULL;
	CHECK_FOR_INTERRUPTS();
	if (!IsA(node, Var) || var->varno != by->item->number)
		return expression_tree_mutator(node, substitute, arg);
	if (by->only_open && !bms_is_member(var->varattno, by->branch->open))
		return mlc_tree_unknown(node);
	return mlc_tree_replace(node, by->branch->targets, var->varattno);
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

	check_stack_depth();
	if (is_andclause(condition) || is_orclause(condition))
	{
		foreach(lc, ((BoolExpr *) condition)->args)
			arms = lappend(arms, expand(tree, lfirst(lc), budget));
		return (Node *) makeBoolExpr(((BoolExpr *) condition)->boolop, arms, -1);
	}
	present = find_nonnullable_rels(condition);
	for (int n = -1; arms == NIL && (n = bms_next_member(present, n)) >= 0;)
	{
		MlcItem    *item = mlc_tree_item(tree, n);

		if ((*budget -= list_length(item->branches)) < 0)
			break;
		foreach(lc, item->branches)
		{
			Substitution by = {item, lfirst(lc), false};

			arms = lappend(arms, expand(tree, substitute(condition, &by), budget));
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

		if (!bms_is_member(item->number, mlc_tree_numbers(lfirst(lc))))
			continue;
		own = lappend(own, lfirst(lc));
		if (OidIsValid(item->relid))
			item->conditions = lappend(item->conditions,
									   expand(tree, lfirst(lc), &budget));
	}
	foreach(lc, item->branches)
	{
		Substitution by = {item, lfirst(lc), true};

		hand_down(tree, by.branch->from, (List *) substitute((Node *) own, &by));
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
	Bitmapset  *present = find_nonnullable_rels((Node *) above);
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

	check_stack_depth();
	CHECK_FOR_INTERRUPTS();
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
}

void
mlc_demand_derive(MlcTree *tree)
{
	ListCell   *lc;

	foreach(lc, tree->roots)
		hand_down(tree, lfirst(lc), NIL);
}
