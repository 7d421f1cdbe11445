/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/sort_keys.c
 *	  What the ORDER BY of a query level lacks to rule out ties.
 *
 * Groups differ in their keys, so an ORDER BY with all of those has no ties.  Nor does it
 * matter how rows fall that have no other columns than those of the ORDER BY.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_clause.h"
#include "parser/parsetree.h"
#include "queries/resultcache/incremental/sort_keys.h"
#include "queries/resultcache/incremental/tree.h"

/* The SortGroupClauses in which the level's rows are certain to differ, or NIL. */
static List *
unique_keys(const Query *level)
{
	if (level->hasTargetSRFs)
		return NIL;
	if (level->distinctClause != NIL && !level->hasDistinctOn)
		return level->distinctClause;
	return level->groupClause;
}

/* The TargetEntries of those keys that are not among the SortGroupClauses "sorted". */
static List *
unsorted_keys(const Query *level, List *sorted)
{
	List	   *missing = NIL;

	foreach_ptr(SortGroupClause, key, unique_keys(level))
	{
		TargetEntry *target = get_sortgroupclause_tle(key, level->targetList);

		if (!targetIsInSortList(target, InvalidOid, sorted))
			missing = lappend(missing, target);
	}
	return missing;
}

/* The same for the level's output columns. */
static List *
unsorted_columns(const Query *level, List *sorted)
{
	List	   *missing = NIL;

	foreach_ptr(TargetEntry, target, level->targetList)
	{
		if (!target->resjunk && !IsA(target->expr, Const) &&
			!targetIsInSortList(target, InvalidOid, sorted))
			missing = lappend(missing, target);
	}
	return missing;
}

static bool
allows_ties(const Query *level, List *sorted)
{
	if (unique_keys(level) != NIL && unsorted_keys(level, sorted) == NIL)
		return false;
	return unsorted_columns(level, sorted) != NIL;
}

bool
mlc_sort_keys_allow_ties(const Query *level)
{
	return allows_ties(level, level->sortClause);
}

/* ---- the order of a subquery ---- */

/* Finds or adds the level's TargetEntry for a column of a subquery. */
static TargetEntry *
target_for(Query *level, int subquery, TargetEntry *column)
{
	AttrNumber	resno = (AttrNumber) (list_length(level->targetList) + 1);

	foreach_ptr(TargetEntry, target, level->targetList)
	{
		const Var  *var = (const Var *) target->expr;

		if (IsA(var, Var) && var->varlevelsup == 0 && var->varno == subquery &&
			var->varattno == column->resno)
			return target;
	}
	level->targetList = lappend(level->targetList,
								makeTargetEntry((Expr *) makeVarFromTargetEntry(subquery, column),
												resno, NULL, true));
	return llast(level->targetList);
}

void
mlc_sort_keys_inherit(Query *level)
{
	Query		unlimited = *level;
	const		RangeTblRef *input;
	Query	   *inner;

	check_stack_depth();
	unlimited.limitCount = unlimited.limitOffset = NULL;
	if (level->sortClause != NIL || !mlc_tree_is_plain(&unlimited) ||
		list_length(level->jointree->fromlist) != 1)
		return;
	input = linitial(level->jointree->fromlist);
	if (!IsA(input, RangeTblRef) || rt_fetch(input->rtindex, level->rtable)->rtekind != RTE_SUBQUERY)
		return;
	inner = rt_fetch(input->rtindex, level->rtable)->subquery;
	mlc_sort_keys_inherit(inner);
	foreach_ptr(SortGroupClause, key, inner->sortClause)
	{
		if (get_sortgroupclause_tle(key, inner->targetList)->resjunk)
			return;
	}
	foreach_ptr(SortGroupClause, key, inner->sortClause)
	{
		TargetEntry *column = get_sortgroupclause_tle(key, inner->targetList);
		TargetEntry *target = target_for(level, input->rtindex, column);
		SortGroupClause *copy = copyObjectImpl(key);

		copy->tleSortGroupRef = assignSortGroupRef(target, level->targetList);
		level->sortClause = lappend(level->sortClause, copy);
	}
}

/* ---- advice ---- */

/* Is the column a key of the level's groups, or passed on from such a key of a subquery? */
static bool
is_key(const Query *level, TargetEntry *target)
{
	const Var  *var = (const Var *) target->expr;
	const RangeTblEntry *rte;

	check_stack_depth();
	if (unique_keys(level) != NIL)
		return targetIsInSortList(target, InvalidOid, unique_keys(level));
	if (!IsA(var, Var) || var->varlevelsup > 0 || var->varattno <= 0)
		return false;
	rte = rt_fetch(var->varno, level->rtable);
	return rte->rtekind == RTE_SUBQUERY &&
		is_key(rte->subquery, get_tle_by_resno(rte->subquery->targetList, var->varattno));
}

/* The TargetEntries to sort by as well: the keys if they are known, or else all other columns. */
static List *
tiebreakers(const Query *level, List *sorted)
{
	List	   *keys = NIL;

	if (unique_keys(level) != NIL)
		return unsorted_keys(level, sorted);
	foreach_ptr(TargetEntry, target, unsorted_columns(level, sorted))
	{
		if (is_key(level, target))
			keys = lappend(keys, target);
	}
	if (keys != NIL)
		return keys;
	return unsorted_columns(level, sorted);
}

/* Never shows an expression, whose constants may be secret. */
static const char *
describe_column(const Query *level, const TargetEntry *target)
{
	const Var  *var = (const Var *) target->expr;

	if (!target->resjunk && target->resname != NULL && strcmp(target->resname, "?column?") != 0)
		return psprintf("\"%s\"", target->resname);
	if (!target->resjunk)
		return psprintf("column %d", target->resno);
	if (IsA(var, Var) && var->varlevelsup == 0)
	{
		List	   *grouped = mlc_tree_group_keys(rt_fetch(var->varno, level->rtable));

		if (grouped != NIL)
			var = list_nth(grouped, var->varattno - 1);
	}
	if (!IsA(var, Var) || var->varlevelsup > 0)
		return "an expression of GROUP BY";
	return psprintf("\"%s\"", get_rte_attribute_name(rt_fetch(var->varno, level->rtable), var->varattno));
}

/* Names the tiebreakers in "out" and returns true, if the order allows ties. */
static bool
advise_on_order(StringInfo out, const Query *level, List *sorted)
{
	if (sorted == NIL || !allows_ties(level, sorted))
		return false;
	foreach_ptr(TargetEntry, target, tiebreakers(level, sorted))
		appendStringInfo(out, "%s%s", out->len > 0 ? ", " : "", describe_column(level, target));
	return true;
}

/* Walker that ends at the outermost level which may cut through ties. */
static bool
advise(Node *node, void *out)
{
	Query	   *level = (Query *) node;

	if (node == NULL || !IsA(node, Query))
		return expression_tree_walker(node, advise, out);
	if (level->limitCount != NULL || level->limitOffset != NULL || level->hasDistinctOn)
	{
		mlc_sort_keys_inherit(level);
		if (advise_on_order(out, level, level->sortClause))
			return true;
	}
	foreach_ptr(WindowClause, window, level->windowClause)
	{
		if (window->orderClause != NIL &&
			advise_on_order(out, level, list_concat_copy(window->partitionClause, window->orderClause)))
			return true;
	}
	return query_tree_walker(level, advise, out, QTW_IGNORE_JOINALIASES);
}

const char *
mlc_sort_keys_advice(Query *query)
{
	StringInfoData names;

	initStringInfo(&names);
	if (!advise((Node *) mlc_tree_normalize(query), &names))
		return "the keys of its groups";
	return names.data;
}
