/*-------------------------------------------------------------------------
 *
 * queries/resultcache/results/hit.c
 *	  Answers a statement with the rows of an entry.
 *
 * A hit passes through the executor with a plan of one empty node, which has
 * the relations and the query id of the real one.  So PostgreSQL checks the
 * privileges, applies row limits and formats, and other extensions see an
 * ordinary statement.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "base/compat.h"
#include "base/fault.h"
#include "base/list.h"
#include "nodes/extensible.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "queries/resultcache/results/hit.h"
#include "queries/resultcache/store/tuples.h"
#include "storage/lmgr.h"

/* Takes the place of the empty node's state, as a custom scan whose name auto_explain shows. */
typedef struct HitState
{
	CustomScanState scan;
	const MlcTuples *rows;
	int			offset;			/* of the next row, for mlc_tuples_next() */
} HitState;

/* A generic plan has neither the cost nor the partitions of the reader's custom one. */
bool
mlc_hit_suits(const MlcEntry *entry, bool plans)
{
	if (MLC_FAULT_SKIP("results-generic"))
		return true;
	return !plans || !mlc_tuples_of(entry)->generic;
}

/* The plans in the reader's own functions may need fewer locks, so only a run waits for one. */
bool
mlc_hit_lock(const MlcEntry *entry)
{
	MlcTuplesRelation *taken;
	MlcTuplesRelation *denied = mlc_tuples_next_relation(entry, NULL);

	while (denied != NULL && ConditionalLockRelationOid(denied->relid, AccessShareLock))
		denied = mlc_tuples_next_relation(entry, denied);
	if (denied == NULL)
		return true;

	taken = mlc_tuples_next_relation(entry, NULL);
	while (taken != denied)
	{
		UnlockRelationOid(taken->relid, AccessShareLock);
		taken = mlc_tuples_next_relation(entry, taken);
	}
	return false;
}

static PlannedStmt *
empty_plan(uint64 query_id, int location, int len)
{
	PlannedStmt *stmt = makeNode(PlannedStmt);

	stmt->commandType = CMD_SELECT;
	stmt->canSetTag = true;
	stmt->queryId = query_id;
	stmt->stmt_location = location;
	stmt->stmt_len = len;
	stmt->planTree = (Plan *) makeNode(Result);
	return stmt;
}

/* Makes the executor check the privileges on a relation as it would for the real plan. */
static void
add_relation(PlannedStmt *stmt, const MlcTuplesRelation *relation)
{
	RangeTblEntry *rte = makeNode(RangeTblEntry);
	MlcRights  *privileges;

	rte->rtekind = RTE_RELATION;
	rte->relid = relation->relid;
	rte->relkind = relation->relkind;
	rte->rellockmode = AccessShareLock;
	rte->eref = makeAlias("cached", NIL);
	privileges = MLC_PLAN_ADD_RIGHTS(stmt, rte);
	privileges->requiredPerms = ACL_SELECT;
	privileges->checkAsUser = relation->check_as;
	privileges->selectedCols = mlc_tuples_columns(relation);
	stmt->rtable = lappend(stmt->rtable, rte);
}

PlannedStmt *
mlc_hit_plan(const Query *query, const MlcEntry *entry)
{
	PlannedStmt *stmt = empty_plan(query->queryId, query->stmt_location, query->stmt_len);
	const MlcTuples *rows = mlc_tuples_of(entry);
	Plan	   *plan = stmt->planTree;
	MlcTuplesRelation *relation = mlc_tuples_next_relation(entry, NULL);

	/* A planner may scribble on its query. */
	foreach_ptr(TargetEntry, target, query->targetList)
	{
		Node	   *value = (Node *) target->expr;
		int32		typmod;

		if (target->resjunk)
			continue;
		typmod = rows->typmods[list_length(plan->targetlist)];
		target->expr = (Expr *) makeConst(exprType(value), typmod, exprCollation(value),
										  -1, 0, true, false);
		plan->targetlist = lappend(plan->targetlist, target);
	}
	while (relation != NULL)
	{
		if (relation->checked)
			add_relation(stmt, relation);
		relation = mlc_tuples_next_relation(entry, relation);
	}

	/* The plan cache must choose between custom and generic as without us. */
	plan->total_cost = rows->cost - mlc_tuples_planning_cost(stmt);
	plan->plan_node_id = MLC_STAND_IN_NODE;
	return stmt;
}

static TupleTableSlot *
next_row(PlanState *node)
{
	HitState   *hit = (HitState *) node;

	CHECK_FOR_INTERRUPTS();
	return mlc_tuples_next(hit->rows, &hit->offset, hit->scan.ss.ss_ScanTupleSlot);
}

static void
rewind_rows(CustomScanState *node)
{
	((HitState *) node)->offset = 0;
}

static const CustomScanMethods plan_methods = {.CustomName = "mlcache hit"};
static const CustomExecMethods scan_methods = {
	.CustomName = "mlcache hit",
	.EndCustomScan = rewind_rows,
	.ReScanCustomScan = rewind_rows
};
static CustomScan shown_plan = {.scan.plan.type = T_CustomScan,.methods = &plan_methods};

void
mlc_hit_start(ExecutorStart_hook_type start, QueryDesc *query, const MlcEntry *entry,
			  TupleDesc desc)
{
	const PlannedStmt *real = query->plannedstmt;
	HitState   *hit = palloc0(sizeof(HitState));

	query->plannedstmt = empty_plan(real->queryId, real->stmt_location, real->stmt_len);
	MLC_PLAN_SHARE_RELATIONS(query->plannedstmt, real);
	start(query, 0);

	/* The privileges are checked.  Put our node in place of the empty one. */
	hit->scan.ss.ps = castNode(ResultState, query->planstate)->ps;
	hit->scan.ss.ps.type = T_CustomScanState;
	hit->scan.ss.ps.plan = &shown_plan.scan.plan;
	hit->scan.methods = &scan_methods;
	hit->rows = mlc_tuples_of(entry);
	hit->scan.ss.ss_ScanTupleSlot = MakeSingleTupleTableSlot(desc, &TTSOpsVirtual);
	query->tupDesc = desc;
	query->planstate = &hit->scan.ss.ps;
	ExecSetExecProcNode(query->planstate, next_row);
}

pg_attribute_hot bool
mlc_hit_is_serving(const QueryDesc *query)
{
	return query->planstate->ExecProcNodeReal == next_row;
}
