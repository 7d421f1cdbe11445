/*-------------------------------------------------------------------------
 *
 * queries/recording/plan/current_date.c
 *	  Computes current_date as now()::date.
 *
 * The two are equal, but queries/recording/analysis/datetime_input.c cannot tell the first from the input
 * of a text such as "now".  So a load that converts texts to dates uses the second.  A
 * current_date that is missed here only gets the load refused.
 *
 * Must not: leave a plan changed, which may be in the plan cache.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat.h"
#include "base/list.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/plan/current_date.h"
#include "queries/recording/plan/execstate.h"
#include "queries/recording/plan/walker.h"
#include "utils/fmgroids.h"

/* A place in a plan that points to current_date. */
typedef struct DateUse
{
	void	  **place;
	void	   *keyword;
} DateUse;

static bool
is_current_date(const Node *node)
{
	return IsA(node, SQLValueFunction) && ((SQLValueFunction *) node)->op == SVFOP_CURRENT_DATE;
}

static Node *
make_date_of_now(void)
{
	FuncExpr   *now = makeFuncExpr(F_NOW, TIMESTAMPTZOID, NIL, InvalidOid, InvalidOid,
								   COERCE_EXPLICIT_CALL);

	return (Node *) makeFuncExpr(F_DATE_TIMESTAMPTZ, DATEOID, list_make1(now), InvalidOid,
								 InvalidOid, COERCE_EXPLICIT_CAST);
}

static Node *
replace_mutator(Node *node, void *arg)
{
	if (node != NULL && is_current_date(node))
		return make_date_of_now();
	return expression_tree_mutator(node, replace_mutator, arg);
}

Expr *
mlc_current_date_replace(Expr *expr)
{
	return (Expr *) replace_mutator((Node *) expr, NULL);
}

static void
note_use(List **uses, void **place)
{
	DateUse    *use;

	if (!is_current_date(*place))
		return;
	use = palloc(sizeof(DateUse));
	use->place = place;
	use->keyword = *place;
	*uses = lappend(*uses, use);
}

/* Tree walker that appends DateUses to the List at "uses". */
static bool
find_uses(Node *node, void *uses)
{
	List	   *arguments = NIL;
	ListCell   *lc;

	if (node == NULL)
		return false;
	if (IsA(node, TargetEntry))
		note_use(uses, (void **) &((TargetEntry *) node)->expr);
	else if (IsA(node, OpExpr))
		arguments = ((OpExpr *) node)->args;
	else if (IsA(node, FuncExpr))
		arguments = ((FuncExpr *) node)->args;
	else if (IsA(node, CoalesceExpr))
		arguments = ((CoalesceExpr *) node)->args;
	else if (IsA(node, MinMaxExpr))
		arguments = ((MinMaxExpr *) node)->args;
	else if (IsA(node, CaseExpr))
	{
		foreach_ptr(CaseWhen, branch, ((CaseExpr *) node)->args)
			note_use(uses, (void **) &branch->result);
		note_use(uses, (void **) &((CaseExpr *) node)->defresult);
	}
	foreach(lc, arguments)
		note_use(uses, &lfirst(lc));
	return expression_tree_walker(node, find_uses, uses);
}

static List *
uses_in_plan(PlannedStmt *stmt)
{
	List	   *uses = NIL;

	foreach_ptr(Plan, plan, mlc_walker_plans(stmt))
	{
		mlc_walker_walk_node(plan, find_uses, &uses);
		(void) find_uses((Node *) mlc_execstate_index_search(plan).key_quals, &uses);
	}
	return uses;
}

/* The executor keeps pointers to the replacement, so there is one for the session. */
static void
replace_uses(List *uses)
{
	static Node *replacement = NULL;

	if (replacement == NULL)
	{
		MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

		replacement = make_date_of_now();
		MemoryContextSwitchTo(old);
	}
	foreach_ptr(DateUse, use, uses)
		* use->place = replacement;
}

static void
restore_uses(List *uses)
{
	foreach_ptr(DateUse, use, uses)
		* use->place = use->keyword;
	list_free_deep(uses);
}

void
mlc_current_date_start(ExecutorStart_hook_type start, QueryDesc *query, int flags)
{
	List	   *uses = uses_in_plan(query->plannedstmt);

	replace_uses(uses);
	PG_TRY();
	{
		start(query, flags);
	}
	PG_FINALLY();
	{
		restore_uses(uses);
	}
	PG_END_TRY();
}
