/*-------------------------------------------------------------------------
 *
 * analysis/plancache.c
 *	  Has the plan cache make the plans of functions again, and leaves the client's statements alone.
 *
 * ResetPlanCache() would also analyze the client's prepared statements again, and one whose
 * columns have changed meanwhile would fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "analysis/plancache.h"
#include "base/fault.h"
#include "rule/inval.h"
#include "utils/plancache.h"

/* The list is private and circular, and a plan that has just been saved is its last. */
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

/* NULL stands for the texts of all functions. */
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
		if (source->commandTag != CMDTAG_SELECT || (text ? strcmp(text, source->query_string) != 0 : !of_function))
			continue;
		if (of_function)
			source->is_valid = false;
		if (source->gplan)
			source->gplan->is_valid = false;
	}
}

void
mlc_plancache_catch_up(void)
{
	static uint64 dropped_at = 0;

	if (dropped_at != mlc_inval_plans && !(dropped_at != 0 && MLC_FAULT_SKIP("notes-sweep")))
		mlc_plancache_drop(NULL);
	dropped_at = mlc_inval_plans;
}
