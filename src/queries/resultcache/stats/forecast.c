/*-------------------------------------------------------------------------
 *
 * queries/resultcache/stats/forecast.c
 *	  Why a statement that has never been loaded would not be stored.
 *
 * A statement whose values never repeat does not meet the judge, and neither does
 * one under SERIALIZABLE.  Advice about its values or its transaction is useless if
 * the judge would then refuse it.  The forecast does not look into functions.
 *
 * Must not: decide what is cached.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "base/compat.h"
#include "base/list.h"
#include "nodes/nodeFuncs.h"
#include "queries/recording/analysis/call_kind.h"
#include "queries/recording/judge/verdict.h"
#include "queries/resultcache/stats/forecast.h"

static const MlcReason *
refusal_of_entry(const RangeTblEntry *rte)
{
	const MlcReason *refusal = NULL;
	Relation	relation;
	MlcReasonCode why;

	if (rte->rtekind != RTE_RELATION)
		return NULL;
	relation = relation_open(rte->relid, NoLock);
	why = mlc_verdict_relation(relation, rte->rellockmode);
	if (why != MLC_WHY_NONE)
		refusal = mlc_reason(why, mlc_verdict_relation_name(relation));
	relation_close(relation, NoLock);
	return refusal;
}

/* Tree walker that stops at the first refusal, and leaves it in the pointer at "arg". */
static bool
find_refusal(Node *node, void *arg)
{
	const MlcReason **refusal = arg;

	/* The planner drops the columns of a view or subquery that are not used. */
	if (node == NULL || IsA(node, TargetEntry))
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, find_refusal, arg,
								 QTW_EXAMINE_RTES_BEFORE | QTW_IGNORE_JOINALIASES);
	if (IsA(node, RangeTblEntry))
	{
		*refusal = refusal_of_entry((RangeTblEntry *) node);
		return *refusal != NULL;
	}
	if (IsA(node, FuncExpr))
		(void) mlc_call_kind(((FuncExpr *) node)->funcid, refusal);
	return *refusal != NULL || expression_tree_walker(node, find_refusal, arg);
}

const MlcReason *
mlc_forecast_refusal(Query *query)
{
	const MlcReason *refusal = NULL;

	(void) find_refusal((Node *) query, &refusal);
	foreach_ptr(TargetEntry, column, query->targetList)
	{
		if (refusal == NULL)
			(void) find_refusal((Node *) column->expr, &refusal);
	}
	return refusal;
}
