/*-------------------------------------------------------------------------
 *
 * queries/recording/analysis/plancache.c
 *	  Invalidates chosen plans in PostgreSQL's plan cache.
 *
 * A function's statement is analyzed and planned again.  A client's prepared
 * statement only loses its generic plan.
 *
 * Locks: none; the plan cache belongs to the session.
 *
 * Must not: call ResetPlanCache().  That would also analyze the client's prepared
 * statements again, and one whose columns have changed meanwhile would fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/fault.h"
#include "queries/recording/analysis/plancache.h"
#include "rule/inval.h"
#include "utils/plancache.h"

/*
 * Returns PostgreSQL's list of saved plans.  The list is private, but circular, so
 * its head follows the plan that was saved last.
 */
static dlist_head *
saved_plans(void)
{
	static dlist_head *head = NULL;

	if (head == NULL)
	{
		CachedPlanSource *empty = CreateCachedPlan(NULL, "", CMDTAG_UNKNOWN);

		CompleteCachedPlan(empty, NIL, NULL, NULL, 0, NULL, NULL, 0, false);
		SaveCachedPlan(empty);
		head = (dlist_head *) empty->node.next;
		DropCachedPlan(empty);
	}
	return head;
}

void
mlc_plancache_drop(const char *text)
{
	dlist_head *plans = saved_plans();
	dlist_iter	iter;

	dlist_foreach(iter, plans)
	{
		CachedPlanSource *source = dlist_container(CachedPlanSource, node, iter.cur);
		bool		of_function = source->parserSetup != NULL;

		Assert(source->magic == CACHEDPLANSOURCE_MAGIC);
		if (source->commandTag != CMDTAG_SELECT)
			continue;
		if (text == NULL && !of_function)
			continue;
		if (text != NULL && strcmp(text, source->query_string) != 0)
			continue;

		if (of_function)
			source->is_valid = false;
		if (source->gplan)
			source->gplan->is_valid = false;
	}
}

void
mlc_plancache_drop_generic(bool (*is_chosen) (const PlannedStmt *stmt))
{
	dlist_head *plans = saved_plans();
	dlist_iter	iter;

	dlist_foreach(iter, plans)
	{
		CachedPlanSource *source = dlist_container(CachedPlanSource, node, iter.cur);
		CachedPlan *plan = source->gplan;

		if (plan != NULL && plan->stmt_list != NIL && is_chosen(linitial(plan->stmt_list)))
			plan->is_valid = false;
	}
}

/* A test can take out every sweep but the session's first. */
static bool
test_keeps_plans(uint64 dropped_at)
{
	return dropped_at != 0 && MLC_FAULT_SKIP("notes-sweep");
}

void
mlc_plancache_catch_up(void)
{
	static uint64 dropped_at = 0;

	if (dropped_at == mlc_inval_plans)
		return;
	if (!test_keeps_plans(dropped_at))
		mlc_plancache_drop(NULL);
	dropped_at = mlc_inval_plans;
}
