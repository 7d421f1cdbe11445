/*-------------------------------------------------------------------------
 *
 * queries/resultcache/incremental/tree.c
 *	  Tests and changes of query trees that leave their meaning as it is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "catalog/pg_inherits.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/plan/ties.h"
#include "queries/resultcache/incremental/tree.h"
#include "rewrite/rewriteManip.h"

#define EXAMINE_RTES (QTW_EXAMINE_RTES_BEFORE | QTW_IGNORE_JOINALIASES)

/* ---- obstacles ---- */

/* The planner may put the body of such a function, with its tables, in the place of the call. */
static bool
may_be_inlined(const RangeTblFunction * function)
{
	const FuncExpr *call = (const FuncExpr *) function->funcexpr;

	if (MLC_FAULT_SKIP("delta-inlined"))
		return false;
	return IsA(call, FuncExpr) && call->funcretset && call->funcid >= FirstNormalObjectId;
}

/* Unlike partitions, children by inheritance log their rows under tags of their own. */
static bool
has_children(const RangeTblEntry *rte)
{
	if (rte->rtekind != RTE_RELATION || rte->relkind != RELKIND_RELATION)
		return false;
	if (MLC_FAULT_SKIP("delta-children"))
		return false;
	return rte->inh && has_subclass(rte->relid);
}

static MlcReasonCode
obstacle_in_node(Node *node)
{
	if (IsA(node, Var) && ((Var *) node)->varattno < 0)
		return MLC_WHY_DELTA_SYSTEM_COLUMN;
	if (IsA(node, Query) && ((Query *) node)->groupingSets != NIL)
		return MLC_WHY_DELTA_GROUPING_SETS;
	if (IsA(node, RangeTblFunction) && may_be_inlined((RangeTblFunction *) node))
		return MLC_WHY_DELTA_FUNCTION;
	if (IsA(node, RangeTblEntry) && has_children((RangeTblEntry *) node))
		return MLC_WHY_DELTA_INHERITANCE;
	return MLC_WHY_NONE;
}

static bool
find_obstacle(Node *node, void *arg)
{
	MlcReasonCode *obstacle = arg;

	if (node == NULL)
		return false;
	*obstacle = obstacle_in_node(node);
	if (*obstacle != MLC_WHY_NONE)
		return true;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, find_obstacle, arg, EXAMINE_RTES);
	return !IsA(node, RangeTblEntry) && expression_tree_walker(node, find_obstacle, arg);
}

MlcReasonCode
mlc_tree_obstacle(Query *query)
{
	MlcReasonCode obstacle = MLC_WHY_NONE;

	/* We call functions for other rows, and more often, than a run would. */
	if (contain_volatile_functions((Node *) query))
		return MLC_WHY_DELTA_VOLATILE;
	(void) find_obstacle((Node *) query, &obstacle);
	return obstacle;
}

/* ---- tests ---- */

List *
mlc_tree_group_keys(const RangeTblEntry *rte)
{
	return MLC_GROUP_EXPRESSIONS(rte);
}

static bool
add_from_items(Node *node, void *arg)
{
	Bitmapset **items = arg;

	if (node != NULL && IsA(node, RangeTblRef))
		*items = bms_add_member(*items, ((RangeTblRef *) node)->rtindex);
	return expression_tree_walker(node, add_from_items, items);
}

Bitmapset *
mlc_tree_from_items(Node *tree)
{
	Bitmapset  *items = NULL;

	(void) add_from_items(tree, (void *) &items);
	return items;
}

bool
mlc_tree_is_plain(const Query *query)
{
	if (query->hasAggs || query->groupClause != NIL || query->havingQual != NULL)
		return false;
	if (query->hasWindowFuncs || query->hasTargetSRFs || query->distinctClause != NIL)
		return false;
	if (query->limitCount != NULL || query->limitOffset != NULL)
		return false;
	return query->setOperations == NULL && query->cteList == NIL;
}

bool
mlc_tree_is_merged(const Query *level, const RangeTblEntry *rte)
{
	if (rte->rtekind != RTE_SUBQUERY || level->setOperations != NULL)
		return false;
	return mlc_tree_is_plain(rte->subquery);
}

/* Walker whose argument counts the levels that it has entered. */
static bool
refers_outside(Node *node, void *arg)
{
	Index		levels = *(Index *) arg;

	if (node == NULL)
		return false;
	if (IsA(node, Var))
		return ((Var *) node)->varlevelsup >= levels;
	if (IsA(node, Aggref) && ((Aggref *) node)->agglevelsup >= levels)
		return true;
	if (IsA(node, RangeTblEntry))
	{
		const RangeTblEntry *rte = (const RangeTblEntry *) node;

		return rte->rtekind == RTE_CTE && rte->ctelevelsup >= levels;
	}
	if (!IsA(node, Query))
		return expression_tree_walker(node, refers_outside, arg);
	levels++;
	return query_tree_walker((Query *) node, refers_outside, &levels, EXAMINE_RTES);
}

bool
mlc_tree_is_self_contained(Query *query)
{
	Index		levels = 0;

	return !refers_outside((Node *) query, &levels);
}

static bool
is_impure(Oid function, void *arg)
{
	return mlc_call_kind(function, NULL) != MLC_CALLS_PURE;
}

static bool
reads_more(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, RangeTblEntry))
		return ((RangeTblEntry *) node)->relkind != RELKIND_VIEW &&
			((RangeTblEntry *) node)->rtekind == RTE_RELATION;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, reads_more, NULL, EXAMINE_RTES);
	if (IsA(node, SQLValueFunction) || check_functions_in_node(node, is_impure, NULL))
		return true;
	return expression_tree_walker(node, reads_more, NULL);
}

bool
mlc_tree_reads_only_tuplestores(Query *query)
{
	return !reads_more((Node *) query, NULL);
}

static bool
is_users(Oid function, void *arg)
{
	return function >= FirstNormalObjectId && is_impure(function, NULL);
}

static bool
calls_user_code(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, calls_user_code, NULL, QTW_IGNORE_JOINALIASES);
	return check_functions_in_node(node, is_users, NULL) ||
		expression_tree_walker(node, calls_user_code, NULL);
}

bool
mlc_tree_calls_user_code(Query *query)
{
	return calls_user_code((Node *) query, NULL);
}

/* ---- normalizing ---- */

/*
 * Beyond what the planner inlines, only a plain join of tables is safe.  Copies of
 * any other CTE could differ among ties, or let quals sink below a grouping.
 */
static bool
can_inline(const CommonTableExpr * cte)
{
	const Query *body = castNode(Query, cte->ctequery);

	if (cte->cterecursive || cte->ctematerialized == CTEMaterializeAlways)
		return false;
	if (cte->cterefcount <= 1)
		return true;
	if (!mlc_tree_is_plain(body) || body->hasSubLinks)
		return false;
	foreach_ptr(RangeTblEntry, rte, body->rtable)
	{
		if (rte->rtekind != RTE_RELATION && rte->rtekind != RTE_JOIN)
			return false;
	}
	return true;
}

/* Turns a reference to one of these CTEs into a subquery. */
static void
inline_reference(RangeTblEntry *rte, List *ctes)
{
	foreach_ptr(CommonTableExpr, cte, ctes)
	{
		if (strcmp(cte->ctename, rte->ctename) != 0)
			continue;
		rte->rtekind = RTE_SUBQUERY;
		rte->subquery = copyObjectImpl(cte->ctequery);
		IncrementVarSublevelsUp((Node *) rte->subquery, (int) rte->ctelevelsup, 1);
		if (cte->cterefcount <= 1)
			rte->ctename = NULL;
		return;
	}
}

/* Mutator that puts a level's grouping expressions in the place of references to them. */
static Node *
expand_keys(Node *node, void *arg)
{
	const Var  *var = (const Var *) node;
	List	   *keys = NIL;

	if (node != NULL && IsA(node, Var) && var->varlevelsup == 0)
		keys = mlc_tree_group_keys(rt_fetch(var->varno, ((Query *) arg)->rtable));
	if (keys != NIL)
		return copyObjectImpl(list_nth(keys, var->varattno - 1));
	return expression_tree_mutator(node, expand_keys, arg);
}

/*
 * The planner tests a HAVING on the keys before it groups, so the aggregates never see the
 * other rows.  Ours must not either, or they would fail where the statement does not.
 */
static void
copy_having_to_where(Query *level)
{
	if (level->havingQual == NULL || level->groupClause == NIL || level->hasTargetSRFs)
		return;
	foreach_ptr(Expr, key, get_sortgrouplist_exprs(level->groupClause, level->targetList))
	{
		if (!mlc_ties_are_identical(key))
			return;
	}
	foreach_ptr(Node, qual, make_ands_implicit((Expr *) level->havingQual))
	{
		if (!checkExprHasSubLink(qual) && !contain_aggs_of_level(qual, 0))
			level->jointree->quals = make_and_qual(level->jointree->quals, expand_keys(qual, level));
	}
}

/* Walker whose argument has, for each level from the innermost outwards, the CTEs to inline. */
static bool
normalize_node(Node *node, void *arg)
{
	Query	   *query = (Query *) node;
	List	   *inlined = NIL;
	List	   *levels;

	if (node == NULL || !IsA(node, Query))
		return expression_tree_walker(node, normalize_node, arg);

	copy_having_to_where(query);
	foreach_ptr(CommonTableExpr, cte, query->cteList)
	{
		if (can_inline(cte))
			inlined = lappend(inlined, cte);
	}
	query->cteList = list_difference_ptr(query->cteList, inlined);
	levels = lcons(inlined, list_copy(arg));
	foreach_ptr(RangeTblEntry, rte, query->rtable)
	{
		if (rte->rtekind == RTE_CTE)
			inline_reference(rte, list_nth(levels, (int) rte->ctelevelsup));
	}
	return query_tree_walker(query, normalize_node, levels, 0);
}

Query *
mlc_tree_normalize(Query *query)
{
	Query	   *copy = copyObjectImpl(query);

	(void) normalize_node((Node *) copy, NIL);
	return copy;
}

/* ---- new nodes ---- */

/* A query that does not group must not have the entry of a grouping. */
static RangeTblEntry *
without_grouping(RangeTblEntry *rte)
{
	RangeTblEntry *unused;

	if (mlc_tree_group_keys(rte) == NIL)
		return rte;
	unused = makeNode(RangeTblEntry);
	unused->rtekind = RTE_RESULT;
	unused->eref = rte->eref;
	return unused;
}

Query *
mlc_tree_select(const Query *level, List *expressions)
{
	Query	   *query = makeNode(Query);

	query->commandType = CMD_SELECT;
	foreach_ptr(RangeTblEntry, rte, level->rtable)
		query->rtable = lappend(query->rtable, without_grouping(rte));
	MLC_QUERY_SHARE_RIGHTS(query, level);
	query->jointree = level->jointree;
	query->cteList = level->cteList;
	query->hasRecursive = level->hasRecursive;
	query->hasSubLinks = level->hasSubLinks;
	query->hasRowSecurity = level->hasRowSecurity;
	foreach_ptr(Expr, expression, expressions)
	{
		AttrNumber	resno = (AttrNumber) (list_length(query->targetList) + 1);

		query->targetList = lappend(query->targetList,
									makeTargetEntry(expression, resno, "partial", false));
	}
	return query;
}

RangeTblEntry *
mlc_tree_tuplestore(char *name, TupleDesc desc)
{
	RangeTblEntry *rte = makeNode(RangeTblEntry);

	rte->rtekind = RTE_NAMEDTUPLESTORE;
	rte->enrname = name;
	rte->enrtuples = 1;
	rte->eref = makeAlias(name, NIL);

	/* A dropped column has the type InvalidOid, here as in the descriptor. */
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);

		rte->eref->colnames = lappend(rte->eref->colnames, makeString(NameStr(column->attname)));
		rte->coltypes = lappend_oid(rte->coltypes, column->atttypid);
		rte->coltypmods = lappend_int(rte->coltypmods, column->atttypmod);
		rte->colcollations = lappend_oid(rte->colcollations, column->attcollation);
	}
	return rte;
}
